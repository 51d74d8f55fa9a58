//! The receiving side of connections: decides which are kept after their first message.

use crate::message::KEEP;
use crate::{Timer, Unicast};
use bruit_proto::{Context, Duration, StreamId};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of kept connections: a quarter of the streams that a node accepts.
const MAX_KEPT: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Inbound {
    undecided: BTreeMap<StreamId, Undecided>,
    kept: BTreeSet<StreamId>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Undecided {
    is_acknowledged: bool,
    is_offered: bool,
}

impl Inbound {
    pub(crate) fn on_message(&mut self, stream: StreamId) {
        if !self.kept.contains(&stream) {
            self.undecided.entry(stream).or_default();
        }
    }

    pub(crate) fn on_acknowledged(&mut self, cx: &mut Context<'_, Unicast>, stream: StreamId) {
        if let Some(undecided) = self.undecided.get_mut(&stream) {
            undecided.is_acknowledged = true;
            // An offer is in the same frame as the first message, so it is handled before this timer.
            cx.set(Timer::Close, Duration::ZERO);
            self.decide(cx, stream);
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
        let is_complete = self.undecided.get(&stream).is_some_and(|it| it.is_acknowledged && it.is_offered);
        if is_complete && self.kept.len() < MAX_KEPT && cx.write(stream, KEEP).is_ok() {
            self.undecided.remove(&stream);
            self.kept.insert(stream);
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
