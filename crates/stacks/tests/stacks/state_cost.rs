//! The traffic of endpoint state follows the change, not the size of the state or the past.

use crate::effort;
use crate::fixtures::state_hosts;
use bruit_cluster::{Cluster, SECOND, id, lossy_udp, name};
use bruit_stacks::history::Operation;
use bruit_stacks::state::{Key, Schema};
use std::ops::Range;

/// The encoded size of one key of [`fill`], which is about that of a service instance.
const KEY_SIZE: u64 = 101;

fn fill(cluster: &mut Cluster, i: u32, keys: Range<u32>) {
    for k in keys {
        cluster.set_state(i, &format!("key-{k:03}"), &"x".repeat(90));
    }
}

/// Returns whether all running nodes have the same checksum.
fn agree(cluster: &Cluster) -> bool {
    let mut running = (0..cluster.len()).filter(|i| cluster.is_up(*i));
    running.all(|i| cluster.state(i).checksum() == cluster.state(0).checksum())
}

/// Returns the bytes that `change` causes within ten seconds, above those of an idle cluster.
fn cost(cluster: &mut Cluster, change: impl FnOnce(&mut Cluster)) -> u64 {
    let before = cluster.total_traffic();
    let end = cluster.now() + 10 * SECOND;
    change(cluster);
    let rest = end - cluster.now();
    cluster.run(rest);
    let busy = cluster.total_traffic() - before;
    assert!(agree(cluster));
    busy.bytes().saturating_sub(cluster.traffic_in(10 * SECOND).bytes())
}

#[test]
fn removal_costs_about_as_much_as_an_addition() {
    for others in [50, 240] {
        let mut cluster = state_hosts(8, 1);
        cluster.settle(0..8);
        cost(&mut cluster, |cluster| fill(cluster, 0, 8..8 + others));
        let added: u64 =
            (0..8).map(|k| cost(&mut cluster, |cluster| fill(cluster, 0, k..k + 1))).sum();
        let removed: u64 = (0..8)
            .map(|k| cost(&mut cluster, |cluster| cluster.remove_state(0, &format!("key-{k:03}"))))
            .sum();
        assert!(removed < added * 3 / 2, "{others} keys: {added} B to add, {removed} B to remove");
    }
}

#[test]
fn joiner_receives_a_large_state_once() {
    let n = 48;
    let mut cluster = state_hosts(n + 3, 1);
    for i in 0..n {
        cluster.start(i);
        fill(&mut cluster, i, 0..50);
    }
    cluster.run(30 * SECOND);
    let plain = cost(&mut cluster, |cluster| cluster.start(n));
    let slow = cost(&mut cluster, |cluster| {
        cluster.start(n + 1);
        cluster.slow(n + 1, SECOND / 300, 90, 9 * SECOND);
    });
    cluster.set_links(lossy_udp(2));
    let lossy = cost(&mut cluster, |cluster| cluster.start(n + 2));
    let size = u64::from(n) * 50 * KEY_SIZE;
    let costs = [plain, slow, lossy];
    assert!(costs.iter().all(|bytes| *bytes < size * 3 / 2), "{costs:?} for {size} B");
}

/// Starts each of `nodes` in turn, and ends it after it has published a key. Every fourth crashes.
fn pass_through(cluster: &mut Cluster, nodes: Range<u32>) {
    for i in nodes {
        cluster.start(i);
        fill(cluster, i, 0..1);
        cluster.run(SECOND / 2);
        if i % 4 != 0 {
            cluster.command(i, |stack, cx| stack.leave(cx));
        }
        cluster.run(SECOND / 2);
        cluster.kill(i);
        cluster.take_events();
    }
    cluster.run(60 * SECOND);
}

#[test]
fn departed_nodes_are_bounded_and_their_shared_keys_remain() {
    let last = effort::sample_or(150, 1_020);
    let mut cluster = state_hosts(last + 2, 1);
    cluster.settle(0..4);
    cluster.command(3, |stack, cx| {
        stack.in_state(cx, |state, cx| state.set_in(cx, "bucket", "w", "2").unwrap())
    });
    cluster.run(SECOND);
    cluster.kill(3);
    pass_through(&mut cluster, 4..last);
    assert!(agree(&cluster));
    assert!(cluster.state(0).get(id(last - 1), "key-000").is_some(), "copies stay readable");

    cluster.settle([last]);
    assert!(agree(&cluster));
    assert_eq!(cluster.state(last).nodes().count(), 5 + 128);

    cluster.run(3_600 * SECOND);
    cluster.settle([last + 1]);
    assert!(agree(&cluster));
    assert_eq!(cluster.state(last + 1).nodes().count(), 6);
    assert_eq!(cluster.state(0).nodes().count(), 6 + (last as usize - 4).min(1_000));
    assert!(cluster.state(last + 1).get_in("bucket", "w").is_some());
}

#[test]
fn nodes_that_saw_a_departure_at_different_times_agree() {
    let mut cluster = state_hosts(6, 1);
    cluster.settle(0..6);
    cluster.partition(&[4, 5]);
    cluster.run(4_000 * SECOND);
    cluster.kill(5);
    cluster.run(60 * SECOND);
    cluster.heal();
    cluster.run(120 * SECOND);
    assert!(agree(&cluster));
    cluster.run(3_600 * SECOND);
    assert!(agree(&cluster));
}

#[test]
fn node_that_rejected_a_shared_value_agrees_on_its_departed_writer() {
    let mut cluster = state_hosts(4, 1);
    cluster.settle(0..4);
    let schemas =
        [(Key::shared("bucket", "w"), Schema::F64 { min: 0.0, max: 9.0, max_change_per_s: None })]
            .into();
    cluster.command(1, |stack, cx| stack.in_state(cx, |state, _| state.set_schemas(schemas)));
    cluster.command(3, |stack, cx| {
        stack.in_state(cx, |state, cx| state.set_in(cx, "bucket", "w", "many").unwrap())
    });
    cluster.run(SECOND);
    cluster.kill(3);
    cluster.run(4_000 * SECOND);
    assert!(agree(&cluster) && cluster.state(0).get_in("bucket", "w").is_some());
}

#[test]
fn node_without_a_copy_prunes_a_retired_node() {
    let mut cluster = state_hosts(5, 1);
    cluster.settle(0..3);
    pass_through(&mut cluster, 3..4);
    cluster.run(4_000 * SECOND);
    cluster.settle([4]);
    assert!(cluster.state(0).get(id(3), "key-000").is_some());
    cluster.command(4, |stack, cx| stack.append(cx, Operation::Prune, &name(3), "ops")).unwrap();
    cluster.run(10 * SECOND);
    assert!((0..3).all(|i| cluster.state(i).get(id(3), "key-000").is_none()));
}
