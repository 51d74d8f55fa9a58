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
use anyhow::Result;
use bruit_lab::bench::{self, Figures, Options, Spread};
use indicatif::ProgressBar;
use serde::Serialize;
use std::process::ExitCode;
use std::time::Duration;
use tokio::runtime::Runtime;

pub(crate) fn run(command: Bench, format: Format) -> Result<ExitCode> {
    if cfg!(debug_assertions) {
        eprintln!("bruit: warning: this build is not optimised, so its times are not representative; build with --release");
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
    let figures = if options.simulated { in_simulator(options) } else { sockets::measure(options)? };
    match format {
        Format::Json => output::json(&figures),
        Format::Text => print(&figures),
    }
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
    let figures = bench::measure(&lab_options(options), |_| bar.inc(1));
    bar.finish_and_clear();
    figures
}

fn soak(options: &ClusterOptions, span: Duration, format: Format) -> Result<ExitCode> {
    let bar = progress(span.as_secs() / 60, "virtual minutes");
    let soak = bench::soak(&lab_options(options), span, |passed| bar.set_position(passed.as_secs() / 60));
    bar.finish_and_clear();
    match format {
        Format::Json => output::json(&soak),
        Format::Text => {
            println!("nodes              {:>12}", soak.nodes);
            println!("virtual hours      {:>12.1}", soak.hours);
            println!("false deaths/hour  {:>12.2}  (worst hour {})", soak.false_deaths, soak.worst_hour);
            println!("bytes/node/s       {:>12.1}", soak.bytes_per_node_s);
            println!("packets/node/s     {:>12.2}", soak.packets_per_node_s);
        }
    }
    Ok(ExitCode::SUCCESS)
}

fn print(figures: &Figures) {
    println!("{} nodes, {} trials {:>24} {:>12} {:>12}", figures.nodes, figures.trials, "min", "median", "max");
    print_spreads(figures);
}

/// Prints the minimum, median and maximum of each `Spread` field of `figures`, one per line.
fn print_spreads(figures: &impl Serialize) {
    let value = serde_json::to_value(figures).expect("plain data serializes to JSON");
    for (name, spread) in value.as_object().into_iter().flatten() {
        if let Ok(spread) = serde_json::from_value(spread.clone()) {
            print_spread(name, spread);
        }
    }
}

fn print_spread(name: &str, Spread { min, median, max }: Spread) {
    println!("{name:<26} {:>12} {:>12} {:>12}", cell(min), cell(median), cell(max));
}

/// Formats a measurement. `None` stands for a timeout.
fn cell(value: Option<f64>) -> String {
    value.map_or("never".into(), |value| format!("{value:.1}"))
}

/// Builds a single-threaded runtime, like the agent's.
fn runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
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
    all.get((all.len() * percent / 100).min(all.len().saturating_sub(1))).copied().unwrap_or(f64::NAN)
}
