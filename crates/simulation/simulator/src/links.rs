//! The network model: latency, loss, duplication, bandwidth and partitions.
//!
//! Every latency is a fixed floor plus a random part, so a bucket of the event queue can be as wide
//! as the floor.

mod model;
mod mtu;
mod regions;

use bruit_proto::Rng;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

pub(crate) use model::LinkModel;
pub use model::Uplink;
pub use mtu::PathMtu;

/// The distribution of latency above the floor, scaled by [`Links::spread_us`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Delay {
    /// Uniform from 0 to the spread. Latency is constant if the spread is 0.
    #[default]
    Uniform,
    /// Uniform from 0 to the spread, but fixed for each pair of nodes.
    Pairs,
    /// Exponential, with the spread as its mean.
    Exponential,
    /// Log-normal, with the spread as its median.
    LogNormal {
        /// The standard deviation of the logarithm, in thousandths.
        sigma_permille: u32,
    },
    /// The latency between eight geographic regions, from 2 to 220 ms, plus uniform jitter up to
    /// the spread. A node's index determines its region.
    Regions,
}

/// Burst loss on a node's uplink, which alternates between a lossless good state and a bad state
/// (Gilbert 1960, Elliott 1963).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    /// Datagrams lost in the bad state, in parts per million.
    pub loss_ppm: u32,
    /// The mean duration of the bad state, in packets.
    pub length: u32,
    /// The mean duration of the good state, in packets.
    pub every: u32,
}

/// The capacity of a node's uplink. Datagrams are transmitted one at a time, and dropped if the
/// queue is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bandwidth {
    /// The rate, in kilobits per second.
    pub kbit: u32,
    /// The queue capacity in bytes, including the datagram being transmitted.
    pub queue: u32,
}

/// The properties of all links. Probabilities are in parts per million, latencies in microseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Links {
    /// The minimum latency, at least 100.
    pub floor_us: u32,
    /// The scale of the random part of the latency, which is added to the floor.
    pub spread_us: u32,
    /// The distribution of the random part of the latency.
    #[serde(skip_serializing_if = "is_uniform")]
    pub delay: Delay,
    /// Additional loss that occurs in bursts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<Burst>,
    /// The uplink capacity of each node, unlimited if `None`. It applies to datagrams only.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bandwidth: Option<Bandwidth>,
    /// The packet loss rate. A lost datagram is gone; a lost stream segment is retransmitted after
    /// a timeout.
    pub loss_ppm: u32,
    /// An additional loss rate for datagrams only.
    pub udp_loss_ppm: u32,
    /// The rate of datagrams that are delivered twice.
    pub duplicate_ppm: u32,
    /// The rate of datagrams that are delayed by up to [`reorder_us`](Links::reorder_us), so that
    /// later ones overtake them.
    pub reorder_ppm: u32,
    /// The maximum extra delay of a reordered datagram.
    pub reorder_us: u32,
    /// The largest datagram payload in bytes; larger ones are dropped. The default is Ethernet's
    /// 1,500 less 28 for IP and UDP.
    pub mtu: usize,
}

impl Default for Links {
    /// Models a single data centre: 0.5 to 2 ms of latency and no loss.
    fn default() -> Self {
        Links {
            floor_us: 500,
            spread_us: 1_500,
            delay: Delay::Uniform,
            burst: None,
            bandwidth: None,
            loss_ppm: 0,
            udp_loss_ppm: 0,
            duplicate_ppm: 0,
            reorder_ppm: 0,
            reorder_us: 50_000,
            mtu: 1_472,
        }
    }
}

impl Links {
    /// Returns the maximum latency of a packet that is not reordered.
    pub fn longest(&self) -> Duration {
        // One latency in 2^46 would be longer, but the sampler never draws those.
        Duration::from_micros(u64::from(self.floor_us) + self.exceeded(1.0 / (1_u64 << 46) as f64))
    }

    /// Draws whether a datagram is lost.
    pub(crate) fn loses_datagram(&self, rng: &mut Rng) -> bool {
        chance(rng, self.loss_ppm) | chance(rng, self.udp_loss_ppm)
    }

    /// Draws whether a stream segment is lost.
    pub(crate) fn loses_segment(&self, rng: &mut Rng) -> bool {
        chance(rng, self.loss_ppm)
    }

