//! Runs clusters of agent processes and of Serf agents in turns. Every agent answers a query by
//! running the same script.
//!
//! A query is timed from connecting to the asking agent until the last answer arrives. Serf's
//! client also waits for the query's timeout, which is not counted.

use crate::bench::child::Child;
use crate::bench::comparison::{Comparison, Peer};
use crate::bench::serf::cluster::Cluster;
use crate::bench::serf::system::{SERF_HANDSHAKE, System};
use crate::bench::serf::{isolate, milliseconds, print_report};
use crate::bench::{name, percentile};
use crate::cli::{Format, QueryBenchOptions};
use crate::output::progress;
use anyhow::{Context, Result, ensure};
use bruit_daemon::process::cpu_of_tree;
use bruit_lab::bench::Sample;
use indicatif::ProgressBar;
use serde_json::json;
use std::net::SocketAddr;
use std::process::{ExitCode, Stdio};
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

/// The handler of both systems, which `/bin/sh -c` runs.
const SCRIPT: &str = r#"echo "answer from $SERF_SELF_NAME""#;
/// The start of each answer, by which answers are counted.
const ANSWER: &[u8] = b"answer from node-";
/// The time limit for all handlers to answer a first query, and for a response from Serf's agent.
const TIMEOUT: Duration = Duration::from_secs(90);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// The runs over which the CPU time of a handler is averaged. The kernel reports it in 10 ms.
const RUNS: u32 = 500;

/// The answers to one query.
struct Answers {
    count: usize,
    /// The time until the last of them arrived.
    last_ms: f64,
}

pub(crate) fn query(options: &QueryBenchOptions, format: Format) -> Result<ExitCode> {
    isolate(options.isolated);
    let mut comparison = Comparison::with(Peer::find("serf", "serf", "version")?);
    let bar = progress(
        comparison.systems() * u64::from(options.trials) * u64::from(options.queries),
        "queries",
    );
    comparison.measure(options.trials, &bar, async |serf| {
        trial(System::new(serf)?, options, &bar).await
    })?;
    print_report(&comparison, options.nodes, options.trials, options.isolated, format);
    Ok(ExitCode::SUCCESS)
}

async fn trial(system: System, options: &QueryBenchOptions, bar: &ProgressBar) -> Result<Sample> {
    bar.set_message(system.name());
    let mut cluster = Cluster::new(system)?;
    let first = grow(&mut cluster, 1).await?;
    let cpu_per_run = cpu_per_run(&cluster, &first).await?;
    let _others = grow(&mut cluster, options.nodes - 1).await?;
    let mut times = Vec::new();
    let mut missing = 0;
    for _ in 0..options.queries {
        // Gossip that is still being retransmitted would delay Serf's next query.
        let reading = cluster.meter.read()?;
        cluster.traffic_until_idle(&reading).await?;
        let answers = ask(&cluster).await?;
        times.push(answers.last_ms);
        missing += cluster.agents.len().saturating_sub(answers.count);
        bar.inc(1);
    }
    let mut sample = Sample::default();
    sample.record("last_answer_p50_ms", percentile(&mut times, 50));
    sample.record("last_answer_max_ms", percentile(&mut times, 100));
    sample.record("missing_answers", missing as f64);
    sample.record("handler_run_cpu_us", cpu_per_run.as_micros() as f64);
    Ok(sample)
}

/// Returns the CPU time that the only agent, its handlers and their descendants spend on a query.
async fn cpu_per_run(cluster: &Cluster, handlers: &[Child]) -> Result<Duration> {
    let processes = || handlers.iter().map(Child::id).chain([cluster.agents.id(0)]);
    let cpu = || processes().map(cpu_of_tree).sum::<Result<Duration>>();
    let before = cpu()?;
    for _ in 0..RUNS {
        ensure!(ask(cluster).await?.count == 1, "the agent did not answer its own query");
    }
    Ok(cpu()?.saturating_sub(before) / RUNS)
}

/// Starts more agents, and waits until all answer. Returns their handler processes, which only
/// bruit has.
async fn grow(cluster: &mut Cluster, agents: u16) -> Result<Vec<Child>> {
    let is_serf = matches!(cluster.system, System::Serf { .. });
    cluster.agent_arguments =
        Vec::from_iter(is_serf.then(|| format!("-event-handler=query:bench={SCRIPT}")));
    let earlier = cluster.agents.len();
    ensure!(cluster.grow(agents).await?.is_finite(), "the agents did not form a cluster");
    let handler = |index| {
        let mut command = cluster.agents.workspace.bruit()?;
        command.env("BRUIT_AGENT", cluster.agents.workspace.socket(&name(index)));
        command.args(["handle", "query:bench", "--", "/bin/sh", "-c", SCRIPT]);
        Child::start(command.stdout(Stdio::null()).stderr(Stdio::null()))
    };
    let new = earlier..cluster.agents.len();
    let handlers = if is_serf { Vec::new() } else { new.map(handler).collect::<Result<_>>()? };
    let started = Instant::now();
    while ask(cluster).await?.count < cluster.agents.len() {
        ensure!(
            started.elapsed() < TIMEOUT,
            "no query was answered by all agents within {TIMEOUT:?}"
        );
        sleep(RETRY_INTERVAL).await;
    }
    Ok(handlers)
}

async fn ask(cluster: &Cluster) -> Result<Answers> {
    if let System::Serf { rpc, .. } = cluster.system {
        return timeout(TIMEOUT, ask_serf(rpc, cluster.agents.len()))
            .await
            .context("the agent did not end the query")?;
    }
    let start = Instant::now();
    let mut api = cluster.agents.workspace.api(&name(0)).await?;
    // The response ends with the last answer.
    let response = api.post("/v1/queries", &json!({ "name": "bench" })).await?;
    Ok(Answers {
        last_ms: milliseconds(start, Instant::now()),
        count: occurrences(&response, ANSWER),
    })
}

/// Sends a query with Serf's RPC protocol, and reads until all members have answered or the query's
/// default timeout ends.
async fn ask_serf(rpc: SocketAddr, members: usize) -> Result<Answers> {
    const QUERY: &[u8] = b"\x82\xa7Command\xa5query\xa3Seq\x01\x81\xa4Name\xa5bench";
    const DONE: &[u8] = b"\xa4Type\xa4done";
    let start = Instant::now();
    let mut stream = TcpStream::connect(rpc).await?;
    stream.write_all(&[SERF_HANDSHAKE, QUERY].concat()).await?;
    let mut response = Vec::new();
    let mut answers = Answers { count: 0, last_ms: f64::INFINITY };
    while answers.count < members && occurrences(&response, DONE) == 0 {
        ensure!(stream.read_buf(&mut response).await? > 0, "the agent closed its RPC connection");
        let now = Instant::now();
        let count = occurrences(&response, ANSWER);
        if count > answers.count {
            answers = Answers { count, last_ms: milliseconds(start, now) };
        }
    }
    Ok(answers)
}

fn occurrences(bytes: &[u8], pattern: &[u8]) -> usize {
    bytes.windows(pattern.len()).filter(|window| *window == pattern).count()
}
