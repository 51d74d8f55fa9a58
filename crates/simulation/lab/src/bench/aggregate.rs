//! Measures the latency and traffic of aggregate queries: `bruit bench aggregate --virtual`.
//!
//! Measurements that depend on membership use full-stack nodes. Those that need many trials or many
//! nodes run only the aggregation protocol ([`Solo`]).

use super::trial::milliseconds;
use super::{Spread, run_trials};
use crate::cluster::{gauge, join, nodes};
use bruit_aggregate::{Aggregate, Answer, Event, Query};
use bruit_proto::{Duration, PeerId, Record, Rng, Tags, Time, mix};
use bruit_sim::cycles::Complete;
use bruit_sim::{Links, Solo, World};
use bruit_stacks::{CoreConfig, Stack};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

/// The cluster size for most measurements.
pub const NODES: u32 = 1_000;
/// The cluster sizes for which traffic is measured.
pub const SIZES: [u32; 3] = [64, 1_000, 10_000];
/// The packet loss of the lossy trials.
pub const LOSS_PPM: u32 = 200_000;
/// The time limit for a query result, or for a change to reach all nodes.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The interval at which the benchmark polls for a result.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// How long a standing query runs before its traffic and error are measured.
const SETTLE_TIME: Duration = Duration::from_secs(5);
const MEASUREMENT_TIME: Duration = Duration::from_secs(20);
/// The number of nodes replaced in the churn measurement, at a rate of one per second.
const REPLACEMENTS: u32 = 30;
const LOAD: &str = "load";

/// The parameters of the aggregation benchmark.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The number of queries with packet loss. A tenth as many are run without loss.
    pub trials: u32,
    /// The seed of the first trial.
    pub seed: u64,
    /// The number of trials to run in parallel.
    pub threads: usize,
}

/// The results of `bruit bench aggregate --virtual`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    /// The latency of a one-shot query, in milliseconds.
    pub once_ms: Spread,
    /// The latency of a one-shot query with 20% packet loss, in milliseconds.
    pub lossy_ms: Spread,
    /// The number of queries with loss whose result was exact.
    pub exact: u32,
    /// The number of queries with loss.
    pub trials: u32,
    /// For each cluster size, the bytes sent per node per second for one standing query.
    pub kept_bytes_per_node_s: Vec<(u32, f64)>,
    /// The time from a gauge change until all nodes have the new average, in milliseconds.
    pub changed_all_ms: Spread,
    /// The root mean square error of the average at one node while one node per second is replaced,
    /// in percent.
    pub replaced_error: f64,
}

