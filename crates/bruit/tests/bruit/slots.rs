//! A call that takes a slot of a bounded table frees it when it completes, and when it is cancelled
//! at any point.

use crate::nodes::{join, named};
use crate::simulation::in_simulation;
use crate::wait::{TIMEOUT, until};
use bruit::{Coverage, Filter, Node, PeerId, Profile};
use std::task::{Context, Waker};
use std::time::Duration;
use tokio::time::timeout;

/// Longer than a test runs, so that no slot is freed by its timeout.
const FOREVER: Duration = Duration::from_secs(3600);

/// In this profile a paused node stays a member for a long time.
async fn start(name: &str) -> Node {
    let builder = named(name).profile(Profile::Wan);
    #[cfg(feature = "aggregate")]
    let builder = builder.aggregate(bruit::AggregateConfig::default());
    builder.start().await.unwrap()
}

async fn pair() -> (Node, Node) {
    let (a, b) = (start("a").await, start("b").await);
    join(&a, &b).await;
    (a, b)
}

/// Polls a call `polls` times and drops it. The node handles its queued commands after each poll.
async fn cancel_after(node: &Node, polls: usize, call: impl Future) {
    let mut call = Box::pin(call);
    for _ in 0..polls {
        if call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready() {
            break;
        }
        node.tags().await.unwrap();
    }
}

#[cfg(feature = "aggregate")]
#[tokio::test]
async fn a_cancelled_aggregate_watch_ends_its_query() {
    let node = start("a").await;
    let query = |name: &str| bruit::AggregateQuery::of(name).unwrap();
    let watchers = async || {
        node.handle().inspect(|stack| stack.aggregate().unwrap().watchers()).await.unwrap()
    };
    cancel_after(&node, 1, node.aggregate().watch(query("cancelled"))).await;
    assert_eq!(watchers().await, 0);
    let watch = node.aggregate().watch(query("dropped")).await.unwrap();
    assert_eq!(watchers().await, 1);
    // Outside the runtime, and while the node's queue is full.
    let paused = node.faults().pause().await.unwrap();
    for _ in 0..200 {
        _ = Box::pin(tokio::task::unconstrained(node.tags()))
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()));
    }
    std::thread::spawn(move || drop(watch)).join().unwrap();
    drop(paused);
    until(async || watchers().await == 0).await;
}

#[cfg(feature = "aggregate")]
#[test]
fn a_cancelled_aggregate_query_frees_its_slot() {
    in_simulation(async || {
        let (a, b) = pair().await;
        let _paused = b.faults().pause().await.unwrap();
        for polls in (1..=3).cycle().take(100) {
            cancel_after(&a, polls, a.aggregate().query(bruit::AggregateQuery::names(), FOREVER))
                .await;
            assert_eq!(
                a.handle()
                    .inspect(|stack| stack.aggregate().unwrap().tracked_entries())
                    .await
                    .unwrap(),
                0,
                "after {polls} polls"
            );
        }
    });
}

#[cfg(feature = "aggregate")]
#[test]
fn panic_in_a_gauge_closure_loses_only_one_value() {
    in_simulation(async || {
        let node = start("a").await;
        let mut values = [None, Some(2.0)].into_iter();
        node.aggregate()
            .set_with("load", move || values.next().flatten().expect("a deliberate panic"))
            .await
            .unwrap();
        let query = async || {
            node.aggregate().query(bruit::AggregateQuery::of("load").unwrap(), TIMEOUT).await
        };
        assert!(matches!(query().await, Err(bruit::CallError::NoNumber { .. })));
        assert_eq!(query().await.unwrap().sum, 2.0);
    });
}

#[cfg(feature = "kv")]
#[test]
fn a_cancelled_write_stops_waiting_for_acknowledgements() {
    in_simulation(async || {
        let node =
            Node::bind("127.0.0.1:0").kv(bruit::kv::Config::default()).start().await.unwrap();
        node.kv().ready(TIMEOUT).await.unwrap();
        for polls in (1..=2).cycle().take(2100) {
            cancel_after(
                &node,
                polls,
                node.kv()
                    .write(bruit::kv::Write::new().put("key", "value").wait_for_acks(2, FOREVER)),
            )
            .await;
        }
        node.kv().put("key", "last").await.unwrap();
    });
}

#[test]
fn a_cancelled_event_wait_stops_collecting_reports() {
    in_simulation(async || {
        let (a, _b) = pair().await;
        for polls in 2..=5 {
            cancel_after(
                &a,
                polls,
                a.event_wait(Filter::all(), "deploy", "", Coverage::Count(3), FOREVER),
            )
            .await;
        }
        until(async || a.recent_events().await.unwrap().events.len() == 4).await;
        for id in a.recent_events().await.unwrap().events.iter().map(|event| event.event.stamp.id) {
            assert!(
                a.handle()
                    .inspect(move |stack| stack.events().covered(id).is_none())
                    .await
                    .unwrap()
            );
        }
    });
}

#[test]
fn messages_to_a_paused_member_do_not_delay_others() {
    in_simulation(async || {
        let ((a, b), c) = (pair().await, start("c").await);
        join(&a, &c).await;
        let (_paused, _inbox) = (b.faults().pause().await.unwrap(), c.inbox());
        let mut stuck: Vec<_> =
            (0..200).map(|_| Box::pin(a.send_to(PeerId::named("b"), ""))).collect();
        for call in &mut stuck {
            assert!(call.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
        }
        // These calls are not polled again, so they never give up their slots or their places in
        // the queue.
        timeout(TIMEOUT, a.send_to(PeerId::named("c"), "")).await.unwrap().unwrap();
    });
}
