//! How long a node gives its cluster to reach it before it decides anything on its own.
//!
//! A new node waits for [`LISTEN_TIME`], with these exceptions:
//!
//! | case | it waits for |
//! |---|---|
//! | the system chose its port | no time |
//! | the `wan` profile, in which members take longer to miss a seed | 10 s |
//! | a packet for an earlier process at its address arrives | another 6 s, or 30 s with `wan` |
//! | a seed's name leads to itself or does not exist | 4 s, or longer after a slow lookup |
//! | its first peer comes late | another 2 s, or 750 ms if a member confirms it |
//! | a member confirms it late, and others are missing | 750 ms, in which it pings those |

use super::{CALL_INTERVAL, LISTEN_TIME, MIN_LOOKUP_INTERVAL};
use bruit_proto::{Duration, PeerId, Time};

/// The time in which a running node calls another once over each transport.
const CALL_TIME: Duration = Duration::from_millis(750);
/// Two periods of the `wan` profile. A longer period must not delay the start of a cluster any
/// further.
const MAX_LISTEN_TIME: Duration = Duration::from_secs(10);
/// The longest time that the seeds' lookup is assumed to take on other nodes.
const MAX_LOOKUP_TIME: Duration = Duration::from_secs(5);
/// How long a running node waits for the other lost members after one has returned. Dead members
/// are pinged every two periods.
const RETURN_TIME: Duration = Duration::from_secs(5);

/// What a node listens for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    /// Members that know this node, and have not called it yet.
    Callers,
    /// Members that its first peers do not list, since those may have started another cluster.
    HiddenMembers,
    /// The confirmation of a cluster that has just called or answered.
    Confirmation,
    /// The list of a member that has just answered. Returning nodes do not know who has joined it
    /// in their absence.
    MemberList,
    /// The cluster of an unknown node that has pinged this one.
    UnknownPeer,
}

const REASONS: usize = Reason::UnknownPeer as usize + 1;

/// The causes of listening. A reason lasts while any of its timers runs.
#[derive(Clone, Copy)]
enum Timer {
    /// The process has started, or has met a part of a cluster whose rest may follow.
    FirstCalls,
    /// One of the members that a running node had lost has returned.
    LostMembers,
    /// The node was paused, or has just resolved a seed.
    NextCall,
    /// The peers have to look up a name that may lead to this node.
    Lookups,
    /// A packet for an earlier process has arrived.
    StrayPacket,
    HiddenMembers,
    Confirmation,
    MemberList,
    UnknownPeer,
}

/// The reason that each [`Timer`] serves.
const TIMERS: [Reason; Timer::UnknownPeer as usize + 1] = {
    let mut reasons = [Reason::Callers; _];
    reasons[Timer::HiddenMembers as usize] = Reason::HiddenMembers;
    reasons[Timer::Confirmation as usize] = Reason::Confirmation;
    reasons[Timer::MemberList as usize] = Reason::MemberList;
    reasons[Timer::UnknownPeer as usize] = Reason::UnknownPeer;
    reasons
};

/// The reasons whose deadlines have not passed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Reasons([bool; REASONS]);

impl Reasons {
    pub(super) fn has(self, reason: Reason) -> bool {
        self.0[reason as usize]
    }

    #[cfg(test)]
    pub(super) fn with(mut self, reason: Reason) -> Reasons {
        self.0[reason as usize] = true;
        self
    }
}

#[derive(Debug, Default)]
pub(super) struct Listening {
    started: Time,
    /// The time in which a running member reaches a node that it knows.
    duration: Duration,
    /// Whether other nodes can know the address of this new node.
    expects_calls: bool,
    timers: [Time; TIMERS.len()],
    /// The last unknown node that has pinged this one, if its packet named it.
    unknown_peer: Option<PeerId>,
    has_had_stray_packet: bool,
}

impl Listening {
    /// Members that have not missed a seed do not call it, but probe it within two periods, so a
    /// new node listens for that long.
    pub(super) fn new(probe_interval: Duration) -> Listening {
        Listening {
            duration: probe_interval.saturating_mul(2).clamp(LISTEN_TIME, MAX_LISTEN_TIME),
            ..Listening::default()
        }
    }

    pub(super) fn duration(&self) -> Duration {
        self.duration
    }

    pub(super) fn start_as_new(&mut self, now: Time, expects_calls: bool) {
        self.started = now;
        self.expects_calls = expects_calls;
        if expects_calls {
            self.start(Timer::FirstCalls, now + self.duration);
        }
    }

    pub(super) fn start_as_returning(&mut self, now: Time) {
        self.started = now;
        self.restart_as_returning(now);
    }

    /// Gives every side of a cluster time to reach a returning node, counted from now.
    pub(super) fn restart_as_returning(&mut self, now: Time) {
        self.restart(now);
        self.start(Timer::HiddenMembers, now + CALL_TIME);
    }

    /// Gives the rest of a cluster time to call, counted from now.
    pub(super) fn restart(&mut self, now: Time) {
        self.stop(Reason::Callers);
        self.start(Timer::FirstCalls, now + LISTEN_TIME);
    }

    /// Handles the return of one of the members that a running node has lost.
    pub(super) fn await_other_lost_members(&mut self, now: Time) {
        self.start(Timer::LostMembers, now + RETURN_TIME);
    }

    /// Listens for at least one more interval between calls.
    pub(super) fn await_one_call(&mut self, now: Time) {
        self.start(Timer::NextCall, now + CALL_INTERVAL);
    }

