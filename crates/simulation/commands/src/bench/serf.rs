//! `bruit bench serf`: runs clusters of agent processes and of Serf agents in turns, and measures
//! both from outside.
//!
//! Times come from the agents' logs, traffic from the kernel's counters, and CPU time and memory
//! from `/proc`. No agent is polled.

pub(super) mod cluster;
mod growth;
mod meter;
mod silent_port;
pub(super) mod system;

use super::child::find_program;
use super::comparison::{Comparison, Peer};
use super::percentile;
use crate::cli::{Format, SerfOptions};
use crate::output::{self, progress};
use anyhow::{Context, Result};
use bruit_lab::bench::Sample;
use cluster::Cluster;
use growth::Growth;
use indicatif::ProgressBar;
use meter::Usage;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};
use system::System;

/// The number of steps in a trial, without the mass failure.
const STEPS: u64 = 6;

/// The largest cluster that starts at once.
const MAX_COLD_START: u16 = 500;

/// Runs `bench serf`.
pub(crate) fn serf(options: &SerfOptions, format: Format) -> Result<ExitCode> {
    if options.idle.is_zero() {
        output::usage_error("--idle must be above zero");
    }
    if options.survivors.is_some_and(|survivors| survivors >= options.nodes) {
        output::usage_error("--survivors must be below --nodes");
    }
    let growth =
        options.grow.map(|batch| Growth { nodes: options.nodes.into(), batch: batch.into() });
    match growth {
        Some(growth) => growth.check_resources()?,
        None if options.nodes > MAX_COLD_START => {
            output::usage_error(&format!("more than {MAX_COLD_START} --nodes need --grow"))
        }
        None => {}
    }
    isolate(options.isolated);
    let mut comparison = Comparison::with(Peer::find("serf", "serf", "version")?);
    let (steps, unit) = match growth {
        Some(_) => (options.nodes.into(), "agents"),
        None => (STEPS + u64::from(options.survivors.is_some()), "steps"),
    };
    let bar = progress(steps * comparison.systems() * u64::from(options.trials), unit);
    comparison.measure(options.trials, &bar, async |serf| match growth {
        Some(growth) => growth.trial(System::new(serf)?, &bar).await,
        None => trial(System::new(serf)?, options, &bar).await,
    })?;
    print_report(&comparison, options.nodes, options.trials, options.isolated, format);
    Ok(ExitCode::SUCCESS)
}

pub(super) fn print_report(
    comparison: &Comparison,
    nodes: u16,
    trials: u32,
    is_isolated: bool,
    format: Format,
) {
    let mut report = comparison.json();
    report["nodes"] = nodes.into();
    report["trials"] = trials.into();
    report["isolated"] = is_isolated.into();
    format.print(&report, || {
        comparison.print(&format!("{nodes} agents, medians of {trials} trials"))
    });
}

/// Restarts this process in a network namespace if it can, unless it already `is_isolated`.
pub(super) fn isolate(is_isolated: bool) {
    if !is_isolated {
        let error = restart_isolated();
        eprintln!(
            "bruit: warning: no private network namespace, so the traffic of other programs is \
             counted too: {error:#}"
        );
    }
}

/// Replaces this process with the same command in a new network namespace. Returns only if that is
/// not possible.
fn restart_isolated() -> anyhow::Error {
    let prepare = || {
        let ip = find_program("ip").context("`ip` is not installed")?;
        let isolated = || {
            let mut command = Command::new("unshare");
            command
                .args([
                    "--map-root-user",
                    "--net",
                    "sh",
                    "-c",
                    r#""$0" link set lo up && exec "$@""#,
                ])
                .arg(&ip);
            command
        };
        let probe =
            isolated().arg("true").stdin(Stdio::null()).output().context("cannot run `unshare`")?;
        anyhow::ensure!(
            probe.status.success(),
            "{}",
            String::from_utf8_lossy(&probe.stderr).trim()
        );
        let mut command = isolated();
        command.arg(std::env::current_exe()?).args(std::env::args_os().skip(1)).arg("--isolated");
        Ok(command)
    };
    prepare().map_or_else(|error| error, |mut command| command.exec().into())
}

