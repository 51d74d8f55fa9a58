use super::rumor::{E_OVER_E_MINUS_1, push};
use super::{Claim, Effort};
use crate::epidemic::{Epidemic, sample};
use crate::paper::{Mean, Verdict};
use bruit_data_structures::Set;
use bruit_rumor::{Config, Exchange, Stop};
use bruit_sim::cycles::Complete;

/// The residue of pull with k=3 in table 3 of Demers et al. 1987. It also bounds push-pull, which
/// makes the same pulls and pushes in addition.
const MAX_RESIDUE: f64 = 4.0e-6;

/// Returns a push-pull configuration that offers ids before it sends payloads.
fn push_pull() -> Config {
    let stop = Stop::Counter { feedback: true, k: 3 };
    Config { exchange: Exchange::PushPull, stop, minimize: true, ..Config::default() }
}

/// Spreads one rumor among `n` nodes, and crashes `node` permanently as soon as `crashes` returns
/// true. Returns the number of other nodes that the rumor never reached.
fn unreached(n: u32, seed: u64, node: u32, crashes: impl Fn(&mut Epidemic) -> bool) -> u32 {
    let mut epidemic = Epidemic::new(&push_pull(), Complete(n), seed).expect("valid config");
    let mut up = true;
    loop {
        let others = epidemic
            .cycles()
            .protocols()
            .enumerate()
            .filter(|(i, _)| *i != node as usize)
            .map(|(_, rumor)| rumor);
        let (hot, missed) = others.fold((0, 0), |(hot, missed), rumor| {
            (hot + u32::from(!rumor.is_quiet()), missed + u32::from(!rumor.set().has(())))
        });
        // A rumor that is hot only at the crashed node can no longer spread.
        if hot == 0 && (!up || epidemic.is_over()) {
            return missed;
        }
        epidemic.step();
        if up && crashes(&mut epidemic) {
            epidemic.cycles().set_up(node, false);
            up = false;
        }
    }
}

fn residue_verdict(claim: impl Into<String>, missed: Vec<u32>, total: f64) -> Verdict {
    Verdict::range(claim, f64::from(missed.iter().sum::<u32>()) / total, 0.0, MAX_RESIDUE)
        .percentage()
}

pub(super) const ORIGIN: Claim = Claim {
    name: "gossip-origin",
    about: "gossip multicast",
    claim: "a rumor survives a crash of its origin right after the origin has informed k other \
            nodes",
    command: "bruit lab article gossip-origin",
    measure: |effort| {
        const N: u32 = 1000;
        let runs = effort.quick_or_full(10, 300);
        let verdict = |k: u64| {
            // The seed determines the origin.
            let run = |seed| {
                unreached(N, seed, (seed % u64::from(N)) as u32, |epidemic| epidemic.informed() > k)
            };
            let missed = effort.runner().seeded(runs, run);
            residue_verdict(
                format!("k={k}: fraction of live nodes never reached"),
                missed,
                runs as f64 * f64::from(N - 1),
            )
        };
        [1, 3, 10].map(verdict).to_vec()
    },
};

pub(super) const INNER: Claim = Claim {
    name: "gossip-inner",
    about: "gossip multicast",
    claim: "a rumor survives a crash of any node that would have forwarded it",
    command: "bruit lab article gossip-inner",
    measure: |effort| {
        let n = effort.quick_or_full(200, 1000);
        // A seed divisible by n makes node 0 the origin. Each other node in turn crashes after
        // receiving and before forwarding.
        let run = |node: &u32| {
            let has_rumor = |epidemic: &mut Epidemic| {
                epidemic.cycles().protocols().nth(*node as usize).is_some_and(|r| r.set().has(()))
            };
            unreached(n, effort.seeds.get((*node).into()) * u64::from(n), *node, has_rumor)
        };
        let missed = effort.runner().map(&Vec::from_iter(1..n), run);
        let total = f64::from(n - 1) * f64::from(n - 2);
        vec![residue_verdict(
            format!("each of {n} nodes crashes in turn: fraction of live nodes never reached"),
            missed,
            total,
        )]
    },
};

/// With feedback and a counter of k, a site makes exactly k useless pushes. The useful pushes
/// number at least one per site other than the origin, and at most e/(e-1) per site.
pub(super) const LOAD: Claim = Claim {
    name: "gossip-load",
    about: "gossip multicast",
    claim: "the load per node does not grow with the cluster size",
    command: "bruit lab article gossip-load",
    measure: |effort: Effort| {
        const K: f64 = 3.0;
        let sizes = [10, 100, 1000, 10_000, 100_000];
        let verdict = |n: &u32| {
            let runs = (effort.quick_or_full(20_000, 400_000) / u64::from(*n)).clamp(2, 2000);
            let samples = sample(&push(3, true), *n, runs, &effort.runner());
            let reached = 1.0 - Mean::of(&samples, |metrics| metrics.residue).mean();
            let measured = Mean::of(&samples, |metrics| metrics.traffic);
            let slack = 4.0 * measured.error();
            let [low, high] = [
                (K + 1.0) * reached - 1.0 / f64::from(*n) - slack,
                (K + E_OVER_E_MINUS_1) * reached + slack,
            ];
            Verdict::range(format!("{n} nodes: pushes per node"), measured.mean(), low, high)
        };
        sizes[..effort.quick_or_full(4, 5)].iter().map(verdict).collect()
    },
};
