//! `bruit bench overlay`: measures idle traffic and event latency with partial membership.

use super::bound::{self, Bound};
use crate::cli::{Format, OverlayBenchOptions};
use crate::output::{self, progress};
use bruit_lab::overlay::{Cost, cost};
use serde_json::json;
use std::process::ExitCode;

/// The bound on an idle node's traffic, in bytes per second.
const MAX_IDLE_BYTES_PER_S: f64 = 250.0;
/// The bound on the time until an event reaches every node, in milliseconds.
const MAX_LATENCY_MS: f64 = 2_000.0;
/// One missed delivery is allowed per this many nodes. With five events, that is one delivery in a
/// million. The probability that all five links of a node lose an event is 0.05^5, a third of that.
const NODES_PER_MISS: u32 = 200_000;

/// Runs `bench overlay`. Exits 1 if a bound is exceeded.
pub(crate) fn overlay(options: &OverlayBenchOptions, format: Format) -> ExitCode {
    let bar = progress(0, "");
    let report = |phase, done, total| {
        bar.update(|state| {
            state.set_len(total);
            state.set_pos(done);
        });
        bar.set_message(phase);
    };
    let threads = output::threads() as u32;
    let measure = |nodes: &u32| {
        bar.set_prefix(format!("{nodes} nodes"));
        cost(*nodes, options.settle, options.loss.0, options.seed, threads, report)
    };
    let overlays: Vec<Cost> = options.nodes.iter().map(measure).collect();
    bar.finish_and_clear();
    let lost = f64::from(options.loss.0) / 10_000.0;
    let bounds = overlays.iter().flat_map(|cost| {
        let label = |name: &str| format!("{} nodes, {name}", cost.nodes);
        [
            Bound::new(
                label("idle traffic, bytes/node/s"),
                Some(cost.idle_bytes_per_node_s),
                MAX_IDLE_BYTES_PER_S,
            ),
            Bound::new(label("maximum broadcast latency, ms"), cost.all_have_it_ms, MAX_LATENCY_MS),
            Bound::new(
                label(&format!("maximum broadcast latency with {lost} % packet loss, ms")),
                Some(cost.lossy_ms),
                MAX_LATENCY_MS,
            ),
            Bound::new(
                label("missed deliveries"),
                Some(cost.lossy_missed.into()),
                (cost.nodes / NODES_PER_MISS).into(),
            ),
        ]
    });
    bound::report(format, &json!({ "overlays": overlays }), &bounds.collect::<Vec<_>>())
}
