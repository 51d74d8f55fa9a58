//! The limits of the count of missed events for a new member. Each scenario also runs without its fault, and is then exact.

use crate::fixtures::agents;
use crate::missed_events::{BURST, JOINER, accounted, join_and_settle, send_burst};
use bruit_cluster::{Cluster, MS, SECOND};
use bruit_proto::Peers;

/// Returns what the joiner accounts for of a burst that is sent between its crash and its restart.
fn accounted_after_crash(first_join: impl Fn(&mut Cluster)) -> u64 {
    let mut cluster = agents(3, 1);
    send_burst(&mut cluster);
    first_join(&mut cluster);
    cluster.kill(JOINER);
    cluster.disk(JOINER).set_full(false);
    cluster.run(15 * SECOND);
    send_burst(&mut cluster);
    cluster.start(JOINER);
    accounted(&mut cluster)
}

#[test]
#[ignore = "a known failure"]
fn joiner_that_crashes_before_it_is_ready_counts_too_few() {
    assert_eq!(accounted_after_crash(join_and_settle), BURST);
    let count = accounted_after_crash(|cluster| {
        cluster.start(JOINER);
        cluster.poll(MS, SECOND, |cluster| !cluster.protocol(JOINER).swim().is_empty()).unwrap();
        cluster.partition(&[JOINER]);
        cluster.run(SECOND);
        assert!(!cluster.is_ready(JOINER));
        cluster.heal();
    });
    assert!(count < BURST, "{count}");
}

#[test]
#[ignore = "a known failure"]
fn joiner_that_crashes_with_a_full_disk_counts_nothing() {
    assert_eq!(accounted_after_crash(join_and_settle), BURST);
    let count = accounted_after_crash(|cluster| {
        cluster.disk(JOINER).set_full(true);
        join_and_settle(cluster);
    });
    assert_eq!(count, 0);
}

#[test]
#[ignore = "a known failure"]
fn joiner_through_a_stale_member_counts_events_from_before_its_join() {
    for (is_stale, expected) in [(false, 0), (true, BURST)] {
        let mut cluster = agents(3, 1);
        send_burst(&mut cluster);
        if is_stale {
            cluster.partition(&[1]);
        }
        send_burst(&mut cluster);
        [0, 2].into_iter().for_each(|i| _ = cluster.stop(i));
        cluster.heal();
        cluster.start_with(JOINER, [1]);
        cluster.run(30 * SECOND);
        [0, 2].into_iter().for_each(|i| cluster.start(i));
        assert_eq!(accounted(&mut cluster), expected);
    }
}
