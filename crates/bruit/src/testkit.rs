//! Deterministic tests in virtual time, with seeded faults. Requires the feature `testkit`.
//!
//! * [`simulate`] and [`for_each_seed`] run your async code with real [`Node`](crate::Node)s on
//!   simulated [`Host`]s. Start there.
//! * [`Cluster`] runs only the protocols, without tokio. It is faster, and suits large clusters and
//!   custom protocols.
//!
//! ```
//! use bruit::Node;
//! use bruit::testkit::for_each_seed;
//! use std::time::Duration;
//!
//! for_each_seed(0..3, async |network| {
//!     let start = |name| Node::bind("0.0.0.0:7946").name(name).seeds(["a"]).start();
//!     let a = network.host("a").run(start("a")).await.unwrap();
//!     let b = network.host("b").run(start("b")).await.unwrap();
//!     b.wait_for_cluster(Duration::from_secs(10)).await.unwrap();
//!
//!     network.partition(["b"]);
//!     tokio::time::sleep(Duration::from_secs(60)).await;
//!     assert!(!a.member("b").await.unwrap().unwrap().is_live());
//! });
//! ```
//!
//! # The protocol simulator
//!
//! ```
//! use bruit::testkit::{Cluster, converged};
//! let mut cluster = Cluster::new(5).seed(7);
//! cluster.run_until(converged).expect("the cluster converges");
//! cluster.partition(&[0, 1]);
//! cluster.kill(4);
//! cluster.run(std::time::Duration::from_secs(60));
//! cluster.heal();
//! cluster.run_until(converged).expect("the cluster converges again");
//! ```
//!
//! [`Cluster::new`] takes the place of the [`Builder`](crate::Builder). The simulated nodes run the
//! same protocol code as real ones, and an hour of virtual time takes about a second. Application
//! logic that performs no I/O can take its events from [`Cluster::events`] in tests and from
//! [`Node::events`](crate::Node::events) in production.
//!
//! # State, key-value store, ring, services, aggregates, queries and direct messages
//!
//! Enable a feature with the method that the builder has for it. [`Cluster::node`] then offers the
//! methods of a real [`Node`](crate::Node). They are not `async`: a call that has to wait advances
//! virtual time.
//!
//! ```
//! # #[cfg(feature = "kv")]
//! # fn main() -> Result<(), bruit::CallError> {
//! # use bruit::testkit::Cluster;
//! # use std::time::Duration;
//! let mut cluster = Cluster::new(3).kv(bruit::kv::Config::default());
//! for i in 0..3 {
//!     cluster.node(i).kv().ready(Duration::from_secs(30))?;
//! }
//! cluster.partition(&[0]);
//! cluster.node(0).kv().put("colour", "blue")?;
//! cluster.restart(0);
//! cluster.heal();
//! let has_key = |cluster: &mut Cluster| matches!(cluster.node(2).kv().get("colour"), Ok(Some(_)));
//! cluster.wait_for(has_key).expect("the write survives the crash and is replicated");
//! # Ok(()) }
//! # #[cfg(not(feature = "kv"))]
//! # fn main() {}
//! ```

#[cfg(feature = "aggregate")]
mod aggregate;
mod assembly;
mod faults;
#[cfg(feature = "kv")]
mod kv;
mod lifecycle;
mod network;
mod node;
mod query;
#[cfg(feature = "ring")]
mod ring;
mod rotation;
#[cfg(feature = "service")]
mod service;
#[cfg(feature = "state")]
mod state;

use crate::builder::base_stack;
use crate::features::from_stack_event;
use crate::node::broadcast::{BROADCAST_TIMEOUT, RETRY_INTERVAL};
use crate::runtime::driver::{self, Local};
use crate::types::event::Event;
use assembly::Assembly;
use bruit_node::{Node, Settings};
use bruit_proto::custom;
use bruit_proto::{Context, NoPeers, PeerId, Peers, Protocol, Record, Tags, Wire};
use bruit_sim::name;
use bruit_stacks::events::{EventId, Filter, Refused};
use bruit_stacks::history::{self, Entry, EntryId, Operation};
use bruit_stacks::swim::{Member, Status};
use bruit_stacks::{CoreConfig, Membership, Stack};
use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

pub use bruit_sim::{
    Bandwidth, Burst, Delay, Direction, Disk, Links, NodeEvent, PathFault, PathMtu, ProcessStart,
    Traffic, Uplink, World,
};

#[cfg(feature = "aggregate")]
pub use aggregate::SimAggregates;
#[cfg(feature = "kv")]
pub use kv::SimDatabase;
pub use network::{Host, Network, for_each_seed, simulate};
pub use node::SimNode;
pub use query::SimQuery;
#[cfg(feature = "ring")]
pub use ring::SimRing;
pub use rotation::{KeyRotation, RotationError};
#[cfg(feature = "service")]
pub use service::SimServices;
#[cfg(feature = "state")]
pub use state::SimState;

