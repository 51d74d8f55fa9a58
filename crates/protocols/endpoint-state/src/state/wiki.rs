//! The worked example from Cassandra's architecture wiki ("ArchitectureGossip"), run on this
//! implementation.

use crate::heartbeats::start_exchange;
use crate::{Config, Cx, Detector, Exchange, Key, Message, State, Table, Value};
use bruit_proto::{
    Batch, Class, Context, Duration, NoPeers, Origin, Path, PeerId, Protocol, Receipt, Record, Rng,
    Sink,
};
use bruit_proto::{StreamId, Time, Wall};
use std::sync::Arc;

/// The expected notation of the SYN, the ACK and the ACK2, based on the wiki.
///
/// The token that is the value of `normal` is abbreviated. The third line deviates from the wiki,
/// which repeats values of .1 that were not requested and misprints a heartbeat. Above the
/// requested version 324 there is only the heartbeat 325. Nodes .3 and .4 are sent in full, which
/// the wiki does not detail.
pub const PUBLISHED: [&str; 3] = [
    "10.0.0.1:1259909635:325 10.0.0.2:1259911052:61 10.0.0.3:1259912238:5 10.0.0.4:1259912942:18",
    "10.0.0.1:1259909635:324 10.0.0.3:1259912238:0 10.0.0.4:1259912942:0 | 10.0.0.2:1259911052 \
     normal=token:62 heartbeat:63",
    "10.0.0.1:1259909635 heartbeat:325 10.0.0.3:1259912238 heartbeat:5 10.0.0.4:1259912942 \
     heartbeat:18",
];

/// The initial state of each node, as (node, generation, heartbeat).
const STATE_OF_1: [(u64, u64, u64); 4] = [
    (1, 1_259_909_635, 325),
    (2, 1_259_911_052, 61),
    (3, 1_259_912_238, 5),
    (4, 1_259_912_942, 18),
];
const STATE_OF_2: [(u64, u64, u64); 3] =
    [(1, 1_259_909_635, 324), (2, 1_259_911_052, 63), (3, 1_259_812_143, 2_142)];

/// Returns the address that the wiki uses for a node.
pub fn name(node: PeerId) -> String {
    format!("10.0.0.{}", node.0)
}

/// Builds both nodes, runs an exchange from .1 to .2, and returns it as seen by .1.
pub fn run() -> Exchange {
    let mut one = node(1, &STATE_OF_1);
    let mut two = node(2, &STATE_OF_2);
    let normal = Value { value: "token".into(), version: 62, stamp: None };
    two.table
        .put(PeerId(2), &Key::own("normal"), normal)
        .expect("a single value is within the limits");
    let mut sent = send_syns(&mut one, 2);
    let mut from = 1;
    let mut to = 2;
    while let Some(message) = sent.pop() {
        let receiver = if to == 1 { &mut one } else { &mut two };
        let origin = Origin { peer: Some(PeerId(from)), path: Path::new(from, None) };
        sent = turn(receiver, |state, cx| state.on_message(cx, origin, message));
        sent.retain(|message| !matches!(message, Message::Echo { .. }));
        std::mem::swap(&mut from, &mut to);
    }
    one.trace().cloned().unwrap_or_default()
}

pub(crate) fn node(me: u64, held: &[(u64, u64, u64)]) -> State {
    let config = Config { spread: false, detector: Detector::Phi, ..Config::default() };
    let mut state = State::new(PeerId(me), Arc::new(config));
    for (node, generation, heartbeat) in held {
        insert_endpoint(&mut state.table, PeerId(*node), *generation, *heartbeat);
    }
    state
}

pub(crate) fn insert_endpoint(table: &mut Table, node: PeerId, generation: u64, heartbeat: u64) {
    table.entry(node, Time::ZERO);
    table.change(node, |endpoint| {
        endpoint.start_generation(generation, false);
        endpoint.heart_beat.version = heartbeat;
    });
}

/// Returns the SYNs that a round sends to a peer.
pub(crate) fn send_syns(state: &mut State, to: u64) -> Vec<Message> {
    turn(state, |state, cx| start_exchange(cx, &state.table, &mut state.outbox, PeerId(to)))
}

/// Runs one turn, and returns the messages sent in it.
pub(crate) fn turn(state: &mut State, f: impl FnOnce(&mut State, Cx)) -> Vec<Message> {
    let mut sink = Recorder::default();
    call(&mut sink, Time::ZERO, Wall(0), |cx| f(state, cx));
    sink.messages
}

pub(crate) fn call<R>(sink: &mut Recorder, now: Time, wall: Wall, f: impl FnOnce(Cx) -> R) -> R {
    f(&mut Context::new(now, wall, &mut Rng::seeded(1), &NoPeers, sink))
}

/// A sink that records messages, disk writes and rejections, and discards everything else.
#[derive(Debug, Default)]
pub(crate) struct Recorder {
    pub(crate) messages: Vec<Message>,
    pub(crate) batches: Vec<Batch>,
    pub(crate) rejected: Vec<&'static str>,
}

impl Sink<State> for Recorder {
    fn send(&mut self, _: PeerId, message: Message) {
        self.messages.push(message);
    }
    fn reply(&mut self, _: Path, message: Message) {
        self.messages.push(message);
    }
    fn open(&mut self, _: PeerId, _: Class, _: Duration) -> StreamId {
        StreamId::default()
    }
    fn write(&mut self, _: StreamId, message: Message) -> Result<(), Message> {
        self.messages.push(message);
        Ok(())
    }
    fn wake(&mut self, _: StreamId) {}
    fn close(&mut self, _: StreamId) {}
    fn set(&mut self, _: <State as Protocol>::Timer, _: Duration) {}
    fn cancel(&mut self, _: <State as Protocol>::Timer) {}
    fn persist(&mut self, batch: Batch) -> Receipt {
        self.batches.push(batch);
        Receipt::default()
    }
    fn know(&mut self, _: PeerId, _: Option<&Arc<Record>>) {}
    fn reject(&mut self, _: Origin, reason: &'static str) {
        self.rejected.push(reason);
    }
    fn notify(&mut self, _: <State as Protocol>::Event) {}
}
