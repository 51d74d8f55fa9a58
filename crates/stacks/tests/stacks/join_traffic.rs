//! The traffic that endpoint state and the history cause when nodes join, measured on encrypted
//! nodes in the simulator.

use crate::cluster::Process;
use crate::cluster::world::{self, Hosts, lossy_udp};
use crate::{effort, service_world};
use bruit_proto::{Duration, Peers, Tags};
use bruit_sim::{Links, World, id, name};
use bruit_stacks::Event;
use bruit_stacks::history::{self, Operation};
use bruit_stacks::{Stack, lifecycle};
use std::sync::Arc;

const STEP: Duration = Duration::from_millis(10);
/// The time after which a cluster is idle again.
const WINDOW: Duration = Duration::from_secs(12);

/// The protocols that a node runs. Each level includes the previous ones.
#[derive(Clone, Copy, Debug, PartialEq, PartialOrd)]
enum Level {
    Membership,
    /// Endpoint state with the announcements of the wire revision and of aggregation.
    State,
    /// The node records its join.
    History,
    /// An agent, which finds its cluster through a seed and records that.
    Agent,
}

fn node(process: &Process, level: Level) -> Stack {
    match level {
        Level::Membership => process.full(),
        Level::Agent => {
            let mut config = lifecycle::Config::default();
            config.has_seeds = process.index != 0;
            config.records_join = config.has_seeds;
            process.agent(config, |_| {})
        }
        Level::State | Level::History => {
            process.stateful().with_aggregate(process.aggregate(Arc::default()), Box::new(drop))
        }
    }
}

/// The cost of a change to the cluster, without idle traffic.
#[derive(Clone, Copy, Debug, Default)]
struct Cost {
    bytes: u64,
    connections: u64,
    /// The time from the last start until all nodes had all members, all announcements and equal
    /// histories, respectively.
    members: Duration,
    announced: Duration,
    recorded: Duration,
}

struct Cluster {
    world: World<Stack>,
    levels: Vec<Level>,
    /// The nodes that record their join.
    recording: Vec<u32>,
}

impl Cluster {
    fn new(levels: Vec<Level>, seed: u64, links: Links) -> Cluster {
        let of = levels.clone();
        let hosts = Hosts::encrypted(levels.len() as u32, seed).links(links);
        let world = hosts.build(move |process| node(&process, of[process.index as usize]));
        Cluster { world, levels, recording: Vec::new() }
    }

    fn running(&self, least: Level) -> impl Iterator<Item = u32> {
        (0..self.world.len())
            .filter(move |i| self.world.is_up(*i) && self.levels[*i as usize] >= least)
    }

    fn start(&mut self, i: u32) {
        if self.levels[i as usize] == Level::Agent {
            service_world::start(&mut self.world, i);
            self.recording.extend((i != 0).then_some(i));
        } else if world::start(&mut self.world, i) && self.levels[i as usize] >= Level::History {
            self.world.command(i, |stack, cx| stack.record_join(cx, name(i).into()));
            self.recording.push(i);
        }
    }

    fn step(&mut self) {
        self.world.run(STEP);
        self.world.take_events();
    }

    fn has_members(&self) -> bool {
        let n = self.running(Level::Membership).count() as u32;
        self.running(Level::Membership).all(|i| self.world.protocol(i).swim().len() == n - 1)
    }

    fn has_announcements(&self) -> bool {
        let endpoint = |i, of| {
            self.world
                .protocol(i)
                .state()
                .and_then(|state| state.endpoint(id(of)))
                .map(|it| it.digest(id(of)))
        };
        self.running(Level::State)
            .all(|i| self.running(Level::State).all(|of| endpoint(i, of) == endpoint(of, of)))
    }

    fn has_history(&self) -> bool {
        let digest = |i| self.world.protocol(i).history().log().digest();
        let is_stored = |i| self.world.protocol(i).history().is_quiet();
        let has_all_joins = self.world.protocol(0).history().log().len() >= self.recording.len();
        has_all_joins
            && self.running(Level::Membership).all(|i| is_stored(i) && digest(i) == digest(0))
    }

