//! The receiving side of connections: acknowledges messages, and decides which connections are kept
//! after their first one.

use crate::meaning::Meaning;
use crate::{Message, Timer, Unicast};
use bruit_proto::{Context, Duration, StreamId, Time};
use std::collections::BTreeMap;

/// The maximum number of kept connections: a quarter of the streams that a node accepts.
const MAX_KEPT: usize = 256;
/// The longest delay of a batched acknowledgement.
const BATCH_DELAY: Duration = Duration::from_millis(1);
/// The maximum number of acknowledgements in a batch: half of the answers that a node has in
/// flight.
const BATCH_SIZE: u32 = 16;

#[derive(Debug, Default)]
pub(crate) struct Inbound {
    undecided: BTreeMap<StreamId, Undecided>,
    kept: BTreeMap<StreamId, Kept>,
    /// Whether [`Timer::Acknowledge`] is set.
    is_armed: bool,
}

#[derive(Clone, Copy, Debug)]
struct Kept {
    /// The accepted messages whose acknowledgements wait for their batch.
    unacknowledged: u32,
    acknowledged_at: Time,
}

#[derive(Clone, Copy, Debug, Default)]
struct Undecided {
    is_acknowledged: bool,
    is_offered: bool,
}

impl Inbound {
    pub(crate) fn on_message(&mut self, stream: StreamId) {
        if !self.kept.contains_key(&stream) {
            self.undecided.entry(stream).or_default();
        }
    }

    pub(crate) fn acknowledge(
        &mut self,
        cx: &mut Context<'_, Unicast>,
        stream: StreamId,
        accepted: bool,
    ) {
        self.send_batch(cx, stream);
        self.write_ack(cx, stream, accepted);
        if let Some(undecided) = self.undecided.get_mut(&stream) {
            undecided.is_acknowledged = true;
            // An offer is in the same frame as the first message, so it is handled before this
            // timer.
            cx.set(Timer::Close, Duration::ZERO);
            self.decide(cx, stream);
        }
    }

    pub(crate) fn acknowledge_in_batch(&mut self, cx: &mut Context<'_, Unicast>, stream: StreamId) {
        let is_busy = |kept: &&mut Kept| {
            cx.now.since(kept.acknowledged_at) < BATCH_DELAY && kept.unacknowledged + 1 < BATCH_SIZE
        };
        let Some(kept) = self.kept.get_mut(&stream).filter(is_busy) else {
            return self.acknowledge(cx, stream, true);
        };
        kept.unacknowledged += 1;
        if !std::mem::replace(&mut self.is_armed, true) {
            cx.set(Timer::Acknowledge, BATCH_DELAY);
        }
    }

    pub(crate) fn send_batches(&mut self, cx: &mut Context<'_, Unicast>) {
        self.is_armed = false;
        let waiting = self.kept.iter().filter(|(_, kept)| kept.unacknowledged > 0);
        let streams: Vec<StreamId> = waiting.map(|(stream, _)| *stream).collect();
        for stream in streams {
            self.send_batch(cx, stream);
        }
    }

    fn send_batch(&mut self, cx: &mut Context<'_, Unicast>, stream: StreamId) {
        let Some(kept) = self.kept.get_mut(&stream) else { return };
        kept.acknowledged_at = cx.now;
        for _ in 0..std::mem::take(&mut kept.unacknowledged) {
            self.write_ack(cx, stream, true);
        }
    }

    fn write_ack(&mut self, cx: &mut Context<'_, Unicast>, stream: StreamId, accepted: bool) {
        if cx.write(stream, Message::Ack { accepted }).is_err() {
            // The sender would take a later acknowledgement for this one.
            self.close(cx, stream);
        }
    }

    pub(crate) fn on_offer(&mut self, cx: &mut Context<'_, Unicast>, stream: StreamId) {
        match self.undecided.get_mut(&stream) {
            Some(undecided) => undecided.is_offered = true,
            None => return self.close(cx, stream),
        }
        self.decide(cx, stream);
    }

    fn decide(&mut self, cx: &mut Context<'_, Unicast>, stream: StreamId) {
        let is_complete =
            self.undecided.get(&stream).is_some_and(|it| it.is_acknowledged && it.is_offered);
        if is_complete
            && self.kept.len() < MAX_KEPT
            && cx.write(stream, Meaning::Acceptance.encode()).is_ok()
        {
            self.undecided.remove(&stream);
            self.kept.insert(stream, Kept { unacknowledged: 0, acknowledged_at: cx.now });
        }
    }

    /// Closes the connections whose only message has been acknowledged.
    pub(crate) fn close_finished(&mut self, cx: &mut Context<'_, Unicast>) {
        self.undecided.retain(|stream, undecided| {
            if undecided.is_acknowledged {
                cx.close(*stream);
            }
            !undecided.is_acknowledged
        });
    }

    pub(crate) fn close(&mut self, cx: &mut Context<'_, Unicast>, stream: StreamId) {
        self.forget(stream);
        cx.close(stream);
    }

    pub(crate) fn forget(&mut self, stream: StreamId) {
        self.undecided.remove(&stream);
        self.kept.remove(&stream);
    }
}
