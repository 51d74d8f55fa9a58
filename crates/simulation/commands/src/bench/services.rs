//! `bruit bench services`: runs clusters of agent processes and of Consul agents in turns, and
//! observes both through DNS and Consul's HTTP API.
//!
//! Both systems have their default timing. Consul has one server, and its clients use their default
//! stale reads.

mod cluster;
mod http;
mod resolver;
mod synthetic;

use super::child::find_program;
use super::comparison::{Comparison, Peer};
use super::percentile;
use super::serf::{isolate, milliseconds, print_report};
use crate::cli::{Format, ServicesBenchOptions};
use crate::output::{self, progress};
use anyhow::{Context, Result};
use bruit_daemon::process;
use bruit_lab::bench::Sample;
use cluster::{Cluster, SEED, TAG};
use indicatif::ProgressBar;
use resolver::Resolver;
use rustix::process::Signal;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The agent that is queried. It runs no service, and in Consul it is a client.
const QUERIED: usize = 1;
/// The agents that run the service.
const PROVIDERS: Range<usize> = 2..5;
const SERVICE: &str = "web";
/// The number of times that a check fails in a trial, and the pause before each, in which earlier
/// gossip ends.
const FAILURES: usize = 7;
const FAILURE_PAUSE: Duration = Duration::from_millis(500);
/// The number of steps in a trial.
const STEPS: u64 = 6;

/// Runs `bench services`.
pub(super) fn services(options: &ServicesBenchOptions, format: Format) -> Result<ExitCode> {
    if options.span.is_zero() {
        output::usage_error("--for must be above zero");
    }
    isolate(options.isolated);
    bruit_http::raise_descriptors();
    let mut comparison = Comparison::with(find_consul(options.consul.as_deref())?);
    let bar = progress(STEPS * comparison.systems() * u64::from(options.trials), "steps");
    comparison.measure(options.trials, &bar, async |consul| trial(consul, options, &bar).await)?;
    print_report(&comparison, options.nodes, options.trials, options.isolated, format);
    if format == Format::Text && comparison.peer.is_some() {
        println!(
            "The queried Consul agent is a client with stale reads. The seed is Consul's only \
             server."
        );
    }
    Ok(ExitCode::SUCCESS)
}

fn find_consul(given: Option<&Path>) -> Result<Option<Peer>> {
    let program = match given {
        // The agents run in another directory.
        Some(path) => Some(
            path.canonicalize()
                .with_context(|| format!("cannot find {} (--consul)", path.display()))?,
        ),
        None => find_program("consul"),
    };
    if program.is_none() {
        eprintln!(
            "bruit: `consul` is not installed, so bruit is measured without it; give its path \
             with --consul"
        );
    }
    program.map(|program| Peer::at("consul", program, "version")).transpose()
}

/// Measures Consul if its executable is given, and otherwise bruit.
async fn trial(
    consul: Option<&Path>,
    options: &ServicesBenchOptions,
    bar: &ProgressBar,
) -> Result<Sample> {
    let step = |step: &str| {
        super::step(bar, format!("{}: {step}", if consul.is_some() { "consul" } else { "bruit" }))
    };
    let mut sample = Sample::default();
    step("start");
    let mut cluster = Cluster::start(consul, options.nodes.into()).await?;
    for provider in PROVIDERS {
        cluster.register(provider, SERVICE).await?;
    }
    cluster.until_listed(cluster.all(), SERVICE, PROVIDERS).await?;
    step("throughput");
    throughput(&cluster, options.span, &mut sample).await?;
    step("failed checks");
    failed_checks(&mut cluster, &mut sample).await?;
    step("HTTP");
    http::reads(&cluster, options.span, &mut sample).await?;
    http::blocking(&mut cluster, options.waiting, options.span, &mut sample).await?;
    step("crashes");
    crashes(&mut cluster, &mut sample).await?;
    drop(cluster);
    step("large catalog");
    lookups(consul, options, &mut sample).await?;
    Ok(sample)
}

/// Measures DNS throughput, and the memory that the agents use after that load.
async fn throughput(cluster: &Cluster, span: Duration, sample: &mut Sample) -> Result<()> {
    for (figure, agent) in [("queries_per_s", QUERIED), ("seed_queries_per_s", SEED)] {
        let resolver = Resolver::new(cluster.dns_address(agent), &cluster.service_name(SERVICE))?;
        sample.record(figure, resolver.throughput(PROVIDERS.len(), span).await?);
    }
    sample.record("queried_agent_rss_mib", process::memory_mib(cluster.agents.id(QUERIED))?.0);
    sample.record("pss_mib_per_node", cluster.agents.mean_memory_mib()?);
    Ok(())
}

