//! `bruit bench aggregate`: measures the latency and traffic of aggregate queries.

use super::bound::{self, Bound};
use super::loopback::Loopback;
use super::spreads;
use crate::cli::{AggregateOptions, Format};
use crate::output::{self, progress};
use anyhow::Result;
use bruit::proto::Rng;
use bruit::{AggregateConfig, AggregateQuery, Coverage, Filter};
use bruit_lab::bench::Spread;
use bruit_lab::bench::aggregate::{self as lab, Figures, NODES, Options};
use serde::Serialize;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The cluster size on loopback sockets.
const LOOPBACK_NODES: u32 = 64;
/// The timeout for a join, a query or an event.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two measurements, in which the traffic of the first one ends.
const PAUSE_BETWEEN_SAMPLES: Duration = Duration::from_millis(300);

/// Measurements on real sockets, in milliseconds.
#[derive(Debug, Serialize)]
struct Sockets {
    asked_ms: Spread,
    /// The time until all members acknowledged an event, measured in the same run as a baseline.
    event_wait_all_ms: Spread,
}

/// Runs `bench aggregate`. Exits 1 if a bound is exceeded.
pub(crate) fn aggregate(options: &AggregateOptions, format: Format) -> Result<ExitCode> {
    if options.simulated {
        let figures = in_simulator(options);
        return Ok(bound::report_with_bounds(format, &figures, &bounds(&figures), || {
            spreads("", &figures).print()
        }));
    }
    let figures = crate::runtime()?.block_on(on_sockets(options))?;
    // Absolute times depend on the machine, but their ratio does not.
    let ratio = figures
        .asked_ms
        .median
        .zip(figures.event_wait_all_ms.median)
        .map(|(queries, event)| queries / event);
    let bounds =
        [Bound::new("query latency relative to an event acknowledged by all members", ratio, 0.5)];
    Ok(bound::report_with_bounds(format, &figures, &bounds, || spreads("", &figures).print()))
}

fn in_simulator(options: &AggregateOptions) -> Figures {
    let bar = progress(lab::STEPS, "steps");
    let options =
        Options { trials: options.trials, seed: options.seed, threads: output::threads() };
    lab::measure(&options, &|name| super::step(&bar, name))
}

fn bounds(figures: &Figures) -> Vec<Bound> {
    let Figures {
        once_ms,
        lossy_ms,
        exact,
        trials,
        kept_bytes_per_node_s,
        changed_all_ms,
        replaced_error,
    } = figures;
    let mut bounds = vec![
        Bound::new(format!("median query latency, {NODES} nodes, ms"), once_ms.median, 40.0),
        Bound::new("maximum query latency with 20 % packet loss, ms", lossy_ms.max, 2_000.0),
        Bound::new(
            format!("inexact results of {trials} with 20 % packet loss"),
            Some(f64::from(trials - exact)),
            0.0,
        ),
    ];
    let standing = |(nodes, bytes): &(u32, f64)| {
        Bound::new(
            format!("standing query traffic, {nodes} nodes, bytes/node/s"),
            Some(*bytes),
            120.0,
        )
    };
    bounds.extend(kept_bytes_per_node_s.iter().map(standing));
    bounds.push(Bound::new(
        "maximum time for a changed average to reach all nodes, ms",
        changed_all_ms.max,
        1_300.0,
    ));
    bounds.push(Bound::new(
        "RMS error of the average with one node replaced per second, %",
        Some(*replaced_error),
        0.5,
    ));
    bounds
}

async fn on_sockets(options: &AggregateOptions) -> Result<Sockets> {
    let bar = progress(u64::from(options.trials) + 1, "queries");
    let mut rng = Rng::seeded(options.seed);
    let cluster = Loopback::start(LOOPBACK_NODES, &mut rng, |node| {
        node.aggregate(AggregateConfig::default())
    })
    .await?;
    for node in &cluster.nodes {
        node.aggregate().set("load", f64::from(rng.below(800)) / 100.0).await?;
    }
    cluster.join(TIMEOUT).await;
    let mut queries = Vec::new();
    let mut events = Vec::new();
    for _ in 0..options.trials {
        bar.inc(1);
        let node = &cluster.nodes[rng.below(LOOPBACK_NODES) as usize];
        sleep(PAUSE_BETWEEN_SAMPLES).await;
        let start = Instant::now();
        let summary = node.aggregate().query(AggregateQuery::of("load")?, TIMEOUT).await?;
        queries.push(if summary.answered == LOOPBACK_NODES {
            start.elapsed().as_secs_f64() * 1e3
        } else {
            f64::INFINITY
        });
        sleep(PAUSE_BETWEEN_SAMPLES).await;
        let start = Instant::now();
        let report = node.event_wait(Filter::all(), "bench", [], Coverage::All, TIMEOUT).await?;
        events.push(if report.met { start.elapsed().as_secs_f64() * 1e3 } else { f64::INFINITY });
    }
    Ok(Sockets { asked_ms: Spread::of(queries), event_wait_all_ms: Spread::of(events) })
}
