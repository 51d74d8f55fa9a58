//! Ends a suspicion early if the suspect's process has exited, which its host shows by refusing
//! connections.
//!
//! A firewall refuses connections too, so a refusal counts only together with the following
//! evidence.
//!
//! * **The port was open before.** Each node connects to its successor on the ring of ids once, and
//!   again every few minutes. If that member is suspected, the node connects again. A paused
//!   process still accepts the connection, and a silent host does not answer. In both cases the
//!   suspicion does not end early.
//! * **The local node can connect elsewhere.** After a refusal it connects to its predecessor.
//! * **Other members do not reach the suspect.** They are asked to ping it twice, and each must
//!   nack. In a small cluster all are asked, so a suspect that is reachable on any path still
//!   refutes. In a large one, that would fail whenever one nack of hundreds is lost, so a sample
//!   is asked. It includes members of the suspect's zone, which a firewall between zones spares.

use crate::survey::shuffle;
use crate::sync::IDLE_TIMEOUT;
use crate::{Message, Status, Swim};
use bruit_proto::{
    Class, CloseReason, Context, PeerId, Peers, Record, Rng, StreamEvent, StreamId, Time,
};
use std::sync::Arc;

/// The largest cluster in which all members confirm a refusal.
const MAX_FULLY_ASKED: u32 = 64;
/// The number of members that confirm it in a larger one, up to half of them from the suspect's
/// zone. At 5 % loss, all of them nack in six of seven confirmations.
const SAMPLE_SIZE: usize = 16;
/// The number of periods after which an open port is verified again. This is how long a new
/// firewall rule can go unnoticed.
const VERIFY_PERIODS: u32 = 300;
/// The number of periods after which a failed verification is repeated.
const RETRY_PERIODS: u32 = 60;
/// The number of periods in which a predecessor makes two attempts to connect.
const VISIT_PERIODS: u32 = RETRY_PERIODS + 15;

/// Whether any member has connected to the local process.
#[derive(Clone, Copy)]
pub(crate) enum Visit {
    /// None has, and none is known to try.
    Unexpected,
    /// None has, although this predecessor has had so many periods for it.
    Awaited {
        predecessor: PeerId,
        periods: u32,
    },
    Received,
}

/// What the local node knows about the TCP port of its successor.
pub(crate) struct PortWatch {
    target: Option<Arc<Record>>,
    state: State,
    verify_at: Time,
}

bruit_data_structures::idle!(PortWatch {
    target: None,
    state: State::Unknown,
    verify_at: Time::ZERO
});

enum State {
    Unknown,
    /// Connecting to the target while it is alive.
    Verifying(StreamId),
    /// The target's process has accepted a connection.
    Open,
    /// Connecting to the target after it was suspected at `incarnation`.
    Checking {
        stream: StreamId,
        incarnation: u64,
    },
    /// The port was open and now refuses connections.
    Refused(Confirmation),
}

/// The search for a sign of life after a refusal.
struct Confirmation {
    peer: PeerId,
    incarnation: u64,
    seq: u32,
    since: Time,
    /// The members that have not nacked yet.
    pending: Vec<PeerId>,
    is_repeated: bool,
    /// The connection to the predecessor, until it has opened.
    control: Option<StreamId>,
}

impl Swim {
    /// Verifies that the successor accepts connections, if it is new or the last verification is
    /// old.
    pub(crate) fn verify_port(&mut self, cx: &mut Context<'_, Self>) {
        // A shared base is for simulations in which idle nodes must not allocate.
        if !self.uses_refusals()
            || self.members.has_base()
            || !self.has_watchable_size()
            || self.is_new(cx.now)
        {
            return;
        }
        let successor = self.members.next(self.id()).and_then(|peer| self.members.get(peer));
        let Some(record) =
            successor.filter(|m| m.status == Status::Alive).map(|m| m.record.clone())
        else {
            return;
        };
        if self.is_watching(&record) && cx.now < self.active.port_watch.verify_at {
            return;
        }
        let state = State::Verifying(self.connect_to_port(cx, record.id()));
        let verify_at = cx.now + self.config.probe_every * RETRY_PERIODS;
        self.active.port_watch = PortWatch { target: Some(record), state, verify_at };
    }

    /// Records that a member has connected to the local port.
    pub(crate) fn note_visit(&mut self) {
        if let Some(active) = self.active.get_mut() {
            active.visit = Visit::Received;
        }
    }

