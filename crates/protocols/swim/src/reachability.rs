//! Detects network faults under which probes still succeed, so that the member list looks healthy.

use crate::Swim;
use bruit_proto::{PeerId, Peers};

/// Consecutive probes that establish a fault. With 30 % packet loss, five TCP-only answers in a row
/// have a chance of about 1e-3 between two nodes, and 2e-5 with helpers.
const MIN_PROBES: u32 = 5;
/// Accusations without any incoming ping that establish an unreachable address. A single one may
/// concern an earlier process.
const MIN_ACCUSATIONS: u32 = 2;
/// The maximum number of peers listed in a fault.
const MAX_LISTED_PEERS: usize = 3;

/// Why other members cannot reach this node properly, although it reaches them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unreachable {
    /// Probes are answered over TCP only.
    Datagrams {
        /// Some of the members that answered only over TCP.
        peers: Vec<PeerId>,
        /// Whether this node receives no datagrams at all, or has the problem with several peers.
        is_local: bool,
    },
    /// Members answer this node's probes, but none of theirs arrives and they keep accusing it: its
    /// advertised address is wrong.
    Address,
}

/// The evidence of network faults collected so far.
pub(crate) struct Reachability {
    /// Consecutive probes that were answered over TCP while no ack arrived by datagram, and their
    /// targets.
    tcp_only: u32,
    tcp_only_peers: Vec<PeerId>,
    /// How many of those probes ended since any datagram arrived.
    without_datagram: u32,
    /// Accusations refuted since the last incoming ping.
    accusations: u32,
    /// Acks that arrived by datagram since the first of those accusations.
    acks: u32,
    /// Whether the last failed probe got a nack, or a response to its TCP connection.
    pub(crate) got_response: bool,
}

bruit_kit::idle!(Reachability {
    tcp_only: 0,
    tcp_only_peers: Vec::new(),
    without_datagram: 0,
    accusations: 0,
    acks: 0,
    got_response: false
});

impl Reachability {
    pub(crate) fn on_datagram(&mut self) {
        self.without_datagram = 0;
    }

    pub(crate) fn on_datagram_ping(&mut self) {
        self.accusations = 0;
        self.acks = 0;
    }

    pub(crate) fn on_datagram_ack(&mut self) {
        self.tcp_only = 0;
        self.tcp_only_peers.clear();
        self.acks = self.acks.saturating_add(u32::from(self.accusations > 0));
    }

    pub(crate) fn on_tcp_ack(&mut self, peer: PeerId) {
        self.tcp_only = self.tcp_only.saturating_add(1);
        self.without_datagram = self.without_datagram.saturating_add(1);
        self.tcp_only_peers.retain(|other| *other != peer);
        self.tcp_only_peers.insert(0, peer);
        self.tcp_only_peers.truncate(MAX_LISTED_PEERS);
    }

    /// Returns whether a probe was answered over TCP since the last ack by datagram.
    pub(crate) fn lacks_datagram_acks(&self) -> bool {
        self.tcp_only > 0
    }

    pub(crate) fn on_accusation(&mut self) {
        self.accusations = self.accusations.saturating_add(1);
    }
}

impl Swim {
    /// Returns the network fault that the local node has evidence of, if any.
    pub fn unreachable(&self) -> Option<Unreachable> {
        let evidence = &self.active.reachability;
        let peers: Vec<PeerId> =
            evidence.tcp_only_peers.iter().copied().filter(|peer| self.contains(*peer)).collect();
        if evidence.tcp_only >= MIN_PROBES && !peers.is_empty() {
            let is_local = evidence.without_datagram >= MIN_PROBES || peers.len() > 1;
            return Some(Unreachable::Datagrams { peers, is_local });
        }
        (evidence.accusations >= MIN_ACCUSATIONS && evidence.acks >= MIN_PROBES && !self.is_empty())
            .then_some(Unreachable::Address)
    }

    /// Returns whether nothing seems to reach this node except on its own connections: it receives
    /// no datagrams, and members accuse it, which they would not if their probes over TCP arrived.
    pub fn is_inbound_blocked(&self) -> bool {
        let evidence = &self.active.reachability;
        evidence.without_datagram >= MIN_PROBES && evidence.accusations >= MIN_ACCUSATIONS
    }

    /// Returns whether the network demonstrably worked during the last failed probe: a helper
    /// answered, or the target's host accepted or refused the connection. For a node that has lost
    /// all peers, this distinguishes their crash from its own isolation.
    pub fn last_failure_was_remote(&self) -> bool {
        self.active.reachability.got_response
    }

    /// Records evidence. Does nothing if the active state is not allocated, since there is then no
    /// evidence to update.
    pub(crate) fn observe(&mut self, record: fn(&mut Reachability)) {
        if let Some(active) = self.active.get_mut() {
            record(&mut active.reachability);
        }
    }
}
