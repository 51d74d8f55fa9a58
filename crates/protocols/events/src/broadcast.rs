//! Publishes local events: validates them, defers them until the Lamport clock is synced, and
//! starts their dissemination.

use crate::events::Events;
use crate::id::{EventId, Stamp};
use crate::joining::Search;
use crate::run::SERIAL_ALIGNMENT;
use crate::store::{Arrival, Transport};
use crate::user_event::{Refused, UserEvent, Wait};
use bruit_data_structures::{Filter, Lamport};
use bruit_proto::{Context, Duration, mutant};
use std::sync::Arc;

/// Maximum time for which an event waits for the clock of a live peer. Only a session is sure to
/// supply it, and TCP may be blocked.
const DEFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The same for a new member, which has no stored clock to fall back on. It allows for two lost
/// SYNs, which take 3 s.
const NEW_MEMBER_DEFER_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of blocks of serials that a process tries in search of an unused one. A used one is
/// nearly as good, because the Lamport times differ.
const MAX_BLOCKS_TRIED: u32 = 64;

impl Events {
    /// Broadcasts an event to all nodes that match `filter`, including the local node, and returns
    /// its id.
    ///
    /// The event is sent at once, but may be lost with this process until it is
    /// [accepted](Events::is_accepted).
    ///
    /// If the node has peers but has not synced its Lamport clock with them yet, the event is
    /// deferred for up to one second, so that it is ordered after their events. A new node defers
    /// it for the whole of its [search](Events::set_searching), and for up to five seconds
    /// afterwards.
    ///
    /// # Errors
    /// Returns [`Refused`] if the event exceeds a size limit, its name is empty, too many events
    /// are deferred or have reached no other member, or the node has left its peers.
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
        if self.submitted() == 0 {
            self.choose_serials();
        }
        let id = EventId { origin: self.me, serial: self.serial.wrapping_add(1) };
        let stamp = Stamp { ltime: Lamport::MAX, id };
        let event = UserEvent { stamp, filter, wait, name: name.into(), payload: payload.into() };
        if event.size() > UserEvent::MAX_SIZE {
            return Err(Refused::Size(event.size()));
        }
        if self.batch.is_closed() && cx.peers.is_empty() {
            return Err(Refused::Left);
        }
        if self.deferred.is_full() {
            return Err(Refused::Joining);
        }
        if self.is_alone(cx) {
            self.store.window.confirm(u64::MAX, cx.now);
        }
        if !self.store.window.has_room_for_local(event.size())
            && !mutant("unconfirmed event evicted")
        {
            return Err(Refused::Unconfirmed);
        }
        let may_stamp = self.may_stamp(cx);
        if may_stamp {
            self.stamp_deferred(cx);
        }
        // A batch covers all submitted events, so none may start before this one is added.
        self.serial = id.serial;
        self.confirmation.on_submitted();
        if may_stamp {
            self.stamp(cx, event, 0);
        } else {
            self.save_event(cx, &event, self.deferred.next_position());
            self.deferred.push(event);
            self.publish_or_defer(cx);
        }
        self.publish_stamped(cx);
        self.save_now(cx);
        self.advance_acceptance(cx);
        Ok(id)
    }

    /// Moves on to a block of serials that no known process of this node has used.
    fn choose_serials(&mut self) {
        let blocks = (0..MAX_BLOCKS_TRIED).map(|n| self.serial.wrapping_add(n * SERIAL_ALIGNMENT));
        let is_deferred = |start: u32| {
            self.deferred.iter().any(|it| it.stamp.id.serial.wrapping_sub(start) < SERIAL_ALIGNMENT)
        };
        let mut unused =
            blocks.filter(|it| !self.store.ledger.has_used(self.me, *it) && !is_deferred(*it));
        self.serial = unused.next().unwrap_or(self.serial);
    }

    /// Returns the value of [`set_searching`](Events::set_searching).
    pub fn is_searching(&self) -> bool {
        self.joining.search() == Search::Running
    }

    /// Sets whether the node is searching for its first cluster. Its events are deferred meanwhile,
    /// without a timeout, because neither it nor the peers that it meets need have that cluster's
    /// clock.
    pub fn set_searching(&mut self, cx: &mut Context<'_, Self>, is_searching: bool) {
        if is_searching {
            self.joining.set_search(Search::Running);
            self.deferred.deadline = None;
        } else if self.is_searching() {
            let is_alone = cx.peers.is_empty();
            self.joining.set_search(if is_alone { Search::Founded } else { Search::Joined });
            self.advance_join(cx);
            self.publish_or_defer(cx);
        }
    }

    /// Returns whether the clock is synced. A peer that knows of no event cannot show that, if
    /// another one has events.
    fn has_cluster_clock(&self) -> bool {
        self.joined && (self.clock.now() > 0 || self.counters.differing == 0)
    }

    fn may_stamp(&self, cx: &Context<'_, Self>) -> bool {
        !self.is_searching() && (self.has_cluster_clock() || cx.peers.is_empty())
    }

    /// Publishes the deferred events, or else starts their timeout and a repair session to obtain
    /// the cluster's clock.
    fn publish_or_defer(&mut self, cx: &mut Context<'_, Self>) {
        if self.may_stamp(cx) {
            return self.stamp_deferred(cx);
        }
        if self.await_clock(cx)
            && let Some(peer) = cx.pick_one(&|_| false)
        {
            self.start_session(cx, peer);
        }
    }

    /// Starts the timeout of the deferred events. Returns false if they have none.
    pub(crate) fn await_clock(&mut self, cx: &mut Context<'_, Self>) -> bool {
        let timeout = match self.joining.search() {
            _ if !self.deferred.needs_clock() => return false,
            Search::Running => return false,
            Search::None => DEFER_TIMEOUT,
            Search::Joined | Search::Founded => NEW_MEMBER_DEFER_TIMEOUT,
        };
        let deadline = *self.deferred.deadline.get_or_insert(cx.now + timeout);
        self.wake_at(cx, deadline);
        true
    }

    /// Publishes the deferred events if their timeout has passed.
    pub(crate) fn expire_deferral(&mut self, cx: &mut Context<'_, Self>) {
        let Some(deadline) = self.deferred.deadline else { return };
        if cx.now < deadline {
            return self.wake_at(cx, deadline);
        }
        self.joined = true;
        self.stamp_deferred(cx);
    }

    /// Records that the local clock is synced with a peer's, and publishes the deferred events if
    /// that is the cluster's.
    pub(crate) fn mark_joined(&mut self, cx: &mut Context<'_, Self>) {
        self.joined = true;
        if self.deferred.deadline.is_some() && self.has_cluster_clock() {
            self.stamp_deferred(cx);
        }
    }

    fn stamp_deferred(&mut self, cx: &mut Context<'_, Self>) {
        let events = self.deferred.take_unstamped();
        if events.is_empty() {
            return;
        }
        let batch = self.persistence.as_ref().map_or(0, |it| it.next_batch());
        events.into_iter().for_each(|event| self.stamp(cx, event, batch));
        self.save_now(cx);
        self.publish_stamped(cx);
    }

    /// Assigns a Lamport time to an event, which is published once this batch is saved.
    fn stamp(&mut self, cx: &mut Context<'_, Self>, mut event: UserEvent, batch: u64) {
        if self.confirmation.take_restored_backlog() {
            // Serials do not show that the backlog precedes this event, but receivers also wait for
            // a skipped time.
            self.clock.tick();
        }
        event.stamp.ltime = self.clock.tick();
        self.save_event(cx, &event, 0);
        self.deferred.push_stamped(event, batch);
    }

    /// Disseminates the events that have a Lamport time, unless a working disk has yet to save it.
    pub(crate) fn publish_stamped(&mut self, cx: &mut Context<'_, Self>) {
        let working = self.persistence.as_ref().filter(|it| !it.is_failing());
        for event in self.deferred.take_stamped(working.map_or(u64::MAX, |it| it.saved_batches())) {
            self.confirmation.on_published(event.stamp.ltime);
            self.counters.said += 1;
            self.receive_event(cx, Arc::new(event), Arrival::default(), Transport::Local);
        }
    }
}
