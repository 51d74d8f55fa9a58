//! Partial membership and broadcast over it: `bruit lab run hyparview`, `plumtree` and `cyclon`.
//!
//! Nodes join in sequence, each through a node that has already joined, and shuffle for some
//! cycles. Then a fraction of them fails at once. The survivors broadcast all items within one
//! further cycle, so views change little except through repair. HyParView and Plumtree are bruit's
//! own implementations, run in virtual time. A cycle is the interval between two shuffles.

mod cost;
mod cyclon;
mod flood;
mod node;

use bruit_data_structures::Roster;
use bruit_hyparview::{Config, HyParView};
use bruit_plumtree::Plumtree;
use bruit_proto::{PeerId, Record, Rng, Tags, Time};
use bruit_sim::{Delay, Links, Solo};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

pub use cost::{Cost, cost};
pub use cyclon::Cyclon;
pub use flood::{Flood, Message as FloodMessage};
pub use node::{Broadcast, Message as NodeMessage, Node, Sent, View};

/// An event from the broadcast protocol that runs over a node's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BroadcastEvent {
    /// A new item was delivered.
    Delivered {
        /// The number of the item.
        item: u32,
        /// The number of hops that it travelled.
        hop: u8,
    },
    /// A neighbour did not respond.
    Unreachable(PeerId),
}

/// The combination of membership and broadcast protocols to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HyParView, with flooding over the active views.
    HyParView {
        /// The capacity of the passive view.
        passive: usize,
    },
    /// HyParView, with Plumtree over the active views.
    Plumtree {
        /// The capacity of the passive view.
        passive: usize,
    },
    /// Cyclon, with gossip to four peers of the view.
    Cyclon,
}

/// The parameters of an overlay run.
#[derive(Clone, Debug)]
pub struct Setup {
    /// The protocols to run.
    pub protocol: Protocol,
    /// The number of nodes.
    pub nodes: u32,
    /// The number of cycles before nodes fail.
    pub settle: u32,
    /// The fraction of nodes that fail, in parts per million.
    pub fail_ppm: u32,
    /// The number of items broadcast after the failure.
    pub items: u32,
    /// Whether a single node sends all items, instead of a random node for each.
    pub one_sender: bool,
    /// The minimum and maximum link latency, in microseconds. Each pair of nodes has its own
    /// latency.
    pub latency_us: [u32; 2],
    /// The packet loss rate after the failure, in parts per million.
    pub loss_ppm: u32,
    /// The seed of all RNGs.
    pub seed: u64,
}

impl Setup {
    /// Returns the default setup: ten cycles to settle, no failures, 0.5 ms links, and 100 items
    /// from random senders.
    pub fn new(protocol: Protocol, nodes: u32) -> Setup {
        let items = 100;
        let one_sender = false;
        let latency_us = [500, 500];
        Setup {
            protocol,
            nodes,
            settle: 10,
            fail_ppm: 0,
            items,
            one_sender,
            latency_us,
            loss_ppm: 0,
            seed: 1,
        }
    }

    fn links(&self) -> Links {
        let [floor_us, longest] = self.latency_us;
        Links { floor_us, spread_us: longest - floor_us, delay: Delay::Pairs, ..Links::default() }
    }

    /// Returns the timeout for acknowledgements and replies: four times the longest round trip.
    fn reply_timeout(&self) -> Duration {
        Duration::from_micros(self.latency_us[1].into()) * 8
    }

    /// Returns the time in which a broadcast usually reaches all nodes: log2 n hops over the
    /// slowest link.
    fn broadcast_time(&self) -> Duration {
        Duration::from_micros(self.latency_us[1].into()) * self.nodes.ilog2()
    }
}

/// The results of an overlay run.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// The number of live nodes.
    pub live: u32,
    /// The result for each item, in the order of sending.
    pub items: Vec<Item>,
    /// The payloads sent per item, over the second half of the items.
    pub copies: f64,
    /// The control messages of the broadcast protocol per item, over the second half of the items.
    pub control: f64,
    /// The mean number of live neighbours of a live node.
    pub degree: f64,
    /// The number of live nodes in the largest connected component.
    pub largest: u32,
}

/// The result of broadcasting one item.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Item {
    /// The fraction of the live nodes that received it.
    pub reached: f64,
    /// The maximum number of hops that it travelled.
    pub hops: u8,
    /// The time from sending to the last delivery.
    pub last: Duration,
}

