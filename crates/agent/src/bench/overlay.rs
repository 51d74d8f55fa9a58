//! `bruit bench overlay`: what a partial view costs, and how soon an event is everywhere.

use super::bound::Bound;
use crate::cli::{Format, OverlayBenchOptions};
use crate::output::{self, progress};
use bruit_lab::overlay::{Cost, cost};
use serde::Serialize;
use std::process::ExitCode;

/// A node may send so much when nothing happens, in bytes a second.
const IDLE: f64 = 250.0;
/// An event is everywhere within this, in milliseconds.
const EVERYWHERE: f64 = 2_000.0;
/// Of so many nodes one may miss one of five events: a delivery in a million. All five links lose it in 0.05^5, a third of that.
const MISSED: u32 = 200_000;

#[derive(Debug, Serialize)]
struct Report {
    overlays: Vec<Cost>,
    bounds: Vec<Bound>,
}

/// `bench overlay`; exits 1 if a bound is missed.
pub(crate) fn overlay(options: &OverlayBenchOptions, format: Format) -> ExitCode {
    let bar = progress(options.nodes.len() as u64, "overlays");
    let measure = |nodes: &u32| {
        let cost = cost(*nodes, options.settle, options.loss.0, options.seed, output::threads() as u32);
        bar.inc(1);
        cost
    };
    let overlays: Vec<Cost> = options.nodes.iter().map(measure).collect();
    bar.finish_and_clear();
    let lost = f64::from(options.loss.0) / 10_000.0;
    let bounds = overlays.iter().flat_map(|cost| {
        let of = |what: &str| format!("{} nodes, {what}", cost.nodes);
        [
            Bound::new(of("idle, bytes/node/s"), Some(cost.idle_bytes_per_node_s), IDLE),
            Bound::new(of("an event is everywhere, ms"), cost.all_have_it_ms, EVERYWHERE),
            Bound::new(of(&format!("the same with {lost} % lost, ms")), Some(cost.lossy_ms), EVERYWHERE),
            Bound::new(of("deliveries left to digests"), Some(cost.lossy_missed.into()), (cost.nodes / MISSED).into()),
        ]
    });
    let bounds: Vec<Bound> = bounds.collect();
    let kept = bounds.iter().all(|bound| bound.kept);
    match format {
        Format::Json => output::json(&Report { overlays, bounds }),
        Format::Text => bounds.iter().for_each(Bound::print),
    }
    output::exit_code(kept)
}
