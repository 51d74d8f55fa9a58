//! A suspend of the machine counts as downtime.

use crate::effort;
use crate::fixtures::agents;
use crate::harness::stateful;
use bruit_cluster::{Cluster, Process, SECOND, id};
use bruit_proto::{Duration, Peers, plant};
use std::sync::Arc;

const MINUTE: Duration = Duration::from_secs(60);
const LAPTOP: u32 = 2;

fn minutes_left(cluster: &Cluster, i: u32, key: &str) -> Option<u64> {
    let table = cluster.kv(i).table();
    Some(table.remaining_ttl(table.row(key)?)? / 60_000)
}

/// Wakes the laptop after the others have collected the tombstones of the keys `expired` and
/// `revoked`.
fn after_long_suspend() -> Cluster {
    let mut cluster = agents(3, 1);
    for (key, minutes) in [("expired", 5), ("revoked", 5), ("valid", 60)] {
        cluster.put_with_ttl(0, key, minutes * MINUTE).run(SECOND);
    }
    cluster.suspend(LAPTOP);
    cluster.delete(0, "revoked").run(SECOND);
    cluster.run(20 * MINUTE);
    cluster.wake(LAPTOP);
    cluster
}

#[test]
fn suspended_node_revives_no_expired_or_deleted_key() {
    let mut cluster = after_long_suspend();
    for _ in 0..45 {
        for i in 0..3 {
            assert_eq!(
                ["expired", "revoked", "valid"].map(|key| minutes_left(&cluster, i, key)),
                [None, None, Some(39)]
            );
        }
        cluster.run(SECOND);
    }
    assert!((0..3).all(|i| cluster.protocol(i).swim().len() == 2 && cluster.kv(i).is_ready()));
}

#[test]
fn mutant_that_ignores_a_suspend_serves_an_expired_key() {
    plant("suspend is not downtime");
    let cluster = after_long_suspend();
    plant("");
    assert!(minutes_left(&cluster, LAPTOP, "expired").is_some());
}

/// The length of a suspend comes from the hardware clock, which may be wrong.
#[test]
fn overestimated_suspend_shortens_no_ttl() {
    let mut cluster = agents(3, 2);
    cluster.put_with_ttl(0, "short", 13 * MINUTE).run(SECOND);
    cluster.put_with_ttl(0, "long", 60 * MINUTE).run(SECOND);
    cluster.suspend(LAPTOP);
    cluster.drift(LAPTOP, 500_000);
    cluster.run(10 * MINUTE);
    cluster.drift(LAPTOP, 0);
    cluster.wake(LAPTOP);
    cluster.run(45 * SECOND);
    for i in 0..3 {
        assert_eq!(
            ["short", "long"].map(|key| minutes_left(&cluster, i, key)),
            [Some(2), Some(49)],
            "node {i}"
        );
    }
}

#[test]
fn step_of_the_wall_clock_is_not_a_suspend() {
    let mut cluster = agents(3, 3);
    cluster.put_with_ttl(0, "session", 5 * MINUTE).run(SECOND);
    cluster.step(LAPTOP, 7_200_000);
    cluster.run(30 * SECOND);
    assert!((0..3).all(|i| minutes_left(&cluster, i, "session") == Some(4)));
}

/// Without the suspend, the event would seem older than the laptop's membership.
#[test]
fn event_that_was_sent_during_a_suspend_is_delivered() {
    let mut cluster = agents(3, 4);
    cluster.suspend(LAPTOP);
    cluster.send(0, "deploy");
    cluster.run(3 * MINUTE);
    cluster.wake(LAPTOP);
    cluster.run(45 * SECOND);
    assert_eq!(cluster.take_receivers("deploy"), [0, 1, 2]);
}

#[test]
fn event_from_before_a_suspend_is_not_new_to_a_later_member() {
    let mut cluster = agents(3, 5);
    cluster.partition(&[LAPTOP]);
    cluster.send(LAPTOP, "deploy");
    cluster.suspend(LAPTOP);
    cluster.heal();
    cluster.run(MINUTE);
    cluster.start(3);
    cluster.run(2 * MINUTE);
    cluster.wake(LAPTOP);
    cluster.run(45 * SECOND);
    assert_eq!(cluster.take_receivers("deploy"), [0, 1, 2]);
}

#[test]
fn node_that_wakes_after_all_its_peers_were_replaced_finds_their_successors() {
    const SIZE: u32 = 8;
    for seed in effort::sample(1..=3) {
        let node = |mut process: Process| {
            Arc::make_mut(&mut process.config.swim).tombstone = 5 * MINUTE;
            stateful(process)
        };
        let mut cluster = Cluster::builder(2 * SIZE).seed(seed).nodes(node).build();
        cluster.start_all(0..SIZE, 0);
        cluster.run(MINUTE);
        cluster.suspend(LAPTOP);
        cluster.run(MINUTE);
        cluster.start_all(SIZE..2 * SIZE, 0);
        cluster.run(MINUTE);
        for i in (0..SIZE).filter(|i| *i != LAPTOP) {
            cluster.command(i, |stack, cx| stack.leave(cx));
            cluster.run(5 * SECOND);
            cluster.unplug(i);
        }
        cluster.run(6 * MINUTE);
        cluster.wake(LAPTOP);
        cluster.run(10 * SECOND);
        assert!(
            (SIZE..2 * SIZE).all(|i| cluster.protocol(LAPTOP).swim().contains(id(i))),
            "seed {seed}: it accepts new members"
        );
        cluster.run(20 * SECOND);
        assert_eq!(
            cluster.protocol(LAPTOP).swim().len(),
            SIZE,
            "seed {seed}: it gives up the members that nobody else knows"
        );
    }
}
