//! Measures the traffic and latency of endpoint state when SWIM detects failures:
//! `bruit bench state --virtual --detector swim`.
//!
//! The benchmark compares full-stack nodes with and without endpoint state.

use super::state::{Figures, Options as StateOptions, Setting, Trial};
use super::trial::{Bench, milliseconds};
use super::{Options, Spread, run_trials};
use crate::cluster::id;
use bruit_state::{Config, Round};
use std::sync::Arc;
use std::time::Duration;

/// The time limit for a value to reach all nodes.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The time after the join before the cluster is considered idle.
const SETTLE_TIME: Duration = Duration::from_secs(10);
const IDLE_TIME: Duration = Duration::from_secs(30);
/// The number of values set in each cluster, one at a time.
const VALUES: u32 = 9;

/// The number of steps per trial in addition to one per setting: the baseline cluster without
/// endpoint state.
pub const STEPS: u64 = 1;

/// Measures the default settings and each exchange-only setting. Calls `progress` at the start of
/// each [step](STEPS).
pub fn measure(options: &StateOptions, progress: &(dyn Fn(&'static str) + Sync)) -> Figures {
    let run = |config: Option<Arc<Config>>, step: &'static str| {
        let bench = Options { nodes: options.nodes, state: config, ..Options::default() };
        run_trials(options.seed, options.trials, options.threads, |seed| {
            progress(step);
            trial(&bench, seed)
        })
    };
    let without = run(None, "without");
    let default = Config { trace: false, ..Config::default() };
    let round = |live: &u32| Round { live: *live, ..default.round };
    let exchange_only = options.alone.iter().map(|live| Config {
        spread: false,
        round: round(live),
        ..default.clone()
    });
    let settings = [default.clone()].into_iter().chain(exchange_only).map(|config| {
        let observed = run(
            Some(Arc::new(config.clone())),
            if config.spread { "with" } else { "exchange only" },
        );
        let added = observed
            .iter()
            .zip(&without)
            .map(|(with, without)| with.idle_bytes_per_node_s - without.idle_bytes_per_node_s);
        Setting {
            idle_added_bytes_per_node_s: Some(Spread::of(added)),
            ..Setting::of(&config, &observed)
        }
    });
    Figures { nodes: options.nodes, trials: options.trials, settings: settings.collect() }
}

fn trial(options: &Options, seed: u64) -> Trial {
    let mut bench = Bench::new(options, seed);
    let joined = bench.form();
    bench.run_for(SETTLE_TIME);
    let cost = bench.traffic_during(IDLE_TIME);
    let node_seconds = f64::from(options.nodes) * IDLE_TIME.as_secs_f64();
    let values = if options.state.is_some() { VALUES } else { 0 };
    let set_all_ms = (0..values).map(|i| value(&mut bench, &i.to_string())).collect();
    Trial {
        join_all_ms: milliseconds(joined),
        idle_bytes_per_node_s: cost.bytes() as f64 / node_seconds,
        idle_packets_per_node_s: cost.packets as f64 / node_seconds,
        largest_packet: bench.world.total_traffic().largest as f64,
        set_all_ms,
    }
}

/// Sets a value at a random time within a round. Returns the milliseconds until all nodes have it.
fn value(bench: &mut Bench, value: &str) -> f64 {
    let wait = bench.rng.between(Duration::ZERO, Config::default().every);
    bench.run_for(wait);
    let writer = bench.rng.below(bench.nodes);
    let set = bench
        .world
        .command(writer, |stack, cx| stack.in_state(cx, |state, cx| state.set(cx, "bench", value)));
    set.expect("endpoint state is enabled").expect("the value is within the size limit");
    let has_value = |bench: &Bench, i| {
        let state = bench.world.protocol(i).state();
        state
            .and_then(|state| state.get(id(writer), "bench"))
            .is_some_and(|observed| &*observed.value == value)
    };
    milliseconds(bench.until(TIMEOUT, |bench| (0..bench.nodes).all(|i| has_value(bench, i))))
}
