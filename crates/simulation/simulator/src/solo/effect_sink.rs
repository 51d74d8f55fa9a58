use super::index::Index;
use bruit_proto::{
    Batch, Class, Duration, MAX_PER_TURN, Offer, Origin, Path, PeerId, Protocol, Receipt, Record,
    Sink, StreamId, Time, Timers,
};
use smallvec::SmallVec;
use std::sync::Arc;

/// The number of messages up to which a packet accepts piggybacked ones: about 1,200 bytes of small
/// messages.
const MAX_PACKET_MESSAGES: usize = 40;
/// The assumed size of a message, in bytes.
pub(super) const MESSAGE_SIZE: usize = 30;

/// The destination of a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum To {
    Peer(PeerId),
    Node(u32),
}

impl To {
    /// Returns the destination's node index, if it exists, and its id.
    pub(super) fn resolve(self, index: &Index, nodes: u32) -> (Option<u32>, PeerId) {
        match self {
            To::Peer(id) => (index.find(id, nodes), id),
            To::Node(i) => (Some(i), index.id(i)),
        }
    }
}

/// Collects the effects of one turn.
pub(super) struct EffectSink<'a, P: Protocol> {
    pub(super) now: Time,
    /// The number of effects in this turn.
    pub(super) effects: u32,
    pub(super) timers: &'a mut Timers<P::Timer>,
    /// The packets sent in this turn.
    pub(super) outbox: &'a mut Vec<(To, SmallVec<[P::Message; 1]>)>,
    /// The connection attempts of this turn, all of which are refused.
    pub(super) connects: &'a mut Vec<StreamId>,
    /// The buffer for protocol events, if there is a listener.
    pub(super) emitted: &'a mut Option<Vec<(Time, u32, P::Event)>>,
    /// The index of the running node.
    pub(super) me: u32,
    /// The last id assigned to a stream or a receipt.
    pub(super) ids: &'a mut u64,
}

impl<P: Protocol> EffectSink<'_, P> {
    fn count_effect(&mut self) {
        self.effects += 1;
        assert!(self.effects <= MAX_PER_TURN, "more than {MAX_PER_TURN} effects in one turn");
    }

    fn enqueue(&mut self, to: To, message: P::Message) {
        self.count_effect();
        match self.outbox.iter_mut().find(|(t, _)| *t == to) {
            Some((_, messages)) => messages.push(message),
            None => {
                let mut messages = SmallVec::new();
                messages.push(message);
                self.outbox.push((to, messages));
            }
        }
    }
}

impl<P: Protocol> Sink<P> for EffectSink<'_, P> {
    fn send(&mut self, to: PeerId, message: P::Message) {
        self.enqueue(To::Peer(to), message);
    }
    fn reply(&mut self, path: Path, message: P::Message) {
        if path.stream().is_none() {
            self.enqueue(To::Node(path.route() as u32), message);
        }
    }
    fn open(&mut self, _: PeerId, _: Class, _: Duration) -> StreamId {
        self.count_effect();
        *self.ids += 1;
        self.connects.push(StreamId(*self.ids));
        StreamId(*self.ids)
    }
    fn write(&mut self, _: StreamId, _: P::Message) -> Result<(), P::Message> {
        Ok(())
    }
    fn wake(&mut self, _: StreamId) {}
    fn close(&mut self, _: StreamId) {}
    fn set(&mut self, timer: P::Timer, after: Duration) {
        self.timers.set(timer, self.now + after);
    }
    fn cancel(&mut self, timer: P::Timer) {
        self.timers.cancel(timer);
    }
    fn persist(&mut self, _: Batch) -> Receipt {
        *self.ids += 1;
        Receipt(*self.ids)
    }
    fn know(&mut self, _: PeerId, _: Option<&Arc<Record>>) {}
    fn reject(&mut self, _: Origin, _: &'static str) {}
    fn notify(&mut self, event: P::Event) {
        self.count_effect();
        if let Some(emitted) = self.emitted {
            emitted.push((self.now, self.me, event));
        }
    }
}

/// The space left in a packet for piggybacking.
pub(super) struct Piggyback<'a, M>(pub(super) &'a mut SmallVec<[M; 1]>);

impl<M> Offer<M> for Piggyback<'_, M> {
    fn offer(&mut self, message: M) -> Result<(), M> {
        if self.0.len() >= MAX_PACKET_MESSAGES {
            return Err(message);
        }
        self.0.push(message);
        Ok(())
    }
    fn left(&self) -> usize {
        (MAX_PACKET_MESSAGES - self.0.len().min(MAX_PACKET_MESSAGES)) * MESSAGE_SIZE
    }
}
