//! Compares two failure detectors on the same crash: `bruit lab compare`.
//!
//! One simulated cluster runs both detectors at once. SWIM decides membership, while endpoint state
//! exchanges heartbeats and the phi values are sampled. Both therefore see the same crash, links
//! and packet loss. A second cluster with the same seed but without endpoint state is used to
//! attribute the traffic to each detector.

use crate::nodes::{hosts, node};
use bruit_cluster::{Cluster, id};
use bruit_proto::{Change, Peers, Rng};
use bruit_sim::Links;
use bruit_stacks::Event;
use bruit_state::{Config, Detector};
use serde::Serialize;
use std::sync::Arc;
use std::time::Duration;

/// The time limit for a join or a detection. Reaching phi 8 takes 18.42 mean heartbeat gaps, each
/// of at most two rounds.
const TIMEOUT: Duration = Duration::from_secs(120);
/// The warm-up time, in which each node samples the heartbeat gaps of its peers.
const WARM_UP: Duration = Duration::from_secs(30);
/// The length of the idle phase, in which traffic is measured and any declared death is a false
/// positive.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// The interval at which phi is sampled. A real node evaluates it once per second.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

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
struct Detections {
    n: u32,
    dead: Vec<Option<Duration>>,
    false_positives: u32,
}

impl Detections {
    fn new(n: u32) -> Detections {
        Detections { n, dead: vec![None; (n * n) as usize], false_positives: 0 }
    }

    /// Records whether `observer` considers `target` dead. `alive` is the true state of `target`.
    fn record(&mut self, observer: u32, target: u32, dead: bool, at: Duration, alive: bool) {
        let view = &mut self.dead[(observer * self.n + target) as usize];
        self.false_positives += u32::from(alive && dead && view.is_none());
        *view = if dead { view.or(Some(at)) } else { None };
    }

    /// Returns the detection time for each pair of a survivor (the hosts below `survivors`) and a
    /// crashed node.
    fn detection_times(&self, survivors: u32) -> impl Iterator<Item = Option<Duration>> {
        let pairs = (0..survivors).flat_map(move |observer| {
            (survivors..self.n).map(move |target| observer * self.n + target)
        });
        pairs.map(|i| self.dead[i as usize])
    }

    fn row(&self, survivors: u32, crash: Duration, bytes_per_node_s: f64) -> Row {
        let since = |at: Duration| at.saturating_sub(crash).as_secs_f64();
        let all: Option<Vec<f64>> =
            self.detection_times(survivors).map(|at| at.map(since)).collect();
        Row {
            first_s: self.detection_times(survivors).flatten().map(since).reduce(f64::min),
            all_s: all.and_then(|all| all.into_iter().reduce(f64::max)),
            false_positives: self.false_positives,
            bytes_per_node_s,
        }
    }
}

/// A running comparison. The hosts with the highest numbers are the ones that crash.
struct Comparison {
    cluster: Cluster,
    options: Options,
    threshold: f64,
    crashed: bool,
    swim: Detections,
    phi: Detections,
}

impl Comparison {
    fn survivors(&self) -> u32 {
        self.options.nodes - self.options.crash
    }

    /// Runs for `span`, or until both detectors have reported every crash at every survivor.
    fn run_for(&mut self, span: Duration) {
        let end = self.cluster.now() + span;
        while self.cluster.now() < end && !(self.crashed && self.all_detected()) {
            self.cluster.run(SAMPLE_INTERVAL);
            self.sample();
        }
    }

    fn all_detected(&self) -> bool {
        let survivors = self.survivors();
        self.swim
            .detection_times(survivors)
            .chain(self.phi.detection_times(survivors))
            .all(|at| at.is_some())
    }

