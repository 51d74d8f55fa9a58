//! What the enclosing stack or driver can ask of the node.

use super::{Active, Swim};
use crate::leave::Leave;
use crate::pings::Purpose;
use crate::view::missing::Cause;
use crate::view::{Departure, deadline};
use crate::{Cx, MAX_OUTAGE_TOLERANCE, Message, MissingMember, Refused, TcpAnswer, Timer};
use bruit_proto::{Duration, PeerId, Peers, Record, Tags, Time};
use std::net::SocketAddr;

/// Settings, and the local node's record.
impl Swim {
    /// Replaces the local node's tags. Changes made faster than they are gossiped are coalesced.
    ///
    /// # Errors
    /// [`Refused::Record`] if the tags exceed the size limit; [`Refused::Leaving`] if the node has
    /// begun to leave.
    pub fn set_tags(&mut self, cx: Cx, tags: Tags) -> Result<(), Refused> {
        let record = self.me().record.with_tags(tags).map_err(Refused::Record)?;
        self.view.announce(cx, record)
    }

    /// Replaces the addresses that this node advertises.
    ///
    /// # Errors
    /// [`Refused::Record`] if the addresses are invalid; [`Refused::Leaving`] if the node has begun
    /// to leave.
    pub fn set_addresses(&mut self, cx: Cx, addresses: Vec<SocketAddr>) -> Result<(), Refused> {
        let me = &self.me().record;
        let record = Record::new(me.name(), me.session(), addresses, me.tags().clone())
            .map_err(Refused::Record)?;
        self.detector.paths_mut().reachability_mut().trust_address(&mut self.pings);
        self.view.announce(cx, record)
    }

    /// Sets the shortest time for which a silent member stays suspect, up to
    /// [`MAX_OUTAGE_TOLERANCE`]. Slow round trips to that member lengthen it. With zero, which is
    /// the initial value, only [`Config`](crate::Config) times a suspicion.
    pub fn set_outage_tolerance(&mut self, tolerance: Duration) {
        self.view.set_outage_tolerance(tolerance.min(MAX_OUTAGE_TOLERANCE));
    }

    /// Returns the outage tolerance of an agent: 4 s with the timeouts of a LAN, and zero with any
    /// others.
    pub fn default_outage_tolerance(&self) -> Duration {
        deadline::default_outage_tolerance(self.config())
    }

    /// Sets how long a member stays suspect while its host accepts connections, up to
    /// [`MAX_PAUSE_TOLERANCE`](crate::MAX_PAUSE_TOLERANCE). With zero, a paused member is declared
    /// dead like any other.
    pub fn set_pause_tolerance(&mut self, tolerance: Duration) {
        self.detector.set_pause_tolerance(tolerance);
    }

    /// Declares that the stack exchanges endpoint state over streams, which probes over TCP then
    /// negotiate.
    pub fn enable_state_streams(&mut self) {
        self.detector.paths_mut().enable_state_streams();
    }
}

/// Joining and leaving.
impl Swim {
    /// Joins a cluster through one of `contacts`, which are ids from the node's address book. They
    /// take priority over seeds.
    ///
    /// The result is an [`Event::Joined`](crate::Event::Joined) that names the successful contact,
    /// or an [`Event::JoinFailed`](crate::Event::JoinFailed) for each contact. The contacts are
    /// retained as seeds and retried whenever the node has no live peers.
    pub fn join(&mut self, cx: Cx, contacts: &[PeerId]) {
        self.active.sessions.joiner_mut().join(cx, &self.view, contacts);
    }

    /// Tries again at once, because the reason for which `failed` or another contact has turned the
    /// node away has ended.
    pub fn retry_join(&mut self, cx: Cx, failed: Option<PeerId>) {
        self.active.sessions.joiner_mut().retry(cx, &self.view, failed);
    }

    /// Replaces the contacts that the seed hostnames resolve to.
    ///
    /// If any are new, a node without live peers tries to join immediately. Any other node pings
    /// the new ones to compare views.
    pub fn set_seeds(&mut self, cx: Cx, contacts: &[PeerId]) {
        self.active.sessions.joiner_mut().set_seeds(cx, &self.view, contacts);
    }

    /// Returns when the first request to join was sent since the last call. A member may have listed
    /// the node from then on, even if no answer has arrived.
    pub fn take_join_request(&mut self) -> Option<Time> {
        self.active.get_mut()?.sessions.joiner_mut().take_request()
    }

    /// Leaves the cluster gracefully. Idempotent.
    ///
    /// [`Event::Gone`](crate::Event::Gone) follows after three acks (fewer in a smaller cluster),
    /// or at the latest after [`Config::leave_within`](crate::Config::leave_within).
    pub fn leave(&mut self, cx: Cx) {
        if !self.is_leaving() {
            let seq = self.stop(cx, Departure::Leave);
            self.view.stamp_own_leave();
            self.active.leave = Some(Box::new(Leave::begin(cx, &self.view, seq)));
        }
    }