impl Outcome {
    /// Returns the mean fraction of the live nodes that an item reached.
    pub fn reached(&self) -> f64 {
        self.items.iter().map(|item| item.reached).sum::<f64>() / self.items.len().max(1) as f64
    }

    /// Returns the second half of the items, which were sent after the protocols had stabilised.
    pub fn settled(&self) -> &[Item] {
        &self.items[self.items.len() / 2..]
    }
}

/// The interval between two shuffles.
const CYCLE: Duration = Duration::from_secs(30);
/// The interval between two batches of joins.
const JOIN_INTERVAL: Duration = Duration::from_millis(5);
/// A batch of joins has one node, plus one for every this many nodes that have already joined.
const JOIN_BATCH_DIVISOR: u32 = 2_000;
/// The time allowed for the last item to finish spreading.
const DRAIN_TIME: Duration = Duration::from_secs(5);
/// The paper's fanout: the size of the active view, minus the neighbour that an item came from.
pub const FANOUT: usize = 4;

/// Runs the overlay experiment that `setup` describes.
///
/// # Panics
/// Panics if there are fewer than two nodes or the passive view capacity is invalid.
pub fn run(setup: &Setup) -> Outcome {
    assert!(setup.nodes >= 2, "an overlay needs at least two nodes");
    let ack_timeout = setup.reply_timeout();
    match setup.protocol {
        Protocol::HyParView { passive } => {
            let view = view_factory(setup, passive);
            simulate(setup, |record| (view(record), Flood::new(FANOUT, Some(ack_timeout))))
        }
        Protocol::Plumtree { passive } => {
            let view = view_factory(setup, passive);
            let config = Arc::new(bruit_plumtree::Config::within(setup.broadcast_time()));
            simulate(setup, |record| (view(record), tree(&config)))
        }
        Protocol::Cyclon => {
            simulate(setup, |record| (Cyclon::new(record.id(), CYCLE), Flood::new(FANOUT, None)))
        }
    }
}

/// Returns a constructor for HyParView instances with a passive view capacity of `passive`.
fn view_factory(setup: &Setup, passive: usize) -> impl Fn(Arc<Record>) -> HyParView {
    let config = Arc::new(Config {
        passive,
        shuffle_every: CYCLE,
        answer: setup.reply_timeout(),
        ..Config::default()
    });
    move |record| HyParView::new(config.clone(), record).expect("valid passive view capacity")
}

fn tree(config: &Arc<bruit_plumtree::Config>) -> Plumtree<BTreeSet<u32>> {
    Plumtree::new(config.clone(), BTreeSet::new()).expect("valid config")
}

/// The progress of one broadcast.
#[derive(Clone, Copy, Debug)]
struct Progress {
    sent: Time,
    arrivals: u32,
    hops: u8,
    last: Time,
}

/// Returns the records of `n` nodes, sorted by id.
pub fn records(n: u32) -> Vec<Arc<Record>> {
    let record = |i: u32| {
        let at = SocketAddr::from((Ipv4Addr::from(0x0A00_0000 + i), 7946));
        Arc::new(
            Record::new(&format!("n{i}"), u64::from(i), vec![at], Tags::default())
                .expect("valid name and address"),
        )
    };
    let mut records: Vec<Arc<Record>> = (0..n).map(record).collect();
    records.sort_unstable_by_key(|record| record.id());
    records
}

/// Builds an overlay in `shards` shards by joining the nodes in batches. After each batch, `run`
/// receives the number of nodes so far, and must advance the time by [`JOIN_INTERVAL`].
fn build<V: View, S: Broadcast>(
    setup: &Setup,
    make: impl Fn(Arc<Record>) -> (V, S),
    shards: u32,
    run: impl Fn(&mut Solo<Node<V, S>>, u32),
) -> (Solo<Node<V, S>>, Arc<Roster>) {
    let records = records(setup.nodes);
    let roster = Arc::new(Roster::new(records.iter().map(|record| record.id())));
    let node = |record: Arc<Record>| {
        let me = record.id();
        let (view, broadcast) = make(record);
        Node::new(me, setup.seed, view, broadcast)
    };
    let nodes = records.into_iter().map(node).collect();
    let mut solo = Solo::sharded(setup.seed, setup.links(), roster.clone(), shards, nodes);
    let mut rng = Rng::named(setup.seed, PeerId::NONE, "contacts");
    let mut joined = 1;
    while joined < setup.nodes {
        let next = (joined + 1 + joined / JOIN_BATCH_DIVISOR).min(setup.nodes);
        for i in joined..next {
            // Pick a random contact, because a single contact would receive joins faster than it
            // can forward them.
            let contact = PeerId::contact(1 + u64::from(rng.below(joined)));
            solo.command(i, |node, cx| node.join(cx, contact));
        }
        joined = next;
        run(&mut solo, joined);
    }
    (solo, roster)
}

