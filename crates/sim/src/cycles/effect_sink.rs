use super::streams::Streams;
use bruit_proto::{
    Batch, Class, Duration, MAX_PER_TURN, Origin, Path, PeerId, Protocol, Receipt, Record, Sink, StreamId, Time, Timers,
};
use std::sync::Arc;

/// A message on its way, between places.
pub(super) struct InFlight<M> {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) message: M,
}

/// The sink of one turn. Its world has no disks.
pub(super) struct EffectSink<'a, P: Protocol> {
    pub(super) me: u32,
    pub(super) now: Time,
    /// Things done in this turn.
    pub(super) acts: u32,
    pub(super) timers: &'a mut Timers<P::Timer>,
    pub(super) said: &'a mut Vec<InFlight<P::Message>>,
    pub(super) streams: &'a mut Streams<P::Message>,
}

impl<P: Protocol> EffectSink<'_, P> {
    fn act(&mut self) {
        self.acts += 1;
        assert!(self.acts <= MAX_PER_TURN, "more than {MAX_PER_TURN} things in one turn");
    }

    fn say(&mut self, to: u64, message: P::Message) {
        self.act();
        // An id that no place has is nobody's.
        let to = u32::try_from(to).unwrap_or(u32::MAX);
        self.said.push(InFlight { from: self.me, to, message });
    }
}

impl<P: Protocol> Sink<P> for EffectSink<'_, P> {
    fn send(&mut self, to: PeerId, message: P::Message) {
        self.say(to.0.wrapping_sub(1), message);
    }
    fn reply(&mut self, path: Path, message: P::Message) {
        match path.stream() {
            Some(stream) => self.streams.say(self.me, stream, message),
            None => self.say(path.route(), message),
        }
    }
    fn open(&mut self, to: PeerId, _: Class, _: Duration) -> StreamId {
        self.act();
        self.streams.open(self.me, u32::try_from(to.0.wrapping_sub(1)).unwrap_or(u32::MAX))
    }
    fn write(&mut self, stream: StreamId, message: P::Message) -> Result<(), P::Message> {
        self.act();
        self.streams.say(self.me, stream, message);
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
        panic!("a cycle has no disks")
    }
    fn know(&mut self, _: PeerId, _: Option<&Arc<Record>>) {}
    fn reject(&mut self, _: Origin, _: &'static str) {}
    fn notify(&mut self, _: P::Event) {
        self.act();
    }
}
