//! Events that are delivered while a node leaves.

use bruit::testkit::{Network, for_each_seed};
use bruit::{Event, Node};
use std::time::Duration;
use tokio::time::sleep;

const SETTLE: Duration = Duration::from_secs(10);

async fn start(network: &Network, name: &str) -> Node {
    network.host(name).run(Node::bind("0.0.0.0:7946").name(name).seeds(["a"]).data_dir("data").start()).await.unwrap()
}

/// An event is recorded as delivered before its subscribers get it, so a leave must not end between the two. The next process
/// would not deliver it either.
#[test]
fn subscribers_get_every_event_that_is_delivered_before_a_leave_ends() {
    for_each_seed(0..4, async |network| {
        let _a = start(&network, "a").await;
        let b = start(&network, "b").await;
        let mut events = b.events();
        sleep(SETTLE).await;
        let send = async {
            let mut sent = 0;
            while b.event("tick", "").await.is_ok() {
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
