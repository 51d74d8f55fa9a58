//! The network faults of a [`World`]: cuts, firewalls, delays and changes to the links.

use super::World;
use crate::links::{Bandwidth, Direction, LinkModel, Links, PathFault, PathMtu};
use bruit_proto::{Protocol, Wire};
use std::time::Duration;

impl<P: Protocol> World<P>
where
    P::Message: Wire,
{
    /// Drops all traffic from host `from` to host `to`. Streams between the two stall in both
    /// directions.
    pub fn cut(&mut self, from: u32, to: u32) {
        self.shared.network.cuts.cut(from, to);
    }

    /// Refuses new connections from host `from` to host `to`, like a firewall that rejects them.
    /// Datagrams are not affected.
    pub fn reject(&mut self, from: u32, to: u32) {
        self.shared.network.rejects.insert((from, to));
    }

    /// Silently drops the datagrams of host `i`, multicasts included. Streams are not affected.
    pub fn block_udp(&mut self, i: u32, direction: Direction) {
        self.shared.log(|| format!("UDP is blocked at {i} ({direction:?})"));
        self.shared.network.udp_blocks.insert(i, direction);
    }

    /// Silently drops the TCP segments to and from host `i`, so open connections stall too.
    /// Datagrams are not affected.
    pub fn block_tcp(&mut self, i: u32) {
        self.shared.log(|| format!("TCP is blocked at {i}"));
        self.shared.network.tcp_blocks.insert(i);
    }

    /// Sends the connections of host `i` through a local proxy, as in a service mesh. Each is
    /// accepted at once, and is reset if the proxy cannot connect. [`heal`](World::heal) keeps it.
    pub fn add_sidecar(&mut self, i: u32) {
        self.shared.log(|| format!("{i} has a sidecar"));
        self.shared.network.sidecars.insert(i);
    }

    /// Puts host `i` behind a path that silently drops IP packets of more than `bytes`, in both
    /// directions, like a tunnel with a wrong MTU. Small datagrams, TCP handshakes and small writes
    /// pass. Below 1,500 bytes, a stream stalls at its first full segment.
    ///
    /// # Panics
    /// If `bytes` is below 68, the minimum of IPv4.
    #[track_caller]
    pub fn set_path_mtu(&mut self, i: u32, bytes: usize) {
        self.shared.network.path_mtus.insert(i, PathMtu::new(bytes));
        self.shared.log(|| format!("the path to {i} drops packets above {bytes} B"));
    }

    /// Breaks the paths between host `i` and each of `peers`. All other paths are not affected.
    pub fn break_paths(&mut self, i: u32, peers: &[u32], fault: PathFault) {
        self.shared.log(|| format!("the paths between {i} and {peers:?} drop {fault:?}"));
        for &peer in peers {
            self.shared.network.path_faults.extend([((i, peer), fault), ((peer, i), fault)]);
        }
    }

    /// Partitions the hosts in `side` from all others, in both directions.
    pub fn partition(&mut self, side: &[u32]) {
        self.shared.log(|| format!("{side:?} are cut off"));
        for from in 0..self.len() {
            for to in (0..self.len()).filter(|to| side.contains(&from) != side.contains(to)) {
                self.cut(from, to);
            }
        }
    }

    /// Holds everything sent to host `i` during the next `span`, then delivers it all at once.
    pub fn clog(&mut self, i: u32, span: Duration) {
        let until = self.shared.now + span.as_micros() as u64;
        let clog = &mut self.shared.network.clogs[i as usize];
        *clog = until.max(*clog);
    }

    /// Removes all cuts, partitions, firewalls and wrong MTUs.
    pub fn heal(&mut self) {
        self.shared.log(|| "all cuts heal".into());
        self.shared.network.cuts.heal();
        self.shared.network.rejects.clear();
        self.shared.network.udp_blocks.clear();
        self.shared.network.tcp_blocks.clear();
        self.shared.network.path_mtus.clear();
        self.shared.network.path_faults.clear();
    }

    /// Returns the link properties.
    pub fn links(&self) -> &Links {
        &self.shared.network.links
    }

    /// Changes the link properties. A minimum latency below the bucket width is raised to that
    /// width.
    pub fn set_links(&mut self, mut links: Links) {
        links.floor_us = links.floor_us.max(self.shared.wheel.width() as u32);
        self.shared.network.links = LinkModel::new(links);
    }

    /// Sends all unicast traffic, streams included, through one shared link from now on. `None`
    /// removes the limit.
    pub fn set_bottleneck(&mut self, bandwidth: Option<Bandwidth>) {
        self.shared.bottlenecks.common.bandwidth = bandwidth;
    }

    /// Puts the hosts of `site` behind a link with this bandwidth in each direction, which streams
    /// and datagrams share. It replaces the previous site. With `None`, the link only counts bytes.
    pub fn set_site_link(&mut self, site: &[u32], bandwidth: Option<Bandwidth>) {
        let links = &mut self.shared.bottlenecks;
        links.site = site.to_vec();
        links.to_site.bandwidth = bandwidth;
        links.from_site.bandwidth = bandwidth;
    }

    /// Queues a packet of another program on the link to the site, if there is room for it.
    pub fn load_site_link(&mut self, bytes: usize) {
        let now = self.shared.now;
        _ = self.shared.bottlenecks.to_site.send(u32::MAX, now, bytes);
    }

    /// The bytes that the [site's link](World::set_site_link) has carried in both directions,
    /// including headers and acknowledgements.
    pub fn site_link_bytes(&self) -> u64 {
        let links = &self.shared.bottlenecks;
        [&links.to_site, &links.from_site].iter().map(|link| link.offered - link.dropped).sum()
    }

    /// The bytes of unicast traffic that all hosts have offered to the network, including headers,
    /// acknowledgements and packets that the [bottleneck](World::set_bottleneck) dropped.
    pub fn offered_bytes(&self) -> u64 {
        let links = &self.shared.bottlenecks;
        links.common.offered + links.to_site.offered + links.from_site.offered
    }
}
