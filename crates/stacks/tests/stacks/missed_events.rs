//! A new member delivers or counts exactly the events that follow its join.

use crate::fixtures::{WINDOW, agents};
use bruit_cluster::{Cluster, MS, SECOND};

pub(crate) const JOINER: u32 = 3;
pub(crate) const BURST: u64 = 2 * WINDOW as u64;

/// Sends more events from node 0 than a window holds.
pub(crate) fn send_burst(cluster: &mut Cluster) {
    for _ in 0..BURST {
        cluster.send(0, "x");
        cluster.run(10 * MS);
    }
    cluster.run(15 * SECOND);
}

/// Lets the joiner catch up, and returns the number of events that it delivers or counts as missed.
pub(crate) fn accounted(cluster: &mut Cluster) -> u64 {
    cluster.run(60 * SECOND);
    let delivered = cluster.take_receivers("x").into_iter().filter(|i| *i == JOINER).count();
    delivered as u64 + cluster.protocol(JOINER).events().missed()
}

pub(crate) fn join_and_settle(cluster: &mut Cluster) {
    cluster.start(JOINER);
    cluster.run(15 * SECOND);
}

#[test]
fn clone_counts_no_events_from_before_its_join() {
    let mut cluster = agents(3, 1);
    *cluster.disk(JOINER) = cluster.disk(2).clone();
    send_burst(&mut cluster);
    cluster.start(JOINER);
    assert_eq!(accounted(&mut cluster), 0);
}

#[test]
fn joiner_is_ready_only_once_it_counts_across_a_crash() {
    let mut cluster = agents(3, 1);
    send_burst(&mut cluster);
    cluster.start(JOINER);
    cluster.until_ready([JOINER]);
    cluster.kill(JOINER);
    send_burst(&mut cluster);
    cluster.start(JOINER);
    assert_eq!(accounted(&mut cluster), BURST);
}

/// Returns what the joiner accounts for of one event that it misses while it is stopped. The sender
/// has been cut off since before the join, and is two windows behind.
fn accounted_of_lagging_sender(before_restart: impl Fn(&mut Cluster)) -> u64 {
    let mut cluster = agents(3, 1);
    cluster.partition(&[2]);
    send_burst(&mut cluster);
    join_and_settle(&mut cluster);
    cluster.stop(JOINER);
    cluster.send(2, "x");
    cluster.heal();
    cluster.run(30 * SECOND);
    before_restart(&mut cluster);
    cluster.start(JOINER);
    accounted(&mut cluster)
}

#[test]
fn event_of_a_lagging_sender_is_accounted_for_after_the_clock_steps_back() {
    assert_eq!(accounted_of_lagging_sender(|cluster| cluster.step(JOINER, -60_000)), 1);
}

#[test]
fn event_of_a_lagging_sender_is_counted_after_its_replacement_and_a_rolling_restart() {
    let count = accounted_of_lagging_sender(|cluster| {
        cluster.stop(2);
        cluster.wipe(2);
        for i in [2, 0, 1] {
            if cluster.is_up(i) {
                cluster.stop(i);
            }
            cluster.start(i);
            cluster.run(15 * SECOND);
        }
    });
    assert_eq!(count, 1);
}
