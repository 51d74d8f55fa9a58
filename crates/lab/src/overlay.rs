//! Partial views, and what runs over them: `bruit lab run hyparview`, `plumtree` and `cyclon`.
//!
//! Nodes join one after the other, each through one that has, shuffle for some cycles, and then a share of them fails at once.
//! Live nodes send items, as many as are asked for in one more cycle: so views are what they were but for what repairs them. The
//! protocols are the product's own, in timed events; a cycle is the time between two shuffles.

mod cost;
mod cyclon;
mod flood;
mod node;

use bruit_hyparview::{Config, HyParView};
use bruit_kit::Roster;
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
pub use flood::Flood;
pub use node::{Node, Sent, Spread, View};

/// What a node of an overlay hears from what runs over its view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Heard {
    /// An item came, by so many hops.
    News {
        /// Which.
        item: u32,
        /// How many.
        hop: u8,
    },
    /// A neighbour does not answer.
    Unreachable(PeerId),
}

/// What nodes run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HyParView, and a flood over its active views.
    HyParView {
        /// The most that a node has in reserve.
        passive: usize,
    },
    /// HyParView, and Plumtree over its active views.
    Plumtree {
        /// The most that a node has in reserve.
        passive: usize,
    },
    /// Cyclon, and gossip to four of its view.
    Cyclon,
}

/// What an overlay lives through.
#[derive(Clone, Debug)]
pub struct Setup {
    /// What nodes run.
    pub protocol: Protocol,
    /// How many.
    pub nodes: u32,
    /// Cycles before nodes fail.
    pub settle: u32,
    /// The share that fails, in parts per million.
    pub fail_ppm: u32,
    /// Items that are sent afterwards.
    pub items: u32,
    /// Whether one node sends them all, and not each another.
    pub one_sender: bool,
    /// The shortest latency and the longest, in microseconds: each two nodes have one of their own.
    pub latency_us: [u32; 2],
    /// Packets lost, in parts per million, from then on.
    pub loss_ppm: u32,
    /// Seed of all dice.
    pub seed: u64,
}

impl Setup {
    /// A hundred items of as many nodes, on links of half a millisecond, after ten cycles, and nobody fails.
    pub fn new(protocol: Protocol, nodes: u32) -> Setup {
        let (items, one_sender, latency_us) = (100, false, [500, 500]);
        Setup { protocol, nodes, settle: 10, fail_ppm: 0, items, one_sender, latency_us, loss_ppm: 0, seed: 1 }
    }

    fn links(&self) -> Links {
        let [floor_us, longest] = self.latency_us;
        Links { floor_us, spread_us: longest - floor_us, delay: Delay::Pairs, ..Links::default() }
    }

    /// How long an acknowledgement or an answer may take: four times as long as a message and its answer do.
    fn answer(&self) -> Duration {
        Duration::from_micros(self.latency_us[1].into()) * 8
    }

    /// In which news is mostly everywhere: log2 n of the slowest hops.
    fn span(&self) -> Duration {
        Duration::from_micros(self.latency_us[1].into()) * self.nodes.ilog2()
    }
}

/// How an overlay came through.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Outcome {
    /// Nodes that are up.
    pub live: u32,
    /// What became of each item, in the order in which they were sent.
    pub items: Vec<Item>,
    /// Copies of items for each item of the later half.
    pub copies: f64,
    /// Other messages for each of them, of what carries items.
    pub control: f64,
    /// Neighbours of a live node that live, on average.
    pub degree: f64,
    /// Live nodes in the largest island.
    pub largest: u32,
}

/// What became of an item.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Item {
    /// The share of the live nodes that got it.
    pub reached: f64,
    /// The most hops that it came by.
    pub hops: u8,
    /// When it came to the last of them.
    pub last: Duration,
}

impl Outcome {
    /// The share of the live nodes that an item got to, on average.
    pub fn reached(&self) -> f64 {
        self.items.iter().map(|item| item.reached).sum::<f64>() / self.items.len().max(1) as f64
    }

