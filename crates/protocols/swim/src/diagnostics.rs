//! The evidence behind the member list, for operators, health checks and the simulator.

use crate::detector::Detector;
use crate::pings::Pings;
use crate::view::View;
use crate::view::pacing::{MAX_ROUND_TRIP, SAMPLE_LIFETIME};
use crate::{
    Death, Disruptions, Member, RecoveryEvidence, Series, StallLengths, Status, SuspicionRecord,
    Unreachable,
};
use bruit_proto::{Duration, PeerId, Time};

/// What a node has observed about its members, the network and itself.
#[derive(Clone, Copy)]
pub struct Diagnostics<'a> {
    view: &'a View,
    pings: &'a Pings,
    detector: &'a Detector,
}

/// The members.
impl<'a> Diagnostics<'a> {
    pub(crate) fn new(view: &'a View, pings: &'a Pings, detector: &'a Detector) -> Self {
        Diagnostics { view, pings, detector }
    }

    /// Returns whether any member is suspect.
    pub fn has_suspects(self) -> bool {
        self.view.suspicions().count() > 0
    }

    /// Returns the current accusers of `peer`, the initiator first. Empty unless `peer` is suspect.
    pub fn accusers(self, peer: PeerId) -> &'a [PeerId] {
        self.view.suspicions().accusers(peer)
    }

    /// Returns the last suspicion of `peer`, or its death or leave if it was not suspected. Only
    /// the 64 latest are retained.
    pub fn last_suspicion(self, peer: PeerId) -> Option<&'a SuspicionRecord> {
        self.view.log().get(peer)
    }

    /// Returns when the host of `peer` accepted a TCP connection during its [last
    /// suspicion](Self::last_suspicion), which is the evidence for a paused process. Returns `None`
    /// if it accepted none.
    pub fn pause_evidence(self, peer: PeerId) -> Option<Time> {
        self.view.log().accepted_at(peer)
    }

    /// Returns the times that the current process of `peer` has refuted a suspicion or its death.
    /// A suspicion does not count if it rests only on accusers that had been cut off themselves.
    pub fn recoveries(self, peer: PeerId) -> Option<Series<RecoveryEvidence>> {
        self.view.log().recoveries(peer)
    }

    /// Returns the last death of `peer`, if it is among the 64 latest. Suspicions keep it.
    pub fn last_death(self, peer: PeerId) -> Option<&'a Death> {
        self.view.deaths().get(peer)
    }

    /// Returns whether the last sign of life from `member` may be older than the last long pause of
    /// the local node.
    pub fn predates_long_pause(self, member: &Member) -> bool {
        self.view.staleness().predates_pause(member)
    }

    /// Returns whether an update about `peer` is still queued for dissemination.
    pub fn is_broadcasting(self, peer: PeerId) -> bool {
        self.view.broadcasts().contains(peer)
    }

    /// Returns whether this node has found the port of `peer` open, and so would recognise the exit
    /// of its process.
    pub fn watches_port_of(self, peer: PeerId) -> bool {
        self.detector.port_watch().is_open(self.view, peer)
    }
}

/// The probes and the network.
impl Diagnostics<'_> {
    /// Returns the target of the probe in flight, if any.
    pub fn probing(self) -> Option<PeerId> {
        self.detector.target()
    }

    /// Returns whether the node is checking its members in parallel, after a mass failure or its
    /// own long pause.
    pub fn is_surveying(self) -> bool {
        self.detector.is_surveying()
    }

    /// Returns whether the last probe failed without a response from any peer. Any member that is
    /// listed as alive may then be gone.
    pub fn is_unanswered(self) -> bool {
        self.detector.isolation().is_unanswered()
    }

    /// Returns whether the network demonstrably worked during the last failed probe: a helper
    /// answered, or the target's host refused the connection. For a node that has lost
    /// all peers, this distinguishes their crash from its own isolation.
    pub fn last_failure_was_remote(self) -> bool {
        self.detector.isolation().got_response()
    }

    /// Returns a recent round-trip time to some member, or zero if no ping has been acknowledged.
    pub fn round_trip(self) -> Duration {
        self.view.members().round_trip()
    }

    /// Returns the factor, from 1 to 16, by which slow round trips currently lengthen all timeouts
    /// and intervals.
    pub fn slowdown(self) -> f64 {
        self.view.timing().slowdown()
    }

    /// Returns the target of each recent ping that was lost, although that member stayed alive.
    pub fn lost_pings(self, now: Time) -> impl Iterator<Item = PeerId> {
        let ages = MAX_ROUND_TRIP..self.view.config().probe_every * SAMPLE_LIFETIME;
        let is_lost = move |(peer, sent): &(PeerId, Time)| {
            let was_alive = |it: &Member| it.status == Status::Alive && it.since < *sent;
            ages.contains(&now.since(*sent))
                && self.view.members().get(*peer).is_some_and(was_alive)
        };
        self.pings.unanswered().filter(is_lost).map(|(peer, _)| peer)
    }

    /// Returns the network fault that the local node has evidence of, if any.
    pub fn unreachable(self) -> Option<Unreachable> {
        self.detector.paths().reachability().fault(self.view.members())
    }

    /// Returns whether nothing seems to reach this node except on its own connections: it receives
    /// no datagrams, and members accuse it, which they would not if their probes over TCP arrived.
    pub fn is_inbound_blocked(self) -> bool {
        self.detector.paths().reachability().is_inbound_blocked()
    }

    /// Returns the member that has been trying to connect to this node, if none has ever succeeded,
    /// as behind NAT.
    pub fn failed_visitor(self) -> Option<PeerId> {
        self.detector.port_watch().failed_visitor()
    }

    /// Returns up to three members that answer probes over TCP, but have answered none of many
    /// pings by datagram.
    pub fn tcp_only_members(self) -> Vec<PeerId> {
        // While probes fail, this node may be cut off altogether.
        if self.is_unanswered() {
            Vec::new()
        } else {
            self.detector.paths().tcp_only_members(self.view)
        }
    }

    /// Returns up to three live members that have answered only through others for a minute.
    pub fn relayed_members(self) -> Vec<PeerId> {
        if self.is_unanswered() {
            Vec::new()
        } else {
            self.detector.paths().relayed_members(self.view)
        }
    }
}

/// The local node.
impl<'a> Diagnostics<'a> {
    /// Returns the problems that this node has observed, or `None` before the first one.
    pub fn disruptions(self) -> Option<&'a Disruptions> {
        self.view.disruptions()
    }

    /// Returns this node's stalls if the last one was recent, and either its local health score is
    /// still raised or it is being stalled and suspected repeatedly. The score alone recovers
    /// within seconds of each stall.
    pub fn harmful_stalls(self, now: Time) -> Option<Series<StallLengths>> {
        self.disruptions()?.harmful_stalls(self.view.health(), now)
    }
}