    /// Counts a period in which the predecessor should have verified the local port.
    pub(crate) fn await_visit(&mut self) {
        if matches!(self.active.visit, Visit::Received) || self.members.has_base() {
            return;
        }
        // The neighbours in a partial view do not share a ring.
        let is_watched = self.uses_refusals() && self.has_watchable_size() && !self.is_partial();
        let predecessor = if is_watched { self.members.previous(self.id()) } else { None };
        self.active.visit = match (predecessor, self.active.visit) {
            (None, _) => Visit::Unexpected,
            (Some(peer), Visit::Awaited { predecessor, periods }) if peer == predecessor => {
                Visit::Awaited { predecessor, periods: periods.saturating_add(1) }
            }
            (Some(predecessor), _) => Visit::Awaited { predecessor, periods: 0 },
        };
    }

    /// Returns the member that has been trying to connect to this node, if none has ever succeeded,
    /// as behind NAT.
    pub fn failed_visitor(&self) -> Option<PeerId> {
        match self.active.visit {
            Visit::Awaited { predecessor, periods: VISIT_PERIODS.. } => Some(predecessor),
            _ => None,
        }
    }

    /// Returns whether this node has found the port of `peer` open, and so would recognise the exit
    /// of its process.
    pub fn watches_port_of(&self, peer: PeerId) -> bool {
        matches!(self.active.port_watch.state, State::Open)
            && self.members.get(peer).is_some_and(|member| self.is_watching(&member.record))
    }

    /// A cluster of two has no third member to confirm a refusal.
    fn has_watchable_size(&self) -> bool {
        self.members.count() >= 3
    }

    /// Returns whether `record` describes the watched process, at the watched addresses.
    fn is_watching(&self, record: &Record) -> bool {
        let is_same = |t: &Arc<Record>| {
            (t.id(), t.session(), t.addresses())
                == (record.id(), record.session(), record.addresses())
        };
        self.active.port_watch.target.as_ref().is_some_and(is_same)
    }

    /// Opens a connection that carries a ping, which makes the peer close it normally.
    fn connect_to_port(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) -> StreamId {
        let stream = cx.open(peer, Class::Ask, self.paced(IDLE_TIMEOUT));
        cx.label(stream, "TCP port check");
        let _ =
            cx.write(stream, Message::Ping { seq: self.next_seq(), digest: self.members.digest() });
        cx.close(stream);
        stream
    }

    /// Connects to a member that has just become suspect, if its port was open before.
    pub(crate) fn check_port(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        incarnation: u64,
    ) {
        if self.watches_port_of(peer) && self.may_confirm(peer, incarnation) {
            self.active.port_watch.state =
                State::Checking { stream: self.connect_to_port(cx, peer), incarnation };
        }
    }

    /// Returns whether the suspicion of `peer` at `incarnation` is the only one. Another suspect
    /// might not nack, and the limit keeps a mass failure from causing a flood of ping requests.
    fn may_confirm(&self, peer: PeerId, incarnation: u64) -> bool {
        let is_suspect = self
            .members
            .get(peer)
            .is_some_and(|m| (m.status, m.incarnation) == (Status::Suspect, incarnation));
        is_suspect
            && self.active.suspicions.count() == 1
            && self.has_watchable_size()
            && !self.is_leaving()
    }

