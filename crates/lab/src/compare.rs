//! Compares two failure detectors on the same crash: `bruit lab compare`.
//!
//! One simulated cluster runs both detectors at once. SWIM decides membership, while endpoint state exchanges heartbeats and
//! the phi values are sampled. Both therefore see the same crash, links and packet loss. A second cluster with the same seed
//! but without endpoint state is used to attribute the traffic to each detector.

use crate::cluster::{cluster, id, join, with_state};
use bruit_proto::{Change, Peers, Rng};
use bruit_sim::{Links, World};
use bruit_stacks::{CoreConfig, Event, Full, FullEvent};
use bruit_state::{Config, Detector};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

/// The time limit for a join or a detection. Reaching phi 8 takes 18.42 mean heartbeat gaps, each of at most two rounds.
const PATIENCE: Duration = Duration::from_secs(120);
/// The warm-up time, in which each node samples the heartbeat gaps of its peers.
const SETTLE: Duration = Duration::from_secs(30);
/// The length of the idle phase, in which traffic is measured and any declared death is a false positive.
const QUIET: Duration = Duration::from_secs(60);
/// The interval at which phi is sampled. A real node evaluates it once per second.
const LOOK: Duration = Duration::from_millis(100);

/// The parameters of a comparison.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of nodes, at least 3.
    pub nodes: u32,
    /// The number of nodes that crash at once. At least two must survive.
    pub crash: u32,
    /// The packet loss, in parts per million.
    pub loss_ppm: u32,
    /// The seed of all random number generators.
    pub seed: u64,
}

/// The results of one detector.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Row {
    /// Seconds from the crash until the first survivor declared a crashed node dead.
    pub first_s: Option<f64>,
    /// Seconds from the crash until every survivor had declared every crashed node dead.
    pub all_s: Option<f64>,
    /// The number of times that a node declared a live node dead.
    pub false_positives: u32,
    /// Bytes sent per node per second while idle.
    pub bytes_per_node_s: f64,
}

/// The results of both detectors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Compared {
    /// The results of SWIM.
    pub swim: Row,
    /// The results of the phi accrual detector.
    pub phi: Row,
}

/// For one detector, the time at which each node declared each other node dead.
struct Views {
    n: u32,
    dead: Vec<Option<Duration>>,
    false_positives: u32,
}

impl Views {
    fn new(n: u32) -> Views {
        Views { n, dead: vec![None; (n * n) as usize], false_positives: 0 }
    }

    /// Records whether `observer` considers `target` dead. `alive` is the true state of `target`.
    fn see(&mut self, by: u32, of: u32, dead: bool, at: Duration, alive: bool) {
        let view = &mut self.dead[(by * self.n + of) as usize];
        self.false_positives += u32::from(alive && dead && view.is_none());
        *view = if dead { view.or(Some(at)) } else { None };
    }

    /// Returns the detection time for each pair of a survivor (the hosts below `survivors`) and a crashed node.
    fn found(&self, survivors: u32) -> impl Iterator<Item = Option<Duration>> {
        let pairs = (0..survivors).flat_map(move |by| (survivors..self.n).map(move |of| by * self.n + of));
        pairs.map(|i| self.dead[i as usize])
    }

    fn row(&self, survivors: u32, crash: Duration, bytes_per_node_s: f64) -> Row {
        let since = |at: Duration| at.saturating_sub(crash).as_secs_f64();
        let all: Option<Vec<f64>> = self.found(survivors).map(|at| at.map(since)).collect();
        Row {
            first_s: self.found(survivors).flatten().map(since).reduce(f64::min),
            all_s: all.and_then(|all| all.into_iter().reduce(f64::max)),
            false_positives: self.false_positives,
            bytes_per_node_s,
        }
    }
}

/// A running comparison. The hosts with the highest numbers are the ones that crash.
struct Watch {
    world: World<Full>,
    options: Options,
    threshold: f64,
    crashed: bool,
    swim: Views,
    phi: Views,
}

impl Watch {
    fn survivors(&self) -> u32 {
        self.options.nodes - self.options.crash
    }

