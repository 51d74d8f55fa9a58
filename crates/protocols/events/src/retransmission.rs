//! Requests lost events by datagram while events are batched.
//!
//! A process numbers its events consecutively, so a skipped serial shows that an event is missing.
//! Requesting it is faster than a repair session, whose stream stalls on the packet loss that
//! caused the gap. Sessions still repair long gaps, and the last events of an origin.

use crate::events::Events;
use crate::id::EventId;
use crate::message::Message;
use bruit_proto::{Context, Origin, Time};
use std::collections::BTreeMap;

/// Maximum number of missing events that are tracked: four full batches. Further ones are left to
/// repair sessions.
const MAX_MISSING: usize = 1_024;
/// Maximum number of requests sent with one batch. They fit in one datagram.
const MAX_REQUESTS: usize = 64;
/// The number of requests for one event. At 5% packet loss, all of them fail for one event in a
/// million.
const MAX_ATTEMPTS: u8 = 6;
/// The number of requests for one event within [`Config::quiet`](crate::Config::quiet).
const ATTEMPTS_PER_QUIET: u32 = 3;

/// The events whose serials were skipped, each with the time of its next request and the number of
/// requests so far.
#[derive(Debug, Default)]
pub(crate) struct Missing(BTreeMap<EventId, (Time, u8)>);

impl Events {
    /// Records the serials that were skipped before a new event. They are requested once they can
    /// no longer be in flight.
    pub(crate) fn note_skipped_serials(&mut self, now: Time, id: EventId) {
        let Missing(missing) = &mut self.missing;
        let Some(previous) = self.store.window.previous_serial(id) else { return };
        let skipped = previous + 1..id.serial;
        if skipped.len() <= MAX_MISSING - missing.len() {
            for serial in skipped {
                missing.entry(EventId { serial, ..id }).or_insert((now + self.config.quiet, 0));
            }
        }
    }

    /// Sends the requests that are due to a random peer.
    pub(crate) fn request_missing(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        let mut due = Vec::new();
        self.missing.0.retain(|id, (at, attempts)| {
            let is_missing = self.store.find(*id).is_none();
            if is_missing && *at <= now && due.len() < MAX_REQUESTS {
                *at = now + self.config.quiet / ATTEMPTS_PER_QUIET;
                *attempts += 1;
                due.push(*id);
            }
            is_missing && *attempts < MAX_ATTEMPTS
        });
        if !due.is_empty()
            && !self.is_receiving_backlog()
            && let Some(peer) = cx.pick_one(&|_| false)
        {
            self.batch.on_loss(now);
            for id in due {
                if let Some((at, _)) = self.missing.0.get_mut(&id) {
                    *at = (*at).max(now + cx.peers.round_trip(peer));
                }
                cx.send(peer, Message::EventRequest { id });
            }
        }
    }

    /// Sends an event to a member that has requested it.
    pub(crate) fn on_request(&mut self, cx: &mut Context<'_, Self>, from: Origin, id: EventId) {
        let Some(peer) = from.peer.filter(|peer| *peer != self.me && cx.peers.is_member(*peer))
        else {
            return cx
                .reject(from, "event retransmission request from a node that is not a member");
        };
        if let Some(stored) = self.store.find(id) {
            self.counters.pushed += 1;
            self.batch.on_loss(cx.now);
            cx.send(peer, stored.message(cx.now));
        }
    }
}
