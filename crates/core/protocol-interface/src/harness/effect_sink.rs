use crate::MAX_PER_TURN;
use crate::context::{Batch, Receipt, Sink};
use crate::peer::PeerId;
use crate::protocol::Protocol;
use crate::record::Record;
use crate::stream::{Class, Origin, Path, StreamId};
use crate::time::Time;
use crate::timers::Timers;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The sink of a site. It collects the effects of a turn until the harness applies them.
pub(super) struct EffectSink<P: Protocol> {
    pub(super) me: PeerId,
    pub(super) timers: Timers<P::Timer>,
    pub(super) out: BTreeMap<PeerId, Vec<P::Message>>,
    pub(super) events: Vec<P::Event>,
    pub(super) rejected: Vec<&'static str>,
    operations: Operations<P>,
    now: Time,
    streams: u64,
    receipts: u64,
    /// The number of messages, opened streams and events in the current turn.
    effect_count: u32,
}

/// The stream and storage operations of a turn.
pub(super) struct Operations<P: Protocol> {
    pub(super) opened: Vec<(StreamId, PeerId, Class, Duration)>,
    pub(super) written: Vec<(StreamId, P::Message)>,
    pub(super) closed: Vec<StreamId>,
    pub(super) woken: Vec<StreamId>,
    pub(super) stored: Vec<(Receipt, Batch)>,
}

impl<P: Protocol> Default for Operations<P> {
    fn default() -> Self {
        Operations {
            opened: vec![],
            written: vec![],
            closed: vec![],
            woken: vec![],
            stored: vec![],
        }
    }
}

impl<P: Protocol> EffectSink<P> {
    pub(super) fn new(me: PeerId) -> Self {
        EffectSink {
            me,
            timers: Timers::default(),
            out: BTreeMap::new(),
            events: Vec::new(),
            rejected: Vec::new(),
            operations: Operations::default(),
            now: Time::ZERO,
            streams: 0,
            receipts: 0,
            effect_count: 0,
        }
    }

    pub(super) fn begin(&mut self, now: Time) {
        self.now = now;
        self.effect_count = 0;
    }

    pub(super) fn take_operations(&mut self) -> Operations<P> {
        std::mem::take(&mut self.operations)
    }

    pub(super) fn next_stream(&mut self) -> StreamId {
        self.streams += 1;
        StreamId(self.streams)
    }

    pub(super) fn last_stream(&self) -> u64 {
        self.streams
    }

    pub(super) fn skip_streams(&mut self, used: u64) {
        self.streams = used;
    }

    fn count(&mut self) {
        self.effect_count += 1;
        assert!(self.effect_count <= MAX_PER_TURN, "more than {MAX_PER_TURN} effects in one turn");
    }
}

impl<P: Protocol> Sink<P> for EffectSink<P> {
    fn send(&mut self, to: PeerId, message: P::Message) {
        self.count();
        self.out.entry(to).or_default().push(message);
    }
    fn reply(&mut self, path: Path, message: P::Message) {
        self.count();
        match path.stream() {
            Some(stream) => self.operations.written.push((stream, message)),
            None => self.out.entry(PeerId(path.route())).or_default().push(message),
        }
    }
    fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId {
        self.count();
        let stream = self.next_stream();
        self.operations.opened.push((stream, to, class, deadline));
        stream
    }
    fn write(&mut self, stream: StreamId, message: P::Message) -> Result<(), P::Message> {
        self.count();
        self.operations.written.push((stream, message));
        Ok(())
    }
    fn wake(&mut self, stream: StreamId) {
        self.operations.woken.push(stream);
    }
    fn close(&mut self, stream: StreamId) {
        self.operations.closed.push(stream);
    }
    fn set(&mut self, timer: P::Timer, after: Duration) {
        self.timers.set(timer, self.now + after);
    }
    fn cancel(&mut self, timer: P::Timer) {
        self.timers.cancel(timer);
    }
    fn persist(&mut self, batch: Batch) -> Receipt {
        self.receipts += 1;
        self.operations.stored.push((Receipt(self.receipts), batch));
        Receipt(self.receipts)
    }
    fn know(&mut self, _: PeerId, _: Option<&Arc<Record>>) {}
    fn reject(&mut self, _: Origin, reason: &'static str) {
        self.rejected.push(reason);
    }
    fn notify(&mut self, event: P::Event) {
        self.count();
        self.events.push(event);
    }
}
