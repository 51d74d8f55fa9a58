//! Watches and the inbox implement `Stream`: they wake a waiting task, and end when the node stops.

use crate::nodes::{join, named};
use crate::simulation::in_simulation;
use crate::wait::TIMEOUT;
use bruit::{Filter, PeerId};
use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Waker};
use tokio::time::timeout;

/// Waits for the next item. A separate task polls the stream, so that only the stream's own wake-up
/// can complete the wait.
fn spawn_next<S>(mut stream: S) -> impl Future<Output = (Option<S::Item>, S)>
where
    S: Stream<Item: Send> + Send + Sync + Unpin + 'static,
{
    let task =
        tokio::spawn(
            async move { (poll_fn(|cx| Pin::new(&mut stream).poll_next(cx)).await, stream) },
        );
    async { timeout(TIMEOUT, task).await.expect("timed out").unwrap() }
}

/// Returns the item that `action` produces while the stream is already being awaited.
async fn next_after<S>(stream: S, action: impl Future) -> (Option<S::Item>, S)
where
    S: Stream<Item: Send> + Send + Sync + Unpin + 'static,
{
    let next = spawn_next(stream);
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    action.await;
    next.await
}

#[test]
fn inbox() {
    in_simulation(async || {
        let node = named("a").start().await.unwrap();
        let (message, inbox) =
            next_after(node.inbox(), node.send_to(PeerId::named("a"), "hello")).await;
        assert_eq!(message.unwrap().payload, b"hello");
        assert!(next_after(inbox, node.stop()).await.0.is_none());
    });
}

#[test]
fn member_watch() {
    in_simulation(async || {
        let node = named("a").start().await.unwrap();
        let (members, watch) =
            spawn_next(node.watch_members(Filter::parse(["role=web"]).unwrap())).await;
        assert!(members.unwrap().is_empty());
        let (members, watch) = next_after(watch, async {
            let web = named("b").tag("role", "web").start().await.unwrap();
            join(&web, &node).await;
        })
        .await;
        assert_eq!(members.unwrap()[0].name(), "b");
        node.stop().await;
        assert!(spawn_next(watch).await.0.is_none());
    });
}

/// Requests that do not fit into the command queue are still delivered if the streams are first
/// polled outside the runtime.
#[tokio::test]
async fn member_watches_polled_outside_the_runtime() {
    let node = named("a").start().await.unwrap();
    let mut watches: Vec<_> = (0..200).map(|_| node.watch_members(Filter::all())).collect();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for watch in &mut watches {
                assert!(
                    Pin::new(watch).poll_next(&mut Context::from_waker(Waker::noop())).is_pending()
                );
            }
        });
    });
    timeout(TIMEOUT, node.members()).await.unwrap().unwrap();
    for watch in watches {
        assert_eq!(spawn_next(watch).await.0.unwrap().len(), 1);
    }
}

#[cfg(feature = "kv")]
#[test]
fn kv_watch() {
    in_simulation(async || {
        let node = named("a").kv(bruit::kv::Config::default()).start().await.unwrap();
        let kv = node.kv();
        kv.ready(TIMEOUT).await.unwrap();
        let (event, watch) =
            next_after(kv.watch_from("", kv.cursor().await.unwrap()).unwrap(), kv.put("k", "v"))
                .await;
        assert!(matches!(event, Some(bruit::kv::WatchEvent::Put(entry)) if entry.key == "k"));
        assert!(next_after(watch, node.stop()).await.0.is_none());
    });
}

#[cfg(feature = "aggregate")]
#[test]
fn aggregate_watch() {
    in_simulation(async || {
        let node = named("a").aggregate(bruit::AggregateConfig::default()).start().await.unwrap();
        node.aggregate().set("load", 2.0).await.unwrap();
        let (summary, watch) = spawn_next(
            node.aggregate().watch(bruit::AggregateQuery::of("load").unwrap()).await.unwrap(),
        )
        .await;
        assert_eq!(summary.unwrap().sum, 2.0);
        node.stop().await;
        assert!(spawn_next(watch).await.0.is_none());
    });
}

#[cfg(feature = "ring")]
#[test]
fn ring_watch() {
    in_simulation(async || {
        let node = named("a").ring(bruit::ring::Config::default()).start().await.unwrap();
        let ring = node.ring();
        let (snapshot, watch) = spawn_next(ring.watch().unwrap()).await;
        assert!(snapshot.unwrap().ring().is_err(), "no member is ready yet");
        let (mut snapshot, mut watch) =
            next_after(watch, ring.set_status(bruit::ring::RingStatus::Ready)).await;
        while snapshot.unwrap().ring().is_err() {
            (snapshot, watch) = spawn_next(watch).await;
        }
        node.stop().await;
        assert!(spawn_next(watch).await.0.is_none());
    });
}