/// The virtual time after which [`Cluster::run_until`] and [`simulate`] give up.
pub const RUN_TIMEOUT: Duration = Duration::from_secs(600);

/// The virtual time between two checks of a condition, and between two checks for nodes that have
/// left.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

type Make<P> = Box<dyn FnMut(&mut Local) -> P>;
/// Passes a node the address of its seed.
type ReportSeed<P> = fn(&mut World<P>, u32, u32);
pub(crate) type Join<P> = fn(&mut P, &mut Context<'_, P>, &[PeerId]);

/// A simulated cluster whose nodes are numbered from 0 and named `node-000`, `node-001` and so on.
///
/// The nodes start and join node 0 when the cluster is first used. Every method panics if it is
/// given the number of a node that the cluster does not have.
#[doc(alias = "simulator")]
pub struct Cluster<P: Protocol = Stack> {
    n: u32,
    seed: u64,
    links: Links,
    make: Option<Make<P>>,
    join: Join<P>,
    world: Option<World<P>>,
    protocol_events: Vec<Vec<P::Event>>,
    /// The events that custom protocols emitted, each with the name of its node.
    custom_events: CustomEvents,
    /// The features of the nodes, if they have any. Shared with `make`.
    assembly: Option<Rc<RefCell<Assembly>>>,
    report_seed: ReportSeed<P>,
    departures: Departures<P>,
}

impl<P: Protocol> std::fmt::Debug for Cluster<P> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster")
            .field("nodes", &self.n)
            .field("seed", &self.seed)
            .finish_non_exhaustive()
    }
}

/// The nodes that were asked to leave.
struct Departures<P: Protocol> {
    /// Those that are still running, each with the test of whether it has left.
    running: BTreeMap<u32, fn(&P) -> bool>,
    /// The final state of those that have stopped.
    stopped: BTreeMap<u32, Node<P>>,
}

impl<P: Protocol<Message: Wire>> Departures<P> {
    /// Stops the nodes that have left. Returns whether any other is still leaving.
    fn stop_finished(&mut self, world: &mut World<P>) -> bool {
        self.running.retain(|i, has_left| {
            if world.is_up(*i) && has_left(world.protocol(*i)) {
                self.stopped.extend(world.stop(*i).map(|node| (*i, node)));
            }
            world.is_up(*i)
        });
        !self.running.is_empty()
    }
}

type CustomEvents = Arc<Mutex<Vec<(String, Box<dyn Any + Send>)>>>;

