//! `bruit bench`: reproducible benchmarks.

mod agent;
mod aggregate;
mod bound;
mod child;
mod client;
mod comparison;
mod events;
mod kv;
mod loopback;
mod observe;
mod overlay;
mod processes;
mod query;
mod requests;
mod ring;
mod rotate;
mod serf;
mod services;
mod simulated;
mod sockets;
mod speed;
mod state;
mod state_sockets;
mod tally;

use crate::cli::{Bench, ClusterOptions, Format};
use crate::output::{self, progress};
use crate::text::{Align, Table};
use anyhow::Result;
use bruit_lab::bench::{self, Figures, Options, Spread};
use indicatif::ProgressBar;
use serde::Serialize;
use std::process::ExitCode;
use std::time::Duration;

pub(crate) fn run(command: Bench, format: Format) -> Result<ExitCode> {
    if cfg!(debug_assertions) {
        eprintln!(
            "bruit: warning: this build is not optimised, so its times are not representative; \
             build with --release"
        );
    }
    match command {
        Bench::Serf(options) => serf::serf(&options, format),
        Bench::Requests(options) => requests::requests(&options, format),
        Bench::Query(options) => query::query(&options, format),
        Bench::Rotate(options) => rotate::rotate(&options, format),
        Bench::Services(options) => services::services(&options, format),
        Bench::Observe(options) => observe::observe(&options, format),
        Bench::Stack(options) => Ok(simulated::stack(&options, format)),
        Bench::Scale(options) => Ok(simulated::scale(&options, format)),
        Bench::Cluster(options) => cluster(&options, format),
        Bench::Agent(options) => agent::agent(&options, format),
        Bench::Events(options) => events::events(&options, format),
        Bench::Aggregate(options) => aggregate::aggregate(&options, format),
        Bench::Kv(options) => kv::kv(&options, format),
        Bench::Overlay(options) => Ok(overlay::overlay(&options, format)),
        Bench::Ring(options) => ring::ring(&options, format),
        Bench::State(options) => state::state(&options, format),
        Bench::Lab(options) => speed::lab(&options, format),
    }
}

/// Runs `bench cluster`.
fn cluster(options: &ClusterOptions, format: Format) -> Result<ExitCode> {
    if let Some(span) = options.soak {
        return soak(options, span, format);
    }
    let figures =
        if options.simulated { in_simulator(options) } else { sockets::measure(options)? };
    format.print(&figures, || {
        spreads(&format!("{} nodes, {} trials", figures.nodes, figures.trials), &figures).print()
    });
    Ok(ExitCode::SUCCESS)
}

fn lab_options(options: &ClusterOptions) -> Options {
    Options {
        nodes: options.nodes,
        trials: options.trials,
        seed: options.seed,
        loss_ppm: options.loss.0,
        udp_loss_ppm: options.udp_loss.0,
        sealed: options.sealed,
        threads: output::threads(),
        ..Options::default()
    }
}

fn in_simulator(options: &ClusterOptions) -> Figures {
    let bar = progress(options.trials.into(), "trials");
    bench::measure(&lab_options(options), |_| bar.inc(1))
}

fn soak(options: &ClusterOptions, span: Duration, format: Format) -> Result<ExitCode> {
    let bar = progress(span.as_secs() / 60, "virtual minutes");
    let soak =
        bench::soak(&lab_options(options), span, |passed| bar.set_position(passed.as_secs() / 60));
    bar.finish_and_clear();
    format.print(&soak, || {
        let mut table = Table::new(&[Align::Left, Align::Right, Align::Left]);
        table.row(["nodes", &soak.nodes.to_string()]);
        table.row(["virtual hours", &format!("{:.1}", soak.hours)]);
        table.row([
            "false deaths/hour",
            &format!("{:.2}", soak.false_deaths),
            &format!("(worst hour {})", soak.worst_hour),
        ]);
        table.row(["bytes/node/s", &format!("{:.1}", soak.bytes_per_node_s)]);
        table.row(["packets/node/s", &format!("{:.2}", soak.packets_per_node_s)]);
        table.print();
    });
    Ok(ExitCode::SUCCESS)
}

/// Returns a table with a row for each `Spread` field of `figures`.
fn spreads(title: &str, figures: &impl Serialize) -> Table {
    let value = serde_json::to_value(figures).expect("plain data serializes to JSON");
    let fields = value.as_object().into_iter().flatten();
    spread_table(
        title,
        fields.filter_map(|(name, field)| {
            Some((name.clone(), serde_json::from_value(field.clone()).ok()?))
        }),
    )
}

/// Returns a table of the minimum, median and maximum of each named measurement.
fn spread_table(title: &str, rows: impl Iterator<Item = (String, Spread)>) -> Table {
    let mut table = Table::of_figures();
    table.row([title, "min", "median", "max"]);
    for (name, Spread { min, median, max }) in rows {
        table.row([name, cell(min), cell(median), cell(max)]);
    }
    table
}

/// Formats a measurement. `None` stands for a timeout.
fn cell(value: Option<f64>) -> String {
    value.map_or("never".into(), |value| format!("{value:.1}"))
}

/// Advances `bar` to the step `name`.
fn step(bar: &ProgressBar, name: impl Into<String>) {
    bar.set_message(name.into());
    bar.inc(1);
}

/// Returns the name of a cluster's node.
fn name(index: usize) -> String {
    format!("node-{index:03}")
}

/// Returns the given percentile of `all`, which it sorts.
fn percentile(all: &mut [f64], percent: usize) -> f64 {
    all.sort_by(f64::total_cmp);
    all.get((all.len() * percent / 100).min(all.len().saturating_sub(1)))
        .copied()
        .unwrap_or(f64::NAN)
}
