//! Measures the traffic and latency of endpoint state with heartbeats:
//! `bruit bench state --virtual`.
//!
//! Only the state protocol runs ([`Solo`]). The generations of the nodes are spread randomly over
//! one day. The nodes have just started, so their versions encode in two bytes; after two days they
//! would take three.

use super::trial::milliseconds;
use super::{Spread, run_trials};
use bruit_proto::{PeerId, Restored, Rng};
use bruit_sim::Solo;
use bruit_state::{Config, Round, State};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;

/// The time limit for a join, or for a value to reach all nodes.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The time after the join before the cluster is considered idle.
const SETTLE_TIME: Duration = Duration::from_secs(5);
const IDLE_TIME: Duration = Duration::from_secs(10);
/// The intervals at which views are polled: during the join, and while a value spreads.
const JOIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
const VALUE_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// The lowest generation, in seconds since the Unix epoch. Each node adds a random offset of up to
/// a day.
pub(crate) const BASE_GENERATION: u64 = 1_900_000_000;
const DAY: u32 = 24 * 3600;

/// The parameters of the endpoint state benchmark.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of nodes, at least 2.
    pub nodes: u32,
    /// The number of trials. Each uses a different seed.
    pub trials: u32,
    /// The seed of the first trial.
    pub seed: u64,
    /// The number of trials to run in parallel.
    pub threads: usize,
    /// The exchange-only settings to measure in addition to the default, each given as the number
    /// of live peers per round.
    pub alone: Vec<u32>,
}

impl Default for Options {
    fn default() -> Self {
        Options { nodes: 64, trials: 1, seed: 1, threads: 1, alone: vec![1, 2, 3] }
    }
}

/// The measurements of one cluster.
pub(super) struct Trial {
    pub(super) join_all_ms: f64,
    pub(super) idle_bytes_per_node_s: f64,
    pub(super) idle_packets_per_node_s: f64,
    /// One time for each value that was set.
    pub(super) set_all_ms: Vec<f64>,
    pub(super) largest_packet: f64,
}

/// The results for one setting, over all trials.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Setting {
    /// The number of live peers contacted per round.
    pub live: u32,
    /// Whether changes are also pushed immediately, in addition to the periodic exchange.
    pub spread: bool,
    /// The time from the start until every node considers all nodes alive, in milliseconds.
    pub join_all_ms: Spread,
    /// Bytes sent per node per second while idle.
    pub idle_bytes_per_node_s: Spread,
    /// Datagrams sent per node per second while idle.
    pub idle_packets_per_node_s: Spread,
    /// The part of the idle bytes that endpoint state adds to membership, events and history.
    /// Measured only with full-stack nodes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub idle_added_bytes_per_node_s: Option<Spread>,
    /// The time from setting a value until all nodes have it, in milliseconds.
    pub set_all_ms: Spread,
    /// The largest datagram since the start, in bytes.
    pub largest_packet: Spread,
}

impl Setting {
    pub(super) fn of(config: &Config, trials: &[Trial]) -> Setting {
        let summarise = |metric: fn(&Trial) -> f64| Spread::of(trials.iter().map(metric));
        Setting {
            live: config.round.live,
            spread: config.spread,
            join_all_ms: summarise(|trial| trial.join_all_ms),
            idle_bytes_per_node_s: summarise(|trial| trial.idle_bytes_per_node_s),
            idle_packets_per_node_s: summarise(|trial| trial.idle_packets_per_node_s),
            idle_added_bytes_per_node_s: None,
            set_all_ms: Spread::of(
                trials.iter().flat_map(|trial| trial.set_all_ms.iter().copied()),
            ),
            largest_packet: summarise(|trial| trial.largest_packet),
        }
    }
}

/// The results of `bruit bench state`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    /// The number of nodes.
    pub nodes: u32,
    /// The number of trials.
    pub trials: u32,
    /// The results for each setting, starting with the default.
    pub settings: Vec<Setting>,
}

/// The number of steps per trial that [`measure`] reports to its `progress` callback.
pub const STEPS: u64 = 4;