    /// The later half of the items: when what nodes do has settled.
    pub fn settled(&self) -> &[Item] {
        &self.items[self.items.len() / 2..]
    }
}

/// Between two shuffles.
const CYCLE: Duration = Duration::from_secs(30);
/// Between two joins, and of how many nodes one more is taken by then.
const JOIN: Duration = Duration::from_millis(5);
const MORE: u32 = 2_000;
/// How long what was sent last may still be under way.
const REST: Duration = Duration::from_secs(5);
/// "Fanout": an active view less the one that an item came from.
const FANOUT: usize = 4;

/// Runs an overlay.
///
/// # Panics
/// If it has fewer than two nodes, or a reserve is out of its bounds.
pub fn run(setup: &Setup) -> Outcome {
    assert!(setup.nodes >= 2, "an overlay needs two nodes");
    let answer = setup.answer();
    match setup.protocol {
        Protocol::HyParView { passive } => {
            let view = views(setup, passive);
            live(setup, |record| (view(record), Flood::new(FANOUT, Some(answer))))
        }
        Protocol::Plumtree { passive } => {
            let (view, config) = (views(setup, passive), Arc::new(bruit_plumtree::Config::within(setup.span())));
            live(setup, |record| (view(record), tree(&config)))
        }
        Protocol::Cyclon => live(setup, |record| (Cyclon::new(record.id(), CYCLE), Flood::new(FANOUT, None))),
    }
}

/// Makes partial views with so many in reserve.
fn views(setup: &Setup, passive: usize) -> impl Fn(Arc<Record>) -> HyParView {
    let config = Arc::new(Config { passive, shuffle_every: CYCLE, answer: setup.answer(), ..Config::default() });
    move |record| HyParView::new(config.clone(), record).expect("a reserve in its bounds")
}

fn tree(config: &Arc<bruit_plumtree::Config>) -> Plumtree<BTreeSet<u32>> {
    Plumtree::new(config.clone(), BTreeSet::new()).expect("settings in their bounds")
}

/// An item on its way.
#[derive(Clone, Copy, Debug)]
struct Course {
    sent: Time,
    arrivals: u32,
    hops: u8,
    last: Time,
}

/// Nodes in the order of their ids.
fn records(n: u32) -> Vec<Arc<Record>> {
    let record = |i: u32| {
        let at = SocketAddr::from((Ipv4Addr::from(0x0A00_0000 + i), 7946));
        Arc::new(Record::new(&format!("n{i}"), u64::from(i), vec![at], Tags::default()).expect("a short name and one address"))
    };
    let mut records: Vec<Arc<Record>> = (0..n).map(record).collect();
    records.sort_unstable_by_key(|record| record.id());
    records
}

/// Lets time pass, on one thread or on one for each shard.
type Run<V, S> = fn(&mut Solo<Node<V, S>>, Duration);

/// Nodes that have joined one after the other, and shuffled for some cycles: in so many shards, which `run` lets live.
fn grown<V: View, S: Spread>(
    setup: &Setup,
    make: impl Fn(Arc<Record>) -> (V, S),
    (shards, run): (u32, Run<V, S>),
) -> (Solo<Node<V, S>>, Arc<Roster>) {
    let records = records(setup.nodes);
    let roster = Arc::new(Roster::new(records.iter().map(|record| record.id())));
    let node = |record: Arc<Record>| {
        let me = record.id();
        let (view, spread) = make(record);
        Node::new(me, setup.seed, view, spread)
    };
    let nodes = records.into_iter().map(node).collect();
    let mut solo = Solo::sharded(setup.seed, setup.links(), roster.clone(), shards, nodes);
    let (mut dice, mut joined) = (Rng::named(setup.seed, PeerId::NONE, "contacts"), 1);
    while joined < setup.nodes {
        let next = (joined + 1 + joined / MORE).min(setup.nodes);
        for i in joined..next {
            // Through one alone they would come faster than it sends them on.
            let contact = PeerId::contact(1 + u64::from(dice.below(joined)));
            solo.command(i, |node, cx| node.join(cx, contact));
        }
        joined = next;
        run(&mut solo, JOIN);
    }
    run(&mut solo, CYCLE * setup.settle);
    (solo, roster)
}