    pub(crate) fn port_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        id: StreamId,
        event: StreamEvent,
    ) {
        let Some(watch) = self.active.get_mut().map(|active| &mut active.port_watch) else {
            return;
        };
        match (&mut watch.state, event) {
            (State::Verifying(stream) | State::Checking { stream, .. }, StreamEvent::Opened)
                if *stream == id =>
            {
                watch.state = State::Open;
                watch.verify_at = cx.now + self.config.probe_every * VERIFY_PERIODS;
            }
            (State::Verifying(stream), StreamEvent::Closed(_)) if *stream == id => {
                watch.state = State::Unknown
            }
            (State::Checking { stream, incarnation }, StreamEvent::Closed(why))
                if *stream == id =>
            {
                let incarnation = *incarnation;
                let target = watch.target.as_ref().map(|record| record.id());
                watch.state = State::Unknown;
                watch.verify_at = cx.now;
                if let Some(peer) = target.filter(|peer| {
                    why == CloseReason::Refused && self.may_confirm(*peer, incarnation)
                }) {
                    self.active.suspicions.log.exited(peer);
                    self.begin_confirmation(cx, peer, incarnation);
                }
            }
            (State::Refused(confirmation), StreamEvent::Opened)
                if confirmation.control == Some(id) =>
            {
                confirmation.control = None;
                self.schedule_suspicion_timer(cx);
            }
            _ => {}
        }
    }

    fn begin_confirmation(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, incarnation: u64) {
        let Some(predecessor) = self.members.previous(self.id()) else { return };
        let control = Some(self.connect_to_port(cx, predecessor));
        let pending = self.pick_confirmers(cx.rng, peer);
        let seq = self.next_seq();
        self.active.port_watch.state = State::Refused(Confirmation {
            peer,
            incarnation,
            seq,
            since: cx.now,
            pending,
            is_repeated: false,
            control,
        });
        self.ping_on_all_paths(cx);
        self.schedule_suspicion_timer(cx);
    }

    /// Returns the members that must all fail to reach `suspect`.
    fn pick_confirmers(&self, rng: &mut Rng, suspect: PeerId) -> Vec<PeerId> {
        let mut others: Vec<PeerId> = (0..self.members.live_count())
            .map(|i| self.members.live_at(i))
            .filter(|peer| *peer != suspect)
            .collect();
        if self.members.count() <= MAX_FULLY_ASKED {
            return others;
        }
        shuffle(&mut others, rng);
        let zone = self.zone(suspect);
        let mut sample: Vec<PeerId> =
            others.extract_if(.., |peer| self.zone(*peer) == zone).take(SAMPLE_SIZE / 2).collect();
        sample.extend(others);
        sample.truncate(SAMPLE_SIZE);
        sample
    }

    fn ping_on_all_paths(&mut self, cx: &mut Context<'_, Self>) {
        let State::Refused(Confirmation { peer, seq, ref pending, .. }) =
            self.active.port_watch.state
        else {
            return;
        };
        for helper in pending.iter() {
            cx.send(*helper, Message::PingReq { seq, target: peer });
        }
        self.send_ping(cx, peer, seq);
    }

    /// Returns when the pings of a confirmation are due to be repeated, or else when it ends if its
    /// evidence is complete.
    pub(crate) fn confirmation_deadline(&self) -> Option<Time> {
        let State::Refused(confirmation) = &self.active.port_watch.state else { return None };
        if !confirmation.is_repeated {
            return Some(confirmation.since + self.probe_timeout() / 2);
        }
        (confirmation.pending.is_empty() && confirmation.control.is_none())
            .then(|| confirmation.since + self.probe_timeout())
    }

    /// Takes the step of the confirmation that is due, if any: repeats the pings, or declares the
    /// suspect dead.
    pub(crate) fn advance_confirmation(&mut self, cx: &mut Context<'_, Self>) {
        let State::Refused(Confirmation { peer, incarnation, since, is_repeated, .. }) =
            self.active.port_watch.state
        else {
            return;
        };
        if self.confirmation_deadline().is_none_or(|at| cx.now < at) {
            return;
        }
        let is_silent =
            self.members.get(peer).is_some_and(|m| m.heard + self.probe_timeout() < since);
        if !is_silent || !self.may_confirm(peer, incarnation) {
            self.cancel_confirmation();
        } else if is_repeated {
            self.cancel_confirmation();
            self.declare_dead(cx, peer, incarnation, true);
        } else if let State::Refused(confirmation) = &mut self.active.port_watch.state {
            confirmation.is_repeated = true;
            self.ping_on_all_paths(cx);
        }
    }

    pub(crate) fn on_confirmation_nack(
        &mut self,
        cx: &mut Context<'_, Self>,
        helper: PeerId,
        seq: u32,
    ) {
        if let Some(State::Refused(confirmation)) =
            self.active.get_mut().map(|active| &mut active.port_watch.state)
            && confirmation.seq == seq
        {
            confirmation.pending.retain(|other| *other != helper);
            // The death needs a witness on record, and the nacks of the probe may have been late.
            let peer = confirmation.peer;
            if confirmation.pending.is_empty() {
                self.add_accusers(cx.now, peer, &[helper]);
            }
            self.schedule_suspicion_timer(cx);
        }
    }

    /// Cancels the confirmation if `seq` acknowledges one of its pings.
    pub(crate) fn on_confirmation_ack(&mut self, seq: u32) {
        if let State::Refused(confirmation) = &self.active.port_watch.state
            && confirmation.seq == seq
        {
            self.cancel_confirmation();
        }
    }

    /// Cancels a running confirmation. The suspicion keeps its normal timeout.
    pub(crate) fn cancel_confirmation(&mut self) {
        if matches!(self.active.port_watch.state, State::Refused(_)) {
            self.active.port_watch.state = State::Unknown;
        }
    }
}
