//! Detects network faults under which probes still succeed, so that the member list looks healthy.
//!
//! A ping does not prove that the advertised address works, because members also ping the addresses
//! of their seeds. The two look the same, and behind a forwarded port neither arrives at the
//! advertised IP address. A node that members keep accusing therefore answers a ping with a ping
//! request for itself. The sender pings the address in the node's record, and relays the ack.

use crate::pings::{Pings, Purpose};
use crate::view::members::Members;
use crate::{Cx, Message};
use bruit_proto::{Origin, PeerId};

/// Consecutive probes that establish a fault. With 30 % packet loss, five TCP-only answers in a row
/// have a chance of about 1e-3 between two nodes, and 2e-5 with helpers.
const MIN_PROBES: u32 = 5;
/// Accusations without any incoming ping that establish an unreachable address. A single one may
/// concern an earlier process.
const MIN_ACCUSATIONS: u32 = 2;
/// The maximum number of address checks between two acks. A check causes another ping, so without a
/// limit a helper whose relays time out would be asked forever.
const MAX_CHECKS: u8 = 3;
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
    /// Accusations refuted since the advertised address last appeared to work.
    accusations: u32,
    /// Acks that arrived by datagram since the first of those accusations.
    acks: u32,

    /// The address checks since the last ack.
    checks: u8,
}

bruit_data_structures::idle!(Reachability {
    tcp_only: 0,
    tcp_only_peers: Vec::new(),
    without_datagram: 0,
    accusations: 0,
    acks: 0,

    checks: 0,
});

impl Reachability {
    pub(crate) fn on_datagram(&mut self) {
        self.without_datagram = 0;
    }

    /// Discards the evidence against the advertised address.
    pub(crate) fn trust_address(&mut self, pings: &mut Pings) {
        self.accusations = 0;
        self.acks = 0;
        pings.close_all(Purpose::Address);
    }

    pub(crate) fn on_datagram_ack(&mut self) {
        self.checks = 0;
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

    /// Handles a ping in a datagram. If the advertised address is in doubt, asks the sender to ping
    /// that. All such checks have the same sequence number.
    pub(crate) fn check_address(&mut self, cx: Cx, me: PeerId, pings: &mut Pings, from: Origin) {
        if self.accusations < MIN_ACCUSATIONS {
            self.trust_address(pings);
        } else if self.checks < MAX_CHECKS {
            let seq = pings.find(Purpose::Address).unwrap_or_else(|| pings.open(Purpose::Address));
            self.checks += 1;
            cx.reply(from.path, Message::PingReq { seq, target: me });
        }
    }

    /// Returns the network fault that there is evidence of, if any.
    pub(crate) fn fault(&self, members: &Members) -> Option<Unreachable> {
        let peers = self.tcp_only_peers.iter().copied();
        let peers: Vec<PeerId> = peers.filter(|peer| members.is_live_peer(*peer)).collect();
        if self.tcp_only >= MIN_PROBES && !peers.is_empty() {
            let is_local = self.without_datagram >= MIN_PROBES || peers.len() > 1;
            return Some(Unreachable::Datagrams { peers, is_local });
        }
        (self.accusations >= MIN_ACCUSATIONS && self.acks >= MIN_PROBES && members.live_count() > 0)
            .then_some(Unreachable::Address)
    }

    pub(crate) fn is_inbound_blocked(&self) -> bool {
        self.without_datagram >= MIN_PROBES && self.accusations >= MIN_ACCUSATIONS
    }
}
