//! Compares broadcast over partial views in the simulators of bruit and iroh-gossip, both using
//! HyParView and Plumtree.

use anyhow::Result;
use bruit_lab::overlay::{self, Item, Protocol, Setup};
use clap::Args;
use iroh_gossip::proto::sim::{
    BootstrapMode, LatencyConfig, NetworkConfig, RoundStatsAvg, Simulator, SimulatorConfig,
};
use serde_json::json;
use std::time::Duration;

#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Number of nodes in the cluster.
    #[arg(
        long,
        default_value_t = 1000,
        value_parser = clap::value_parser!(u32).range(10..=100_000)
    )]
    nodes: u32,
    /// Number of items to send in sequence; only the second half is measured, once the tree has
    /// settled.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(2..=1000))]
    items: u32,
    /// Number of runs per implementation, each with a different seed.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
}

/// The range of packet latencies in milliseconds, as in iroh-gossip's own scenarios.
const LATENCY: [u32; 2] = [10, 50];
const FIGURES: [&str; 4] = ["last_node_ms", "payloads_per_node", "most_hops", "missed"];

/// Means per item: the time to reach the last node, the payloads per node, the hops to the last
/// node, and the nodes missed.
type Figures = [f64; 4];

pub(crate) fn run(options: &Options) -> Result<()> {
    let mut report = json!({
        "nodes": options.nodes,
        "items": options.items,
        "seeds": options.seeds,
        "latency_ms": LATENCY,
    });
    eprintln!("{:<28}{}", "", FIGURES.map(|name| format!("{name:>20}")).concat());
    for (senders, one) in [("one_sender", true), ("many_senders", false)] {
        for (name, trial) in
            [("bruit", ours as fn(&Options, u64, bool) -> Figures), ("iroh_gossip", theirs)]
        {
            let trials: Vec<Figures> =
                (1..=options.seeds).map(|seed| trial(options, seed, one)).collect();
            let mean: Figures = std::array::from_fn(|i| {
                trials.iter().map(|x| x[i]).sum::<f64>() / trials.len() as f64
            });
            eprintln!(
                "{:<28}{}",
                format!("{name}, {senders}"),
                mean.map(|figure| format!("{figure:>20.3}")).concat()
            );
            report[senders][name] = FIGURES
                .into_iter()
                .zip(mean)
                .map(|(name, figure)| (name.to_owned(), json!(figure)))
                .collect();
        }
    }
    println!("{report:#}");
    Ok(())
}

fn ours(options: &Options, seed: u64, one_sender: bool) -> Figures {
    let latency_us = LATENCY.map(|ms| ms * 1000);
    let protocol = Protocol::Plumtree { passive: 100 };
    let outcome = overlay::run(&Setup {
        one_sender,
        latency_us,
        items: options.items,
        seed,
        ..Setup::new(protocol, options.nodes)
    });
    let items = outcome.settled();
    let mean = |of: fn(&Item) -> f64| items.iter().map(of).sum::<f64>() / items.len() as f64;
    let others = f64::from(options.nodes - 1);
    [
        mean(|item| item.last.as_secs_f64() * 1e3),
        outcome.copies / others,
        mean(|item| f64::from(item.hops)),
        mean(|item| 1.0 - item.reached) * f64::from(options.nodes),
    ]
}

fn theirs(options: &Options, seed: u64, one_sender: bool) -> Figures {
    let config = SimulatorConfig {
        rng_seed: seed,
        peers: options.nodes as usize,
        gossip_round_timeout: Duration::from_secs(5),
    };
    let latency = LatencyConfig::random_ms(LATENCY[0].into(), LATENCY[1].into());
    let mut simulator =
        Simulator::new(config, NetworkConfig { latency, ..NetworkConfig::default() });
    simulator.bootstrap(BootstrapMode::Single);
    let mut from = simulator.random_peer();
    let mut gossip = |simulator: &mut Simulator, item: u32| {
        if !one_sender {
            from = simulator.random_peer();
        }
        simulator.gossip_round(vec![(from, item.to_string().into_bytes().into())]);
    };
    let half = options.items / 2;
    for item in 0..half {
        gossip(&mut simulator, item);
    }
    let before = sums(&simulator.round_stats_average());
    for item in half..options.items {
        gossip(&mut simulator, item);
    }
    let after = sums(&simulator.round_stats_average());
    let counted = f64::from(options.items - half);
    let [last, redundant, hops, missed] = std::array::from_fn(|i| (after[i] - before[i]) / counted);
    [last, 1.0 + redundant, hops, missed]
}

/// Converts the means over all rounds so far, which is what iroh-gossip reports, into sums.
fn sums(average: &RoundStatsAvg) -> Figures {
    let mean = &average.mean;
    [mean.duration.as_secs_f64() * 1e3, mean.rmr.into(), mean.ldh.into(), mean.missed.into()]
        .map(|x: f64| x * average.len as f64)
}
