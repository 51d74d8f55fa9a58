//! Replicas that exchange no datagrams at all.

use crate::common::{Cluster, millis, put};
use bruit_kv::{Config, Event, HandoverState, SyncState};
use bruit_proto::{PeerId, Restored};

const ALL_LOST: u32 = 1_000_000;

#[test]
fn replicas_create_write_bootstrap_catch_up_and_hand_over() {
    let mut cluster = Cluster::new(3, 1, ALL_LOST);
    let outcome = cluster.write_with_acks(1, put("a", "1"), 3);
    assert!(matches!(outcome, Some(Event::Written { done: true, .. })), "{outcome:?}");

    cluster.h.kill(2);
    cluster.put(1, "b", "1");
    cluster.h.run(millis(30_000));
    cluster.restart(2);
    cluster.restart_with(3, Restored::default());
    assert!(
        cluster
            .h
            .run_until(millis(10_000), |h| (2..=3).all(|i| h.site(i).state() == SyncState::Synced))
            .is_some()
    );
    assert!((2..=3).all(|i| cluster.get(i, "b").is_some()));

    cluster.put(3, "c", "1");
    cluster.h.turn(3, |kv, cx| kv.hand_over(cx, millis(1000)));
    assert!(
        cluster
            .h
            .run_until(millis(1000), |h| h.site(3).handover().state()
                == Some(HandoverState::Complete))
            .is_some()
    );
    assert!((1..=3).all(|i| cluster.h.rejected(i).is_empty()));
}

#[test]
fn a_member_that_answers_nowhere_is_named_and_not_skipped() {
    let mut cluster = Cluster::starting(3, 2, ALL_LOST, Config::default());
    cluster.h.kill(3);
    cluster.h.run(millis(600_000));
    assert_eq!(cluster.h.site(1).state(), SyncState::Discovering);
    assert_eq!(cluster.h.site(1).links().unanswered_peers().collect::<Vec<_>>(), [PeerId(3)]);
    cluster.h.declare_down(3);
    assert!(cluster.until_converged(millis(10_000)).is_some());
}
