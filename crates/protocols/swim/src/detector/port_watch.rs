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

use super::survey::shuffle;
use crate::pings::{Pings, Purpose};
use crate::view::View;
use crate::{Cx, IDLE_TIMEOUT, Message, Status};
use bruit_proto::{Class, CloseReason, PeerId, Record, Rng, StreamEvent, StreamId, Time};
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

/// Whether any member has *visited* the local process, that is, has connected to it.
#[derive(Clone, Copy)]
enum Visit {
    /// None has, and none is known to try.
    Unexpected,
    /// None has, although this predecessor has had so many periods for it.
    Awaited {
        predecessor: PeerId,
        periods: u32,
    },
    Received,
}

/// What the local node knows about the TCP port of its successor, and about its own.
pub(crate) struct PortWatch {
    target: Option<Arc<Record>>,
    state: State,
    verify_at: Time,
    visit: Visit,
}

bruit_data_structures::idle!(PortWatch {
    target: None,
    state: State::Unknown,
    verify_at: Time::ZERO,
    visit: Visit::Unexpected,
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

impl PortWatch {
    /// Verifies that the successor accepts connections, if it is new or the last verification is
    /// old.
    pub(super) fn verify(&mut self, cx: Cx, view: &View, pings: &mut Pings) {
        if !view.config().uses_refusals() || !has_watchable_size(view) {
            return;
        }
        let successor = view.members().next(view.id()).and_then(|peer| view.members().get(peer));
        let Some(successor) = successor.filter(|m| m.status == Status::Alive) else { return };
        if self.is_watching(&successor.record) && cx.now < self.verify_at {
            return;
        }
        self.target = Some(successor.record.clone());
        self.state = State::Verifying(connect(cx, view, pings, successor.id()));
        self.verify_at = cx.now + view.config().probe_every * RETRY_PERIODS;
    }

    /// Returns whether the port of `peer` has been found open.
    pub(crate) fn is_open(&self, view: &View, peer: PeerId) -> bool {
        matches!(self.state, State::Open)
            && view.members().get(peer).is_some_and(|member| self.is_watching(&member.record))
    }

    /// Returns whether `record` describes the watched process, at the watched addresses.
    fn is_watching(&self, record: &Record) -> bool {
        let is_same = |t: &Arc<Record>| {
            (t.id(), t.session(), t.addresses())
                == (record.id(), record.session(), record.addresses())
        };
        self.target.as_ref().is_some_and(is_same)
    }

    /// Connects to a member that has just become suspect, if its port was open before.
    pub(super) fn check(
        &mut self,
        cx: Cx,
        view: &View,
        pings: &mut Pings,
        peer: PeerId,
        incarnation: u64,
    ) {
        if self.is_open(view, peer) && may_confirm(view, peer, incarnation) {
            self.state = State::Checking { stream: connect(cx, view, pings, peer), incarnation };
        }
    }

    /// Handles an event on any stream. Returns whether the [deadline](PortWatch::deadline) may have
    /// changed.
    pub(super) fn on_stream(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        id: StreamId,
        event: StreamEvent,
    ) -> bool {
        match (&mut self.state, event) {
            (State::Verifying(stream) | State::Checking { stream, .. }, StreamEvent::Opened)
                if *stream == id =>
            {
                self.state = State::Open;
                self.verify_at = cx.now + view.config().probe_every * VERIFY_PERIODS;
            }
            (State::Verifying(stream), StreamEvent::Closed(_)) if *stream == id => {
                self.state = State::Unknown
            }
            (State::Checking { stream, incarnation }, StreamEvent::Closed(why))
                if *stream == id =>
            {
                let incarnation = *incarnation;
                let target = self.target.as_ref().map(|record| record.id());
                self.state = State::Unknown;
                self.verify_at = cx.now;
                if let Some(peer) = target
                    && why == CloseReason::Refused
                    && may_confirm(view, peer, incarnation)
                {
                    view.log_mut().exited(peer);
                    return self.begin_confirmation(cx, view, pings, peer, incarnation);
                }
            }
            (State::Refused(it), StreamEvent::Opened) if it.control == Some(id) => {
                it.control = None;
                return true;
            }
            _ => {}
        }
        false
    }

    fn begin_confirmation(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        peer: PeerId,
        incarnation: u64,
    ) -> bool {
        let Some(predecessor) = view.members().previous(view.id()) else { return false };
        let confirmation = Confirmation {
            peer,
            incarnation,
            control: Some(connect(cx, view, pings, predecessor)),
            pending: pick_confirmers(view, cx.rng, peer),
            seq: pings.replace(Purpose::Confirmation),
            since: cx.now,
            is_repeated: false,
        };
        confirmation.ping_on_all_paths(cx, view);
        self.state = State::Refused(confirmation);
        true
    }

    /// Returns when the pings of a confirmation are due to be repeated, or else when it ends if its
    /// evidence is complete.
    pub(super) fn deadline(&self, view: &View) -> Option<Time> {
        let State::Refused(confirmation) = &self.state else { return None };
        if !confirmation.is_repeated {
            return Some(confirmation.since + view.timing().probe_timeout() / 2);
        }
        (confirmation.pending.is_empty() && confirmation.control.is_none())
            .then(|| confirmation.since + view.timing().probe_timeout())
    }

    /// Takes the step of the confirmation that is due, if any. Returns the suspect and its
    /// incarnation once the evidence for its death is complete.
    pub(super) fn advance(&mut self, cx: Cx, view: &mut View) -> Option<(PeerId, u64)> {
        self.deadline(view).filter(|at| *at <= cx.now)?;
        let State::Refused(confirmation) = &mut self.state else { return None };
        let Confirmation { peer, incarnation, since, .. } = *confirmation;
        let timeout = view.timing().probe_timeout();
        let is_silent = view.members().get(peer).is_some_and(|m| m.heard + timeout < since);
        let holds = is_silent && may_confirm(view, peer, incarnation);
        if holds && !confirmation.is_repeated {
            confirmation.is_repeated = true;
            confirmation.ping_on_all_paths(cx, view);
            return None;
        }
        self.state = State::Unknown;
        holds.then_some((peer, incarnation))
    }

    /// Counts the nack of `helper`. Returns whether a confirmation is running.
    pub(super) fn on_nack(&mut self, view: &mut View, helper: PeerId, now: Time) -> bool {
        let State::Refused(confirmation) = &mut self.state else { return false };
        confirmation.pending.retain(|other| *other != helper);
        // The death needs a witness on record, and the nacks of the probe may have been late.
        if confirmation.pending.is_empty() {
            view.add_accusers(now, confirmation.peer, &[helper]);
        }
        true
    }

    /// Cancels a running confirmation. The suspicion keeps its normal timeout.
    pub(super) fn cancel_confirmation(&mut self) {
        if matches!(self.state, State::Refused(_)) {
            self.state = State::Unknown;
        }
    }

    /// Records that a member has connected to the local port.
    pub(super) fn note_visit(&mut self) {
        self.visit = Visit::Received;
    }

    /// Counts a period in which the predecessor should have verified the local port.
    pub(super) fn await_visit(&mut self, view: &View) {
        if matches!(self.visit, Visit::Received) {
            return;
        }
        // The neighbours in a partial view do not share a ring.
        let is_watched =
            view.config().uses_refusals() && has_watchable_size(view) && !view.is_partial();
        let predecessor = if is_watched { view.members().previous(view.id()) } else { None };
        self.visit = match (predecessor, self.visit) {
            (None, _) => Visit::Unexpected,
            (Some(peer), Visit::Awaited { predecessor, periods }) if peer == predecessor => {
                Visit::Awaited { predecessor, periods: periods.saturating_add(1) }
            }
            (Some(predecessor), _) => Visit::Awaited { predecessor, periods: 0 },
        };
    }

    /// Returns the predecessor if it has had time for two attempts to connect, and none succeeded.
    pub(crate) fn failed_visitor(&self) -> Option<PeerId> {
        match self.visit {
            Visit::Awaited { predecessor, periods: VISIT_PERIODS.. } => Some(predecessor),
            _ => None,
        }
    }
}

impl Confirmation {
    fn ping_on_all_paths(&self, cx: Cx, view: &mut View) {
        for helper in &self.pending {
            cx.send(*helper, Message::PingReq { seq: self.seq, target: self.peer });
        }
        view.ping(cx, self.peer, self.seq);
    }
}

/// A cluster of two has no third member to confirm a refusal.
fn has_watchable_size(view: &View) -> bool {
    view.members().count() >= 3
}

/// Opens a connection that carries a ping, which makes the peer close it normally.
fn connect(cx: Cx, view: &View, pings: &mut Pings, peer: PeerId) -> StreamId {
    let stream = cx.open(peer, Class::Ask, view.timing().paced(IDLE_TIMEOUT));
    cx.label(stream, "TCP port check");
    _ = cx.write(stream, view.members().ping_message(pings.next()));
    cx.close(stream);
    stream
}

/// Returns whether the suspicion of `peer` at `incarnation` is the only one. Another suspect
/// might not nack, and the limit keeps a mass failure from causing a flood of ping requests.
fn may_confirm(view: &View, peer: PeerId, incarnation: u64) -> bool {
    let is_suspect = view
        .members()
        .get(peer)
        .is_some_and(|m| (m.status, m.incarnation) == (Status::Suspect, incarnation));
    is_suspect && view.suspicions().count() == 1 && has_watchable_size(view) && !view.is_leaving()
}

/// Returns the members that must all fail to reach `suspect`.
fn pick_confirmers(view: &View, rng: &mut Rng, suspect: PeerId) -> Vec<PeerId> {
    let mut others: Vec<PeerId> =
        view.members().live_peers().filter(|peer| *peer != suspect).collect();
    if view.members().count() <= MAX_FULLY_ASKED {
        return others;
    }
    shuffle(&mut others, rng);
    let zone = view.members().zone(suspect);
    let mut sample: Vec<PeerId> = others
        .extract_if(.., |peer| view.members().zone(*peer) == zone)
        .take(SAMPLE_SIZE / 2)
        .collect();
    sample.extend(others);
    sample.truncate(SAMPLE_SIZE);
    sample
}