/// Measures the time from a report that a TTL check has failed until no agent lists the instance.
///
/// The time includes at least one round of queries to all agents, so the duration of such a round
/// is recorded too.
async fn failed_checks(cluster: &mut Cluster, sample: &mut Sample) -> Result<()> {
    let mut times = Vec::new();
    let mut rounds = Vec::new();
    for _ in 0..FAILURES {
        sleep(FAILURE_PAUSE).await;
        let start = Instant::now();
        rounds.push(milliseconds(
            start,
            cluster.until_listed(cluster.all(), SERVICE, PROVIDERS).await?,
        ));
        let start = Instant::now();
        cluster.report(PROVIDERS.start, SERVICE, "fail").await?;
        times.push(milliseconds(
            start,
            cluster
                .until_listed(cluster.all(), SERVICE, PROVIDERS.start + 1..PROVIDERS.end)
                .await?,
        ));
        cluster.report(PROVIDERS.start, SERVICE, "pass").await?;
        cluster.until_listed(cluster.all(), SERVICE, PROVIDERS).await?;
    }
    sample.record("failed_check_p50_ms", percentile(&mut times, 50));
    sample.record("failed_check_max_ms", percentile(&mut times, 100));
    sample.record("query_all_agents_ms", percentile(&mut rounds, 50));
    Ok(())
}

/// Measures the time until the queried agent stops listing an instance whose agent has crashed.
///
/// The kernel rejects packets for a killed process. A stopped process sends nothing, but its kernel
/// accepts connections, so bruit waits for the end of the pause tolerance.
async fn crashes(cluster: &mut Cluster, sample: &mut Sample) -> Result<()> {
    for ((figure, signal), victim) in
        [("silent_host_ms", Signal::STOP), ("killed_process_ms", Signal::KILL)]
            .into_iter()
            .zip(PROVIDERS)
    {
        let start = Instant::now();
        cluster.agents.crash(victim, signal)?;
        let end =
            cluster.until_listed(QUERIED..QUERIED + 1, SERVICE, victim + 1..PROVIDERS.end).await?;
        sample.record(figure, milliseconds(start, end));
    }
    Ok(())
}

/// Measures a lookup and a change of health beside one other instance, and beside many, in a new
/// cluster of two agents.
async fn lookups(
    consul: Option<&Path>,
    options: &ServicesBenchOptions,
    sample: &mut Sample,
) -> Result<()> {
    let mut cluster = Cluster::start_pair(consul).await?;
    cluster.register(SEED, SERVICE).await?;
    cluster.until_listed(QUERIED..QUERIED + 1, SERVICE, SEED..SEED + 1).await?;
    let others = usize::from(options.instances) - 1;
    for (beside, added) in [("1_other".to_owned(), 0..1), (format!("{others}_others"), 1..others)] {
        cluster.add_other_services(added, QUERIED).await?;
        cluster.until_listed(QUERIED..QUERIED + 1, SERVICE, SEED..SEED + 1).await?;
        for (lookup, name) in
            [("lookup", SERVICE.into()), ("tag_lookup", format!("{TAG}.{SERVICE}"))]
        {
            let resolver =
                Resolver::new(cluster.dns_address(QUERIED), &cluster.service_name(&name))?;
            let latency = resolver.median_latency_us(1, options.span).await?;
            sample.record(&format!("{lookup}_{beside}_us"), latency);
        }
        sample.record(&format!("health_change_{beside}_ms"), local_change_ms(&mut cluster).await?);
    }
    sample.record("large_catalog_rss_mib", process::memory_mib(cluster.agents.id(QUERIED))?.0);
    sample.record("large_catalog_seed_rss_mib", process::memory_mib(cluster.agents.id(SEED))?.0);
    cluster.stop().await;
    Ok(())
}

/// Returns the median time from a failed check until its own agent no longer lists the instance.
async fn local_change_ms(cluster: &mut Cluster) -> Result<f64> {
    let seed = SEED..SEED + 1;
    let mut times = Vec::new();
    for _ in 0..FAILURES {
        let start = Instant::now();
        cluster.report(SEED, SERVICE, "fail").await?;
        let end = cluster.until_listed(seed.clone(), SERVICE, SEED..SEED).await?;
        times.push(milliseconds(start, end));
        cluster.report(SEED, SERVICE, "pass").await?;
        cluster.until_listed(seed.clone(), SERVICE, seed.clone()).await?;
    }
    Ok(percentile(&mut times, 50))
}
