//! Detects network faults under which probes still succeed, so that the member list looks healthy.

use crate::Swim;
use bruit_proto::{PeerId, Peers};

/// Consecutive probes that establish a fault. With 30 % packet loss, five TCP-only answers in a row have a chance of about 1e-3
/// between two nodes, and 2e-5 with helpers.
const PROBES: u32 = 5;
/// Accusations without any incoming ping that establish an unreachable address. One may concern an earlier process.
const ACCUSATIONS: u32 = 2;
/// Peers that are named in a fault.
const MAX_NAMED: usize = 3;

/// Why other members cannot reach this node properly, although it reaches them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Unreachable {
    /// Probes are answered over TCP only.
    Datagrams {
        /// Some of the members that answered so.
        peers: Vec<PeerId>,
        /// Whether this node receives no datagrams at all, or has the problem with several peers.
        is_local: bool,
    },
    /// Members answer this node's probes, but none of theirs arrives and they keep accusing it: its advertised address is wrong.
    Address,
}

/// The evidence collected so far.
pub(crate) struct Reachability {
    /// Consecutive probes that were answered over TCP while no ack arrived by datagram, and their targets.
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
        (self.accusations, self.acks) = (0, 0);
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
        self.tcp_only_peers.truncate(MAX_NAMED);
    }

    pub(crate) fn on_accusation(&mut self) {
        self.accusations = self.accusations.saturating_add(1);
    }
}

impl Swim {
    /// The network fault that this node has evidence of, if any.
    pub fn unreachable(&self) -> Option<Unreachable> {
        let evidence = &self.active.reachability;
        let peers: Vec<PeerId> = evidence.tcp_only_peers.iter().copied().filter(|peer| self.contains(*peer)).collect();
        if evidence.tcp_only >= PROBES && !peers.is_empty() {
            let is_local = evidence.without_datagram >= PROBES || peers.len() > 1;
            return Some(Unreachable::Datagrams { peers, is_local });
        }
        (evidence.accusations >= ACCUSATIONS && evidence.acks >= PROBES && !self.is_empty()).then_some(Unreachable::Address)
    }

    /// Whether the network demonstrably worked during the last failed probe: a helper answered, or the target's host accepted or
    /// refused the connection. A node that has lost all its peers can tell by this whether they crashed or it was cut off.
    pub fn last_failure_was_remote(&self) -> bool {
        self.active.reachability.got_response
    }

    /// Records evidence. A node to which nothing has happened yet has none to update.
    pub(crate) fn observe(&mut self, record: fn(&mut Reachability)) {
        if let Some(active) = self.active.get_mut() {
            record(&mut active.reachability);
        }
    }
}