fn live<V: View, S: Spread>(setup: &Setup, make: impl Fn(Arc<Record>) -> (V, S)) -> Outcome {
    let (mut solo, roster) = grown(setup, make, (1, Solo::run));
    let courses: Rc<RefCell<Vec<Course>>> = Rc::default();
    let ear = courses.clone();
    solo.listen(move |now, _, heard| {
        if let Heard::News { item, hop } = heard {
            let course = &mut ear.borrow_mut()[item as usize - 1];
            *course = Course { arrivals: course.arrivals + 1, hops: course.hops.max(hop), last: now, ..*course };
        }
    });
    let mut dice = Rng::named(setup.seed, PeerId::NONE, "failures");
    let mut up: Vec<u32> = (0..setup.nodes).collect();
    let fail = (u64::from(setup.nodes) * u64::from(setup.fail_ppm) / 1_000_000) as usize;
    for _ in 0..fail.min(up.len() - 1) {
        let gone = up.swap_remove(dice.below(up.len() as u32) as usize);
        solo.set_up(gone, false);
    }
    if setup.loss_ppm > 0 {
        solo.lose(setup.loss_ppm);
    }
    let sent = |solo: &Solo<Node<V, S>>| {
        let each = up.iter().map(|i| solo.protocol(*i).spread.sent());
        each.fold((0, 0), |sum, sent| (sum.0 + sent.items, sum.1 + sent.control))
    };
    let (mut from, mut before) = (up[dice.below(up.len() as u32) as usize], (0, 0));
    for item in 1..=setup.items {
        if item == setup.items / 2 + 1 {
            before = sent(&solo);
        }
        if !setup.one_sender {
            from = up[dice.below(up.len() as u32) as usize];
        }
        courses.borrow_mut().push(Course { sent: solo.now(), arrivals: 1, hops: 0, last: solo.now() });
        solo.command(from, |node, cx| node.publish(cx, item));
        solo.run(CYCLE / setup.items);
    }
    solo.run(REST);
    let live = up.len() as f64;
    let place = |id: PeerId| roster.place(id).map(|place| place as u32).filter(|place| solo.is_up(*place));
    let near = |i: u32| {
        let view = &solo.protocol(i).view;
        (0..view.len()).filter_map(|k| place(view.get(k))).collect::<Vec<u32>>()
    };
    let (after, later) = (sent(&solo), f64::from(setup.items - setup.items / 2));
    let item = |course: &Course| Item {
        reached: f64::from(course.arrivals) / live,
        hops: course.hops,
        last: course.last.since(course.sent),
    };
    let items = courses.borrow().iter().map(item).collect();
    Outcome {
        live: up.len() as u32,
        items,
        copies: (after.0 - before.0) as f64 / later,
        control: (after.1 - before.1) as f64 / later,
        degree: up.iter().map(|i| near(*i).len()).sum::<usize>() as f64 / live,
        largest: largest(&up, near),
    }
}

/// How many of these the largest island has; links count whichever end knows of them.
fn largest(up: &[u32], near: impl Fn(u32) -> Vec<u32>) -> u32 {
    // Union by halving paths (van Leeuwen, van der Weide 1977).
    let mut above: BTreeMap<u32, u32> = up.iter().map(|i| (*i, *i)).collect();
    let top = |above: &mut BTreeMap<u32, u32>, mut i: u32| {
        while above[&i] != i {
            let next = above[&above[&i]];
            above.insert(i, next);
            i = next;
        }
        i
    };
    for i in up {
        for other in near(*i) {
            let (a, b) = (top(&mut above, *i), top(&mut above, other));
            above.insert(a, b);
        }
    }
    let mut sizes: BTreeMap<u32, u32> = BTreeMap::new();
    up.iter().for_each(|i| *sizes.entry(top(&mut above, *i)).or_default() += 1);
    sizes.into_values().max().unwrap_or(0)
}

#[cfg(test)]
mod tests;
