//! Publishes local events: validates them, defers them until the Lamport clock is synced, and
//! starts their dissemination.

use crate::events::Events;
use crate::id::{EventId, Stamp};
use crate::store::{Arrival, Transport};
use crate::user_event::{Refused, UserEvent, Wait};
use bruit_data_structures::Filter;
use bruit_data_structures::Lamport;
use bruit_proto::{Context, Duration};
use std::sync::Arc;

/// Maximum number of events deferred while the node is joining. 64 events fill a packet or two.
const MAX_DEFERRED: usize = 64;
/// Maximum time for which an event waits for the clock of a live peer. Only a session is sure to
/// supply it, and TCP may be blocked.
const DEFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a new member, which has no stored clock to fall back on. It allows for two lost
/// SYNs, which take 3 s.
const NEW_MEMBER_DEFER_TIMEOUT: Duration = Duration::from_secs(5);

/// The search of this process for the node's first cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// None was reported.
    None,
    Running,
    Ended,
}

impl Events {
    /// Broadcasts an event to all nodes that match `filter`, including the local node, and returns
    /// its id.
    ///
    /// If the node has peers but has not synced its Lamport clock with them yet, the event is
    /// deferred for up to one second. An event stamped by a lagging clock could fall below the
    /// floor of the peers' windows and be discarded. A new node defers it for the whole of its
    /// [search](Events::set_searching), and for up to five seconds afterwards.
    ///
    /// # Errors
    /// Returns [`Refused`] if the event exceeds a size limit, its name is empty, or too many events
    /// are already deferred.
    pub fn event(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        payload: &[u8],
        filter: Filter,
    ) -> Result<EventId, Refused> {
        self.submit(cx, name, payload, filter, Wait::No)
    }

    /// Broadcasts an event like [`event`](Events::event), and tracks its coverage: the set of nodes
    /// that have delivered it.
    ///
    /// [`Event::Covered`](crate::Event::Covered) is emitted whenever the coverage grows, and
    /// [`covered`](Events::covered) returns it. Tracking ends with
    /// [`cancel_coverage`](Events::cancel_coverage) or after [`Events::COVERED_FOR`].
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
        self.publish_or_defer(cx);
        Ok(id)
    }

    /// Returns the value of [`set_searching`](Events::set_searching).
    pub fn is_searching(&self) -> bool {
        self.search == Search::Running
    }

    /// Sets whether the node is searching for its first cluster. Its events are deferred meanwhile,
    /// without a timeout, because neither it nor the peers that it meets need have that cluster's
    /// clock.
    pub fn set_searching(&mut self, cx: &mut Context<'_, Self>, is_searching: bool) {
        if is_searching {
            self.search = Search::Running;
            self.deferred_until = None;
        } else if self.is_searching() {
            self.search = Search::Ended;
            self.publish_or_defer(cx);
        }
    }

    /// Returns whether the clock is synced. A peer that knows of no event cannot show that, if
    /// another one has events.
    fn has_cluster_clock(&self) -> bool {
        self.joined && (self.clock.now() > 0 || self.counters.differing == 0)
    }

    /// Publishes the deferred events, or else starts their timeout and a repair session to obtain
    /// the cluster's clock.
    fn publish_or_defer(&mut self, cx: &mut Context<'_, Self>) {
        if self.deferred.is_empty() || self.is_searching() {
            return;
        }
        if self.has_cluster_clock() || cx.peers.is_empty() {
            return self.publish_deferred(cx);
        }
        let timeout =
            if self.search == Search::Ended { NEW_MEMBER_DEFER_TIMEOUT } else { DEFER_TIMEOUT };
        let deadline = *self.deferred_until.get_or_insert(cx.now + timeout);
        self.wake_at(cx, deadline);
        if let Some(peer) = cx.pick_one(&|_| false) {
            self.start_session(cx, peer);
        }
    }

    /// Publishes the deferred events if their timeout has passed.
    pub(crate) fn expire_deferral(&mut self, cx: &mut Context<'_, Self>) {
        let Some(deadline) = self.deferred_until else { return };
        if cx.now < deadline {
            return self.wake_at(cx, deadline);
        }
        self.mark_joined(cx);
        self.publish_deferred(cx);
    }

    /// Records that the local clock is synced with a peer's, and publishes the deferred events if
    /// that is the cluster's.
    pub(crate) fn mark_joined(&mut self, cx: &mut Context<'_, Self>) {
        if !std::mem::replace(&mut self.joined, true) {
            self.store.losses.join(self.clock.now());
            if !self.has_join_marker() {
                self.record_join(cx);
            }
        }
        if self.deferred_until.is_some() && self.has_cluster_clock() {
            self.publish_deferred(cx);
        }
    }

    /// Assigns Lamport times to the deferred events and disseminates them.
    fn publish_deferred(&mut self, cx: &mut Context<'_, Self>) {
        self.deferred_until = None;
        for mut event in std::mem::take(&mut self.deferred) {
            event.stamp.ltime = self.clock.tick();
            self.confirmation.latest = event.stamp.ltime;
            self.counters.said += 1;
            self.receive_event(cx, Arc::new(event), Arrival::default(), Transport::Direct);
        }
    }
}