    /// Draws the extra delay of a datagram due to reordering, in microseconds.
    pub(crate) fn reorder_delay(&self, rng: &mut Rng) -> u64 {
        if chance(rng, self.reorder_ppm) { u64::from(rng.below(self.reorder_us + 1)) } else { 0 }
    }

    /// Draws whether a datagram is delivered twice.
    pub(crate) fn duplicates(&self, rng: &mut Rng) -> bool {
        chance(rng, self.duplicate_ppm)
    }
}

fn is_uniform(delay: &Delay) -> bool {
    *delay == Delay::Uniform
}

/// Returns `true` with probability `ppm`. A disabled fault consumes no random number, so it does
/// not shift the other draws.
fn chance(rng: &mut Rng, ppm: u32) -> bool {
    ppm > 0 && rng.chance(ppm)
}

/// A bit matrix of the directed links that are cut.
#[derive(Clone, Debug, Default)]
pub(crate) struct Cuts {
    n: usize,
    /// Empty while no link is cut.
    rows: Vec<u64>,
}

impl Cuts {
    pub(crate) fn grow(&mut self, n: usize) {
        let old = std::mem::replace(self, Cuts { n, rows: Vec::new() });
        if old.rows.is_empty() {
            return;
        }
        for from in 0..old.n {
            for to in (0..old.n).filter(|to| old.has(from as u32, *to as u32)) {
                self.cut(from as u32, to as u32);
            }
        }
    }

    pub(crate) fn cut(&mut self, from: u32, to: u32) {
        let (word, bit) = self.at(from, to);
        self.rows.resize(self.n * self.n.div_ceil(64), 0);
        self.rows[word] |= bit;
    }

    pub(crate) fn has(&self, from: u32, to: u32) -> bool {
        !self.rows.is_empty() && {
            let (word, bit) = self.at(from, to);
            self.rows[word] & bit != 0
        }
    }

    pub(crate) fn heal(&mut self) {
        self.rows.clear();
    }

    fn at(&self, from: u32, to: u32) -> (usize, u64) {
        (from as usize * self.n.div_ceil(64) + to as usize / 64, 1 << (to % 64))
    }
}

/// The state of a host, as seen from the network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HostStatus {
    /// A process is listening.
    Up,
    /// The host is reachable but runs no process, so connections are refused.
    Down,
    /// The host does not respond.
    Gone,
}

/// The traffic of a host that a firewall drops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// What is sent to the host.
    Inbound,
    /// What is sent to the host, and what it sends.
    Both,
}

/// What the path between two hosts silently drops, in both directions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PathFault {
    /// All TCP segments.
    Tcp,
    /// All datagrams.
    Udp,
    /// The packets above an MTU.
    LargePackets(PathMtu),
}

/// The network state. It changes only at bucket boundaries, so all nodes see the same state within
/// a bucket.
#[derive(Clone, Debug, Default)]
pub(crate) struct Network {
    pub(crate) links: LinkModel,
    pub(crate) cuts: Cuts,
    /// The directed links on which a firewall refuses new connections.
    pub(crate) rejects: BTreeSet<(u32, u32)>,
    /// The hosts whose firewall drops datagrams.
    pub(crate) udp_blocks: BTreeMap<u32, Direction>,
    /// The hosts whose firewall drops TCP segments.
    pub(crate) tcp_blocks: BTreeSet<u32>,
    /// The hosts whose connections go through a local proxy.
    pub(crate) sidecars: BTreeSet<u32>,
    /// The hosts behind a path that drops large packets.
    pub(crate) path_mtus: BTreeMap<u32, PathMtu>,
    /// The pairs of hosts with a fault between them, each in both orders.
    pub(crate) path_faults: BTreeMap<(u32, u32), PathFault>,
    pub(crate) hosts: Vec<HostStatus>,
    pub(crate) ports: Vec<u16>,
    /// For each host, the time in microseconds until which inbound packets are held. They then
    /// arrive all at once.
    pub(crate) clogs: Vec<u64>,
    /// The number of IP multicast segments. Host `i` is on segment `i % segments`. Zero disables
    /// multicast.
    pub(crate) segments: u32,
}

/// The multicast group address. Segments are separated by routers, so they can all use the same
/// one.
pub(crate) const GROUP: SocketAddr =
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(239, 77, 0, 1)), PORT + 1);

/// The port that nodes listen on.
pub(crate) const PORT: u16 = 7946;

