//! Keeps a member suspect, instead of declaring it dead, while its process is only paused.
//!
//! The kernel of a paused process still accepts TCP connections, and leaves them open. The host of
//! a killed process refuses them, a proxy in front of it closes them, and a lost host does not
//! answer. So each node connects to the suspect, shortly before the earliest time at which the
//! suspicion can expire.
//!
//! For as long as that connection is open, the suspicion lasts, up to the pause tolerance. The
//! connection carries the suspicion, so the process refutes it as soon as it runs again.
//!
//! The check runs within the normal suspicion time, so it delays the death of no other kind of
//! suspect. Each node collects its own evidence, so no new message is needed.

use super::limits::{Limited, Limits};
use super::paths::accuse_over_tcp;
use crate::message::MAX_ACCUSERS;
use crate::pings::Pings;
use crate::view::View;
use crate::view::suspicions::{Host, Suspicion};
use crate::{Cx, Silence, suspicion_timeout};
use bruit_proto::{Class, CloseReason, Duration, PeerId, StreamEvent, StreamId, Time};

/// The default time for which a paused member stays suspect.
pub const DEFAULT_PAUSE_TOLERANCE: Duration = Duration::from_secs(10);
/// The maximum time for which a paused member stays suspect.
pub const MAX_PAUSE_TOLERANCE: Duration = Duration::from_secs(3_600);
/// The largest cluster in which pauses are recognised. The connections of all members must fit in
/// the suspect's listen backlog.
const MAX_CLUSTER_SIZE: u32 = 1_000;
/// The maximum number of connections at a time: an eighth of the streams that a node may open.
const MAX_CONNECTIONS: usize = 32;

/// The maximum number of attempts for one suspect, spread over one probe timeout. TCP itself would
/// repeat a lost SYN too late. At 5 % loss, all attempts of one node fail for one suspect in
/// 10,000.
const ATTEMPTS: u32 = 4;
/// With more suspects than this, each gets only one attempt, unless most are paused. The likely
/// cause is then a partition or congestion, which repeats would prolong.
const MAX_SUSPECTS_FOR_REPEATS: usize = 2;

/// The connections to suspects.
pub(super) struct PauseChecks {
    tolerance: Duration,
    connections: Vec<Connection>,
}

bruit_data_structures::idle!(PauseChecks {
    tolerance: DEFAULT_PAUSE_TOLERANCE,
    connections: Vec::new()
});

#[derive(Clone, Copy)]
struct Connection {
    stream: StreamId,
    peer: PeerId,
    incarnation: u64,
    is_open: bool,
}

impl PauseChecks {
    pub(super) fn set_tolerance(&mut self, tolerance: Duration) {
        self.tolerance = tolerance.min(MAX_PAUSE_TOLERANCE);
    }

    /// Returns when to connect to a suspect next. Confirmations can shorten a suspicion at any
    /// moment, so this does not depend on how many it has.
    pub(super) fn next_check(&self, view: &View, suspicion: &Suspicion) -> Option<Time> {
        let members = view.members().count();
        let is_wanted = view.config().has_last_call()
            && members <= MAX_CLUSTER_SIZE
            && !self.tolerance.is_zero();
        if !is_wanted || suspicion.host() != Host::Unknown || suspicion.pause_checks() >= ATTEMPTS {
            return None;
        }
        let timing = view.timing();
        let shortest = timing.paced(suspicion_timeout(view.config(), members, MAX_ACCUSERS as u32));
        // A slow member has refuted by then, and needs the rest for a connection.
        let shortest = shortest.max(view.evidence(suspicion.peer()).floor() * 2 / 3);
        let lead = timing.probe_timeout() * (ATTEMPTS - suspicion.pause_checks()) / ATTEMPTS;
        Some(suspicion.since() + shortest.saturating_sub(lead))
    }

    /// Connects to a suspect, unless the state of its host is known.
    pub(super) fn check(&mut self, cx: Cx, view: &mut View, limits: &mut Limits, peer: PeerId) {
        let suspicions = view.suspicions();
        let Some(suspicion) = suspicions.get(peer) else { return };
        let incarnation = suspicion.incarnation();
        let left = (suspicion.since() + self.tolerance).since(cx.now);
        let is_useful = suspicion.host() == Host::Unknown && left > view.timing().probe_timeout();
        let has_room =
            self.connections.len() < MAX_CONNECTIONS && view.members().count() <= MAX_CLUSTER_SIZE;
        let paused = || suspicions.iter().filter(|it| matches!(it.host(), Host::Accepting(_)));
        let is_affordable = || {
            suspicion.pause_checks() <= 1
                || suspicions.count() <= MAX_SUSPECTS_FOR_REPEATS
                || 2 * paused().count() >= suspicions.count()
        };
        if is_useful
            && has_room
            && is_affordable()
            && limits.admit(Limited::PauseCheck, view, cx.now)
        {
            let stream = cx.open(peer, Class::Ask, left);
            cx.label(stream, "check for a paused process");
            view.log_mut().observed(peer, Silence::Unreachable);
            self.connections.push(Connection { stream, peer, incarnation, is_open: false });
        }
    }

    /// Handles an event on any stream. Returns whether it is evidence about a suspect.
    pub(super) fn on_stream(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        stream: StreamId,
        event: StreamEvent,
    ) -> bool {
        let Some(index) = self.connections.iter().position(|it| it.stream == stream) else {
            return false;
        };
        let Connection { peer, is_open, .. } = self.connections[index];
        let soon = cx.now + view.timing().probe_timeout() / 2;
        let Some(suspicion) = view.suspicion_mut(peer) else { return false };
        let StreamEvent::Closed(why) = event else {
            suspicion.set_host(Host::Accepting(suspicion.since() + self.tolerance));
            self.connections[index].is_open = true;
            view.log_mut().accepted(peer, cx.now);
            cx.report(
                peer,
                "probe",
                "its host accepts connections, so the member counts as paused",
            );
            accuse_over_tcp(cx, view, pings, stream, peer);
            return true;
        };
        let (host, has_ended) = match suspicion.host() {
            // The process has either ended or resumed. In the second case its refutation is under
            // way.
            Host::Accepting(until) if is_open && why != CloseReason::Late => {
                (Host::Accepting(until.min(soon)), true)
            }
            Host::Unknown => (Host::Closed, false),
            host => (host, false),
        };
        suspicion.set_host(host);
        if has_ended || why == CloseReason::Refused {
            view.log_mut().exited(peer);
        }
        self.connections.swap_remove(index);
        true
    }

    /// Grants the tolerance to a suspect whose host has accepted the connection of a survey, which
    /// can find more paused members than [`MAX_CONNECTIONS`].
    pub(super) fn tolerate(&self, view: &mut View, peer: PeerId, now: Time) {
        if let Some(suspicion) = view.suspicion_mut(peer)
            && suspicion.host() == Host::Unknown
            && !self.tolerance.is_zero()
        {
            suspicion.set_host(Host::Accepting(suspicion.since() + self.tolerance));
            view.log_mut().accepted(peer, now);
        }
    }

    /// Closes the connections of suspicions that have ended, and the attempts that another one has
    /// overtaken.
    pub(super) fn close_needless(&mut self, cx: Cx, view: &View) {
        self.connections.retain(|connection| {
            let suspicion = view.suspicions().at(connection.peer, connection.incarnation);
            let is_needed =
                suspicion.is_some_and(|it| connection.is_open || it.host() == Host::Unknown);
            if !is_needed {
                cx.close(connection.stream);
            }
            is_needed
        });
    }
}
