//! The events of a node that leaves.

use crate::effort;
use crate::nodes::seeded;
use bruit::testkit::{Network, for_each_seed};
use bruit::{CallError, Event, Node};
use std::time::Duration;
use tokio::time::sleep;

const SETTLE: Duration = Duration::from_secs(10);

async fn start(network: &Network, name: &str) -> Node {
    network.host(name).run(seeded(name).data_dir("data").start()).await.unwrap()
}

/// An event is recorded as delivered before its subscribers get it, so a leave must not end between
/// the two. The next process would not deliver it either.
#[test]
fn subscribers_get_every_event_that_is_delivered_before_a_leave_ends() {
    for_each_seed(effort::sample(0..4), async |network| {
        let _a = start(&network, "a").await;
        let b = start(&network, "b").await;
        let mut events = b.events();
        sleep(SETTLE).await;
        let send = async {
            let mut sent = 0;
            while b.queue_event(bruit::Filter::all(), "tick", "").await.is_ok() {
                sent += 1;
                sleep(Duration::from_millis(1)).await;
            }
            sent
        };
        let (sent, left) = tokio::join!(biased; send, b.leave());
        left.unwrap();
        let mut delivered = 0;
        while let Some(event) = events.next().await {
            delivered += u32::from(matches!(event, Event::Delivered(_)));
        }
        assert!(sent > 0);
        assert_eq!(delivered, sent);
    });
}

#[test]
fn leave_fails_until_an_event_has_reached_the_cluster() {
    for_each_seed(effort::sample(0..4), async |network| {
        // The name of the seed resolves, but no node runs there.
        _ = network.host("a");
        let b = start(&network, "b").await;
        let id = b.event("deploy", "v1").await.unwrap();
        assert_eq!(
            b.try_leave(SETTLE).await,
            Err(CallError::EventsNotHandedOver { timeout: SETTLE })
        );
        let a = start(&network, "a").await;
        b.try_leave(6 * SETTLE).await.unwrap();
        assert!(
            a.recent_events()
                .await
                .unwrap()
                .events
                .iter()
                .any(|stored| stored.event.stamp.id == id)
        );
    });
}

#[test]
fn unconditional_leave_reports_a_lost_event() {
    for_each_seed(0..1, async |network| {
        // The name of the seed resolves, but no node runs there.
        _ = network.host("a");
        let b = start(&network, "b").await;
        b.event("deploy", "v1").await.unwrap();
        assert!(b.leave().await.is_err());
        assert!(!b.is_running() && b.lifecycle().events_unconfirmed);
    });
}
