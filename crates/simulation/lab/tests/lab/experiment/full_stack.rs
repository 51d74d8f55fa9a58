//! Experiments with complete nodes.

use super::{FAULT_FREE, rounds};
use bruit_lab::experiment::{Experiment, Partition, Setup, run};

/// A small cluster for the full-stack experiments.
const SMALL: Experiment = Experiment { nodes: 24, horizon: 60, ..FAULT_FREE };

#[test]
fn full_stack_nodes_disseminate_tags_events_and_values() {
    for setup in [
        "membership",
        "events",
        "events:spread=rumor",
        "events:spread=mail",
        "events:spread=tree",
        "events:spread=plumtree",
        "endpoint-state",
    ] {
        let (rounds, outcome) = rounds(setup, &SMALL);
        assert!(
            outcome.over && outcome.residue == 0.0 && rounds.len() as u64 == outcome.cycles,
            "{setup}: {outcome:?}"
        );
        let (half, last) = (outcome.t50.expect("the item reaches half of the nodes"), outcome.last);
        assert!(
            half > 0.0 && half <= last && last < 1.0,
            "{setup}: the item is pushed immediately: {outcome:?}"
        );
        assert!(
            outcome.traffic >= 23.0 / 24.0 && outcome.messages > outcome.traffic,
            "{setup}: {outcome:?}"
        );
    }
}

#[test]
fn mail_sends_one_copy_per_node_and_rumor_sends_more() {
    let copies = |setup| (rounds(setup, &SMALL).1.traffic * 24.0).round();
    assert_eq!(copies("events:spread=mail"), 23.0);
    assert!(copies("events:spread=rumor") > 30.0);
}

/// Cassandra's exchange contacts one peer per second, and SWIM sends one ping per second.
#[test]
fn updates_without_immediate_push_take_several_rounds() {
    for (slow, fast) in [
        ("endpoint-state:spread=false", "endpoint-state"),
        ("membership:gossip=false", "membership"),
    ] {
        let last = |setup| rounds(setup, &SMALL).1.last;
        assert!(last(slow) > 1.0 && last(fast) < 0.5, "{slow}: {} {}", last(slow), last(fast));
    }
}

#[test]
fn faults_apply_to_full_stack_nodes() {
    let world = Experiment {
        loss_ppm: 200_000,
        crash: Some("50%@0".parse().expect("valid crash")),
        ..SMALL
    };
    let (half, outcome) = rounds("events", &world);
    assert!(half.iter().all(|round| round.live() == 12) && outcome.residue == 0.0, "{outcome:?}");
    assert!(outcome.wasted > 0.0 && rounds("events", &SMALL).1.wasted == 0.0);

    let (cut, healed) =
        rounds("events", &Experiment { cut: Some(Partition { from: 1, to: 6 }), ..SMALL });
    assert!(
        cut[4].informed() <= 12 && healed.over && healed.residue == 0.0 && healed.last > 5.0,
        "{healed:?}"
    );

    let (_, lost) = rounds(
        "events:spread=rumor",
        &Experiment { crash: Some("99%@0".parse().expect("valid crash")), ..SMALL },
    );
    assert!(
        lost.over && lost.residue == 1.0 && lost.cycles == 1,
        "the origin crashed before it sent the item: {lost:?}"
    );

    let (churned, outcome) =
        rounds("events", &Experiment { churn_ppm: 40_000, horizon: 10, ..SMALL });
    assert!(outcome.residue == 0.0 && outcome.final_residue > Some(0.0), "{outcome:?}");
    assert!(churned.len() == 10 && churned.iter().all(|round| round.live() == 24), "{churned:?}");
}

#[test]
fn latency_and_seed_apply_to_full_stack_nodes() {
    let slow = Experiment { latency: Some("80ms..120ms".parse().expect("valid latency")), ..SMALL };
    let near = rounds("events", &SMALL).1;
    assert!(rounds("events", &slow).1.last > near.last + 0.08);
    let far = Experiment { latency: Some("8s..10s".parse().expect("valid latency")), ..SMALL };
    assert!(
        rounds("events", &far).1.last > 8.0,
        "the event arrives although the latency makes peers appear dead"
    );
    assert_eq!(rounds("events", &SMALL).1, near);
    assert_ne!(rounds("events", &Experiment { seed: 8, ..SMALL }).1, near);
}

#[test]
fn full_stack_rejects_large_clusters() {
    let invalid = |world: &Experiment| {
        run(&Setup::new("events"), world, |_| panic!("an invalid setup must not run"))
            .expect_err("the experiment is rejected")
    };
    let many = invalid(&Experiment { nodes: 2_001, ..FAULT_FREE });
    assert_eq!(
        many,
        "too many nodes for events, in which each node tracks all others: use at most 2000"
    );
}