fn lock(events: &CustomEvents) -> MutexGuard<'_, Vec<(String, Box<dyn Any + Send>)>> {
    events.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Cluster<Stack> {
    /// Creates a cluster of `n` nodes with the default protocol stack.
    pub fn new(n: u32) -> Cluster<Stack> {
        let config = CoreConfig::default();
        let make = move |local: &Local| base_stack(config.clone(), None, Membership::Full, local);
        Cluster::with_protocol(n, make, Stack::join).with_features(|_| {})
    }

    /// Adds a custom protocol to every node, as
    /// [`Builder::custom_protocol`](crate::Builder::custom_protocol) does.
    ///
    /// # Panics
    /// Panics if the cluster is already running.
    #[must_use]
    pub fn with_custom_protocol<P>(
        self,
        name: &'static str,
        mut make: impl FnMut(&Local) -> P + 'static,
    ) -> Cluster<Stack>
    where
        P: driver::Stack,
    {
        let events = Arc::clone(&self.custom_events);
        let cluster = self.with_features(|_| {});
        let assembly = cluster.assembly.as_ref().expect("the features are enabled");
        assembly.borrow_mut().custom = Some(Box::new(move |local| {
            let events = Arc::clone(&events);
            let node = local.record.name().to_owned();
            let publish =
                move |event: P::Event| lock(&events).push((node.clone(), Box::new(event)));
            custom::AnyProtocol::new(name, make(local), publish)
        }));
        cluster
    }

    /// Returns the custom protocol of node `i`.
    ///
    /// # Panics
    /// Panics if the node has no custom protocol of type `P`.
    pub fn custom_protocol<P: driver::Stack>(&mut self, i: u32) -> &P {
        self.protocol(i).custom().expect("the cluster has a custom protocol of this type")
    }

    /// Returns the events that the custom protocol of node `i` has emitted since the last call.
    pub fn custom_events<P: driver::Stack>(&mut self, i: u32) -> Vec<P::Event> {
        self.check_node(i);
        self.world();
        let mut events = lock(&self.custom_events);
        let (matching, others) =
            std::mem::take(&mut *events).into_iter().partition(|(node, _)| *node == name(i));
        *events = others;
        let matching: Vec<(String, Box<dyn Any + Send>)> = matching;
        matching
            .into_iter()
            .filter_map(|(_, event)| event.downcast().ok())
            .map(|event| *event)
            .collect()
    }

    /// Returns the member list of node `i`.
    pub fn members(&mut self, i: u32) -> Vec<Member> {
        self.protocol(i).swim().members().cloned().collect()
    }

    /// Broadcasts an event from node `i`, as [`Node::event`](crate::Node::event) does. If the event
    /// rate limit is reached, this first advances virtual time until there is capacity.
    ///
    /// # Errors
    /// Returns [`Refused`] if the event is too large. Nothing is sent.
    pub fn event(&mut self, i: u32, name: &str, payload: &[u8]) -> Result<EventId, Refused> {
        let end = self.world().now() + BROADCAST_TIMEOUT;
        loop {
            while let Some(pause) = self
                .command(i, |stack, cx| stack.events().throttle_delay(cx.now, stack.swim().len()))
            {
                self.run(pause);
            }
            match self.command(i, |stack, cx| stack.event(cx, name, payload, Filter::all())) {
                Err(Refused::Joining | Refused::Unconfirmed) if self.world().now() < end => {
                    self.run(RETRY_INTERVAL)
                }
                result => return result,
            }
        }
    }

    /// Appends an entry to the history on node `i`: the action `what`, its subject `node` and its
    /// requester `by`.
    ///
    /// # Errors
    /// Returns [`history::Refused`] if the history rejects the entry. Nothing is recorded.
    pub fn append(
        &mut self,
        i: u32,
        what: Operation,
        node: &str,
        by: &str,
    ) -> Result<EntryId, history::Refused> {
        self.command(i, |stack, cx| stack.append(cx, what, node, by))
    }

    /// Returns the history of operator actions on node `i`, as
    /// [`Node::history`](crate::Node::history) does.
    pub fn history(&mut self, i: u32) -> Vec<Arc<Entry>> {
        self.protocol(i).history().log().iter().cloned().collect()
    }

    /// Returns the events of node `i` since the last call, in the form that
    /// [`Node::events`](crate::Node::events) delivers.
    pub fn events(&mut self, i: u32) -> Vec<Event> {
        let events = self.protocol_events(i);
        events.into_iter().filter_map(|event| from_stack_event(self.protocol(i), event)).collect()
    }
}