/// Measures all settings. Calls `progress` at the start of each [step](STEPS), from the thread that
/// runs the trial.
pub fn measure(options: &Options, progress: &(dyn Fn(&'static str) + Sync)) -> Figures {
    let default = Config::phi();
    let exchange_only = |live: &u32| Config {
        spread: false,
        round: Round { live: *live, ..Round::CASSANDRA },
        ..Config::phi()
    };
    let configs = [default].into_iter().chain(options.alone.iter().map(exchange_only));
    let settings = configs.map(|config| setting(options, config, progress)).collect();
    Figures { nodes: options.nodes, trials: options.trials, settings }
}

fn setting(options: &Options, config: Config, progress: &(dyn Fn(&'static str) + Sync)) -> Setting {
    let config = Arc::new(Config { trace: false, ..config });
    let trials = run_trials(options.seed, options.trials, options.threads, |seed| {
        trial(options.nodes, seed, &config, progress)
    });
    Setting::of(&config, &trials)
}

fn trial(
    nodes: u32,
    seed: u64,
    config: &Arc<Config>,
    progress: &(dyn Fn(&'static str) + Sync),
) -> Trial {
    progress("join");
    let mut rng = Rng::seeded(seed);
    let hosts = (0..nodes)
        .map(|i| node(id(i), config, BASE_GENERATION + u64::from(rng.below(DAY))))
        .collect();
    let mut solo = Solo::new(seed, hosts);
    solo.measure_bytes();
    let joined = until(&mut solo, JOIN_POLL_INTERVAL, |solo| {
        solo.protocols().all(|state| sees_all_alive(state, nodes))
    });
    progress("settle");
    solo.run(SETTLE_TIME);
    progress("idle");
    let before = solo.sent_traffic();
    solo.run(IDLE_TIME);
    let after = solo.sent_traffic();
    let node_seconds = f64::from(nodes) * IDLE_TIME.as_secs_f64();
    progress("value");
    // Write at a random time within a round.
    solo.run(rng.between(Duration::ZERO, config.every));
    let writer = rng.below(nodes);
    solo.command(writer, |state, cx| state.set(cx, "bench", "1"))
        .expect("the value is within the size limit");
    let set = until(&mut solo, VALUE_POLL_INTERVAL, |solo| {
        solo.protocols().all(|state| state.get(id(writer), "bench").is_some())
    });
    Trial {
        join_all_ms: milliseconds(joined),
        idle_bytes_per_node_s: (after.bytes - before.bytes) as f64 / node_seconds,
        idle_packets_per_node_s: (after.packets - before.packets) as f64 / node_seconds,
        set_all_ms: vec![milliseconds(set)],
        largest_packet: solo.sent_traffic().largest as f64,
    }
}

pub(crate) fn id(i: u32) -> PeerId {
    PeerId(u64::from(i) + 1)
}

/// Creates a node that will start with `generation`, by restoring the preceding one. Node 0 is its
/// seed.
pub(crate) fn node(me: PeerId, config: &Arc<Config>, generation: u64) -> State {
    let row = (b"generation".to_vec(), (generation - 1).to_be_bytes().to_vec());
    let mut state = State::new(me, config.clone())
        .with_persistence(&Restored::new([row].into_iter().collect()));
    state.set_seeds(&[id(0)]);
    state
}

pub(crate) fn sees_all_alive(state: &State, nodes: u32) -> bool {
    state.is_running()
        && state.nodes().count() == nodes as usize
        && (0..nodes).all(|i| state.is_alive(id(i)))
}

/// Runs until `condition` is true, polling it every `interval`. Returns the elapsed time, or `None`
/// on timeout.
pub(crate) fn until(
    solo: &mut Solo<State>,
    interval: Duration,
    condition: impl Fn(&Solo<State>) -> bool,
) -> Option<Duration> {
    let mut passed = Duration::ZERO;
    while !condition(solo) {
        if passed >= TIMEOUT {
            return None;
        }
        solo.run(interval);
        passed += interval;
    }
    Some(passed)
}
