//! Recordings and scenarios. The browser tests of the lab's page check the phenomena that each
//! scenario shows.

use bruit_lab::experiment::detail::{Detail, MAX_DETAILED_NODES, Recording};
use bruit_lab::experiment::timed::CycleTrace;
use bruit_lab::experiment::{Experiment, Outcome, PacketKind, RumorMongering, Runnable, Scenario};

const SMALL: Experiment = Experiment { horizon: 100, ..Experiment::new(12, 1) };
const SCENARIOS: [&str; 5] = [
    "tree-repair:fan-out=2,repair=ack",
    "syn-ack",
    "syn-ack:round=cassandra",
    "swim-crash",
    "overlay-healing",
];

fn collect(
    run: impl FnOnce(&mut dyn FnMut(&CycleTrace) -> bool) -> Outcome,
) -> (Outcome, Vec<CycleTrace>) {
    let mut traces = Vec::new();
    let outcome = run(&mut |trace| {
        traces.push(trace.clone());
        true
    });
    (outcome, traces)
}

fn record(
    setup: &str,
    experiment: &Experiment,
    recording: Recording,
) -> (Outcome, Vec<CycleTrace>) {
    let runnable = Runnable::new(&setup.parse().unwrap(), experiment).unwrap();
    collect(|on_cycle| runnable.record(experiment, recording, on_cycle).0)
}

fn play(setup: &str, experiment: &Experiment) -> Result<(Outcome, Vec<CycleTrace>), String> {
    let scenario = Scenario::new(&setup.parse().unwrap(), experiment)?.expect("a scenario");
    Ok(collect(|on_cycle| scenario.run(experiment, on_cycle)))
}

#[test]
fn recording_changes_neither_the_run_nor_its_outcome() {
    for setup in ["antientropy", "antientropy:topology=grid", "tree:fan-out=2", "push-sum"] {
        let (expected, plain) = record(setup, &SMALL, Recording::default());
        let (outcome, recorded) = record(setup, &SMALL, Recording { detail: true, until: 40 });
        assert_eq!(outcome, expected, "{setup}");
        assert_eq!(recorded.len(), 41, "{setup}");
        assert!(
            plain.iter().zip(&recorded).all(|(plain, recorded)| plain.hash == recorded.hash),
            "{setup}"
        );
        assert!(plain.iter().all(|trace| trace.detail == Detail::default()), "{setup}");
    }
}

#[test]
fn recording_is_bounded_by_the_horizon_and_the_node_count() {
    let experiment = Experiment { nodes: MAX_DETAILED_NODES + 1, horizon: 2, ..SMALL };
    let (_, traces) = record("tree", &experiment, Recording { detail: true, until: 40 });
    assert_eq!(traces.len(), 3);
    assert!(traces.iter().all(|trace| trace.detail == Detail::default()));
}

#[test]
fn tree_edges_are_the_paths_of_the_item() {
    let (_, traces) = record("tree:fan-out=2", &SMALL, Recording { detail: true, until: 0 });
    let edges: Vec<_> = traces[0].detail.edges.iter().map(|edge| (edge.node, edge.peer)).collect();
    let changes = traces.iter().flat_map(|trace| &trace.changes);
    let mut infections: Vec<_> =
        changes.filter_map(|change| Some((change.node, change.from?))).collect();
    infections.sort_unstable();
    assert_eq!((edges.len(), edges), (11, infections));
}

#[test]
fn link_messages_add_up_to_the_messages_of_each_cycle() {
    let (_, traces) = record("rumor:topology=ring", &SMALL, Recording { detail: true, until: 0 });
    for CycleTrace { detail, round, .. } in traces {
        assert_eq!(u64::from(detail.link_messages.values().sum::<u32>()), round.messages);
    }
}

#[test]
fn scenarios_finish_and_are_deterministic() {
    for setup in SCENARIOS {
        let [first, second] = [(); 2].map(|()| play(setup, &SMALL).unwrap());
        assert!(first.0.over && first.0.residue == 0.0, "{setup}: {:?}", first.0);
        assert!(
            first
                .1
                .iter()
                .map(|trace| &trace.detail)
                .eq(second.1.iter().map(|trace| &trace.detail)),
            "{setup}"
        );
    }
}

#[test]
fn scenarios_run_with_few_nodes_and_a_bad_network() {
    for setup in SCENARIOS {
        for (latency, loss_ppm) in [("10s", 0), ("1ms", 1_000_000)] {
            let experiment = Experiment {
                nodes: 3,
                latency: latency.parse().ok(),
                loss_ppm,
                horizon: 15,
                ..SMALL
            };
            assert!(play(setup, &experiment).unwrap().0.cycles <= 15, "{setup}");
        }
    }
}

#[test]
fn scenarios_refuse_what_they_do_not_support() {
    for (setup, experiment, error) in [
        (
            "swim-crash",
            Experiment { nodes: 65, ..SMALL },
            "nodes: must be from 3 to 64 for swim-crash",
        ),
        ("syn-ack", Experiment { churn_ppm: 1, ..SMALL }, "syn-ack injects its own faults"),
        ("syn-ack:round=riak", SMALL, "invalid round"),
        ("syn-ack:k=1", SMALL, "syn-ack has no setting k"),
        ("overlay-healing:topology=ring", SMALL, "overlay-healing cannot run on a topology"),
    ] {
        let message = play(setup, &experiment).expect_err(setup);
        assert!(message.starts_with(error), "{message}");
    }
}

#[test]
fn only_update_packets_infect() {
    for setup in
        ["pull", "push:k=1,sync-every=2", "antientropy:topology=ring", "mail", "tree:repair=ack"]
    {
        let (_, traces) = record(setup, &SMALL, Recording::default());
        let packets = traces.iter().flat_map(|trace| trace.packets.iter().zip(&trace.kinds));
        let updates: Vec<_> = packets
            .filter(|(_, kind)| **kind == PacketKind::Update)
            .map(|(packet, _)| (packet.to, packet.arrives_us))
            .collect();
        for node in 0..SMALL.nodes {
            let mut changes = traces.iter().flat_map(|trace| &trace.changes);
            let first = changes.find(|change| change.node == node).expect(setup);
            assert!(first.at_us == 0 || updates.contains(&(node, Some(first.at_us))), "{setup}");
        }
    }
}

/// Demers et al. 1987, section 1.4.
#[test]
fn updates_share_the_requests_of_pull() {
    let cost = |setup: &str, interval| {
        RumorMongering::new(setup.parse().unwrap(), &SMALL).unwrap().update_cost(&SMALL, interval)
    };
    for interval in [1, 20] {
        let requests = cost("pull", interval).unwrap().messages[&PacketKind::Request];
        assert_eq!(requests, f64::from(interval));
        assert!(!cost("push", interval).unwrap().messages.contains_key(&PacketKind::Request));
    }
    assert_eq!(cost("push:k=1000", 20), None);
}
