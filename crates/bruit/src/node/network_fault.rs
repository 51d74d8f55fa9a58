//! Network faults that membership alone does not show, with their causes and remedies.

use crate::node::Node;
use crate::node::diagnosis::loopback_obstacle;
use crate::runtime::address::{Addresses, list};
use crate::runtime::failures::OTHER_CLUSTER;
use crate::types::error::Stopped;
use bruit_node::{Mismatch, Refusal, Transport};
use bruit_proto::{Malformed, PeerId, Peers};
use bruit_stacks::swim::{Member, Unreachable};
use ipnet::IpNet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

/// The kind of a [`NetworkFault`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NetworkFaultKind {
    /// Members answer over TCP, but not over UDP.
    UdpBlocked,
    /// Datagrams from members arrive, but TCP connections to them fail.
    TcpBlocked,
    /// Members cannot reach the address that this node advertises.
    AddressUnreachable,
    /// Under partial membership, another node at this address has the same name.
    DuplicateName(SocketAddr),
    /// No member has ever connected to this node, as behind NAT.
    NoInboundConnections,
    /// The machine has no address in an [advertised network](crate::Builder::advertise_network).
    NoAddress,
    /// Members have answered only through other members for a minute.
    NoDirectPath,
}

/// A fault that keeps a node from exchanging data with members that it still considers alive. Its
/// `Display` form names the cause and the remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NetworkFault {
    /// The kind of fault.
    pub kind: NetworkFaultKind,
    /// Whether the evidence points to this node. Otherwise the fault may be a peer's.
    pub is_local: bool,
    /// The names of some members with which the fault was observed.
    pub peers: Vec<String>,
    advertised: Vec<SocketAddr>,
    transport: Transport,
    is_inbound_blocked: bool,
    awaited: Vec<IpNet>,
}

impl NetworkFault {
    pub(crate) fn no_address(addresses: &Addresses) -> Option<NetworkFault> {
        Some(NetworkFault {
            kind: NetworkFaultKind::NoAddress,
            is_local: true,
            peers: Vec::new(),
            advertised: Vec::new(),
            transport: Transport::Udp,
            is_inbound_blocked: false,
            awaited: addresses.awaited()?,
        })
    }
}

impl fmt::Display for NetworkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let peers = self.peers.join(", ");
        let advertised = list(&self.advertised);
        let others = if self.is_local { "the other members" } else { &peers };
        // Beside members that use TCP, a blocked node has no proof that the fault is its own.
        let blocked = match self.peers.len() {
            _ if self.is_local => "this node".into(),
            1 => peers.clone(),
            _ => format!("this node, if the other members name it, and otherwise {peers},"),
        };
        let protocols = if self.transport == Transport::Tcp { "TCP" } else { "UDP and TCP" };
        match self.kind {
            NetworkFaultKind::UdpBlocked if self.is_inbound_blocked => write!(
                f,
                "this node can connect to {peers}, but it receives no datagrams and members keep \
                 suspecting it, so a firewall probably drops its incoming traffic; allow \
                 {protocols} from the other members to {advertised}"
            ),
            NetworkFaultKind::UdpBlocked if self.transport == Transport::Tcp => write!(
                f,
                "probes of {peers} are answered on new connections but not on kept ones, so \
                 updates are late and queries fail; `transport = \"tcp\"` needs release 0.9.0 on \
                 both ends, and a network that lets connections stay open"
            ),
            NetworkFaultKind::UdpBlocked => write!(
                f,
                "probes of {peers} are answered over TCP but not over UDP, so updates are late \
                 and queries fail; allow UDP in both directions between {advertised} and \
                 {others}, or restart {blocked} with the setting `transport = \"tcp\"`"
            ),
            NetworkFaultKind::TcpBlocked if !self.is_local => write!(
                f,
                "datagrams from {peers} arrive but TCP connections there fail, so syncs and large \
                 values do not get through; a firewall at {peers} may drop all incoming traffic: \
                 run `bruit health` there, and allow TCP and UDP to the gossip port"
            ),
            NetworkFaultKind::TcpBlocked => write!(
                f,
                "datagrams from {peers} arrive but TCP connections there fail, so syncs and large \
                 values do not get through; allow TCP in both directions between {advertised} and \
                 {others}"
            ),
            NetworkFaultKind::NoInboundConnections => write!(
                f,
                "no member has connected to this node, although {peers} tries every minute, so \
                 large values and direct messages do not get through; if it is behind NAT or a \
                 firewall, forward TCP and UDP to {advertised}, or use a VPN"
            ),
            NetworkFaultKind::NoDirectPath => write!(
                f,
                "for over a minute, probes of {peers} have been answered only through other \
                 members, so queries and acknowledgements from there fail; allow {protocols} in \
                 both directions between {advertised} and {peers}"
            ),
            NetworkFaultKind::NoAddress => write!(
                f,
                "this node is waiting for its host to have an address in {}; bring that network \
                 up, or correct `advertise` and restart",
                list(&self.awaited)
            ),
            NetworkFaultKind::DuplicateName(other) => write!(
                f,
                "the node at {other} has the same name as this one, so each misses messages; give \
                 the newer of the two another name"
            ),
            NetworkFaultKind::AddressUnreachable => write!(
                f,
                "members cannot reach this node at its advertised address {advertised} and keep \
                 suspecting it; set `advertise` to an address that they can reach, or allow \
                 incoming {protocols} there"
            ),
        }
    }
}