    /// Gives the peers time to look up a name that may lead to this node. Their lookups fail for as
    /// long as this node's, and are as slow: `resolved` is when that has succeeded, if it counts.
    pub(super) fn await_lookups(&mut self, resolved: Option<Time>) {
        let delay = resolved.map_or(Duration::ZERO, |at| at.since(self.started));
        self.start(
            Timer::Lookups,
            self.started + delay + delay.min(MAX_LOOKUP_TIME) + MIN_LOOKUP_INTERVAL + LISTEN_TIME,
        );
    }

    /// Stops all timers of a reason.
    pub(super) fn stop(&mut self, reason: Reason) {
        for (timer, _) in self.timers.iter_mut().zip(TIMERS).filter(|(_, of)| *of == reason) {
            *timer = Time::ZERO;
        }
    }

    /// Notes that a cluster is running and knows of this node.
    pub(super) fn on_called(&mut self, now: Time) {
        self.start(Timer::Confirmation, now + LISTEN_TIME);
    }

    pub(super) fn on_answer_of_member(&mut self, now: Time) {
        self.on_called(now);
        self.start(Timer::MemberList, now + LISTEN_TIME);
    }

    /// Notes that a new node was pinged by one that is not a live member, and so has known an
    /// earlier process at this address.
    pub(super) fn on_ping_of_unknown_peer(&mut self, peer: Option<PeerId>, now: Time) {
        if self.expects_calls {
            self.unknown_peer = peer;
            self.start(Timer::UnknownPeer, now + self.duration * 2);
        }
    }

    /// Gives the sender of a packet for an earlier process time to miss that process and call. The
    /// packet is no proof of a cluster, so this happens only once.
    pub(super) fn on_stray_packet(&mut self, now: Time) {
        if self.expects_calls && !std::mem::replace(&mut self.has_had_stray_packet, true) {
            self.start(Timer::StrayPacket, now + self.duration * 3);
        }
    }

    pub(super) fn on_member_up(&mut self, peer: PeerId, now: Time) {
        if self.unknown_peer.is_none_or(|unknown_peer| unknown_peer == peer) {
            // The rest of its cluster follows with the sync.
            let timer = &mut self.timers[Timer::UnknownPeer as usize];
            *timer = (*timer).min(now + CALL_INTERVAL);
        }
    }

    /// Handles the first peer of a new node. If that comes late, the network may have been down
    /// until now, for this node's cluster as well as for that of the peer.
    pub(super) fn on_first_peer(&mut self, now: Time) {
        self.await_hidden_members_if_late(now);
        if self.expects_calls && now >= self.deadline(Reason::Callers) {
            self.restart(now);
        }
    }

    /// Handles progress of a search. If that comes late, a fault has just ended, and more members
    /// may be reachable than are listed.
    pub(super) fn await_hidden_members_if_late(&mut self, now: Time) {
        if now >= self.started + LISTEN_TIME {
            self.start(Timer::HiddenMembers, now + CALL_TIME);
        }
    }

    pub(super) fn reasons(&self, now: Time) -> Reasons {
        Reasons(self.deadlines().map(|deadline| now < deadline))
    }

    /// Returns when the [reasons](Listening::reasons) next change.
    pub(super) fn next_deadline(&self, now: Time) -> Option<Time> {
        self.deadlines().into_iter().filter(|deadline| now < *deadline).min()
    }

    fn deadline(&self, reason: Reason) -> Time {
        self.deadlines()[reason as usize]
    }

    fn deadlines(&self) -> [Time; REASONS] {
        let mut deadlines = [Time::ZERO; REASONS];
        for (timer, reason) in self.timers.into_iter().zip(TIMERS) {
            deadlines[reason as usize] = timer.max(deadlines[reason as usize]);
        }
        deadlines
    }

    /// Lets a timer run at least `until` then.
    fn start(&mut self, timer: Timer, until: Time) {
        self.timers[timer as usize] = until.max(self.timers[timer as usize]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    fn started(probe_interval: u64, expects_calls: bool) -> Listening {
        let mut listening = Listening::new(Duration::from_secs(probe_interval));
        listening.start_as_new(at(0), expects_calls);
        listening
    }

    #[test]
    fn a_new_node_listens_for_two_periods_if_its_address_can_be_known() {
        let nodes = [started(1, true), started(5, true), started(60, true), started(1, false)];
        assert_eq!(
            nodes.map(|node| node.next_deadline(at(0))),
            [Some(at(2)), Some(at(10)), Some(at(10)), None]
        );
    }

    #[test]
    fn stray_packets_prolong_the_listening_once() {
        let mut listening = started(1, true);
        listening.on_stray_packet(at(1));
        listening.on_stray_packet(at(5));
        assert_eq!(listening.deadline(Reason::Callers), at(7));
    }

    #[test]
    fn an_unknown_peer_is_awaited_until_it_is_a_member() {
        let mut listening = started(1, true);
        listening.on_ping_of_unknown_peer(Some(PeerId(1)), at(1));
        listening.on_member_up(PeerId(2), at(2));
        assert!(listening.reasons(at(4)).has(Reason::UnknownPeer));
        listening.on_member_up(PeerId(1), at(3));
        assert!(!listening.reasons(at(4)).has(Reason::UnknownPeer));
    }

    #[test]
    fn a_slow_lookup_and_a_late_first_peer_prolong_the_listening() {
        let mut listening = started(1, true);
        listening.await_lookups(Some(at(3)));
        assert_eq!(listening.deadline(Reason::Callers), at(10));
        listening.on_first_peer(at(20));
        assert_eq!(
            [Reason::Callers, Reason::HiddenMembers].map(|reason| listening.deadline(reason)),
            [at(22), at(20) + CALL_TIME]
        );
    }
}
