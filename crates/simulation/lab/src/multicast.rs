//! Compares direct mail, tree multicast and gossip on the same workload: one item from one node to
//! all others. Measures the load on each node and the nodes that are missed after a failure.
//!
//! Links have a latency of one millisecond, and a node sends eight items per millisecond. Trees and
//! direct mail run in the virtual time of [`Solo`]. Gossip runs in synchronous
//! [`Cycles`](bruit_sim::cycles).

mod gossip;
mod group;
mod mail;
mod star;
mod tree;

pub use gossip::gossip;
pub use group::Group;
pub use mail::{MailScenario, mail, overflow};
pub use star::requests;
pub use tree::{TreeSetup, tree};

use bruit_data_structures::Set;
use bruit_multicast::{Counters, Mail, Tree};
use bruit_proto::{Change, Duration, PeerId, Protocol, Time};
use bruit_sim::{Links, Solo};

/// The latency of a link.
pub(crate) const HOP: Duration = Duration::from_millis(1);

/// Returns links with constant latency and the given packet loss rate, in parts per million.
fn links(loss_ppm: u32) -> Links {
    Links { floor_us: HOP.as_micros() as u32, spread_us: 0, loss_ppm, ..Links::default() }
}

/// A bit set of up to 64 items, identified by number.
#[derive(Clone, Copy, Debug, Default)]
pub struct Items(u64);

impl Set for Items {
    type Id = u8;
    type Item = u8;

    fn id(item: &u8) -> u8 {
        *item
    }
    fn has(&self, id: u8) -> bool {
        self.0 >> (id % 64) & 1 == 1
    }
    fn get(&self, id: u8) -> Option<u8> {
        self.has(id).then_some(id)
    }
    fn insert(&mut self, item: u8) -> bool {
        let is_new = !self.has(item);
        self.0 |= 1 << (item % 64);
        is_new
    }
}

/// The result of multicasting one item.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Outcome {
    /// The number of live nodes that lack the item.
    pub missed: u64,
    /// The time until the last delivery, rounded down to the polling interval. That interval is one
    /// millisecond or, for direct mail, 1/200 of the send loop if that is longer.
    pub last: Duration,
    /// The number of messages that the origin sent.
    pub origin_sent: u64,
    /// The maximum number of items that one node sent, including repairs.
    pub max_items: u64,
    /// The items sent per node, including repairs.
    pub items: f64,
    /// The control messages (those without an item) per node.
    pub control: f64,
    /// The number of control messages that the origin received.
    pub origin_received: u64,
}

/// The common interface of the protocols in [`bruit_multicast`].
trait Node: Protocol {
    fn items(&self) -> &Items;
    fn counters(&self) -> Counters;
    fn is_quiet(&self) -> bool;
}

impl Node for Mail<Items> {
    fn items(&self) -> &Items {
        self.set()
    }
    fn counters(&self) -> Counters {
        self.counters()
    }
    fn is_quiet(&self) -> bool {
        self.queued() == 0
    }
}

impl Node for Tree<Items> {
    fn items(&self) -> &Items {
        self.set()
    }
    fn counters(&self) -> Counters {
        self.counters()
    }
    fn is_quiet(&self) -> bool {
        self.is_quiet()
    }
}

/// A simulated cluster that tracks the delivery of one item. `last` is the time of the last poll
/// before the latest delivery.
struct Cluster<P: Protocol> {
    solo: Solo<P, Group>,
    item: u8,
    delivered: u64,
    last: Time,
}

impl<P: Node> Cluster<P> {
    fn new(group: Group, seed: u64, item: u8, mut make: impl FnMut(PeerId) -> P) -> Self {
        let solo = Solo::with_overlay(seed, links(0), group, 1, |i| make(PeerId(u64::from(i) + 1)));
        Cluster { solo, item, delivered: 0, last: Time::ZERO }
    }

    /// Sets the packet loss rate, in parts per million.
    fn lose(&mut self, loss_ppm: u32) {
        self.solo.set_loss(loss_ppm);
    }

    /// Returns the number of live nodes that lack the item.
    fn missed(&self) -> u64 {
        let nodes = (0..).zip(self.solo.protocols());
        nodes.filter(|(i, node)| self.solo.is_up(*i) && !node.items().has(self.item)).count() as u64
    }

    /// Runs until all live nodes have the item, for at most `span`. Checks progress every
    /// `poll_interval`.
    fn run(&mut self, span: Duration, poll_interval: Duration) {
        let end = self.solo.now() + span;
        while self.solo.now() < end {
            let polled_at = self.solo.now();
            self.solo.run(poll_interval);
            let delivered =
                self.solo.protocols().filter(|node| node.items().has(self.item)).count() as u64;
            if delivered > self.delivered {
                self.delivered = delivered;
                self.last = polled_at;
            }
            if self.missed() == 0 {
                return;
            }
        }
    }

    /// Runs until no live node has anything left to send, for at most `span`.
    fn settle(&mut self, span: Duration) {
        let end = self.solo.now() + span;
        let quiet = |cluster: &Self| {
            (0..)
                .zip(cluster.solo.protocols())
                .all(|(i, node)| node.is_quiet() || !cluster.solo.is_up(i))
        };
        while self.solo.now() < end && !quiet(self) {
            self.solo.run(HOP * 100);
        }
        // The last messages are still in flight.
        self.solo.run(HOP * 100);
    }

    /// Stops node `i` without notifying the other nodes.
    fn crash(&mut self, i: u32) {
        self.solo.set_up(i, false);
    }

    /// Removes the nodes in `down` from the membership and notifies all other nodes.
    fn declare_down(&mut self, down: &[u32]) {
        let ids: Vec<_> = down.iter().map(|i| PeerId(u64::from(*i) + 1)).collect();
        for id in ids.iter() {
            self.solo.overlay().remove(*id);
        }
        let nodes = self.solo.protocols().count() as u32;
        for i in (0..nodes).filter(|i| !down.contains(i)) {
            for id in &ids {
                self.solo.command(i, |node, cx| node.on_peer(cx, *id, Change::Down));
            }
        }
    }

    fn outcome(&self, origin: u32) -> Outcome {
        let all: Vec<Counters> = self.solo.protocols().map(Node::counters).collect();
        let n = all.len() as f64;
        let Counters { data, repairs, control, heard, .. } = all[origin as usize];
        Outcome {
            missed: self.missed(),
            last: self.last.since(Time::ZERO),
            origin_sent: data + repairs + control,
            max_items: all
                .iter()
                .map(|counters| counters.data + counters.repairs)
                .max()
                .unwrap_or(0),
            items: all.iter().map(|counters| counters.data + counters.repairs).sum::<u64>() as f64
                / n,
            control: all.iter().map(|counters| counters.control).sum::<u64>() as f64 / n,
            origin_received: heard,
        }
    }
}