impl Node {
    /// Returns the network fault that this node has evidence of, if any. Detection takes a few
    /// probe periods.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn network_fault(&self) -> Result<Option<NetworkFault>, Stopped> {
        let find = self.handle().call(|node, now| {
            let swim = node.protocol().swim();
            let (kind, is_local, peers) =
                match (swim.duplicate_name(now.mono), swim.diagnostics().unreachable()) {
                    (Some(other), _) => (NetworkFaultKind::DuplicateName(other), true, Vec::new()),
                    (_, Some(Unreachable::Datagrams { peers, is_local })) => {
                        (NetworkFaultKind::UdpBlocked, is_local, peers)
                    }
                    (_, Some(_)) => (NetworkFaultKind::AddressUnreachable, true, Vec::new()),
                    (None, None) => {
                        let peers: Vec<PeerId> = node
                            .tcp_blocked_peers(now)
                            .iter()
                            .copied()
                            .filter(|peer| swim.contains(*peer))
                            .collect();
                        // One or two unreachable peers among many are more likely at fault than this
                        // node.
                        let is_local = peers.len() >= swim.len().clamp(2, 3) as usize;
                        // The other faults may also be a member's, so they do not affect readiness.
                        let visitor = Vec::from_iter(swim.diagnostics().failed_visitor());
                        let faults = [
                            (NetworkFaultKind::TcpBlocked, is_local, peers),
                            (
                                NetworkFaultKind::UdpBlocked,
                                false,
                                swim.diagnostics().tcp_only_members(),
                            ),
                            (
                                NetworkFaultKind::NoDirectPath,
                                false,
                                swim.diagnostics().relayed_members(),
                            ),
                            (NetworkFaultKind::NoInboundConnections, false, visitor),
                        ];
                        faults.into_iter().find(|(.., peers)| !peers.is_empty())?
                    }
                };
            let peers =
                peers.into_iter().filter_map(|peer| node.name(peer)).map(str::to_owned).collect();
            Some(NetworkFault {
                kind,
                is_local,
                peers,
                advertised: swim.me().record.addresses().to_vec(),
                transport: Transport::of(swim.me().record.tags()),
                is_inbound_blocked: swim.diagnostics().is_inbound_blocked(),
                awaited: Vec::new(),
            })
        });
        let observed = find.await?;
        Ok(NetworkFault::no_address(self.addresses()).or(observed))
    }

    /// Returns the sender of the latest input that this node rejected in the last minute, and the
    /// reason. A peer with a different key or label shows up here.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn last_rejection(&self) -> Result<Option<(SocketAddr, &'static str)>, Stopped> {
        self.handle()
            .call(|node, now| {
                let last = node.last_rejection(now).filter(|last| last.reason != OTHER_CLUSTER)?;
                Some((last.address?, last.reason))
            })
            .await
    }

    /// Returns the difference in keys or labels for which this node has rejected input from `host`
    /// in the last minute.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn mismatch_with(&self, host: IpAddr) -> Result<Option<Mismatch>, Stopped> {
        let find = self.handle().call(move |node, now| {
            node.rejections_from(now, host).find_map(|reason| Mismatch::of(Malformed(reason)))
        });
        find.await
    }

    /// Returns the last member through which a periodic seed ping merged this node's cluster with
    /// another one. That heals a long partition, but it also joins unrelated clusters if a seed's
    /// address has been reused.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn merged_with(&self) -> Result<Option<Member>, Stopped> {
        self.handle()
            .inspect(|stack| stack.swim().member(stack.swim().merged_with()?).cloned())
            .await
    }

    /// Returns whether the last connection to `address` failed for lack of a route. An
    /// [`Event::JoinFailed`](crate::Event::JoinFailed) reports that like a broken connection.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn lacks_route(&self, address: SocketAddr) -> Result<bool, Stopped> {
        self.handle().call(move |node, _| node.refusal(address) == Some(Refusal::NoRoute)).await
    }

    /// Explains why this node cannot reach `address`, if the cause is that it is bound to loopback
    /// and `address` is not.
    pub fn loopback_problem(&self, address: SocketAddr) -> Option<String> {
        loopback_obstacle(self.local_addr(), address, false).map(|obstacle| obstacle.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_for_blocked_udp_names_the_node_that_needs_tcp() {
        let table: [(bool, &[&str], &str); 3] = [
            (true, &["b"], "restart this node with"),
            (false, &["b"], "restart b with"),
            (false, &["b", "c"], "this node, if the other members name it, and otherwise b, c,"),
        ];
        for (is_local, peers, expected) in table {
            let fault = NetworkFault {
                kind: NetworkFaultKind::UdpBlocked,
                is_local,
                peers: peers.iter().copied().map(String::from).collect(),
                advertised: Vec::new(),
                transport: Transport::Udp,
                is_inbound_blocked: false,
                awaited: Vec::new(),
            };
            assert!(fault.to_string().contains(expected), "{fault}");
        }
    }
}
