//! The sending side of the connections that are kept for further messages.

use crate::meaning::Meaning;
use crate::{DirectMessage, IDLE_TIMEOUT, Message, Unicast};
use bruit_proto::{Context, Room, StreamId, Time};
use std::collections::VecDeque;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The first message is in flight, with the offer to keep the connection.
    Offering,
    /// The receiver has accepted the offer.
    Kept,
    /// No message is added. The connection closes when all have an outcome.
    Retired,
    /// This side has closed.
    Closed,
}

/// A message whose outcome is unknown.
#[derive(Debug)]
pub(crate) struct InFlight {
    pub(crate) id: StreamId,
    pub(crate) deadline: Time,
    /// `None` once it has been written.
    pub(crate) unsent: Option<DirectMessage>,
}

/// The connection to one peer.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) stream: StreamId,
    stage: Stage,
    is_open: bool,
    /// The messages in the order of their acknowledgements. One that has timed out after it was
    /// written leaves a gap.
    queue: VecDeque<Option<InFlight>>,
    /// When the connection is retired, unless an acknowledgement arrives or it ceases to be idle.
    retire_at: Time,
}

impl Link {
    pub(crate) fn new(stream: StreamId, now: Time, first: InFlight) -> Link {
        Link {
            stream,
            stage: Stage::Offering,
            is_open: false,
            retire_at: now + IDLE_TIMEOUT,
            queue: [Some(first)].into(),
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open
    }

    pub(crate) fn is_usable(&self, now: Time) -> bool {
        self.stage == Stage::Kept && now < self.retire_at
    }

    /// Adds a message to a [usable](Link::is_usable) connection.
    pub(crate) fn push(&mut self, cx: &mut Context<'_, Unicast>, message: InFlight) {
        if self.queue.is_empty() {
            self.retire_at = cx.now + IDLE_TIMEOUT;
        }
        self.queue.push_back(Some(message));
        let stream = self.stream;
        self.write(|message| cx.write(stream, message));
    }

    pub(crate) fn on_opened(&mut self, cx: &mut Context<'_, Unicast>) {
        let stream = self.stream;
        self.is_open = true;
        // Neither write can fail: the largest message takes half of an empty stream buffer.
        self.write(|message| cx.write(stream, message));
        if self.stage == Stage::Offering {
            _ = cx.write(stream, Meaning::Offer.encode());
        }
    }

    pub(crate) fn fill(&mut self, room: &mut Room<'_, Message>) {
        self.write(|message| room.offer(message));
    }

    /// Writes the unsent messages in order, until one does not fit.
    fn write(&mut self, mut write: impl FnMut(Message) -> Result<(), Message>) {
        for entry in self.queue.iter_mut().flatten() {
            if let Some(message) = entry.unsent.take()
                && let Err(Message::Direct(message)) = write(Message::Direct(message))
            {
                entry.unsent = Some(message);
                return;
            }
        }
    }

    /// Returns whether the first message has been acknowledged, and the offer is still open.
    pub(crate) fn awaits_acceptance(&self) -> bool {
        self.stage == Stage::Offering && self.queue.is_empty()
    }

    pub(crate) fn on_acceptance(&mut self, now: Time) {
        self.stage = Stage::Kept;
        self.retire_at = now + IDLE_TIMEOUT;
    }

    /// Handles an acknowledgement. Returns the message that it completes, if any.
    pub(crate) fn on_ack(&mut self, now: Time) -> Option<StreamId> {
        // An acceptance is in the same frame as the first acknowledgement.
        self.retire_at = if self.stage == Stage::Offering { now } else { now + IDLE_TIMEOUT };
        let is_written = self.queue.front()?.as_ref().is_none_or(|first| first.unsent.is_none());
        if !is_written {
            return None;
        }
        self.queue.pop_front()?.map(|first| first.id)
    }

    pub(crate) fn retire(&mut self) {
        if self.stage != Stage::Closed {
            self.stage = Stage::Retired;
        }
    }

    /// Returns the messages whose time is up. An open connection outlives them, because a peer
    /// that is merely slow would take even longer to accept a new one.
    pub(crate) fn expire(&mut self, now: Time) -> Vec<InFlight> {
        let mut expired = Vec::new();
        self.queue.retain_mut(|entry| {
            let Some(message) = entry.take_if(|message| message.deadline <= now) else {
                return true;
            };
            let leaves_gap = message.unsent.is_none();
            expired.push(message);
            leaves_gap
        });
        if self.retire_at <= now || (!self.is_open && self.queue.is_empty()) {
            self.retire();
        }
        expired
    }

    /// Closes a retired connection once all of its messages have an outcome. An attempt to connect
    /// runs to its own end, so that the node learns whether TCP is blocked.
    pub(crate) fn close_if_done(&mut self, cx: &mut Context<'_, Unicast>) {
        if self.stage == Stage::Retired && self.is_open && self.queue.iter().all(Option::is_none) {
            self.stage = Stage::Closed;
            _ = cx.write(self.stream, Meaning::End.encode());
            cx.close(self.stream);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Time> {
        let retire_at =
            matches!(self.stage, Stage::Offering | Stage::Kept).then_some(self.retire_at);
        self.queue.iter().flatten().map(|message| message.deadline).chain(retire_at).min()
    }

    pub(crate) fn into_messages(self) -> impl Iterator<Item = InFlight> {
        self.queue.into_iter().flatten()
    }
}