    /// Starts the given nodes at once, and runs until the cluster is idle.
    fn join(&mut self, nodes: std::ops::Range<u32>) -> Cost {
        let before = self.world.total_traffic();
        for i in nodes {
            self.start(i);
        }
        let (start, mut times) = (self.world.now(), [None; 3]);
        while self.world.now() < start + WINDOW {
            self.step();
            for (time, is_done) in times.iter_mut().zip([
                Self::has_members,
                Self::has_announcements,
                Self::has_history,
            ]) {
                if time.is_none() && is_done(self) {
                    *time = Some(self.world.now() - start);
                }
            }
        }
        let busy = self.world.total_traffic();
        let idle = world::traffic(&mut self.world, WINDOW).bytes();
        assert!(
            self.has_members() && self.has_announcements() && self.has_history(),
            "the cluster converges"
        );
        let [members, announced, recorded] = times.map(|time| time.unwrap_or(WINDOW));
        let bytes = (busy.bytes() - before.bytes()).saturating_sub(idle);
        Cost { bytes, connections: busy.dials - before.dials, members, announced, recorded }
    }
}

/// Returns the cost of starting `n` nodes at once, and that of one more joiner.
fn measure(level: Level, n: u32, seed: u64, links: Links) -> [Cost; 2] {
    let mut cluster = Cluster::new(vec![level; n as usize + 1], seed, links);
    [cluster.join(0..n), cluster.join(n..n + 1)]
}

/// Returns how many more bytes each change takes with the protocols of `level` than with those of
/// `base`.
fn added_bytes(level: [Cost; 2], base: [Cost; 2]) -> [u64; 2] {
    [0, 1].map(|i| level[i].bytes.saturating_sub(base[i].bytes))
}

#[test]
fn joins_cost_about_one_copy_per_node() {
    let n = 64;
    let [membership, state, history] = [Level::Membership, Level::State, Level::History]
        .map(|level| measure(level, n, 1, Links::default()));
    let n = u64::from(n);
    let [cold, one] = added_bytes(state, membership);
    assert!(
        cold < 80 * n * n && one < 400 * n,
        "endpoint state: {cold} B for a cold start, {one} B for a joiner"
    );
    let [cold, one] = added_bytes(history, state);
    assert!(
        cold < 65 * n * n && one < 250 * n,
        "history: {cold} B for a cold start, {one} B for a joiner"
    );
    // Two of a joiner's connections are the port checks of failure detection.
    assert!(
        history[0].connections < membership[0].connections + 2 * n && history[1].connections <= 5,
        "{history:?}"
    );
    for cost in history {
        assert!(cost.announced < cost.members + Duration::from_millis(300), "{cost:?}");
        assert!(cost.recorded < Duration::from_secs(1), "{cost:?}");
    }
}

#[test]
fn burst_of_joins_is_batched_in_a_large_cluster() {
    let members = 275;
    let joiners = 25;
    let mut cluster =
        Cluster::new(vec![Level::Agent; (members + joiners) as usize], 1, Links::default());
    for i in 0..members {
        cluster.start(i);
    }
    cluster.world.run(2 * WINDOW);
    let before = cluster.world.total_traffic();
    for i in members..members + joiners {
        cluster.start(i);
        cluster.world.run(6 * STEP);
    }
    // A changed record travels like a refutation, which must not wait for the joins.
    let tags = Tags::from_iter([("role", "web")]);
    cluster.world.command(7, |stack, cx| stack.set_tags(cx, tags)).unwrap();
    cluster.world.run(20 * STEP);
    for i in 0..members {
        assert_eq!(cluster.world.protocol(i).swim().member(id(7)).unwrap().incarnation, 1, "{i}");
    }
    cluster.world.run(Duration::from_secs(3));
    assert!(cluster.has_members() && cluster.has_announcements() && cluster.has_history());
    let packets = (cluster.world.total_traffic().packets - before.packets) / u64::from(members);
    assert!(packets < 100, "{packets} packets for each member");
}