    /// Runs for `span`, or until both detectors have reported every crash at every survivor.
    fn pass(&mut self, span: Duration) {
        let end = self.world.now() + span;
        while self.world.now() < end && !(self.crashed && self.all_found()) {
            self.world.run(LOOK);
            self.look();
        }
    }

    fn all_found(&self) -> bool {
        let survivors = self.survivors();
        self.swim.found(survivors).chain(self.phi.found(survivors)).all(|at| at.is_some())
    }

    fn look(&mut self) {
        let (n, crashed, survivors) = (self.options.nodes, self.crashed, self.survivors());
        let alive = |of: u32| !crashed || of < survivors;
        for told in self.world.told() {
            let FullEvent::Core(Event::Member { peer, change }) = told.event else { continue };
            let of = (0..n).find(|i| id(*i) == peer).expect("the peer is a simulated node");
            match change {
                Change::Down => self.swim.see(told.node, of, true, told.at, alive(of)),
                Change::Up => self.swim.see(told.node, of, false, told.at, alive(of)),
                Change::Left | Change::Changed | Change::Suspected => {}
            }
        }
        let at = self.world.now();
        for by in (0..n).filter(|by| alive(*by)) {
            let threshold = self.threshold;
            let convicts: Vec<bool> = self.world.entry(by, |node, now| {
                let phi = |of| node.protocol().state().and_then(|state| state.phi(id(of), now.mono));
                (0..n).map(|of| phi(of).is_some_and(|phi| phi > threshold)).collect()
            });
            for (of, dead) in (0..n).zip(convicts).filter(|(of, _)| *of != by) {
                self.phi.see(by, of, dead, at, alive(of));
            }
        }
    }
}

/// Starts and joins all nodes, waits for membership to converge, and runs the warm-up.
fn form(world: &mut World<Full>, seed: u64) -> Option<()> {
    let (n, mut dice) = (world.len(), Rng::seeded(seed));
    for i in 0..n {
        world.start(i);
        world.run(dice.between(Duration::ZERO, Duration::from_secs(2) / n));
    }
    (1..n).for_each(|i| join(world, i, &[0]));
    world.run_until(PATIENCE, |w| (0..n).all(|i| w.protocol(i).swim().len() == n - 1))?;
    world.run(SETTLE);
    world.told();
    Some(())
}

/// Returns the bytes sent per node per second in the idle phase. `before` is the byte count at its start.
fn rate(world: &World<Full>, before: u64) -> f64 {
    (world.total_traffic().bytes() - before) as f64 / f64::from(world.len()) / QUIET.as_secs_f64()
}

/// Runs both detectors on one crash. Returns `None` if the cluster did not form.
///
/// # Panics
/// Panics if fewer than two nodes would survive.
pub fn run(options: Options) -> Option<Compared> {
    let Options { nodes, crash, loss_ppm, seed } = options;
    assert!(crash + 2 <= nodes, "at least two nodes must survive");
    let links = Links { loss_ppm, ..Links::default() };
    let mut bare = cluster(nodes, seed, links.clone(), CoreConfig::default(), None);
    form(&mut bare, seed)?;
    let before = bare.total_traffic().bytes();
    bare.run(QUIET);
    let bare = rate(&bare, before);
    let config = Config { detector: Detector::Both, trace: false, ..Config::phi() };
    let threshold = config.threshold;
    let mut world = with_state(nodes, seed, links, CoreConfig::default(), Arc::new(config));
    form(&mut world, seed)?;
    let before = world.total_traffic().bytes();
    let (swim, phi) = (Views::new(nodes), Views::new(nodes));
    let mut watch = Watch { world, options, threshold, crashed: false, swim, phi };
    watch.pass(QUIET);
    let both = rate(&watch.world, before);
    let crash = watch.world.now();
    (watch.survivors()..nodes).for_each(|i| watch.world.kill(i));
    watch.crashed = true;
    watch.pass(PATIENCE);
    let row = |views: &Views, bytes| views.row(watch.survivors(), crash, bytes);
    Some(Compared { swim: row(&watch.swim, bare), phi: row(&watch.phi, both - bare) })
}
