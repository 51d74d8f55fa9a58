use super::Claim;
use crate::members::solo;
use crate::nodes::hosts;
use crate::paper::{Mean, Verdict};
use bruit_cluster::Cluster;
use bruit_proto::{PeerId, Protocol, Rng};
use bruit_stacks::{Stack, stack};
use bruit_swim::{Config, Message, Profile};
use bruit_wire::{Captured, messages};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// The default protocol period T'.
const PERIOD: Duration = Duration::from_secs(1);
/// The time for a cluster to reach its steady state.
const WARMUP: Duration = Duration::from_secs(3);
/// The maximum number of periods to wait for a member to be pinged. The probability of a longer
/// wait is e^-16.
const MAX_WAIT_PERIODS: usize = 16;

/// Returns a converged cluster of `n` nodes that run the full stack, or `None` if it does not
/// converge within a minute.
pub(super) fn joined(n: u32, seed: u64) -> Option<Cluster> {
    formed(hosts(n, seed).build())
}

/// Starts and joins all nodes of `world`. Returns `None` if the membership does not converge within
/// a minute.
pub(super) fn formed(mut cluster: Cluster) -> Option<Cluster> {
    let n = cluster.len();
    cluster.form(n, Duration::from_secs(60))?;
    Some(cluster)
}

/// Returns the number of pings in a datagram.
fn pings(packet: &[u8]) -> usize {
    let Ok(Captured::Open { body, .. }) = Captured::read(packet) else { return 0 };
    let all = messages::<<Stack as Protocol>::Message>(body);
    all.iter()
        .filter(|message| matches!(message, stack::Message::Swim(Message::Ping { .. })))
        .count()
}

/// Returns the mean number of periods from an arbitrary moment until a member is pinged, which is
/// how long a crash goes unprobed.
///
/// Members derive a shared probe order from their wall clocks. With `skewed` clocks, each picks its
/// targets independently.
fn first_ping(n: u32, periods: usize, skewed: bool, seed: u64) -> Mean {
    let mut all = Mean::default();
    let Some(mut cluster) = joined(n, seed) else { return all };
    if skewed {
        let mut rng = Rng::named(seed, PeerId::NONE, "clocks");
        // Offsets of up to eleven days.
        for i in 0..n {
            cluster.step(i, i64::from(rng.below(1_000_000_000)));
        }
    }
    cluster.run(WARMUP);
    let pinged = Rc::new(RefCell::new(vec![Vec::new(); n as usize]));
    let recorded = pinged.clone();
    let start = cluster.now();
    cluster.tap(move |at, _, to, packet| {
        let period = at.saturating_sub(start).as_secs() / PERIOD.as_secs();
        for _ in 0..pings(packet) {
            recorded.borrow_mut()[to as usize].push(period as usize);
        }
    });
    cluster.run(PERIOD * (periods + MAX_WAIT_PERIODS) as u32);
    for pings in pinged.borrow().iter() {
        let waits = (0..periods).map(|from| {
            pings.iter().find(|at| **at >= from).map_or(MAX_WAIT_PERIODS, |at| at - from + 1)
        });
        all.add(waits.sum::<usize>() as f64 / periods as f64);
    }
    all
}

/// By section 3.1 of the SWIM paper, n - 1 members pick their targets independently, so a member is
/// not pinged in a period with probability (1 - 1/(n-1))^(n-1), which is close to 1/e. bruit's
/// members share a probe order and need fewer periods.
pub(super) const DETECTION: Claim = Claim {
    name: "swim-detection",
    about: "SWIM",
    claim: "a crashed member is pinged for the first time in period e/(e-1) = 1.58 on average \
            (Das et al. 2002, 3.1)",
    command: "bruit lab article swim-detection",
    measure: |effort| {
        let n = effort.quick_or_full(48, 256);
        let periods = effort.quick_or_full(40, 100);
        let independent = first_ping(n, periods, true, effort.seed());
        let others = f64::from(n - 1);
        let expected = 1.0 / (1.0 - libm::pow(1.0 - 1.0 / others, others));
        let slack = 4.0 * independent.error();
        let shared = first_ping(n, periods, false, effort.seed());
        vec![
            Verdict::around(
                "periods with independent targets (skewed clocks)",
                independent.mean(),
                expected,
                slack,
            )
            .published(expected),
            Verdict::range(
                "periods with a shared probe order (synchronised clocks)",
                shared.mean(),
                1.0,
                expected,
            ),
        ]
    },
};

/// Returns the messages per member per period in an idle cluster.
fn load(n: u32, periods: u32, seed: u64) -> f64 {
    let mut cluster = solo(n, seed, Config::of(Profile::Lan));
    cluster.run(WARMUP);
    let recorded = Rc::new(RefCell::new(0u64));
    let count = recorded.clone();
    cluster.tap(move |_, _, _| *count.borrow_mut() += 1);
    cluster.run(PERIOD * periods);
    let recorded = *recorded.borrow();
    recorded as f64 / f64::from(n) / f64::from(periods)
}

/// By section 3.1 of the SWIM paper, a period has one ping and one ack. Each member may have one of
/// them in flight at the start or the end of the measurement.
pub(super) const LOAD: Claim = Claim {
    name: "swim-load",
    about: "SWIM",
    claim: "the load per member does not grow with the cluster size: two messages per period (Das \
            et al. 2002, 3.1)",
    command: "bruit lab article swim-load",
    measure: |effort| {
        const PERIODS: u32 = 10;
        let sizes = [10, 100, 1000, 10_000, 100_000];
        let slack = 1.0 / f64::from(PERIODS);
        let verdict = |n: &u32| {
            Verdict::around(
                format!("{n} members: messages per member per period"),
                load(*n, PERIODS, effort.seed()),
                2.0,
                slack,
            )
        };
        sizes[..effort.quick_or_full(4, 5)].iter().map(verdict).collect()
    },
};