    /// Marks the local node as left and stops probing, refuting and joining. Returns the sequence
    /// number for the pings of a leave.
    pub(super) fn stop(&mut self, cx: Cx, departure: Departure) -> u32 {
        self.view.stop(cx.now, departure);
        self.detector.restart(cx, &self.view, &mut self.pings);
        for timer in [Timer::Probe, Timer::Suspicion, Timer::Join, Timer::Settle] {
            cx.cancel(timer);
        }
        self.flush(cx);
        self.pings.open(Purpose::Leave)
    }

    /// Marks another member as left on its behalf. With `prune`, also removes it from the member
    /// list. A member that is still alive refutes this. Unless it is pruned, this node keeps
    /// pinging it like a dead one, so that the sides of a partition meet again even if each has
    /// removed the other.
    ///
    /// # Errors
    /// [`Refused::Unknown`] if no other member has this name; [`Refused::Leaving`] if the local
    /// node has begun to leave.
    pub fn force_leave(&mut self, cx: Cx, name: &str, prune: bool) -> Result<(), Refused> {
        self.view.force_leave(cx, name, prune)?;
        self.after_leave_of(cx, PeerId::named(name));
        Ok(())
    }
}

/// Exchanges with one member.
impl Swim {
    /// Pings the named member directly, whatever its status, and returns the ping's sequence
    /// number.
    ///
    /// [`Event::Pinged`](crate::Event::Pinged) reports the ack, or a timeout after one period.
    ///
    /// # Errors
    /// [`Refused::Unknown`] if no other member has this name; [`Refused::Busy`] if
    /// [`MAX_PINGS`](crate::MAX_PINGS) pings are in flight.
    pub fn ping(&mut self, cx: Cx, name: &str) -> Result<u32, Refused> {
        self.active.user_pings.send(cx, &self.view, &mut self.pings, name)
    }

    /// Compares the member list with that of a member or a contact now, over both UDP and TCP.
    pub fn reconcile(&mut self, cx: Cx, peer: PeerId) {
        cx.send(peer, self.view.ping_message(self.pings.next()));
        self.active.sessions.syncs_mut().start_delta(cx, &self.view, peer);
    }

    /// Sends the local node's record to `peer`, with a ping. An equal digest shows that it holds
    /// the record, and [`has_own_record`](Swim::has_own_record) reports that.
    pub fn check_own_record(&mut self, cx: Cx, peer: PeerId) {
        self.active.record_checks.entry(peer).or_default();
        cx.send(peer, Message::Update(self.me().alive()));
        cx.send(peer, self.view.ping_message(self.pings.next()));
    }

    /// Discards the checks of the local node's record and their results.
    pub fn clear_record_checks(&mut self) {
        self.active.record_checks.clear();
    }

    /// Takes the last probe that was answered over TCP, unless it has been taken.
    pub fn take_tcp_answer(&mut self) -> Option<TcpAnswer> {
        self.detector.take_tcp_answer()
    }

    /// Notes that `peer`, a member of some cluster, has answered at the address of a seed. See
    /// [`merged_with`](Swim::merged_with).
    pub fn note_merge(&mut self, peer: PeerId) {
        if self.view.members().get(peer).is_none() && !self.is_empty() {
            self.active.merged_with = Some(peer);
        }
    }
}

/// Missing and stored members.
impl Swim {
    /// Takes over the [list](crate::Missing::list) of another node. Members in the local table keep
    /// their status, unless they have left and the list has a later process of that name.
    pub fn learn_missing(&mut self, cx: Cx, list: Vec<MissingMember>) {
        self.view.add_absent(cx, list.into_iter().map(|missing| (missing, Cause::Failed)));
        self.flush(cx);
    }

    /// Stops missing a member that an earlier process stored as live, because it has left since. No
    /// other node is told: the member may have returned and failed after that, which their lists
    /// then show.
    pub fn note_stored_member_left(&mut self, peer: PeerId) {
        self.view.note_stored_member_left(peer);
    }

    /// Lists a missing member as left, because the process that this node knew has left. This is
    /// not gossiped: other nodes may be missing a later process of that name.
    pub fn note_missing_member_left(&mut self, cx: Cx, peer: PeerId, prune: bool) {
        if self.view.mark_missing_left(cx, peer, prune) {
            self.after_leave_of(cx, peer);
        }
    }

    /// Reports whether another member shares this node's view, or none has to.
    pub fn set_confirmed(&mut self, is_confirmed: bool) {
        if let Some(persistence) = self.active.get_mut().and_then(Active::persistence) {
            persistence.set_confirmed(is_confirmed);
        }
    }

    /// Notes that a process has begun to stop irrevocably. If this node leaves first, it stores
    /// that member as left. Returns whether that is news.
    pub fn note_stopping(&mut self, peer: PeerId, session: u64) -> bool {
        let persistence = self.active.get_mut().and_then(Active::persistence);
        persistence.is_some_and(|it| it.note_stopping(self.view.members(), peer, session))
    }

    /// Writes the members now instead of in the next period, unless a write is in flight.
    pub fn store_members(&mut self, cx: Cx) {
        if let Some(persistence) = self.active.get_mut().and_then(Active::persistence) {
            persistence.select_anew();
            persistence.flush(cx, &self.view);
        }
    }
}
