use super::Claim;
use crate::epidemic::{Epidemic, sample};
use crate::paper::{Mean, Verdict, rounds};
use bruit_rumor::{Config, Exchange, Rumor, Stop};
use bruit_sim::cycles::Complete;

const SITES: u32 = 1000;
/// The upper bound on useful pushes per newly informed site.
///
/// An infective site makes one contact per cycle. With a fraction i infective, i s pushes are
/// useful but only s (1 - e^-i) sites are new, because two pushes to one site in the same cycle
/// both count as useful. Since i is at most 1, the ratio is at most e/(e-1).
pub(super) const E_OVER_E_MINUS_1: f64 = std::f64::consts::E / (std::f64::consts::E - 1.0);

/// Returns a push configuration that stops after `k` useless contacts with `feedback`, or after `k`
/// contacts without.
pub(super) fn push(k: u32, feedback: bool) -> Config {
    Config {
        exchange: Exchange::Push,
        stop: Stop::Counter { feedback, k },
        reset: false,
        ..Config::default()
    }
}

/// Returns the fraction s of sites missed by `m` (1 - s) pushes per site: the root of s = e^(-m
/// (1 - s)) below 1.
pub(super) fn expected_residue(m: f64) -> f64 {
    (0..200).fold(0.0, |s, _| libm::exp(-m * (1.0 - s)))
}

pub(super) const ROUNDS: Claim = Claim {
    name: "gossip-rounds",
    about: "gossip",
    claim: "pushing to one random peer per round reaches all N nodes in O(log N) rounds: about \
            log₂ N + ln N (Pittel 1987)",
    command: "bruit lab paper rounds",
    measure: |effort| {
        let sizes: &[u32] = effort.quick_or_full(&[6, 10, 14], &[6, 10, 14, 18]);
        let runs = effort.quick_or_full(12, rounds::RUNS);
        let verdict = |size: &u32| {
            let claim = format!("{} nodes, rounds", 1 << size);
            rounds::PUSH.measure(claim, *size, runs, &effort.runner()).0
        };
        sizes.iter().map(verdict).collect()
    },
};

pub(super) const BOUNDED: Claim = Claim {
    name: "rumor-bounded",
    about: "rumor",
    claim: "traffic is bounded: a site that stops after k contacts pushes to at most k others",
    command: "bruit lab article rumor-bounded",
    measure: |effort| {
        let max_pushes = |k: u32| {
            let run = |seed| {
                let mut epidemic =
                    Epidemic::new(&push(k, false), Complete(SITES), seed).expect("valid config");
                epidemic.finish();
                epidemic.cycles().protocols().map(|rumor| rumor.counters().told).max().unwrap_or(0)
            };
            effort.runner().seeded(10, run).into_iter().max().unwrap_or(0)
        };
        let verdict = |k| {
            Verdict::range(
                format!("k={k}: maximum pushes by one site"),
                max_pushes(k) as f64,
                1.0,
                f64::from(k),
            )
        };
        [2, 4, 8].map(verdict).to_vec()
    },
};

/// By section 1.4, di/ds for push with feedback gives s = e^(-(k+1)(1-s)): a rumor with residue s
/// made 1 - s useful and k (1 - s) useless pushes per site. In synchronous cycles up to e/(e-1)
/// (1 - s) pushes are useful, which gives the lower bound.
pub(super) const RESIDUE: Claim = Claim {
    name: "rumor-residue",
    about: "rumor",
    claim: "a rumor misses some sites, fewer for larger k: at most s = e^(-(k+1)(1-s)) (Demers et \
            al. 1987, 1.4)",
    command: "bruit lab paper demers-1 --set reset=false",
    measure: |effort| {
        let verdict = |k: u32| {
            let samples =
                sample(&push(k, true), SITES, effort.quick_or_full(60, 1000), &effort.runner());
            let measured = Mean::of(&samples, |metrics| metrics.residue);
            let k_ = f64::from(k);
            let slack = 4.0 * measured.error();
            let [low, high] = [
                expected_residue(k_ + E_OVER_E_MINUS_1) - slack,
                expected_residue(k_ + 1.0) + slack,
            ];
            Verdict::range(
                format!("k={k}: fraction of sites never reached"),
                measured.mean(),
                low.max(0.0),
                high,
            )
            .percentage()
        };
        (1..=4).map(verdict).collect()
    },
};

pub(super) const ENDS: Claim = Claim {
    name: "rumor-ends",
    about: "rumor",
    claim: "a rumor ends: once no site is infective, there is no more traffic",
    command: "bruit lab article rumor-ends",
    measure: |effort| {
        let mut epidemic =
            Epidemic::new(&push(3, true), Complete(SITES), effort.seed()).expect("valid config");
        epidemic.finish();
        let cycles = epidemic.cycles();
        let before = cycles.delivered();
        for _ in 0..100 {
            cycles.step();
        }
        let hot = cycles.protocols().filter(|rumor| !Rumor::is_quiet(rumor)).count();
        // Every site except the origin received a push and replied to it.
        let min_messages = 2.0 * (1.0 - expected_residue(4.0));
        vec![
            Verdict::range(
                "messages per site until the rumor ends",
                before as f64 / f64::from(SITES),
                min_messages,
                f64::INFINITY,
            ),
            Verdict::range(
                "total messages in the next 100 cycles",
                (cycles.delivered() - before) as f64,
                0.0,
                0.0,
            ),
            Verdict::range("sites that are still infective", hot as f64, 0.0, 0.0),
        ]
    },
};
