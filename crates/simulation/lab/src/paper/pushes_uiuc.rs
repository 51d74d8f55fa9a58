//! The gossip lecture of the University of Illinois (I. Gupta, CS 425): b pushes per round, with
//! and without packet loss.

use super::{Mean, Paper, Runner, Verdict};
use crate::epidemic::{Epidemic, endless};
use bruit_rumor::{Config, Exchange};
use bruit_sim::cycles::Complete;

/// The number of runs per row.
pub const RUNS: u64 = 400;
const NODES: u32 = 1000;
/// The parameters (b, c): b contacts per round for c ln n rounds.
const ROWS: [(u32, f64); 3] = [(1, 3.0), (2, 1.5), (3, 1.0)];
/// The contacts per round in the runs with 50 % loss. Each is compared with half as many contacts
/// and no loss.
const LOSSY_CONTACTS: [u32; 2] = [2, 4];
/// The message loss rate of the runs with loss, in parts per million.
pub const LOSS_PPM: u32 = 500_000;

/// Returns the number of uninformed nodes, initially and after each round until there are none.
/// Informed nodes push to `contacts` peers per round and never lose interest.
fn uninformed(contacts: u32, loss_ppm: u32, seed: u64) -> Vec<u64> {
    let config = Config { contacts, ..endless(Exchange::Push) };
    let mut epidemic = Epidemic::new(&config, Complete(NODES), seed).expect("valid config");
    epidemic.cycles().set_loss(loss_ppm);
    let mut uninformed = vec![u64::from(NODES) - 1];
    while epidemic.informed() < u64::from(NODES) {
        epidemic.step();
        uninformed.push(u64::from(NODES) - epidemic.informed());
    }
    uninformed
}

/// The means over all runs of one setting: the uninformed nodes after each round, and the rounds
/// until there are none.
pub struct Measured {
    uninformed: Vec<Mean>,
    /// The rounds until every node is informed.
    pub last: Mean,
}

impl Measured {
    /// Averages `runs` runs with `contacts` contacts per node and round.
    pub fn of(runs: u64, contacts: u32, loss_ppm: u32, runner: &Runner<'_>) -> Measured {
        let all = runner.seeded(runs, |seed| uninformed(contacts, loss_ppm, seed));
        let rounds = all.iter().map(Vec::len).max().unwrap_or(0);
        let after =
            |round: usize| Mean::of(&all, |run| run.get(round).copied().unwrap_or(0) as f64);
        Measured {
            uninformed: (0..rounds).map(after).collect(),
            last: Mean::of(&all, |run| (run.len() - 1) as f64),
        }
    }

    fn after(&self, round: usize) -> f64 {
        self.uninformed.get(round).map_or(0.0, Mean::mean)
    }

    /// Estimates the pushes that a node receives per round from the decay of the number of
    /// uninformed nodes. Returns the estimate and four standard errors of it.
    ///
    /// When y of n nodes push, x uninformed nodes decay to x e^(-by/n). The estimate uses the
    /// rounds in which fewer than a tenth of the nodes are uninformed, but still enough for a
    /// reliable mean.
    fn push_rate(&self) -> (f64, f64) {
        let n = f64::from(NODES);
        let mut decay = 0.0;
        let mut pushing = 0.0;
        let mut error = 0.0_f64;
        for pair in self.uninformed.windows(2) {
            let [before, after] = [&pair[0], &pair[1]];
            if before.mean() < n / 10.0 && after.mean() >= 1.0 {
                decay += libm::log(before.mean() / after.mean());
                pushing += 1.0 - before.mean() / n;
                error = error.max(before.error() / before.mean()) + after.error() / after.mean();
            }
        }
        (decay / pushing, 4.0 * error / pushing)
    }
}

/// Performs `runs` runs of each row.
pub fn paper(runs: u64, runner: &Runner<'_>) -> Paper {
    runner.plan((ROWS.len() + 2 * LOSSY_CONTACTS.len()) as u64 * runs);
    let source = "I. Gupta, CS 425, gossip: c ln n rounds of b pushes inform y = (n+1) - \
                  n^-(cb-2) nodes; 1,000 nodes";
    let mut paper = Paper { source, ..Paper::default() };
    let n = f64::from(NODES);
    for (b, c) in ROWS {
        let measured = Measured::of(runs, b, 0, runner);
        let rounds = libm::ceil(c * libm::log(n)) as usize;
        let contacts = f64::from(b);
        let formula = 1.0 - libm::pow(n, 2.0 - c * contacts) / n;
        let claim =
            format!("b={b} c={c}: fraction informed after {rounds} rounds, formula {formula:.6}");
        paper.verdicts.push(
            Verdict::near(claim, 1.0 - measured.after(rounds) / n, formula, 0.01)
                .published(formula)
                .percentage(),
        );
        let claim = format!(
            "b={b}: pushes received per node per round, estimated from the decay of uninformed \
             nodes"
        );
        let (push_rate, slack) = measured.push_rate();
        let slack = slack + 0.03 * contacts;
        paper.verdicts.push(Verdict::around(claim, push_rate, contacts, slack));
        let discrete = libm::pow(n, 1.0 - c * contacts + contacts / libm::log1p(contacts));
        paper.notes.push(format!(
            "b={b} c={c}: {:.4} nodes are uninformed, formula {:.4}; with discrete rounds the \
             informed nodes grow by a factor of 1 + b instead of e^b, which leaves about \
             {discrete:.4}",
            measured.after(rounds),
            n - n * formula,
        ));
    }
    for b in LOSSY_CONTACTS {
        let [lossy, half] =
            [(b, LOSS_PPM), (b / 2, 0)].map(|(b, loss)| Measured::of(runs, b, loss, runner));
        let claim = format!(
            "b={b}, 50 % loss: rounds to inform all nodes, minus the rounds for b={} without loss",
            b / 2
        );
        let slack = 0.5 + 4.0 * lossy.last.error();
        paper.verdicts.push(Verdict::range(
            claim,
            lossy.last.mean() - half.last.mean(),
            -slack,
            slack,
        ));
    }
    paper
}
