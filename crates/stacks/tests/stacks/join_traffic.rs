//! The traffic that endpoint state and the history cause when nodes join, measured on encrypted
//! nodes in the simulator.

use crate::effort;
use bruit_cluster::{Cluster, Process, id, lossy_udp};
use bruit_proto::{Duration, Peers, Tags};
use bruit_sim::Links;
use bruit_stacks::Event;
use bruit_stacks::Stack;
use bruit_stacks::history::{self, Operation};
use bruit_stacks::parts::AggregatePart;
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
    /// An agent.
    Agent,
}

fn node(mut process: Process, level: Level) -> Stack {
    process.lifecycle.records_join &= level >= Level::History;
    match level {
        Level::Membership => process.library(|_| {}),
        Level::State | Level::History => process.library(|parts| {
            parts.state = Some(Arc::default());
            parts.aggregate = Some(AggregatePart::new(&process.record(), Arc::default()));
        }),
        Level::Agent => process.agent(|_| {}),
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

/// A cluster whose hosts run these levels.
struct Joins {
    cluster: Cluster,
    levels: Vec<Level>,
}

impl Joins {
    fn new(levels: Vec<Level>, seed: u64, links: Links) -> Joins {
        let of = levels.clone();
        let hosts = Cluster::builder(levels.len() as u32).seed(seed).links(links);
        let cluster = hosts.nodes(move |process| {
            let level = of[process.host as usize];
            node(process, level)
        });
        Joins { cluster: cluster.build(), levels }
    }

    fn running(&self, least: Level) -> impl Iterator<Item = u32> {
        (0..self.cluster.len())
            .filter(move |i| self.cluster.is_up(*i) && self.levels[*i as usize] >= least)
    }

    fn step(&mut self) {
        self.cluster.run(STEP);
        self.cluster.take_events();
    }

    fn has_members(&self) -> bool {
        let n = self.running(Level::Membership).count() as u32;
        self.running(Level::Membership).all(|i| self.cluster.protocol(i).swim().len() == n - 1)
    }

    fn has_announcements(&self) -> bool {
        let endpoint = |i, of| {
            self.cluster
                .protocol(i)
                .state()
                .and_then(|state| state.endpoint(id(of)))
                .map(|it| it.digest(id(of)))
        };
        self.running(Level::State)
            .all(|i| self.running(Level::State).all(|of| endpoint(i, of) == endpoint(of, of)))
    }

    fn has_history(&self) -> bool {
        let digest = |i| self.cluster.protocol(i).history().log().digest();
        let is_stored = |i| self.cluster.protocol(i).history().is_quiet();
        let recording = self.running(Level::History).filter(|i| *i != 0);
        let has_all_joins = self.cluster.protocol(0).history().log().len() >= recording.count();
        has_all_joins
            && self.running(Level::Membership).all(|i| is_stored(i) && digest(i) == digest(0))
    }

    /// Starts the given nodes at once, and runs until the cluster is idle.
    fn join(&mut self, nodes: std::ops::Range<u32>) -> Cost {
        let before = self.cluster.total_traffic();
        self.cluster.start_all(nodes, 0);
        let (start, mut times) = (self.cluster.now(), [None; 3]);
        while self.cluster.now() < start + WINDOW {
            self.step();
            for (time, is_done) in times.iter_mut().zip([
                Self::has_members,
                Self::has_announcements,
                Self::has_history,
            ]) {
                if time.is_none() && is_done(self) {
                    *time = Some(self.cluster.now() - start);
                }
            }
        }
        let busy = self.cluster.total_traffic();
        let idle = self.cluster.traffic_in(WINDOW).bytes();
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
    let mut joins = Joins::new(vec![level; n as usize + 1], seed, links);
    [joins.join(0..n), joins.join(n..n + 1)]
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
    let mut joins =
        Joins::new(vec![Level::Agent; (members + joiners) as usize], 1, Links::default());
    joins.cluster.start_all(0..members, 0);
    joins.cluster.run(2 * WINDOW);
    let before = joins.cluster.total_traffic();
    for i in members..members + joiners {
        joins.cluster.start(i);
        joins.cluster.run(6 * STEP);
    }
    // A changed record travels like a refutation, which must not wait for the joins.
    let tags = Tags::from_iter([("role", "web")]);
    joins.cluster.command(7, |stack, cx| stack.set_tags(cx, tags)).unwrap();
    joins.cluster.run(20 * STEP);
    for i in 0..members {
        assert_eq!(joins.cluster.protocol(i).swim().member(id(7)).unwrap().incarnation, 1, "{i}");
    }
    joins.cluster.run(Duration::from_secs(3));
    assert!(joins.has_members() && joins.has_announcements() && joins.has_history());
    let packets = (joins.cluster.total_traffic().packets - before.packets) / u64::from(members);
    assert!(packets < 100, "{packets} packets for each member");
}

/// Their parents learn of them late. If they gave up and pushed their state, each member would
/// send a packet for each.
#[test]
#[ignore = "a long campaign"]
fn simultaneous_joiners_of_a_large_cluster_wait_for_the_tree() {
    let members = 600;
    let mut joins = Joins::new(vec![Level::Agent; members as usize + 50], 1, Links::default());
    joins.cluster.start_all(0..members, 0);
    joins.cluster.run(WINDOW);
    let before = joins.cluster.total_traffic();
    joins.cluster.start_all(members..members + 50, 0);
    joins.cluster.run(Duration::from_secs(5));
    assert!(joins.has_members() && joins.has_announcements());
    let packets = (joins.cluster.total_traffic().packets - before.packets) / u64::from(members);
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
        let mut joins = Joins::new(levels, n.into(), Links::default());
        joins.join(0..n);
        let cost = joins.join(n..n + 1);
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
    let mut joins = Joins::new(vec![Level::State; 40], 1, Links::default());
    joins.join(0..30);
    for i in 0..30 {
        joins.cluster.kill(i);
        joins.cluster.start_with(i, [u32::from(i == 0)]);
        let took = (1..=500).find(|_| {
            joins.step();
            joins.has_members() && joins.has_announcements()
        });
        assert!(
            took.is_some_and(|steps| STEP * steps < Duration::from_secs(1)),
            "node {i}: {took:?} steps"
        );
        joins.cluster.run(Duration::from_millis(600));
    }
    (1..=10).for_each(|i| joins.cluster.kill(i));
    joins.cluster.run(WINDOW);
    for i in 30..40 {
        let cost = joins.join(i..i + 1);
        assert!(cost.announced < cost.members + Duration::from_millis(100), "node {i}: {cost:?}");
    }
}

/// A node that leaves waits for this confirmation. The peer of its session may already have the
/// entry from the push.
#[test]
fn pushed_entry_is_confirmed_as_replicated() {
    let mut joins = Joins::new(vec![Level::History; 3], 1, Links::default());
    joins.join(0..3);
    for (i, operation) in
        (0..3).cycle().zip([Operation::Leave; 12].into_iter().chain([Operation::Join; 3]))
    {
        let entry = joins
            .cluster
            .command(i, |stack, cx| stack.append(cx, operation, "node", "ops"))
            .unwrap();
        joins.cluster.run(Duration::from_millis(if operation == Operation::Join {
            450
        } else {
            150
        }));
        let events = joins.cluster.take_events();
        assert!(
            events.iter().any(|it| it.event == Event::History(history::Event::Shared(entry))),
            "{operation} on node {i}"
        );
        joins.cluster.run(Duration::from_secs(1));
        assert!(joins.has_history());
    }
}

#[test]
fn joiner_receives_states_that_exceed_a_packet() {
    let mut joins = Joins::new(vec![Level::State; 25], 1, Links::default());
    joins.join(0..24);
    for (i, k) in (0..3).flat_map(|i| (0..20).map(move |k| (i, k))) {
        let value = "x".repeat(500);
        joins.cluster.set_state(i, &format!("key-{k}"), &value);
        joins.step();
    }
    joins.cluster.run(WINDOW);
    let cost = joins.join(24..25);
    assert!(
        cost.announced < Duration::from_millis(300) && cost.bytes < 2 * (3 * 20 * 500),
        "{cost:?}"
    );
    assert_eq!(joins.cluster.state(24).endpoint(id(0)), joins.cluster.state(0).endpoint(id(0)));
}