async fn trial(system: System, options: &SerfOptions, bar: &ProgressBar) -> Result<Sample> {
    let name = system.name();
    let step = |step: &str| super::step(bar, format!("{name}: {step}"));
    let mut trial = Trial { cluster: Cluster::new(system)?, sample: Sample::default() };
    step("cold start");
    trial.cluster.grow(1).await?;
    let start = trial.join(options.nodes - 1).await?;
    step("idle");
    let idle = trial.idle(options.idle).await?;
    trial.record_join("start", start, &idle);
    step("joiner");
    let joiner = trial.join(1).await?;
    trial.record_join("joiner", joiner, &idle);
    step("events");
    trial.events(options.events, &idle).await?;
    // The failures come last, because attempts to reach a dead member add to the idle rate.
    step("crash");
    let detected = trial.cluster.kill_one().await?;
    trial.sample.record("killed_process_ms", detected);
    trial.sample.record("false_deaths", trial.cluster.false_deaths().into());
    step("pause");
    let survived = trial.cluster.pause_one().await?;
    trial.sample.record("survived_pause_ms", survived);
    if let Some(survivors) = options.survivors {
        step("mass failure");
        let detected = trial.cluster.silence_all_but(survivors.into()).await?;
        trial.sample.record("mass_failure_ms", detected);
    }
    Ok(trial.sample)
}

struct Trial {
    cluster: Cluster,
    sample: Sample,
}

impl Trial {
    /// Starts more agents. Returns the milliseconds until all agents know each other, and the
    /// traffic until it is idle again.
    async fn join(&mut self, agents: u16) -> Result<(f64, Usage)> {
        let before = self.cluster.meter.read()?;
        let took = self.cluster.grow(agents).await?;
        Ok((took, self.cluster.traffic_until_idle(&before).await?))
    }

    fn record_join(&mut self, step: &str, (took, usage): (f64, Usage), idle: &Usage) {
        self.sample.record(&format!("{step}_members_ms"), took);
        self.sample.record(&format!("{step}_bytes"), usage.above(idle, |usage| usage.bytes));
        self.sample.record(&format!("{step}_packets"), usage.above(idle, |usage| usage.packets));
        self.sample
            .record(&format!("{step}_connections"), usage.above(idle, |usage| usage.connections));
    }

    async fn idle(&mut self, span: Duration) -> Result<Usage> {
        let Cluster { meter, agents, .. } = &mut self.cluster;
        let before = meter.read()?;
        let cpu_before = agents.cpu()?;
        meter.sleep(span).await?;
        let idle = meter.read()?.since(&before);
        let cpu = agents.cpu()? - cpu_before;
        let node_seconds = idle.seconds * agents.len() as f64;
        self.sample.record("idle_bytes_per_node_s", idle.bytes / node_seconds);
        self.sample.record("idle_packets_per_node_s", idle.packets / node_seconds);
        self.sample.record("idle_cpu_us_per_node_s", cpu.as_micros() as f64 / node_seconds);
        self.sample.record("idle_pss_mib_per_node", agents.mean_memory_mib()?);
        self.sample.record("idle_rss_mib_per_node", agents.mean_resident_mib()?);
        Ok(idle)
    }

    async fn events(&mut self, events: u32, idle: &Usage) -> Result<()> {
        self.cluster.log_events().await?;
        let mut times = Vec::new();
        let mut bytes = Vec::new();
        for _ in 0..events {
            let before = self.cluster.meter.read()?;
            times.push(self.cluster.broadcast().await?);
            bytes.push(
                self.cluster.traffic_until_idle(&before).await?.above(idle, Usage::datagram_bytes),
            );
        }
        self.sample.record("event_ms", percentile(&mut times, 50));
        self.sample.record("event_udp_bytes", percentile(&mut bytes, 50));
        Ok(())
    }
}

pub(super) fn milliseconds(start: Instant, end: Instant) -> f64 {
    end.saturating_duration_since(start).as_secs_f64() * 1e3
}
