//! Measures queries to many agents in the simulator.

use crate::bench::bound::{self, Bound};
use crate::cli::{Format, QueryBenchOptions};
use crate::output::progress;
use anyhow::{Context, Result};
use bruit::query::MAX_PAYLOAD;
use bruit_lab::bench::query::{Responders, TIMEOUT};
use serde_json::json;
use std::process::ExitCode;
use std::time::Duration;

/// The bound on the time until all nodes have answered, without packet loss.
const MAX_LATENCY: Duration = Duration::from_millis(250);
/// The size of the payload and of each answer in bytes, the packet loss in percent, and the bound.
const CASES: [(usize, u32, Duration); 3] =
    [(100, 0, MAX_LATENCY), (MAX_PAYLOAD, 0, MAX_LATENCY), (100, 20, TIMEOUT)];

/// Runs `bench query --virtual`. Exits 1 if a bound is exceeded or a node does not answer.
pub(super) fn query(options: &QueryBenchOptions, format: Format) -> Result<ExitCode> {
    let nodes = options.nodes;
    let bar = progress(CASES.len() as u64, "queries");
    let mut cluster = Responders::new(nodes.into(), options.seed)
        .context("the simulated cluster did not form")?;
    let milliseconds = |span: Duration| span.as_secs_f64() * 1_000.0;
    let measure = |(bytes, loss, bound): (usize, u32, Duration)| {
        let elapsed = cluster.ask(bytes, loss * 10_000);
        bar.inc(1);
        let figure = format!(
            "{nodes} nodes, time until all have answered with {bytes} bytes at {loss} % packet \
             loss, ms"
        );
        Bound::new(figure, elapsed.map(milliseconds), milliseconds(bound))
    };
    let bounds = CASES.map(measure);
    bar.finish_and_clear();
    Ok(bound::report(format, &json!({ "nodes": nodes }), &bounds))
}
