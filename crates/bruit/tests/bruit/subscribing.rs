//! Subscriptions that precede the start of their node.

use crate::nodes::{named, seeded};
use bruit::proto::{Context, Malformed, Origin, Protocol, Reader, Wire};
use bruit::query::Answer;
use bruit::testkit::{Network, for_each_seed};
use bruit::{Builder, Driver, EVENT_QUEUE_CAPACITY, Event, Filter, Handle, Node, Notification};
use std::sync::mpsc::sync_channel;
use std::time::Duration;
use tokio::time::sleep;

const SETTLE: Duration = Duration::from_secs(10);

fn durable(name: &str) -> Builder {
    seeded(name).data_dir("data")
}

/// Returns the node `a`, which has sent `count` events since the crash of `b`.
async fn send_while_down(network: &Network, count: usize) -> Node {
    let a = network.host("a").run(durable("a").start()).await.unwrap();
    let _b = network.host("b").run(durable("b").start()).await.unwrap();
    sleep(SETTLE).await;
    network.host("b").crash().await;
    for i in 0..count {
        a.event("deploy", i.to_string()).await.unwrap();
    }
    a
}

#[test]
fn unread_subscription_holds_the_catch_up_of_a_full_window() {
    for_each_seed([1], async |network| {
        let _a = send_while_down(&network, EVENT_QUEUE_CAPACITY).await;
        let start = durable("b").start_with(Node::events);
        let (b, mut events) = network.host("b").run(start).await.unwrap();
        sleep(3 * SETTLE).await;
        let all: Vec<Event> = std::iter::from_fn(|| events.try_next()).collect();
        let delivered = all.iter().filter(|event| matches!(event, Event::Delivered(_)));
        assert_eq!(delivered.count(), EVENT_QUEUE_CAPACITY);
        assert!(all.iter().any(|event| matches!(event, Event::Up(_))));
        assert!(!all.iter().any(|event| matches!(event, Event::Lagged(_))));
        assert_eq!(b.unreceived_events(), 0);
    });
}

#[test]
fn events_are_counted_once_if_all_subscriptions_drop_them_unread() {
    for_each_seed([1], async |network| {
        let _a = send_while_down(&network, 5).await;
        let start = durable("b").start_with(|node| (node.events(), node.events()));
        let (b, (mut reader, idle)) = network.host("b").run(start).await.unwrap();
        sleep(SETTLE).await;
        while !matches!(reader.next().await.unwrap(), Event::Delivered(_)) {}
        drop(reader);
        assert_eq!(b.unreceived_events(), 0);
        drop(idle);
        assert_eq!(b.unreceived_events(), 4);
    });
}

#[test]
fn events_without_a_subscriber_are_counted() {
    for_each_seed(0..3, async |network| {
        let a = send_while_down(&network, 5).await;
        // A watch subscribes too, but discards user events.
        let start = durable("b").start_with(|node| node.watch_members(Filter::all()));
        let (b, _watch) = network.host("b").run(start).await.unwrap();
        sleep(SETTLE).await;
        assert_eq!(b.unreceived_events(), 5);
        let _events = b.events();
        a.event("deploy", "").await.unwrap();
        sleep(SETTLE).await;
        assert_eq!(b.unreceived_events(), 5);
    });
}

#[test]
fn message_and_request_that_precede_the_start_are_received() {
    for_each_seed(0..3, async |network| {
        let a = send_while_down(&network, 0).await;
        let starting = network.host("b").run(durable("b").open()).await.unwrap();
        let receive = network.host("b").run(async {
            sleep(Duration::from_millis(100)).await;
            let subscribe = |node: &Node| (node.inbox(), node.handle_queries(["q"]).unwrap());
            let (b, (mut inbox, mut handler)) = starting.start_with(subscribe).await.unwrap();
            assert_eq!(inbox.next().await.unwrap().payload, b"hello");
            handler.next().await.unwrap().answer(Answer::ok("done"));
            b
        });
        let send = async {
            a.send_to("b".into(), "hello").await.unwrap();
            assert_eq!(a.request("b", "q", "", SETTLE).await.unwrap().output, b"done");
        };
        let (_b, ()) = tokio::join!(biased; receive, send);
    });
}

/// Emits an event as it starts.
struct Eager;

#[derive(Debug)]
enum NoMessage {}

impl Wire for NoMessage {
    fn encode(&self, _: &mut Vec<u8>) {}
    fn decode(_: &mut Reader<'_>) -> Result<NoMessage, Malformed> {
        Err(Malformed::UNKNOWN)
    }
}

impl Protocol for Eager {
    type Message = NoMessage;
    type Timer = ();
    type Event = ();

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        cx.notify(());
    }
    fn on_timer(&mut self, _: &mut Context<'_, Self>, (): ()) {}
    fn on_message(&mut self, _: &mut Context<'_, Self>, _: Origin, _: NoMessage) {}
}

/// Blocks until the runtime's only worker has run its tasks and polled its sockets.
fn let_the_worker_run() {
    let (done, finished) = sync_channel(1);
    tokio::spawn(async move {
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        done.send(())
    });
    finished.recv().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn node_on_another_thread_waits_for_a_slow_subscriber() {
    let start = named("a").custom_protocol("eager", |_| Eager).start_with(|node| {
        let_the_worker_run();
        node.custom_protocol::<Eager>().unwrap().events()
    });
    let (node, mut events) = start.await.unwrap();
    node.members().await.unwrap();
    assert_eq!(events.try_next(), Some(Notification::Event(())));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn driver_on_another_thread_waits_for_a_slow_subscriber() {
    let start = Driver::bind("127.0.0.1:0").start_with(
        |_| Eager,
        |_, event| Some(Notification::Event(event)),
        |handle: &Handle<Eager>| {
            let_the_worker_run();
            handle.events()
        },
    );
    let (handle, mut events) = start.await.unwrap();
    handle.inspect(|_| ()).await.unwrap();
    assert_eq!(events.try_next(), Some(Notification::Event(())));
}
