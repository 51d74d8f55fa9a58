//! The faults of a [`Cluster`].

use super::Cluster;
use bruit_proto::{Protocol, Wire};
use std::time::Duration;

impl<P: Protocol<Message: Wire> + 'static> Cluster<P> {
    /// Crashes node `i`. Its peers are not notified.
    pub fn kill(&mut self, i: u32) {
        self.check_node(i);
        self.world().kill(i);
    }

    /// Crashes node `i` if it is running, and starts it again from its disk. A disk write in
    /// progress is torn.
    pub fn restart(&mut self, i: u32) {
        self.check_node(i);
        self.world().kill(i);
        self.start(i);
    }

    /// Erases the disk of node `i`, so that its next start has no state.
    pub fn wipe(&mut self, i: u32) {
        self.check_node(i);
        self.world().wipe(i);
    }

    /// Pauses node `i` for `span` of virtual time.
    pub fn pause(&mut self, i: u32, span: Duration) {
        self.check_node(i);
        self.world().pause(i, span);
    }

    /// Suspends the machine of node `i`, like a laptop, until [`resume`](Cluster::resume) or a
    /// crash. Unlike in a pause, datagrams to it are lost and connections are not accepted. The
    /// node counts the suspend as elapsed time, so its TTLs run out meanwhile.
    ///
    /// The node can still be inspected, but a call that would make it act panics.
    pub fn suspend(&mut self, i: u32) {
        self.check_node(i);
        self.world().suspend(i);
    }

    /// Ends a [suspend](Cluster::suspend) or a [pause](Cluster::pause) of node `i`.
    pub fn resume(&mut self, i: u32) {
        self.check_node(i);
        self.world().wake(i);
        self.world().resume(i);
    }

    /// Partitions the nodes in `side` from all other nodes.
    pub fn partition(&mut self, side: &[u32]) {
        for i in side {
            self.check_node(*i);
        }
        self.world().partition(side);
    }

    /// Drops the packets that the nodes in `from` send to those in `to`. Datagrams still pass in
    /// the other direction. Connections need both directions, so they stall.
    pub fn partition_one_way(&mut self, from: &[u32], to: &[u32]) {
        for i in from.iter().chain(to) {
            self.check_node(*i);
        }
        for from in from {
            for to in to.iter().filter(|to| *to != from) {
                self.world().cut(*from, *to);
            }
        }
    }

    /// Silently drops the IP packets of more than `bytes` to and from node `i`, like a tunnel with
    /// a wrong MTU. Small datagrams, TCP handshakes and small writes pass. Below 1,500 bytes, a
    /// connection stalls at its first full segment.
    ///
    /// # Panics
    /// Panics if `bytes` is below 68, the minimum of IPv4.
    #[track_caller]
    pub fn set_path_mtu(&mut self, i: u32, bytes: usize) {
        self.check_node(i);
        self.world().set_path_mtu(i, bytes);
    }

    /// Ends all partitions and wrong MTUs.
    pub fn heal(&mut self) {
        self.world().heal();
    }
}