/// Their parents learn of them late. If they gave up and pushed their state, each member would
/// send a packet for each.
#[test]
#[ignore = "a long campaign"]
fn simultaneous_joiners_of_a_large_cluster_wait_for_the_tree() {
    let members = 600;
    let mut cluster = Cluster::new(vec![Level::Agent; members as usize + 50], 1, Links::default());
    for i in 0..members {
        cluster.start(i);
    }
    cluster.world.run(WINDOW);
    let before = cluster.world.total_traffic();
    for i in members..cluster.world.len() {
        cluster.start(i);
    }
    cluster.world.run(Duration::from_secs(5));
    assert!(cluster.has_members() && cluster.has_announcements());
    let packets = (cluster.world.total_traffic().packets - before.packets) / u64::from(members);
    assert!(packets < 95, "{packets} packets for each member");
}

#[test]
fn lost_batches_are_repaired() {
    for seed in effort::sample(1..=4) {
        for cost in measure(Level::History, 32, seed, lossy_udp(5)) {
            assert!(
                cost.announced < Duration::from_secs(3) && cost.recorded < WINDOW,
                "seed {seed}: {cost:?}"
            );
        }
    }
}

#[test]
fn announcements_and_history_bypass_members_without_state() {
    for n in 2..10 {
        let mut levels: Vec<Level> =
            (0..n).map(|i| if i % 3 == 0 { Level::Membership } else { Level::History }).collect();
        levels.push(Level::History);
        let mut cluster = Cluster::new(levels, n.into(), Links::default());
        cluster.join(0..n);
        let cost = cluster.join(n..n + 1);
        assert!(
            cost.announced < Duration::from_millis(600) && cost.recorded < Duration::from_secs(1),
            "{n} nodes: {cost:?}"
        );
    }
}

/// Restarts every node, the root and the other parents among them, and then replaces a third of the
/// nodes.
#[test]
fn tree_survives_restarts_and_failures() {
    let mut cluster = Cluster::new(vec![Level::State; 40], 1, Links::default());
    cluster.join(0..30);
    for i in 0..30 {
        cluster.world.kill(i);
        cluster.start(i);
        let took = (1..=500).find(|_| {
            cluster.step();
            cluster.has_members() && cluster.has_announcements()
        });
        assert!(
            took.is_some_and(|steps| STEP * steps < Duration::from_secs(1)),
            "node {i}: {took:?} steps"
        );
        cluster.world.run(Duration::from_millis(600));
    }
    (1..=10).for_each(|i| cluster.world.kill(i));
    cluster.world.run(WINDOW);
    for i in 30..40 {
        let cost = cluster.join(i..i + 1);
        assert!(cost.announced < cost.members + Duration::from_millis(100), "node {i}: {cost:?}");
    }
}

/// A node that leaves waits for this confirmation. The peer of its session may already have the
/// entry from the push.
#[test]
fn pushed_entry_is_confirmed_as_replicated() {
    let mut cluster = Cluster::new(vec![Level::History; 3], 1, Links::default());
    cluster.join(0..3);
    for (i, operation) in
        (0..3).cycle().zip([Operation::Leave; 12].into_iter().chain([Operation::Join; 3]))
    {
        let entry = cluster
            .world
            .command(i, |stack, cx| stack.append(cx, operation, "node", "ops"))
            .unwrap();
        cluster.world.run(Duration::from_millis(if operation == Operation::Join {
            450
        } else {
            150
        }));
        let events = cluster.world.take_events();
        assert!(
            events.iter().any(|it| it.event == Event::History(history::Event::Shared(entry))),
            "{operation} on node {i}"
        );
        cluster.world.run(Duration::from_secs(1));
        assert!(cluster.has_history());
    }
}

#[test]
fn joiner_receives_states_that_exceed_a_packet() {
    let mut cluster = Cluster::new(vec![Level::State; 25], 1, Links::default());
    cluster.join(0..24);
    for (i, k) in (0..3).flat_map(|i| (0..20).map(move |k| (i, k))) {
        let value = "x".repeat(500);
        cluster.world.command(i, |stack, cx| {
            stack.in_state(cx, |state, cx| state.set(cx, &format!("key-{k}"), &value).unwrap())
        });
        cluster.step();
    }
    cluster.world.run(WINDOW);
    let cost = cluster.join(24..25);
    assert!(
        cost.announced < Duration::from_millis(300) && cost.bytes < 2 * (3 * 20 * 500),
        "{cost:?}"
    );
    assert_eq!(
        cluster.world.protocol(24).state().unwrap().endpoint(id(0)),
        cluster.world.protocol(0).state().unwrap().endpoint(id(0))
    );
}
