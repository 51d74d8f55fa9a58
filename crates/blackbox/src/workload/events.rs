//! The workload of user events. Clients send events at every node, and one reader for each node
//! records its deliveries.

mod sender;

pub(super) use sender::{Request, Sender, VERSION_EVENT};

use super::{Context, Workload, observe_until};
use crate::check::events::is_accounted_for;
use crate::history;
use crate::history::events::{Account, Delivery, Event, Serial};
use crate::history::reception::Publication;
use crate::node::Node;
use crate::plan::{Flood, Layout};
use fastrand::Rng;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

/// The pause between two events of a flood.
const FLOOD_INTERVAL: Duration = Duration::from_millis(2);
/// A cursor of no process. It makes an agent replay its stream from its start.
const FROM_START: &str = "0.0";
/// The pause before a reader reconnects. It is short, so that the deliveries of a short-lived
/// process are seen too.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(30);

pub(super) struct EventsWorkload {
    sender: Arc<Sender>,
    readers: Vec<Mutex<Reader>>,
}

/// What the stream of a node's latest process has shown.
#[derive(Default)]
struct Reader {
    session: String,
    delivered: BTreeSet<Serial>,
    /// The number of messages, of any kind, that the stream reported as dropped.
    dropped: u64,
}

impl EventsWorkload {
    pub(super) fn new(layout: &Layout, sender: Arc<Sender>) -> EventsWorkload {
        EventsWorkload { sender, readers: layout.nodes.iter().map(|_| Mutex::default()).collect() }
    }

    fn reader(&self, node: Node) -> MutexGuard<'_, Reader> {
        self.readers[node.0].lock().expect("no thread panics with the lock")
    }

    fn follow_connection(&self, cx: &Context, node: Node, cursor: &mut String) {
        let connected = cx.history.now();
        let Some(mut stream) = cx.client.events(node, "/v1/stream", cursor) else { return };
        while !cx.is_stopped()
            && let Some(message) = stream.next()
        {
            let Some(id) = message.id else { continue };
            let session = id.split('.').next().unwrap_or_default().to_owned();
            *cursor = id;
            if self.reader(node).session != session {
                *self.reader(node) = Reader { session: session.clone(), ..Reader::default() };
            }
            let data = message.data;
            if data["kind"] == "lagged" {
                self.reader(node).dropped += data["missed"].as_u64().unwrap_or(0);
            } else if data["kind"] == "joined" {
                cx.history.record(connected, history::Event::Events(Event::Joined(node)));
            } else if data["kind"] == "event" {
                let serial = self.sender.identify(&data);
                let from = data["from"].as_str().and_then(Node::parse);
                let ltime = data["ltime"].as_u64().unwrap_or(0);
                let delivery =
                    Delivery { node, session, serial, from, ltime, is_late: data["late"] == true };
                cx.history.record(connected, history::Event::Events(Event::Delivery(delivery)));
                self.reader(node).delivered.extend(serial);
            }
        }
    }

    fn account(&self, cx: &Context, node: Node) -> Account {
        let retained = self.sender.retained(cx, node);
        let metrics =
            cx.client.get(node, "/metrics").map(|response| response.text()).unwrap_or_default();
        let counter = |kind: &str| -> u64 {
            let name = format!("bruit_events_total{{kind=\"{kind}\"}} ");
            metrics.lines().find_map(|line| line.strip_prefix(&name)?.parse().ok()).unwrap_or(0)
        };
        let reader = self.reader(node);
        Account {
            node,
            retained,
            missed: counter("missed"),
            unobserved: counter("delivered")
                .saturating_sub(reader.delivered.len() as u64)
                .min(reader.dropped),
        }
    }
}

impl Workload for EventsWorkload {
    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng) {
        let to = (rng.u8(..8) == 0).then(|| Node(rng.usize(..cx.layout.nodes.len())));
        let (is_large, uses_cli) = (rng.u8(..8) == 0, rng.u8(..8) == 0);
        self.sender.send(cx, node, Request { to, is_large, uses_cli, is_version: false });
    }

    fn follow(&self, cx: &Context, node: Node) {
        let mut cursor = FROM_START.to_owned();
        while !cx.is_stopped() {
            self.follow_connection(cx, node, &mut cursor);
            thread::sleep(RECONNECT_INTERVAL);
        }
    }

    fn publish(&self, cx: &Context, node: Node) -> Vec<Publication> {
        let serial = self.sender.send(cx, node, Request::default());
        Vec::from_iter(serial.map(|serial| Publication { origin: node, kind: "event", serial }))
    }

    fn has_received(&self, _cx: &Context, node: Node, publication: Publication) -> bool {
        self.reader(node).delivered.contains(&publication.serial)
    }

    fn flood(&self, cx: &Context, node: Node, Flood { events, is_large }: Flood) {
        // An agent that refuses one event would make each further one wait for seconds.
        for _ in (0..events)
            .map_while(|_| self.sender.send(cx, node, Request { is_large, ..Request::default() }))
        {
            thread::sleep(FLOOD_INTERVAL);
        }
    }

    fn settle(&self, cx: &Context, _is_last: bool) {
        let (start, accounts) = observe_until(
            cx,
            || cx.layout.nodes.iter().map(|node| self.account(cx, node)).collect::<Vec<_>>(),
            |accounts| cx.history.inspect(|history| is_accounted_for(history, accounts)),
        );
        cx.history.record(start, history::Event::Events(Event::Snapshot(accounts)));
    }
}
