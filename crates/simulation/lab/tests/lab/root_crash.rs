//! The crash of the origin while it sends the item, with every dissemination protocol.

use crate::experiment::{outcome, rounds};
use bruit_lab::experiment::detail::Recording;
use bruit_lab::experiment::{Crash, Experiment, Latency, OriginCopies, Runnable, Setup};
use std::cell::Cell;

const EPIDEMICS: [&str; 8] = [
    "push",
    "pull",
    "push-pull:minimize=true",
    "gossip:exchange=push-then-pull,copies=4,hops=2",
    "gossip:sync-every=3",
    "anti-entropy",
    "anti-entropy:topology=small-world",
    "flood",
];

fn crashing(percent: u32) -> Experiment {
    Experiment { crash: Some(Crash::Root { ppm: percent * 10_000 }), ..Experiment::new(100, 7) }
}

/// Returns the experiment in synchronous cycles and as a timed simulation.
fn in_both_engines(experiment: Experiment) -> [Experiment; 2] {
    [experiment, Experiment { latency: Some(Latency::default()), ..experiment }]
}

#[test]
fn epidemics_survive_and_equal_the_run_without_the_crash_until_it_occurs() {
    for experiment in in_both_engines(Experiment { loss_ppm: 20_000, ..crashing(50) }) {
        for setup in EPIDEMICS {
            let (crashed, result) = rounds(setup, &experiment);
            let OriginCopies { sent, planned } = result.origin_copies.expect("a root crash");
            assert!(
                sent == planned / 2 && result.residue < 0.1 && result.over,
                "{setup}: {result:?}"
            );
            let crash =
                crashed.iter().position(|round| round.live() == 99).expect("the origin crashes");
            let (healthy, _) = rounds(setup, &Experiment { crash: None, ..experiment });
            assert_eq!(crashed[..crash], healthy[..crash], "{setup}");
        }
    }
}

#[test]
fn item_is_lost_if_the_origin_sends_nothing() {
    for experiment in in_both_engines(crashing(0)) {
        for setup in EPIDEMICS {
            let result = outcome(setup, &experiment);
            assert!(
                result.residue == 1.0 && result.traffic == 0.0 && result.over,
                "{setup}: {result:?}"
            );
        }
    }
}

#[test]
fn origin_that_stops_after_k_copies_plans_k() {
    for experiment in in_both_engines(crashing(25)) {
        let result = outcome("push:feedback=false,k=8", &experiment);
        assert_eq!(result.origin_copies, Some(OriginCopies { sent: 2, planned: 8 }));
    }
}

#[test]
fn copies_in_flight_outlive_the_origin() {
    let slow = Experiment { latency: Some("3s".parse().expect("a valid latency")), ..crashing(25) };
    let (rounds, result) = rounds("push:feedback=false,k=4,sync-every=20", &slow);
    assert!(
        rounds.iter().any(|round| round.informed() == 0) && result.residue == 0.0,
        "{result:?}"
    );
    assert_eq!(outcome("mail:sync-every=3", &Experiment { nodes: 10, ..slow }).residue, 0.0);
}

#[test]
fn tree_misses_half_of_the_nodes_with_any_origin() {
    for (nodes, seed) in [(100, 0), (100, 1), (100, 50), (100, 99), (130, 1), (257, 3)] {
        for experiment in in_both_engines(Experiment { nodes, seed, ..crashing(50) }) {
            let result = outcome("tree", &experiment);
            assert_eq!(result.origin_copies, Some(OriginCopies { sent: 4, planned: 8 }));
            assert!((0.48..0.52).contains(&result.residue), "{experiment:?}: {result:?}");
            let lossy = Experiment { crash: None, loss_ppm: 50_000, ..experiment };
            assert_eq!(outcome("tree:repair=ack", &lossy).residue, 0.0, "{lossy:?}");
        }
    }
}

#[test]
fn complete_nodes_survive_unless_the_origin_sends_nothing() {
    for setup in ["events", "events:spread=tree", "membership", "endpoint-state"] {
        let (rounds, half) = rounds(setup, &Experiment { nodes: 12, ..crashing(50) });
        let OriginCopies { sent, planned } = half.origin_copies.expect("a root crash");
        assert!(sent == planned / 2 && half.residue == 0.0 && half.over, "{setup}: {half:?}");
        assert_eq!(rounds.last().map(|round| round.live()), Some(11), "{setup}");
        let none = outcome(setup, &Experiment { nodes: 12, ..crashing(0) });
        assert!(none.residue == 1.0 && none.over, "{setup}: {none:?}");
    }
}

#[test]
fn abandoned_run_stops_during_its_rehearsal() {
    let runnable = Runnable::new(&Setup::new("rumor"), &crashing(50)).expect("a valid setup");
    let calls = Cell::new(0);
    let is_wanted = || {
        calls.set(calls.get() + 1);
        false
    };
    runnable.record_while(&crashing(50), Recording::default(), &is_wanted, &mut |_| {
        panic!("nothing is recorded")
    });
    assert_eq!(calls.get(), 2, "the rehearsal and the run each stop at time zero");
}
