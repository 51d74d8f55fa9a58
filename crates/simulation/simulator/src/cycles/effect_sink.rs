use super::streams::Streams;
use crate::NodeIds;
use bruit_proto::{
    Batch, Class, Duration, MAX_PER_TURN, Origin, Path, PeerId, Protocol, Receipt, Record, Sink,
    StreamId, Time, Timers,
};
use std::sync::Arc;

/// A message in flight between two node indices.
pub(super) struct InFlight<M> {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) message: M,
}

/// Collects the effects of one turn. This engine has no disks.
pub(super) struct EffectSink<'a, P: Protocol> {
    pub(super) me: u32,
    pub(super) ids: NodeIds,
    pub(super) now: Time,
    /// The number of effects in this turn.
    pub(super) effects: u32,
    pub(super) timers: &'a mut Timers<P::Timer>,
    pub(super) outbox: &'a mut Vec<InFlight<P::Message>>,
    pub(super) streams: &'a mut Streams<P::Message>,
}

impl<P: Protocol> EffectSink<'_, P> {
    fn count_effect(&mut self) {
        self.effects += 1;
        assert!(self.effects <= MAX_PER_TURN, "more than {MAX_PER_TURN} effects in one turn");
    }

    fn enqueue(&mut self, to: u64, message: P::Message) {
        self.count_effect();
        // An id that is out of range maps to an index that no node has.
        let to = u32::try_from(to).unwrap_or(u32::MAX);
        self.outbox.push(InFlight { from: self.me, to, message });
    }
}

impl<P: Protocol> Sink<P> for EffectSink<'_, P> {
    fn send(&mut self, to: PeerId, message: P::Message) {
        self.enqueue(self.ids.index(to), message);
    }
    fn reply(&mut self, path: Path, message: P::Message) {
        match path.stream() {
            Some(stream) => self.streams.send_message(self.me, stream, message),
            None => self.enqueue(path.route(), message),
        }
    }
    fn open(&mut self, to: PeerId, _: Class, _: Duration) -> StreamId {
        self.count_effect();
        self.streams.open(self.me, u32::try_from(self.ids.index(to)).unwrap_or(u32::MAX))
    }
    fn write(&mut self, stream: StreamId, message: P::Message) -> Result<(), P::Message> {
        self.count_effect();
        self.streams.send_message(self.me, stream, message);
        Ok(())
    }
    fn wake(&mut self, stream: StreamId) {
        self.streams.wake(stream);
    }
    fn close(&mut self, stream: StreamId) {
        self.streams.close(self.me, stream);
    }
    fn set(&mut self, timer: P::Timer, after: Duration) {
        self.timers.set(timer, self.now + after);
    }
    fn cancel(&mut self, timer: P::Timer) {
        self.timers.cancel(timer);
    }
    fn persist(&mut self, _: Batch) -> Receipt {
        panic!("the `Cycles` engine does not support persistence")
    }
    fn know(&mut self, _: PeerId, _: Option<&Arc<Record>>) {}
    fn reject(&mut self, _: Origin, _: &'static str) {}
    fn notify(&mut self, _: P::Event) {
        self.count_effect();
    }
}