impl Network {
    /// Returns the address of node `i`. Node 0 is 10.0.0.1.
    pub(crate) fn address(&self, i: u32) -> SocketAddr {
        let [_, a, b, c] = (i + 1).to_be_bytes();
        SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, a, b, c)), self.ports[i as usize])
    }

    /// Returns the host at `address`, if there is one and the port is its current one.
    pub(crate) fn node_at(&self, address: SocketAddr) -> Option<u32> {
        let IpAddr::V4(ip) = address.ip() else { return None };
        let [10, a, b, c] = ip.octets() else { return None };
        let i = u32::from_be_bytes([0, a, b, c]).checked_sub(1)?;
        (self.ports.get(i as usize) == Some(&address.port())).then_some(i)
    }

    /// Returns the receivers of a multicast from host `i`: the running hosts on its segment and,
    /// with regions, in its region.
    pub(crate) fn multicast_receivers(&self, i: u32) -> impl Iterator<Item = u32> {
        let on_link = move |to: &u32| self.segments > 0 && to % self.segments == i % self.segments;
        let near = move |to: &u32| {
            self.links.delay != Delay::Regions || regions::region(*to) == regions::region(i)
        };
        let up = |to: &u32| self.hosts[*to as usize] == HostStatus::Up;
        (0..self.hosts.len() as u32).filter(move |to| *to != i && on_link(to) && near(to) && up(to))
    }

    /// Returns `true` if TCP segments can travel in both directions between two hosts.
    pub(crate) fn connects(&self, a: u32, b: u32) -> bool {
        let is_blocked = self.tcp_blocks.contains(&a)
            || self.tcp_blocks.contains(&b)
            || self.path_faults.get(&(a, b)) == Some(&PathFault::Tcp);
        self.hosts[b as usize] != HostStatus::Gone
            && !is_blocked
            && !self.cuts.has(a, b)
            && !self.cuts.has(b, a)
    }

    /// Returns the MTU between two hosts, if their path drops large packets.
    pub(crate) fn path_mtu(&self, a: u32, b: u32) -> Option<PathMtu> {
        let of_pair = match self.path_faults.get(&(a, b)) {
            Some(PathFault::LargePackets(mtu)) => Some(mtu),
            _ => None,
        };
        let of_hosts = [a, b].into_iter().filter_map(|i| self.path_mtus.get(&i));
        of_hosts.chain(of_pair).min().copied().filter(|_| a != b)
    }

    /// Returns `true` if a cut, a wrong MTU or a firewall drops a datagram with this payload.
    pub(crate) fn drops_datagram(&self, from: u32, to: u32, payload: usize) -> bool {
        self.cuts.has(from, to)
            || self.path_mtu(from, to).is_some_and(|mtu| mtu.drops_datagram(payload))
            || self.path_faults.get(&(from, to)) == Some(&PathFault::Udp)
            || self.udp_blocks.contains_key(&to)
            || self.udp_blocks.get(&from) == Some(&Direction::Both)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_and_nodes_are_one_to_one() {
        let network = Network { ports: vec![PORT; 70_000], ..Network::default() };
        for i in [0, 1, 254, 255, 65_535, 69_999] {
            assert_eq!(network.node_at(network.address(i)), Some(i));
        }
        assert_eq!(network.address(0), "10.0.0.1:7946".parse().unwrap());
        assert_eq!(network.node_at("10.0.0.1:7947".parse().unwrap()), None);
        assert_eq!(network.node_at("10.0.0.0:7946".parse().unwrap()), None);
    }

    #[test]
    fn fault_of_a_path_spares_other_paths_and_small_datagrams() {
        let mut network = Network { hosts: vec![HostStatus::Up; 4], ..Network::default() };
        network.path_faults.insert((0, 1), PathFault::Tcp);
        network.path_faults.insert((0, 2), PathFault::LargePackets(PathMtu::new(1_000)));
        assert_eq!([1, 2, 3].map(|to| network.connects(0, to)), [false, true, true]);
        assert_eq!([1, 2, 3].map(|to| network.drops_datagram(0, to, 1_200)), [false, true, false]);
        assert!(!network.drops_datagram(0, 2, 900));
    }

    #[test]
    fn cuts_are_one_way_and_survive_growth() {
        let mut cuts = Cuts::default();
        cuts.grow(3);
        cuts.cut(0, 2);
        cuts.grow(100);
        cuts.cut(99, 1);
        assert!(cuts.has(0, 2) && !cuts.has(2, 0) && cuts.has(99, 1));
        cuts.heal();
        assert!(!cuts.has(0, 2));
    }
}
