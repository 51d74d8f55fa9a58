//! Publishes local events: validates them, defers them until the Lamport clock is synced, and starts their dissemination.

use crate::events::{Events, Timer};
use crate::id::{EventId, Stamp};
use crate::spread::Spread;
use crate::store::{Arrival, Transport};
use crate::user_event::{Refused, UserEvent, Wait};
use bruit_kit::Filter;
use bruit_kit::Lamport;
use bruit_proto::{Context, Duration};
use std::sync::Arc;

/// Maximum number of events deferred while the node is joining. 64 events fill a packet or two.
const MAX_DEFERRED: usize = 64;
/// Maximum time for which an event is deferred.
const DEFER_TIMEOUT: Duration = Duration::from_secs(1);

impl<S: Spread> Events<S> {
    /// Broadcasts an event to all nodes that match `filter`, including the local node, and returns its id.
    ///
    /// If the node has peers but has not synced its Lamport clock with them yet, the event is deferred for up to one second. An
    /// event stamped by a lagging clock could fall below the floor of the peers' windows and be discarded.
    ///
    /// # Errors
    /// Returns [`Refused`] if the event exceeds a size limit, its name is empty, or too many events are already deferred.
    pub fn event(&mut self, cx: &mut Context<'_, Self>, name: &str, payload: &[u8], filter: Filter) -> Result<EventId, Refused> {
        self.submit(cx, name, payload, filter, Wait::No)
    }

    /// Broadcasts an event like [`event`](Events::event), and tracks its coverage: the set of nodes that have delivered it.
    ///
    /// [`Event::Covered`](crate::Event::Covered) is emitted whenever the coverage grows, and [`covered`](Events::covered) returns
    /// it. Tracking ends with [`cancel_coverage`](Events::cancel_coverage) or after [`Events::COVERED_FOR`].
    ///
    /// # Errors
    /// Returns [`Refused`] in the same cases as [`event`](Events::event).
    pub fn event_covered(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        payload: &[u8],
        filter: Filter,
    ) -> Result<EventId, Refused> {
        let wait = self.coverage_mode(cx.peers.cluster_size());
        self.submit(cx, name, payload, filter, wait)
    }

    /// Validates an event and assigns its id, then publishes or defers it.
    fn submit(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        payload: &[u8],
        filter: Filter,
        wait: Wait,
    ) -> Result<EventId, Refused> {
        if name.is_empty() || name.len() > UserEvent::MAX_NAME {
            return Err(Refused::Name(name.len()));
        }
        if payload.len() > self.config.payload {
            return Err(Refused::Payload { size: payload.len(), limit: self.config.payload });
        }
        let id = EventId { origin: self.me, serial: self.serial.wrapping_add(1) };
        let stamp = Stamp { ltime: Lamport::MAX, id };
        let event = UserEvent { stamp, filter, wait, name: name.into(), payload: payload.into() };
        if event.size() > UserEvent::MAX_SIZE {
            return Err(Refused::Size(event.size()));
        }
        if self.deferred.len() >= MAX_DEFERRED {
            return Err(Refused::Joining);
        }
        self.serial = id.serial;
        self.deferred.push(event);
        if self.joined || cx.peers.is_empty() {
            self.publish_deferred(cx);
        } else {
            self.defer(cx);
        }
        Ok(id)
    }

    /// Starts the deferral timeout, and a repair session with a random peer to obtain the cluster's clock.
    fn defer(&mut self, cx: &mut Context<'_, Self>) {
        if self.deferred.len() == 1 {
            cx.set(Timer::Release, DEFER_TIMEOUT);
        }
        let mut out = Vec::new();
        cx.pick(1, &|_| false, &mut out);
        if let Some(peer) = out.first() {
            self.start_session(cx, *peer);
        }
    }

    /// Records that the local clock is synced with the cluster's, and publishes the deferred events.
    pub(crate) fn mark_joined(&mut self, cx: &mut Context<'_, Self>) {
        if !std::mem::replace(&mut self.joined, true) {
            self.store.losses.join(self.clock.now());
            if !self.has_join_marker() {
                self.record_join(cx);
            }
        }
        if !self.deferred.is_empty() {
            cx.cancel(Timer::Release);
            self.publish_deferred(cx);
        }
    }

    /// Assigns Lamport times to the deferred events and disseminates them.
    fn publish_deferred(&mut self, cx: &mut Context<'_, Self>) {
        for mut event in std::mem::take(&mut self.deferred) {
            event.stamp.ltime = self.clock.tick();
            self.counters.said += 1;
            self.receive_event(cx, Arc::new(event), Arrival::default(), Transport::Direct);
        }
    }
}
