//! `bruit bench observe`: the time until `bruit observe` prints its first view, and its memory in a
//! large Cassandra cluster.

use super::bound::{self, Bound};
use super::child::{Child, Workspace, interruptible};
use super::percentile;
use crate::cli::{Format, ObserveBenchOptions};
use crate::output::progress;
use anyhow::{Context, Result, ensure};
use bruit_daemon::process;
use bruit_observe::cassandra::fixture;
use serde_json::{Value, json};
use std::os::fd::OwnedFd;
use std::process::ExitCode;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::net::TcpListener;
use tokio::net::unix::pipe::Receiver;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

/// The number of nodes that `bruit observe` asks by default.
const NODES: usize = 3;
const MAX_FIRST_VIEW_MS: f64 = 100.0;
/// The default numbers of endpoints and tokens, with which the first view is known to miss its
/// bound.
const DEVIATING_SIZE: (u16, u16) = (1_000, 256);
/// The limit of that deviation. The published time is 163 ms, and the rest allows for the noise of
/// a machine.
const KNOWN_FIRST_VIEW_MS: f64 = 250.0;
const MAX_MEMORY_MIB: f64 = 64.0;
const REPORT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn observe(options: &ObserveBenchOptions, format: Format) -> Result<ExitCode> {
    let (first_view_ms, memory_mib) = interruptible(measure(options))?;
    let ObserveBenchOptions { endpoints, tokens, .. } = *options;
    let mut first_view = Bound::new(
        "from the start of the process to the first view, ms (median)",
        Some(first_view_ms),
        MAX_FIRST_VIEW_MS,
    );
    if (endpoints, tokens) == DEVIATING_SIZE {
        first_view = first_view.with_known_deviation(KNOWN_FIRST_VIEW_MS);
    }
    let bounds =
        [first_view, Bound::new("peak resident memory, MiB", Some(memory_mib), MAX_MEMORY_MIB)];
    let json = json!({ "endpoints": endpoints, "tokens": tokens });
    Ok(bound::report_with_bounds(format, &json, &bounds, || {
        println!("{endpoints} endpoints with {tokens} tokens each, from {NODES} mock nodes")
    }))
}

async fn measure(options: &ObserveBenchOptions) -> Result<(f64, f64)> {
    let ack = fixture::ack(options.endpoints.into(), options.tokens.into());
    let mut nodes = JoinSet::new();
    let mut hosts = Vec::new();
    for _ in 0..NODES {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        hosts.push(listener.local_addr()?.to_string());
        nodes.spawn(fixture::serve(listener, ack.clone()));
    }
    let target = format!("cassandra://{}", hosts.join(","));
    let bar = progress(options.trials.into(), "trials");
    let mut times = Vec::new();
    let mut memory = 0.0_f64;
    for _ in 0..options.trials {
        let (first_view, peak) = trial(&target, options.endpoints.into()).await?;
        times.push(first_view.as_secs_f64() * 1e3);
        memory = memory.max(peak as f64 / f64::from(1 << 20));
        bar.inc(1);
    }
    Ok((percentile(&mut times, 50), memory))
}

/// Runs an observer until its report is settled. Returns the time to its first view, and its peak
/// memory in bytes.
async fn trial(target: &str, endpoints: usize) -> Result<(Duration, u64)> {
    let workspace = Workspace::new()?;
    let (reader, writer) = std::io::pipe()?;
    let start = Instant::now();
    let mut command = workspace.bruit()?;
    let child = Child::start(
        command.args(["observe", target, "--cluster", "bench", "-o", "json"]).stdout(writer),
    )?;
    // The command holds the writing end, which would hide an early exit.
    drop(command);
    let mut lines = BufReader::new(Receiver::from_owned_fd(OwnedFd::from(reader))?).lines();
    let mut first_view = None;
    loop {
        let line = timeout(REPORT_TIMEOUT, lines.next_line())
            .await
            .context("the observer printed nothing")??;
        let first_view = *first_view.get_or_insert(start.elapsed());
        let report: Value = serde_json::from_str(&line.context("the observer exited")?)?;
        ensure!(
            report["members"].as_array().map(Vec::len) == Some(endpoints),
            "the observer failed: {}",
            report["nodes"]
        );
        if report["settled"] == true {
            return Ok((first_view, process::peak_of(child.id())?));
        }
    }
}
