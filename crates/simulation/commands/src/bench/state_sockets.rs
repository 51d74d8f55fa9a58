//! `bruit bench state` on loopback sockets, with complete nodes in one process.
//!
//! Each node runs SWIM, events, history and endpoint state. With phi, endpoint state runs its own
//! rounds, heartbeats and failure detector ([`Detector::Both`]) among the peers that SWIM provides.
//! All traffic is counted, including SWIM's. The overhead of endpoint state is the difference from
//! an identical cluster without it.

use super::loopback::{Loopback, SETTLE_TIME};
use super::tally::Tally;
use crate::cli::{StateDetector, StateOptions};
use crate::output::progress;
use anyhow::Result;
use bruit::proto::Rng;
use bruit::stacks::state::{Detector, Round};
use bruit::{Node, StateConfig};
use bruit_lab::bench::Spread;
use bruit_lab::bench::state::{Figures, Setting};
use indicatif::ProgressBar;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The timeout for a join or for the propagation of a value.
const TIMEOUT: Duration = Duration::from_secs(60);
const IDLE_DURATION: Duration = Duration::from_secs(20);
/// The number of values that are set in each cluster, one at a time.
const VALUES_PER_TRIAL: u32 = 9;
/// The maximum random delay before each value, so that writes fall at any point of a round.
const MAX_WRITE_DELAY: Duration = Duration::from_secs(1);

/// The samples from all trials of one configuration.
#[derive(Default)]
struct Measured {
    join: Vec<f64>,
    idle: Vec<f64>,
    packets: Vec<f64>,
    values: Vec<f64>,
    largest: Vec<f64>,
}

pub(super) fn measure(options: &StateOptions, alone: &[u32]) -> Result<Figures> {
    let detector = match options.detector {
        StateDetector::Phi => Detector::Both,
        StateDetector::Swim => Detector::Swim,
    };
    let default = StateConfig { detector, trace: false, ..StateConfig::default() };
    let round = |live: &u32| Round { live: *live, ..default.round };
    let alone = alone.iter().map(|live| StateConfig {
        spread: false,
        round: round(live),
        ..default.clone()
    });
    let configs: Vec<StateConfig> = [default.clone()].into_iter().chain(alone).collect();
    let bar = progress((1 + configs.len() as u64) * u64::from(options.trials), "clusters");
    let without = trials(options, None, &bar)?;
    let mut settings = Vec::new();
    for config in &configs {
        let samples = trials(options, Some(config), &bar)?;
        let added = samples.idle.iter().zip(&without.idle).map(|(with, without)| with - without);
        settings.push(Setting {
            live: config.round.live,
            spread: config.spread,
            idle_added_bytes_per_node_s: Some(Spread::of(added)),
            join_all_ms: Spread::of(samples.join),
            idle_bytes_per_node_s: Spread::of(samples.idle),
            idle_packets_per_node_s: Spread::of(samples.packets),
            set_all_ms: Spread::of(samples.values),
            largest_packet: Spread::of(samples.largest),
        });
    }
    Ok(Figures { nodes: options.nodes, trials: options.trials, settings })
}

fn trials(
    options: &StateOptions,
    config: Option<&StateConfig>,
    bar: &ProgressBar,
) -> Result<Measured> {
    let mut samples = Measured::default();
    for i in 0..options.trials {
        // A new runtime ensures that no task of the previous trial survives.
        let rng = Rng::seeded(options.seed + u64::from(i));
        crate::runtime()?.block_on(trial(options.nodes, config, rng, &mut samples))?;
        bar.inc(1);
    }
    Ok(samples)
}

async fn trial(
    n: u32,
    config: Option<&StateConfig>,
    mut rng: Rng,
    samples: &mut Measured,
) -> Result<()> {
    let cluster = Loopback::start(n, &mut rng, |node| match config {
        Some(config) => node.state(config.clone()),
        None => node,
    });
    let cluster = cluster.await?;
    samples.join.push(cluster.join(TIMEOUT).await);
    sleep(SETTLE_TIME).await;
    let idle = cluster.idle(IDLE_DURATION).await;
    samples.idle.push(idle.bytes / idle.node_seconds);
    samples.packets.push(idle.packets / idle.node_seconds);
    if config.is_some() {
        for i in 0..VALUES_PER_TRIAL {
            sleep(rng.between(Duration::ZERO, MAX_WRITE_DELAY)).await;
            let writer = &cluster.nodes[rng.below(n) as usize];
            samples
                .values
                .push(spread(writer, &i.to_string(), &cluster.tally, cluster.nodes.len()).await?);
        }
    }
    for node in &cluster.nodes {
        samples.largest.push(node.handle().counters().await?.datagrams.largest_sent as f64);
    }
    Ok(())
}

/// Sets a value and returns the milliseconds until all nodes have it.
async fn spread(writer: &Node, value: &str, tally: &Tally, nodes: usize) -> Result<f64> {
    tally.counts().state_updates = 0;
    let start = Instant::now();
    writer.state().set("bench", value).await?;
    Ok(tally.until(start, TIMEOUT, |counts| counts.state_updates == nodes).await)
}
