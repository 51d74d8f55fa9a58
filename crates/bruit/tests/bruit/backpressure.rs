//! Backpressure when events are sent faster than the cluster's rate limit.

use crate::nodes::{join, named};
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until_event};
use bruit::proto::Context;
use bruit::stacks::events::{Config, Filter};
use bruit::stacks::{CoreConfig, Stack};
use bruit::{CallError, Event, Node};
use std::time::Duration;
use tokio::time::{Instant, timeout};

async fn two(window: usize) -> [Node; 2] {
    let mut config = CoreConfig::default();
    config.events.window = window;
    let start = async |name: &str| {
        named(name).config(config.clone()).start().await.expect("the node starts")
    };
    let [a, b] = [start("a").await, start("b").await];
    join(&b, &a).await;
    [a, b]
}

/// Sends 10,000 events as fast as `event` returns. At least 8,000 of them have to wait for the rate
/// limit.
#[test]
fn fast_sender_is_throttled_and_no_event_is_missed() {
    in_simulation(async || {
        const COUNT: u32 = 10_000;
        let [a, b] = two(Config::MAX_WINDOW).await;
        let mut events = b.events();
        let receiver = tokio::spawn(async move {
            let mut received = std::collections::BTreeSet::new();
            while received.len() < COUNT as usize {
                match events.next().await.expect("the node is running") {
                    Event::Delivered(event) => {
                        assert!(received.insert(event.payload), "delivered twice")
                    }
                    Event::Lagged(n) => panic!("the subscriber lagged by {n} events"),
                    _ => {}
                }
            }
        });
        let start = Instant::now();
        for i in 0..COUNT {
            a.event("many", i.to_be_bytes()).await.expect("the call waits for capacity");
        }
        assert!(
            start.elapsed() > Duration::from_secs(4),
            "2,048 a second at most: {:?}",
            start.elapsed()
        );
        timeout(TIMEOUT, receiver)
            .await
            .expect("all events arrive")
            .expect("each event is delivered once");
        assert_eq!(b.handle().inspect(|stack| stack.events().missed()).await.unwrap(), 0);
    });
}

/// The burst exceeds what a node defers until its clock has caught up with the cluster's.
#[test]
fn burst_right_after_a_join_is_delivered() {
    in_simulation(async || {
        let [a, b] = two(Config::MAX_WINDOW).await;
        let mut events = b.events();
        for i in 0..500_u32 {
            a.event("burst", i.to_be_bytes()).await.expect("the call waits for the join");
        }
        for i in 0..500_u32 {
            until_event(
                &mut events,
                |e| matches!(e, Event::Delivered(event) if *event.payload == i.to_be_bytes()),
            )
            .await;
        }
    });
}

#[test]
fn cluster_of_the_test_kit_accepts_a_burst_right_after_a_join() {
    let mut cluster = bruit::testkit::Cluster::new(2);
    while cluster.members(0).len() < 2 {
        cluster.run(Duration::from_micros(100));
    }
    let start = cluster.world().now();
    for _ in 0..100 {
        cluster.event(0, "burst", b"").expect("the call waits for the join");
    }
    assert!(cluster.world().now() > start, "the burst had to wait");
}

/// While one sender bypasses the rate limit, calls that respect it fail after five seconds.
#[test]
fn event_fails_while_the_rate_limit_stays_exceeded() {
    in_simulation(async || {
        let [a, _b] = two(64).await;
        let flood = tokio::spawn({
            let a = a.clone();
            async move {
                loop {
                    let many = |stack: &mut Stack, cx: &mut Context<'_, Stack>| {
                        (0..8).for_each(|_| drop(stack.event(cx, "flood", b"", Filter::all())));
                    };
                    a.handle().command(many).await.expect("the node is running");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }
        });
        tokio::time::sleep(Duration::from_millis(200)).await;
        let refused = a.event("x", b"").await.expect_err("the flood leaves no capacity");
        assert!(matches!(refused, CallError::TooManyEvents), "{refused}");
        flood.abort();
        a.event("x", b"").await.expect("capacity is available again");
    });
}
