//! Runs a part without a cluster, and records its effects as text.

use crate::pings::Pings;
use crate::view::View;
use crate::view::suspect::Accusation;
use crate::{Config, Cx, Event, Message, Profile, Swim, Timer};
use bruit_proto::{
    Batch, Class, Context, Duration, NoPeers, Notation, Origin, Path, PeerId, Receipt, Record, Rng,
    Sink, StreamId, Tags, Time, Wall,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Returns the id of the member with the name `n{i}`. The local node is `n0`.
pub(crate) fn n(i: u16) -> PeerId {
    PeerId::named(&format!("n{i}"))
}

/// Returns the record of one process of that member. Each process has its own address.
pub(crate) fn record(i: u16, session: u16) -> Arc<Record> {
    let address = ([10, 0, 0, session as u8], i + 1).into();
    Arc::new(Record::new(&format!("n{i}"), session.into(), vec![address], Tags::default()).unwrap())
}

/// Returns the origin of a datagram from that member.
pub(crate) fn from(i: u16) -> Origin {
    Origin { peer: Some(n(i)), path: Path::new(n(i).0, None) }
}

/// Returns the local node's accusation of that member.
pub(crate) fn accusation(i: u16, incarnation: u64, accusers: &[PeerId]) -> Accusation<'_> {
    Accusation { peer: n(i), incarnation, accusers, from: None }
}

pub(crate) fn ms(milliseconds: u64) -> Time {
    Time(milliseconds * 1000)
}

fn name(peer: PeerId) -> String {
    (0..100).find(|i| n(*i) == peer).map_or("?".into(), |i| format!("n{i}"))
}

/// The two lowest parts, and a turn for the part under test.
pub(crate) struct Rig {
    pub(crate) view: View,
    pub(crate) pings: Pings,
    pub(crate) out: Effects,
    rng: Rng,
}

#[derive(Default)]
pub(crate) struct Effects {
    now: Time,
    streams: u64,
    sent: Vec<String>,
    pub(crate) events: Vec<Event>,
    pub(crate) timers: BTreeMap<Timer, Time>,
    pub(crate) batches: Vec<Batch>,
}

impl Rig {
    /// Creates a node on a LAN whose live peers are `n1` to `n{peers}`.
    pub(crate) fn new(peers: u16) -> Rig {
        Rig::with(Config::of(Profile::Lan), peers)
    }

    pub(crate) fn with(config: Config, peers: u16) -> Rig {
        let mut view = View::new(Arc::new(config), Arc::default(), record(0, 1));
        for i in 1..=peers {
            view.add_neighbour(record(i, 1), Time::ZERO);
        }
        Rig { view, pings: Pings::default(), out: Effects::default(), rng: Rng::seeded(1) }
    }

    /// Runs a turn at the given millisecond.
    pub(crate) fn at<R>(
        &mut self,
        at: u64,
        turn: impl FnOnce(Cx, &mut View, &mut Pings) -> R,
    ) -> R {
        self.out.now = ms(at);
        let mut cx = Context::new(ms(at), Wall(at), &mut self.rng, &NoPeers, &mut self.out);
        turn(&mut cx, &mut self.view, &mut self.pings)
    }

    /// Takes the messages and the operations on streams, which are numbered from 1.
    pub(crate) fn sent(&mut self) -> Vec<String> {
        std::mem::take(&mut self.out.sent)
    }

    /// Returns the millisecond at which a timer is due.
    pub(crate) fn due(&self, timer: Timer) -> Option<u64> {
        self.out.timers.get(&timer).map(|at| at.0.div_ceil(1000))
    }
}

impl Sink<Swim> for Effects {
    fn send(&mut self, to: PeerId, message: Message) {
        self.sent.push(format!("{}: {}", name(to), message.note(&name)));
    }
    fn reply(&mut self, path: Path, message: Message) {
        self.send(PeerId(path.route()), message);
    }
    fn open(&mut self, to: PeerId, _: Class, _: Duration) -> StreamId {
        self.streams += 1;
        self.sent.push(format!("open {}", name(to)));
        StreamId(self.streams)
    }
    fn write(&mut self, stream: StreamId, message: Message) -> Result<(), Message> {
        self.sent.push(format!("stream {}: {}", stream.0, message.note(&name)));
        Ok(())
    }
    fn close(&mut self, stream: StreamId) {
        self.sent.push(format!("close {}", stream.0));
    }
    fn set(&mut self, timer: Timer, after: Duration) {
        self.timers.insert(timer, self.now + after);
    }
    fn cancel(&mut self, timer: Timer) {
        self.timers.remove(&timer);
    }
    fn persist(&mut self, batch: Batch) -> Receipt {
        self.batches.push(batch);
        Receipt(self.batches.len() as u64)
    }
    fn notify(&mut self, event: Event) {
        self.events.push(event);
    }
    fn wake(&mut self, _: StreamId) {}
    fn know(&mut self, _: PeerId, _: Option<&Arc<Record>>) {}
    fn reject(&mut self, _: Origin, _: &'static str) {}
}
