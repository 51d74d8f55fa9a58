//! The gossip lecture of the University of Illinois (I. Gupta, CS 425): b pushes per round, with and without packet loss.

use super::mean::Mean;
use super::{Paper, Seeds, Verdict};
use crate::epidemic::Epidemic;
use bruit_rumor::{Config, Exchange, Stop};
use bruit_sim::cycles::Complete;
use bruit_sim::runner::each;

/// The number of runs per row.
pub const RUNS: u64 = 400;
const NODES: u32 = 1000;
/// The parameters (b, c): b contacts per round for c ln n rounds.
const ROWS: [(u32, f64); 3] = [(1, 3.0), (2, 1.5), (3, 1.0)];
/// The contacts per round in the runs with 50 % loss. Each is compared with half as many contacts and no loss.
const LOSSY_CONTACTS: [u32; 2] = [2, 4];
/// The message loss rate of the runs with loss, in parts per million.
pub const LOSS_PPM: u32 = 500_000;

/// Returns the number of runs that [`paper`] performs.
pub fn runs(runs: u64) -> u64 {
    (ROWS.len() + 2 * LOSSY_CONTACTS.len()) as u64 * runs
}

/// Returns the number of uninformed nodes, initially and after each round until there are none. Informed nodes push to `contacts`
/// peers per round and never lose interest.
fn uninformed(contacts: u32, loss_ppm: u32, seed: u64) -> Vec<u64> {
    let stop = Stop::Counter { feedback: true, k: 1000 };
    let config = Config { exchange: Exchange::Push, stop, contacts, ..Config::default() };
    let mut epidemic = Epidemic::new(&config, Complete(NODES), seed).expect("valid config");
    epidemic.cycles().set_loss(loss_ppm);
    let mut uninformed = vec![u64::from(NODES) - 1];
    while epidemic.informed() < u64::from(NODES) {
        epidemic.step();
        uninformed.push(u64::from(NODES) - epidemic.informed());
    }
    uninformed
}

/// The means over all runs of one setting: the uninformed nodes after each round, and the rounds until there are none.
pub struct Measured {
    uninformed: Vec<Mean>,
    /// The rounds until every node is informed.
    pub last: Mean,
}

impl Measured {
    /// Averages `runs` runs with `contacts` contacts per node and round. Calls `done` after each run.
    pub fn of(runs: u64, threads: usize, seeds: Seeds, contacts: u32, loss_ppm: u32, done: &mut dyn FnMut()) -> Measured {
        let all = each(
            0..runs,
            threads,
            |i| uninformed(contacts, loss_ppm, seeds.get(i)),
            |_, _| {
                done();
                true
            },
        );
        let rounds = all.iter().map(|(_, run)| run.len()).max().unwrap_or(0);
        let mut measured = Measured { uninformed: vec![Mean::default(); rounds], last: Mean::default() };
        for (_, run) in all {
            measured.last.add((run.len() - 1) as f64);
            for (round, mean) in measured.uninformed.iter_mut().enumerate() {
                mean.add(run.get(round).copied().unwrap_or(0) as f64);
            }
        }
        measured
    }

    fn after(&self, round: usize) -> f64 {
        self.uninformed.get(round).map_or(0.0, Mean::mean)
    }

    /// Estimates the pushes that a node receives per round from the decay of the number of uninformed nodes. Returns the estimate
    /// and four standard errors of it.
    ///
    /// When y of n nodes push, x uninformed nodes decay to x e^(-by/n). The estimate uses the rounds in which fewer than a tenth
    /// of the nodes are uninformed, but still enough for a reliable mean.
    fn push_rate(&self) -> (f64, f64) {
        let (n, mut decay, mut pushing, mut error) = (f64::from(NODES), 0.0, 0.0, 0.0_f64);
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

/// Performs `runs` runs of each row. Calls `done` after each.
pub fn paper(runs: u64, threads: usize, seeds: Seeds, done: &mut dyn FnMut()) -> Paper {
    let source = "I. Gupta, CS 425, gossip: c ln n rounds of b pushes inform y = (n+1) - n^-(cb-2) nodes; 1,000 nodes";
    let mut paper = Paper { source, ..Paper::default() };
    let n = f64::from(NODES);
    for (b, c) in ROWS {
        let measured = Measured::of(runs, threads, seeds, b, 0, done);
        let (rounds, contacts) = (libm::ceil(c * libm::log(n)) as usize, f64::from(b));
        let formula = 1.0 - libm::pow(n, 2.0 - c * contacts) / n;
        let claim = format!("b={b} c={c}: fraction informed after {rounds} rounds, formula {formula:.6}");
        paper.verdicts.push(Verdict::near(claim, 1.0 - measured.after(rounds) / n, formula, 0.01));
        let claim = format!("b={b}: pushes received per node per round, estimated from the decay of uninformed nodes");
        let (push_rate, slack) = measured.push_rate();
        let slack = slack + 0.03 * contacts;
        paper.verdicts.push(Verdict::range(claim, push_rate, contacts - slack, contacts + slack));
        let discrete = libm::pow(n, 1.0 - c * contacts + contacts / libm::log1p(contacts));
        paper.notes.push(format!(
            "b={b} c={c}: {:.4} nodes are uninformed, formula {:.4}; with discrete rounds the informed nodes grow by a factor of \
             1 + b instead of e^b, which leaves about {discrete:.4}",
            measured.after(rounds),
            n - n * formula,
        ));
    }
    for b in LOSSY_CONTACTS {
        let [lossy, half] = [(b, LOSS_PPM), (b / 2, 0)].map(|(b, loss)| Measured::of(runs, threads, seeds, b, loss, done));
        let claim = format!("b={b}, 50 % loss: rounds to inform all nodes, minus the rounds for b={} without loss", b / 2);
        let slack = 0.5 + 4.0 * lossy.last.error();
        paper.verdicts.push(Verdict::range(claim, lossy.last.mean() - half.last.mean(), -slack, slack));
    }
    paper
}