/// Runs the benchmark. Calls `progress` at the start of each [step](STEPS).
pub fn measure(options: &Options, progress: &(dyn Fn(&'static str) + Sync)) -> Figures {
    progress("once");
    let queries = |count, loss_ppm| {
        run_trials(options.seed, count, options.threads, |seed| once(seed, loss_ppm))
    };
    let once = queries((options.trials / 10).max(1), 0);
    progress("loss");
    let lossy = queries(options.trials, LOSS_PPM);
    progress("bytes");
    let kept_bytes_per_node_s = SIZES.map(|nodes| (nodes, kept(nodes, options.seed))).to_vec();
    progress("change");
    let mut world = FullStackCluster::new(options.seed);
    let changed = (0..9).map(|_| milliseconds(world.change())).collect::<Vec<_>>();
    progress("churn");
    let times = |answers: &[(Duration, bool)]| {
        Spread::of(answers.iter().map(|(took, _)| took.as_secs_f64() * 1e3))
    };
    Figures {
        once_ms: times(&once),
        lossy_ms: times(&lossy),
        exact: lossy.iter().filter(|(_, is_exact)| *is_exact).count() as u32,
        trials: lossy.len() as u32,
        kept_bytes_per_node_s,
        changed_all_ms: Spread::of(changed),
        replaced_error: world.replace(),
    }
}

/// The number of steps that [`measure`] reports to its `progress` callback.
pub const STEPS: u64 = 5;

fn query() -> Query {
    Query::of(LOAD).expect("the gauge name is valid")
}

/// Returns a realistic pseudo-random load average: 0 to 8, with two decimals.
fn load(seed: u64) -> f64 {
    (mix(seed) % 800) as f64 / 100.0
}

/// Creates fully connected nodes that each have a load gauge.
fn solo(nodes: u32, seed: u64, loss_ppm: u32) -> Solo<Aggregate, Complete> {
    let record = Record::new("node", 1, vec![([10, 0, 0, 1], 7946).into()], Tags::default());
    let record = Arc::new(record.expect("the record is within the size limits"));
    let config = Arc::default();
    let make = |i: u32| {
        let mut node =
            Aggregate::with_id(PeerId(u64::from(i) + 1), Arc::clone(&record), Arc::clone(&config))
                .expect("the defaults are valid");
        node.set(Time::ZERO, LOAD, load(i.into())).expect("the gauge is valid");
        node
    };
    Solo::with_overlay(seed, Links { loss_ppm, ..Links::default() }, Complete(nodes), 1, make)
}

/// Runs a one-shot query. Returns its latency and whether its result is exact.
pub fn once(seed: u64, loss_ppm: u32) -> (Duration, bool) {
    let mut solo = solo(NODES, seed, loss_ppm);
    let answer = Rc::new(RefCell::new(None));
    let slot = Rc::clone(&answer);
    solo.listen(move |_, _, event| {
        if let Event::Answered(result) = event {
            *slot.borrow_mut() = Some(result);
        }
    });
    let origin = Rng::seeded(seed).below(NODES);
    solo.command(origin, |node, cx| node.query(cx, query(), TIMEOUT))
        .expect("no other query is in flight");
    while answer.borrow().is_none() {
        solo.run(POLL_INTERVAL);
    }
    let Answer { totals, took, .. } = *answer.take().expect("the loop ends only with a result");
    let true_value: f64 = (0..NODES).map(|i| load(i.into())).sum();
    (took, totals.count == NODES && (totals.sum - true_value).abs() < 1e-6)
}

/// Returns the bytes sent per node per second for one standing query.
pub fn kept(nodes: u32, seed: u64) -> f64 {
    let mut solo = solo(nodes, seed, 0);
    solo.command(nodes / 2, |node, cx| node.subscribe(cx, query()))
        .expect("the query is within the limits");
    solo.run(SETTLE_TIME);
    solo.measure_bytes();
    solo.run(MEASUREMENT_TIME);
    solo.sent_traffic().bytes as f64 / f64::from(nodes) / MEASUREMENT_TIME.as_secs_f64()
}

/// Returns the latest average that `host` has received.
fn average_at(world: &World<Stack>, host: u32) -> Option<f64> {
    world.protocol(host).aggregate()?.standing_results().next()?.1.average()
}

/// A cluster of full-stack nodes, with spare hosts for replacements.
struct FullStackCluster {
    world: World<Stack>,
    rng: Rng,
    /// The load of each host, or `None` if the host is not running.
    loads: Vec<Option<f64>>,
}

impl FullStackCluster {
    /// Forms a cluster of the first [`NODES`] hosts and registers a standing query at host 0.
    fn new(seed: u64) -> FullStackCluster {
        let make = nodes(CoreConfig::default(), None, |stack, start| {
            let part = gauge(&stack, LOAD, load(start.node.into()));
            let lifecycle = crate::cluster::seeded_by_first(start.node);
            stack
                .into_agent(lifecycle, &start.disk.restored(), |parts| parts.aggregate = Some(part))
        });
        let mut world = World::new(NODES + REPLACEMENTS, seed, Links::default(), make);
        crate::cluster::form(&mut world, NODES, Duration::from_secs(120))
            .expect("the cluster forms");
        let loads =
            (0..NODES + REPLACEMENTS).map(|i| (i < NODES).then(|| load(i.into()))).collect();
        let mut cluster = FullStackCluster { world, rng: Rng::seeded(seed), loads };
        cluster.with_aggregate(0, |node, cx| {
            node.subscribe(cx, query()).expect("the query is within the limits")
        });
        cluster.world.run(SETTLE_TIME);
        cluster
    }

    fn with_aggregate<T>(
        &mut self,
        host: u32,
        f: impl FnOnce(&mut Aggregate, &mut bruit_proto::Context<'_, Aggregate>) -> T,
    ) -> T {
        self.world
            .command(host, |stack, cx| stack.in_aggregate(cx, f))
            .expect("aggregation is enabled")
    }

    fn true_value(&self) -> f64 {
        let (count, sum) = self
            .loads
            .iter()
            .flatten()
            .fold((0, 0.0), |(count, sum), load| (count + 1, sum + load));
        sum / f64::from(count)
    }

    /// Changes one load at a random time within a second. Returns the time until all nodes have the
    /// new average.
    fn change(&mut self) -> Option<Duration> {
        let wait = self.rng.between(Duration::ZERO, Duration::from_secs(1));
        self.world.run(wait);
        let host = self.rng.below(NODES);
        let load = f64::from(100 + self.rng.below(1_000));
        self.with_aggregate(host, |node, cx| {
            node.set(cx.now, LOAD, load).expect("the gauge is valid")
        });
        self.loads[host as usize] = Some(load);
        let true_value = self.true_value();
        let is_current = |average: f64| (average - true_value).abs() < 1e-9 * true_value;
        self.world.run_until(TIMEOUT, |world| {
            (0..NODES).all(|i| average_at(world, i).is_some_and(is_current))
        })
    }

    /// Replaces one node per second. Returns the root mean square error of the average at host 0,
    /// in percent.
    fn replace(&mut self) -> f64 {
        let mut squares = 0.0;
        for new in NODES..NODES + REPLACEMENTS {
            let victim = loop {
                let host = 1 + self.rng.below(NODES - 1);
                if self.loads[host as usize].take().is_some() {
                    break host;
                }
            };
            self.world.kill(victim);
            self.world.start(new);
            join(&mut self.world, new, &[0]);
            self.loads[new as usize] = Some(load(new.into()));
            self.world.run(Duration::from_secs(1));
            let error =
                average_at(&self.world, 0).map_or(1.0, |average| average / self.true_value() - 1.0);
            squares += error * error;
        }
        100.0 * (squares / f64::from(REPLACEMENTS)).sqrt()
    }
}
