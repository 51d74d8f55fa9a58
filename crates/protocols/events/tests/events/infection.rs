//! The epidemic state of an event at each node, and the path by which it arrived.

use crate::common::Cluster;
use bruit_events::{Event, EventId, Infection, InfectionState};
use bruit_proto::{Duration, PeerId, PeerRange, Peers};

fn infections(cluster: &Cluster, i: u32) -> Vec<Infection> {
    let peers = PeerRange { n: cluster.n, me: PeerId(u64::from(i)) };
    cluster.events(i).infections(cluster.net.now(), peers.len()).collect()
}

/// Returns the events that node `i` has stopped disseminating since the last call.
fn quiet(cluster: &mut Cluster, i: u32) -> Vec<EventId> {
    let quiet = |event| if let Event::Quiet(id) = event { Some(id) } else { None };
    cluster.net.events(i).into_iter().filter_map(quiet).collect()
}

#[test]
fn via_and_hop_form_a_tree_rooted_at_the_origin() {
    for loss in [0, 20] {
        let mut cluster = Cluster::new(64, 5, loss);
        cluster.run(3);
        cluster.publish(9, "x");
        cluster.until_all_store(1, Duration::from_secs(60)).expect("all nodes receive the event");
        for i in 1..=64 {
            let [infection] = &infections(&cluster, i)[..] else {
                panic!("expected one event on node {i}")
            };
            let Some(via) = infection.via else {
                assert_eq!((i, infection.hop), (9, 0), "only the origin has no parent");
                continue;
            };
            let parent = &infections(&cluster, via.0 as u32)[0];
            assert_eq!(infection.hop, parent.hop + 1, "node {i} by {via:?}");
            let deliveries = cluster.deliveries(i);
            assert_eq!(
                (deliveries[0].via, deliveries[0].hop),
                (Some(via), infection.hop),
                "the delivery must match the stored event"
            );
        }
    }
}

#[test]
fn every_node_changes_from_infective_to_removed_once() {
    let mut cluster = Cluster::new(64, 6, 5);
    cluster.run(3);
    cluster.publish(1, "x");
    let infective = infections(&cluster, 1)[0].standing;
    assert!(
        matches!(infective, InfectionState::Infective { .. }),
        "{infective:?}: the neighbours have not confirmed yet"
    );
    cluster.run(10);
    for i in 1..=64 {
        assert_eq!(quiet(&mut cluster, i).len(), 1, "node {i}");
        assert_eq!(infections(&cluster, i)[0].standing, InfectionState::Removed, "node {i}");
    }
}

#[test]
fn remaining_copies_depend_on_the_cluster_size() {
    let mut cluster = Cluster::new(2, 1, 0);
    cluster.run(2);
    cluster.publish(1, "x");
    let left = |peers| {
        cluster
            .events(1)
            .infections(cluster.net.now(), peers)
            .next()
            .map(|infection| infection.standing)
    };
    assert_eq!(
        left(1),
        Some(InfectionState::Infective { left: Some(0) }),
        "the only peer was sent a copy but has not confirmed"
    );
    assert_eq!(
        left(1_000),
        Some(InfectionState::Infective { left: Some(7) }),
        "one of 8 copies was sent"
    );
}

#[test]
fn repaired_event_is_removed_immediately() {
    let mut cluster = Cluster::new(8, 3, 0);
    cluster.run(2);
    cluster.isolate(8);
    cluster.publish(1, "x");
    cluster.run(20);
    assert!(quiet(&mut cluster, 8).is_empty());
    cluster.net.heal();
    cluster.until_all_store(1, Duration::from_secs(60)).expect("the node is repaired");
    cluster.run(5);
    assert_eq!(quiet(&mut cluster, 8).len(), 1);
    assert_eq!(cluster.events(8).lacking(), 0);
}
