//! Tracks which local events another node is known to have, so that a node does not leave with the
//! only copy.
//!
//! The evidence costs no messages of its own. A matching digest confirms all events. Under load,
//! when digests never match, or if UDP is blocked, a repair session confirms the events that the
//! peer does not ask for.

use crate::events::Events;
use crate::id::Stamp;
use crate::message::Message;
use bruit_proto::Context;

/// Positions in the sequence of local events, as Lamport times.
#[derive(Debug, Default)]
pub(crate) struct Confirmation {
    /// The latest event.
    pub(crate) latest: u64,
    /// The latest event when the outbound session listed the store.
    listed: u64,
    /// The events up to this time have reached another node.
    confirmed: u64,
}

impl Confirmation {
    pub(crate) fn on_matching_digest(&mut self) {
        self.confirmed = self.latest;
    }

    pub(crate) fn on_hello_sent(&mut self) {
        self.listed = self.latest;
    }

    /// Handles the reply in the outbound session, which shows the local events that the peer lacks.
    pub(crate) fn on_reply<'a>(&mut self, lacking: impl Iterator<Item = &'a Stamp>) {
        let unconfirmed = lacking.filter(|stamp| stamp.ltime > self.confirmed);
        let reached = unconfirmed.map(|stamp| stamp.ltime - 1).fold(self.listed, u64::min);
        self.confirmed = self.confirmed.max(reached);
    }
}

impl Events {
    /// Returns the Lamport time of this process's latest event, which is zero if it has sent none.
    /// Returns `None` while an event is deferred, and has no time yet.
    pub fn latest_local_time(&self) -> Option<u64> {
        self.deferred.is_empty().then_some(self.confirmation.latest)
    }

    /// Returns the Lamport time up to which this process's events have reached another node, or
    /// have left the window.
    pub fn confirmed_time(&self) -> u64 {
        self.confirmation.confirmed
    }

    /// Asks a random peer for its digest, to advance the [confirmed time](Events::confirmed_time).
    /// A retry also starts a session.
    pub fn request_confirmation(&mut self, cx: &mut Context<'_, Self>, is_retry: bool) {
        let Some(peer) = cx.pick_one(&|_| false) else { return };
        self.counters.checked += 1;
        cx.send(peer, Message::DigestRequest);
        if is_retry {
            self.sync_with(cx, peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::EventId;
    use bruit_proto::PeerId;

    #[test]
    fn reply_confirms_the_listed_events_before_the_first_that_nobody_has() {
        for (lacking, expected) in [(&[][..], 8), (&[7, 5], 4), (&[2], 8), (&[3], 2)] {
            let mut confirmation = Confirmation { latest: 9, listed: 8, confirmed: 2 };
            let id = EventId { origin: PeerId(1), serial: 0 };
            let stamps: Vec<Stamp> =
                lacking.iter().map(|ltime| Stamp { ltime: *ltime, id }).collect();
            confirmation.on_reply(stamps.iter());
            assert_eq!(confirmation.confirmed, expected, "{lacking:?}");
        }
    }
}