impl<P: Protocol<Message: Wire> + 'static> Cluster<P> {
    /// Creates a cluster of `n` nodes that run the protocol built by `make`. `join` makes a node
    /// join through the given contacts.
    pub fn with_protocol(
        n: u32,
        mut make: impl FnMut(&Local) -> P + 'static,
        join: Join<P>,
    ) -> Cluster<P> {
        assert!(n > 0, "a cluster needs at least one node");
        let protocol_events = (0..n).map(|_| Vec::new()).collect();
        Cluster {
            n,
            seed: 1,
            links: Links::default(),
            make: Some(Box::new(move |local| make(local))),
            join,
            world: None,
            protocol_events,
            custom_events: Arc::default(),
            assembly: None,
            report_seed: |_, _, _| {},
            departures: Departures { running: BTreeMap::new(), stopped: BTreeMap::new() },
        }
    }

    /// Sets the random seed. The same seed always produces the same run.
    ///
    /// # Panics
    /// Panics if the cluster is already running.
    pub fn seed(mut self, seed: u64) -> Cluster<P> {
        assert!(self.world.is_none(), "set the seed before the cluster runs");
        self.seed = seed;
        self
    }

    /// Sets the properties of the network links, such as latency and loss.
    ///
    /// # Panics
    /// Panics if the cluster is already running.
    pub fn links(mut self, links: Links) -> Cluster<P> {
        assert!(self.world.is_none(), "set the links before the cluster runs");
        self.links = links;
        self
    }

    /// Advances virtual time by `span`.
    pub fn run(&mut self, span: Duration) {
        let (world, departures) = self.world_and_departures();
        let mut left = span;
        while departures.stop_finished(world) && left > POLL_INTERVAL {
            world.run(POLL_INTERVAL);
            left -= POLL_INTERVAL;
        }
        world.run(left);
        departures.stop_finished(world);
    }

    /// Advances virtual time until `done` returns true. Returns the elapsed time, or `None` after
    /// [`RUN_TIMEOUT`].
    pub fn run_until(&mut self, mut done: impl FnMut(&World<P>) -> bool) -> Option<Duration> {
        let (world, departures) = self.world_and_departures();
        world.run_until(RUN_TIMEOUT, |world| {
            departures.stop_finished(world);
            done(world)
        })
    }

    /// Like [`run_until`](Cluster::run_until), but `done` can call the cluster's methods. It is
    /// checked every 100 ms.
    pub fn wait_for(&mut self, done: impl FnMut(&mut Cluster<P>) -> bool) -> Option<Duration> {
        self.poll(POLL_INTERVAL, RUN_TIMEOUT, done)
    }

    /// Advances virtual time in steps of `interval` until `done` returns true. Returns the elapsed
    /// time, or `None` on timeout.
    fn poll(
        &mut self,
        interval: Duration,
        timeout: Duration,
        mut done: impl FnMut(&mut Cluster<P>) -> bool,
    ) -> Option<Duration> {
        let start = self.world().now();
        while !done(self) {
            if self.world().now() - start >= timeout {
                return None;
            }
            self.run(interval);
        }
        Some(self.world().now() - start)
    }

    /// Runs `f` with mutable access to the protocol of node `i`.
    ///
    /// # Panics
    /// Panics if the node is not running, or is suspended.
    pub fn command<R>(&mut self, i: u32, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        self.check_node(i);
        assert!(!self.world().is_suspended(i), "node {i} is suspended: resume it first");
        self.world().command(i, f)
    }

    /// Returns the protocol of node `i`.
    ///
    /// # Panics
    /// Panics if the node was killed.
    pub fn protocol(&mut self, i: u32) -> &P {
        self.check_node(i);
        let (world, departures) = self.world_and_departures();
        match departures.stopped.get(&i) {
            Some(node) if !world.is_up(i) => node.protocol(),
            _ => world.protocol(i),
        }
    }

    /// Returns the events that the protocol of node `i` has emitted since the last call.
    pub fn protocol_events(&mut self, i: u32) -> Vec<P::Event> {
        self.check_node(i);
        for emitted in self.world().take_events() {
            self.protocol_events[emitted.node as usize].push(emitted.event);
        }
        std::mem::take(&mut self.protocol_events[i as usize])
    }

    /// Returns the underlying simulator, for low-level control. The first call starts the nodes and
    /// their joins.
    pub fn world(&mut self) -> &mut World<P> {
        if let Some(mut make) = self.make.take() {
            let make_node = move |start: bruit_sim::ProcessStart<'_>| {
                let record = Record::new(
                    &name(start.node),
                    start.seed,
                    vec![start.address],
                    Tags::default(),
                );
                let record = Arc::new(record.expect("a short name and one address"));
                let settings = Settings::new(record.id(), start.seed);
                Node::new(
                    settings,
                    make(&mut Local { record, seed: start.seed, restored: start.disk.restored() }),
                    Box::new(NoPeers),
                )
            };
            self.world = Some(World::new(self.n, self.seed, self.links.clone(), make_node));
            for i in 0..self.n {
                self.start(i);
            }
        }
        self.world.as_mut().expect("the world was created above")
    }

    fn check_node(&self, i: u32) {
        assert!(i < self.n, "the cluster has no node {i}: its nodes are 0 to {}", self.n - 1);
    }

    fn world_and_departures(&mut self) -> (&mut World<P>, &mut Departures<P>) {
        self.world();
        (self.world.as_mut().expect("the world was created above"), &mut self.departures)
    }

    /// Starts node `i` and joins it through the first other running node, if possible one that is
    /// not suspended.
    fn start(&mut self, i: u32) {
        let n = self.n;
        let join = self.join;
        let report_seed = self.report_seed;
        self.departures.running.remove(&i);
        self.departures.stopped.remove(&i);
        let world = self.world();
        let seed =
            (0..n).filter(|j| *j != i && world.is_up(*j)).min_by_key(|j| world.is_suspended(*j));
        if let Some(assembly) = &self.assembly {
            assembly.borrow_mut().seeds = seed.into_iter().map(name).collect();
            self.world().disk(i).set_damage_marker(&Stack::KV_DAMAGE_MARKER);
        }
        let world = self.world();
        world.start(i);
        if let Some(seed) = seed {
            let contact = world.contact(i, seed);
            world.command(i, |p, cx| join(p, cx, &[contact]));
            report_seed(world, i, seed);
        }
    }
}

/// Returns whether every running node considers exactly the running nodes alive. A suspended node
/// does not count as running.
pub fn converged(world: &World<Stack>) -> bool {
    let up: Vec<u32> =
        (0..world.len()).filter(|i| world.is_up(*i) && !world.is_suspended(*i)).collect();
    let mut ids: Vec<PeerId> = up.iter().map(|i| bruit_sim::id(*i)).collect();
    ids.sort_unstable();
    up.iter().all(|i| {
        let members = world.protocol(*i).swim().members();
        let mut alive: Vec<PeerId> =
            members.filter(|m| m.status == Status::Alive).map(Member::id).collect();
        alive.sort_unstable();
        alive == ids
    })
}
