//! Every `next` that queries the node's task makes progress when each call is cancelled after one
//! poll, as in a busy `select!`.

use crate::nodes::{join, named};
use crate::simulation::in_simulation;
use bruit::Filter;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::{sleep, timeout};

const DEADLINE: Duration = Duration::from_secs(60);

fn poll_once<T>(future: impl Future<Output = T>) -> Poll<T> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

/// Calls `poll` until it is ready. The node's task runs only in between.
async fn retry<T>(mut poll: impl FnMut() -> Poll<T>) -> T {
    let ready = async {
        loop {
            match poll() {
                Poll::Ready(value) => return value,
                Poll::Pending => sleep(Duration::from_millis(1)).await,
            }
        }
    };
    timeout(DEADLINE, ready).await.expect("the call makes no progress")
}

fn assert_thread_safe(_: &(impl Send + Sync + Unpin)) {}

#[test]
fn live_members() {
    in_simulation(async || {
        let node = named("a").start().await.unwrap();
        let mut live = node.watch_members(Filter::parse(["role=web"]).unwrap());
        assert_thread_safe(&live);
        assert_eq!(retry(|| poll_once(live.next())).await.unwrap().len(), 0);
        let web = named("b").tag("role", "web").start().await.unwrap();
        join(&web, &node).await;
        assert_eq!(retry(|| poll_once(live.next())).await.unwrap().len(), 1);
    });
}

/// More requests than the node's queue holds, from streams that are then not polled, must not block
/// other callers.
#[test]
fn abandoned_requests_do_not_block_the_node() {
    in_simulation(async || {
        let node = named("a").start().await.unwrap();
        let mut streams: Vec<_> =
            (0..500).map(|_| node.watch_members(Filter::parse(["role=web"]).unwrap())).collect();
        assert!(streams.iter_mut().all(|live| poll_once(live.next()).is_pending()));
        timeout(DEADLINE, node.members()).await.unwrap().unwrap();
        for live in &mut streams {
            assert!(retry(|| poll_once(live.next())).await.is_some());
        }
    });
}

#[cfg(feature = "kv")]
#[test]
fn database_watch() {
    in_simulation(async || {
        use bruit::kv::{Config, WatchEvent};

        let node = named("a").kv(Config::default()).start().await.unwrap();
        node.kv().ready(DEADLINE).await.unwrap();
        let mut watch = node.kv().watch("").unwrap();
        assert_thread_safe(&watch);
        assert_eq!(retry(|| poll_once(watch.next())).await, Some(WatchEvent::Gap));
        assert_eq!(retry(|| poll_once(watch.next())).await, Some(WatchEvent::Caught));
        for key in ["a", "b", "c"] {
            assert!(poll_once(watch.next()).is_pending());
            node.kv().put(key, "").await.unwrap();
            let event = retry(|| poll_once(watch.next())).await;
            assert!(matches!(event, Some(WatchEvent::Put(entry)) if entry.key == key));
        }
    });
}

#[cfg(feature = "aggregate")]
#[test]
fn aggregate_watch() {
    in_simulation(async || {
        let node = named("a").aggregate(bruit::AggregateConfig::default()).start().await.unwrap();
        node.aggregate().set("load", 2.0).await.unwrap();
        let mut watch =
            node.aggregate().watch(bruit::AggregateQuery::of("load").unwrap()).await.unwrap();
        assert_thread_safe(&watch);
        assert_eq!(retry(|| poll_once(watch.next())).await.unwrap().sum, 2.0);
    });
}
