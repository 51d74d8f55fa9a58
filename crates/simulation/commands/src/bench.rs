//! `bruit bench`: reproducible benchmarks.

mod bound;
mod child;
mod client;
mod comparison;
mod overlay;
mod processes;
mod query;
mod requests;
mod serf;
mod services;
mod simulated;

use crate::cli::{Bench, Format};
use anyhow::Result;
use indicatif::ProgressBar;
use std::process::ExitCode;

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
        Bench::Services(options) => services::services(&options, format),
        Bench::Stack(options) => Ok(simulated::stack(&options, format)),
        Bench::Scale(options) => Ok(simulated::scale(&options, format)),
        Bench::Overlay(options) => Ok(overlay::overlay(&options, format)),
    }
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
