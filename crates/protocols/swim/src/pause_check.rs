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

use crate::message::MAX_ACCUSERS;
use crate::pacing::Limited;
use crate::suspicion::Suspicion;
use crate::{Message, Silence, Swim, suspicion_timeout};
use bruit_proto::{Class, CloseReason, Context, Duration, PeerId, StreamEvent, StreamId, Time};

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

/// What the local node knows about the host of a suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    /// No connection attempt has had a result.
    Unknown,
    /// It has refused a connection, or there is no route to it.
    Closed,
    /// It has accepted a connection, so the suspicion lasts at least until this time.
    Accepting(Time),
}

/// The connections to suspects.
pub(crate) struct PauseChecks {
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

impl Swim {
    /// Sets how long a member stays suspect while its host accepts connections, up to
    /// [`MAX_PAUSE_TOLERANCE`]. With zero, a paused member is declared dead like any other.
    pub fn set_pause_tolerance(&mut self, tolerance: Duration) {
        self.active.pause_checks.tolerance = tolerance.min(MAX_PAUSE_TOLERANCE);
    }

    /// Returns when to connect to a suspect next. Confirmations can shorten a suspicion at any
    /// moment, so this does not depend on how many it has.
    pub(crate) fn next_pause_check(&self, suspicion: &Suspicion) -> Option<Time> {
        let members = self.members.count();
        let is_wanted = self.has_last_call()
            && members <= MAX_CLUSTER_SIZE
            && !self.active.pause_checks.tolerance.is_zero();
        (is_wanted && suspicion.host == Host::Unknown && suspicion.pause_checks < ATTEMPTS).then(
            || {
                let shortest =
                    self.paced(suspicion_timeout(&self.config, members, MAX_ACCUSERS as u32));
                // A slow member has refuted by then, and needs the rest for a connection.
                let shortest = shortest.max(self.evidence(suspicion.peer).floor() * 2 / 3);
                suspicion.since
                    + shortest.saturating_sub(
                        self.probe_timeout() * (ATTEMPTS - suspicion.pause_checks) / ATTEMPTS,
                    )
            },
        )
    }

    /// Connects to a suspect, unless the state of its host is known.
    pub(crate) fn check_pause(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let Some(suspicion) = self.active.suspicions.get(peer) else { return };
        let checks = &self.active.pause_checks;
        let incarnation = suspicion.incarnation;
        let left = (suspicion.since + checks.tolerance).since(cx.now);
        let is_useful = suspicion.host == Host::Unknown && left > self.probe_timeout();
        let has_room =
            checks.connections.len() < MAX_CONNECTIONS && self.members.count() <= MAX_CLUSTER_SIZE;
        let is_affordable = || {
            suspicion.pause_checks <= 1
                || self.active.suspicions.count() <= MAX_SUSPECTS_FOR_REPEATS
                || self.active.suspicions.are_mostly_paused()
        };
        if is_useful && has_room && is_affordable() && self.admit_check(Limited::PauseCheck, cx.now)
        {
            let stream = cx.open(peer, Class::Ask, left);
            cx.label(stream, "check for a paused process");
            self.active.suspicions.log.observed(peer, Silence::Unreachable);
            self.active.pause_checks.connections.push(Connection {
                stream,
                peer,
                incarnation,
                is_open: false,
            });
        }
    }

    pub(crate) fn pause_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        let Some(index) =
            self.active.pause_checks.connections.iter().position(|it| it.stream == stream)
        else {
            return;
        };
        let Connection { peer, is_open, .. } = self.active.pause_checks.connections[index];
        let Some(suspicion) = self.active.suspicions.get(peer) else { return };
        let host = match (event, suspicion.host) {
            (StreamEvent::Opened, _) => {
                Host::Accepting(suspicion.since + self.active.pause_checks.tolerance)
            }
            // The process has either ended or resumed. In the second case its refutation is under
            // way.
            (StreamEvent::Closed(why), Host::Accepting(until))
                if is_open && why != CloseReason::Late =>
            {
                self.active.suspicions.log.exited(peer);
                Host::Accepting(until.min(cx.now + self.probe_timeout() / 2))
            }
            (StreamEvent::Closed(_), Host::Unknown) => Host::Closed,
            (StreamEvent::Closed(_), host) => host,
        };
        self.active.suspicions.set_host(peer, host);
        if event == StreamEvent::Closed(CloseReason::Refused) {
            self.active.suspicions.log.exited(peer);
        }
        if event == StreamEvent::Opened {
            self.active.pause_checks.connections[index].is_open = true;
            self.active.suspicions.log.accepted(peer, cx.now);
            cx.report(
                peer,
                "probe",
                "its host accepts connections, so the member counts as paused",
            );
            self.accuse_over_tcp(cx, stream, peer);
        } else {
            self.active.pause_checks.connections.swap_remove(index);
        }
        self.schedule_suspicion_timer(cx);
    }

    /// Grants the tolerance to a suspect whose host has accepted the connection of a survey, which
    /// can find more paused members than [`MAX_CONNECTIONS`].
    pub(crate) fn tolerate_pause(&mut self, now: Time, peer: PeerId) {
        let tolerance = self.active.pause_checks.tolerance;
        if let Some(&Suspicion { host: Host::Unknown, since, .. }) =
            self.active.suspicions.get(peer)
            && !tolerance.is_zero()
        {
            self.active.suspicions.set_host(peer, Host::Accepting(since + tolerance));
            self.active.suspicions.log.accepted(peer, now);
        }
    }

    /// Ends the tolerance for a suspect whose host now refuses connections. A host that has
    /// rebooted never closes the open one.
    pub(crate) fn on_port_closed(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if let Some(Host::Accepting(until)) =
            self.active.suspicions.get(peer).map(|suspicion| suspicion.host)
        {
            let until = until.min(cx.now + self.probe_timeout() / 2);
            self.active.suspicions.set_host(peer, Host::Accepting(until));
            self.schedule_suspicion_timer(cx);
        }
    }

    /// Closes the connections of suspicions that have ended, and the attempts that another one has
    /// overtaken.
    pub(crate) fn end_pause_checks(&mut self, cx: &mut Context<'_, Self>) {
        let Some(active) = self.active.get_mut() else { return };
        active.pause_checks.connections.retain(|connection| {
            let suspicion = active
                .suspicions
                .get(connection.peer)
                .filter(|it| it.incarnation == connection.incarnation);
            let is_needed =
                suspicion.is_some_and(|it| connection.is_open || it.host == Host::Unknown);
            if !is_needed {
                cx.close(connection.stream);
            }
            is_needed
        });
    }

    /// Sends a suspect its suspicion on `stream`, and a ping, which makes it close the stream.
    pub(crate) fn accuse_over_tcp(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        peer: PeerId,
    ) {
        if self.catches_up_over_tcp()
            && let Some(accusation) = self.active.suspicions.as_update(peer)
        {
            _ = cx.write(stream, Message::Update(accusation));
        }
        _ = cx.write(stream, Message::Ping { seq: self.next_seq(), digest: self.members.digest() });
        cx.close(stream);
    }
}