fn simulate<V: View, S: Broadcast>(setup: &Setup, make: impl Fn(Arc<Record>) -> (V, S)) -> Outcome {
    let (mut solo, roster) = build(setup, make, 1, |solo, _| solo.run(JOIN_INTERVAL));
    solo.run(CYCLE * setup.settle);
    let broadcasts: Rc<RefCell<Vec<Progress>>> = Rc::default();
    let sink = broadcasts.clone();
    solo.listen(move |now, _, event| {
        if let BroadcastEvent::Delivered { item, hop } = event {
            let progress = &mut sink.borrow_mut()[item as usize - 1];
            *progress = Progress {
                arrivals: progress.arrivals + 1,
                hops: progress.hops.max(hop),
                last: now,
                ..*progress
            };
        }
    });
    let mut rng = Rng::named(setup.seed, PeerId::NONE, "failures");
    let mut up: Vec<u32> = (0..setup.nodes).collect();
    let fail = (u64::from(setup.nodes) * u64::from(setup.fail_ppm) / 1_000_000) as usize;
    for _ in 0..fail.min(up.len() - 1) {
        let gone = up.swap_remove(rng.below(up.len() as u32) as usize);
        solo.set_up(gone, false);
    }
    if setup.loss_ppm > 0 {
        solo.set_loss(setup.loss_ppm);
    }
    let sent = |solo: &Solo<Node<V, S>>| {
        let each = up.iter().map(|i| solo.protocol(*i).broadcast.sent());
        each.fold((0, 0), |sum, sent| (sum.0 + sent.items, sum.1 + sent.control))
    };
    let mut from = up[rng.below(up.len() as u32) as usize];
    let mut before = (0, 0);
    for item in 1..=setup.items {
        if item == setup.items / 2 + 1 {
            before = sent(&solo);
        }
        if !setup.one_sender {
            from = up[rng.below(up.len() as u32) as usize];
        }
        broadcasts.borrow_mut().push(Progress {
            sent: solo.now(),
            arrivals: 1,
            hops: 0,
            last: solo.now(),
        });
        solo.command(from, |node, cx| node.publish(cx, item));
        solo.run(CYCLE / setup.items);
    }
    solo.run(DRAIN_TIME);
    let live = up.len() as f64;
    let place = |id: PeerId| {
        roster.index_of(id).map(|place| place as u32).filter(|place| solo.is_up(*place))
    };
    let neighbours = |i: u32| {
        let view = &solo.protocol(i).view;
        (0..view.len()).filter_map(|k| place(view.get(k))).collect::<Vec<u32>>()
    };
    let after = sent(&solo);
    let later = f64::from(setup.items - setup.items / 2);
    let item = |progress: &Progress| Item {
        reached: f64::from(progress.arrivals) / live,
        hops: progress.hops,
        last: progress.last.since(progress.sent),
    };
    let items = broadcasts.borrow().iter().map(item).collect();
    Outcome {
        live: up.len() as u32,
        items,
        copies: (after.0 - before.0) as f64 / later,
        control: (after.1 - before.1) as f64 / later,
        degree: up.iter().map(|i| neighbours(*i).len()).sum::<usize>() as f64 / live,
        largest: largest_component(&up, neighbours),
    }
}

/// Returns the size of the largest connected component among the nodes in `up`. A link counts if
/// either end has it in its view.
pub fn largest_component(up: &[u32], neighbours: impl Fn(u32) -> Vec<u32>) -> u32 {
    // Union-find with path halving (van Leeuwen, van der Weide 1977).
    let mut parent: BTreeMap<u32, u32> = up.iter().map(|i| (*i, *i)).collect();
    let find = |parent: &mut BTreeMap<u32, u32>, mut i: u32| {
        while parent[&i] != i {
            let next = parent[&parent[&i]];
            parent.insert(i, next);
            i = next;
        }
        i
    };
    for i in up {
        for other in neighbours(*i) {
            let a = find(&mut parent, *i);
            let b = find(&mut parent, other);
            parent.insert(a, b);
        }
    }
    let mut sizes: BTreeMap<u32, u32> = BTreeMap::new();
    for i in up.iter() {
        *sizes.entry(find(&mut parent, *i)).or_default() += 1;
    }
    sizes.into_values().max().unwrap_or(0)
}