    fn sample(&mut self) {
        let n = self.options.nodes;
        let crashed = self.crashed;
        let survivors = self.survivors();
        let alive = |target: u32| !crashed || target < survivors;
        for emitted in self.cluster.take_events() {
            let Event::Member { peer, change } = emitted.event else { continue };
            let target = (0..n).find(|i| id(*i) == peer).expect("the peer is a simulated node");
            match change {
                Change::Down => {
                    self.swim.record(emitted.node, target, true, emitted.at, alive(target))
                }
                Change::Up => {
                    self.swim.record(emitted.node, target, false, emitted.at, alive(target))
                }
                Change::Left | Change::Changed | Change::Suspected => {}
            }
        }
        let at = self.cluster.now();
        for observer in (0..n).filter(|observer| alive(*observer)) {
            let threshold = self.threshold;
            let suspected: Vec<bool> = self.cluster.entry(observer, |node, now| {
                let phi = |target| {
                    node.protocol().state().and_then(|state| state.phi(id(target), now.mono))
                };
                (0..n).map(|target| phi(target).is_some_and(|phi| phi > threshold)).collect()
            });
            for (target, dead) in (0..n).zip(suspected).filter(|(target, _)| *target != observer) {
                self.phi.record(observer, target, dead, at, alive(target));
            }
        }
    }
}

/// Starts and joins all nodes, waits for membership to converge, and runs the warm-up.
fn form(cluster: &mut Cluster, seed: u64) -> Option<()> {
    let n = cluster.len();
    let mut rng = Rng::seeded(seed);
    for i in 0..n {
        cluster.spawn(i, false);
        cluster.run(rng.between(Duration::ZERO, Duration::from_secs(2) / n));
    }
    for i in 1..n {
        cluster.join(i, &[0]);
    }
    cluster.run_until(TIMEOUT, |w| (0..n).all(|i| w.protocol(i).swim().len() == n - 1))?;
    cluster.run(WARM_UP);
    cluster.take_events();
    Some(())
}

/// Returns the bytes sent per node per second in the idle phase. `before` is the byte count at its
/// start.
fn rate(cluster: &Cluster, before: u64) -> f64 {
    (cluster.total_traffic().bytes() - before) as f64
        / f64::from(cluster.len())
        / IDLE_TIME.as_secs_f64()
}

/// Runs both detectors on one crash. Returns `None` if the cluster did not form.
///
/// # Panics
/// Panics if fewer than two nodes would survive.
pub fn run(options: Options) -> Option<Compared> {
    let Options { nodes, crash, loss_ppm, seed } = options;
    assert!(crash + 2 <= nodes, "at least two nodes must survive");
    let links = Links { loss_ppm, ..Links::default() };
    let mut baseline = hosts(nodes, seed).links(links.clone()).build();
    form(&mut baseline, seed)?;
    let before = baseline.total_traffic().bytes();
    baseline.run(IDLE_TIME);
    let baseline = rate(&baseline, before);
    let config = Config { detector: Detector::Both, trace: false, ..Config::phi() };
    let threshold = config.threshold;
    let config = Arc::new(config);
    let with_phi = move |process| node(&process, Some(Arc::clone(&config)));
    let mut cluster = hosts(nodes, seed).links(links).nodes(with_phi).build();
    form(&mut cluster, seed)?;
    let before = cluster.total_traffic().bytes();
    let swim = Detections::new(nodes);
    let phi = Detections::new(nodes);
    let mut comparison = Comparison { cluster, options, threshold, crashed: false, swim, phi };
    comparison.run_for(IDLE_TIME);
    let both = rate(&comparison.cluster, before);
    let crash = comparison.cluster.now();
    for i in comparison.survivors()..nodes {
        comparison.cluster.kill(i);
    }
    comparison.crashed = true;
    comparison.run_for(TIMEOUT);
    let row = |detections: &Detections, bytes| detections.row(comparison.survivors(), crash, bytes);
    Some(Compared {
        swim: row(&comparison.swim, baseline),
        phi: row(&comparison.phi, both - baseline),
    })
}
