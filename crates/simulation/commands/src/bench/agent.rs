//! `bruit bench agent`: measures an agent process's resource use when idle, and its response times
//! in a large cluster.

mod readers;

use super::bound::{self, Bound};
use super::child::{Child, Workspace, interruptible};
use super::client::{ApiClient, Subscriber};
use super::loopback::{self, SETTLE_TIME};
use super::{percentile, step};
use crate::cli::{BenchAgentOptions, Format};
use crate::output::progress;
use crate::text::Table;
use anyhow::{Context, Result, bail};
use bruit::{Node, Profile};
use bruit_daemon::process;
use futures_util::future::try_join_all;
use hyper::body::Bytes;
use indicatif::ProgressBar;
use serde::Serialize;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const NAME: &str = "bench";
/// The size of the idle agent's cluster, including the agent.
const IDLE_CLUSTER_SIZE: u16 = 5;
/// The number of nodes that join concurrently, chosen to fit a listener's accept backlog.
const JOIN_BATCH: usize = 250;
/// The timeout for a join or for the delivery of an event.
const TIMEOUT: Duration = Duration::from_secs(300);
/// The number of concurrent HTTP clients.
const CLIENTS: usize = 4;
/// The path that the clients request in a closed loop.
const MEMBERS: &str = "/v1/members";
const SUBSCRIBERS: usize = 100;
/// The number of events that are sent to the subscribers, one at a time.
const EVENTS: usize = 100;
/// The bound on an idle agent's anonymous memory, in MiB. The rest of its resident memory is the
/// mapped executable.
const MAX_ANONYMOUS_MIB: f64 = 4.0;
const STEPS: u64 = 6;

#[derive(Serialize)]
struct Figures {
    idle: Idle,
    busy: Busy,
}

/// Measurements of an agent in an idle cluster of five.
#[derive(Serialize)]
struct Idle {
    /// The time from process start until the agent sees all five members.
    joined_ms: f64,
    rss_mib: f64,
    anonymous_mib: f64,
    cpu_us_per_s: f64,
}

/// Measurements of an agent that serves requests in a large cluster.
#[derive(Serialize)]
struct Busy {
    members: u16,
    rss_mib: f64,
    anonymous_mib: f64,
    requests_per_s: f64,
    request_p50_ms: f64,
    request_p99_ms: f64,
    answer_bytes: usize,
    subscribers: usize,
    /// The time from sending an event until the last subscriber receives it.
    stream_all_p50_ms: f64,
    stream_all_p99_ms: f64,
}

pub(crate) fn agent(options: &BenchAgentOptions, format: Format) -> Result<ExitCode> {
    bruit_http::raise_descriptors();
    if let Some(count) = options.readers {
        let figures = interruptible(readers::measure(count.into()))?;
        format.print(&figures, || print(&figures));
        return Ok(ExitCode::SUCCESS);
    }
    let bar = progress(STEPS, "steps");
    let figures = interruptible(async {
        Ok(Figures { idle: idle(options, &bar).await?, busy: busy(options, &bar).await? })
    })?;
    bar.finish_and_clear();
    let bound = Bound::new(
        "anonymous MiB of an idle agent",
        Some(figures.idle.anonymous_mib),
        MAX_ANONYMOUS_MIB,
    );
    Ok(bound::report(format, &figures, &[bound], || print(&figures)))
}

/// Starts a converged cluster of `n` nodes in this process. The nodes join in batches, each through
/// a member of the previous batch, so that neither a listener's backlog nor the file descriptor
/// limit affects the measurement.
async fn cluster(n: u16, profile: Profile) -> Result<Vec<Node>> {
    let mut nodes: Vec<Node> = Vec::new();
    while nodes.len() < usize::from(n) {
        let seed = nodes.last().map(Node::local_addr);
        let batch = if seed.is_some() { JOIN_BATCH.min(usize::from(n) - nodes.len()) } else { 1 };
        for i in nodes.len()..nodes.len() + batch {
            let node =
                loopback::node(&format!("node-{i:04}"), None).profile(profile).start().await?;
            if let Some(seed) = seed {
                join_unrecorded(&node, seed).await?;
            }
            nodes.push(node);
        }
        loopback::converge(&nodes).await?;
    }
    Ok(nodes)
}

/// Joins without adding a history entry. Thousands of nodes that reconcile their histories at once
/// would need more streams than one process may open.
async fn join_unrecorded(node: &Node, seed: SocketAddr) -> Result<()> {
    let contact = node.handle().contact(seed).await?;
    Ok(node.handle().command(move |stack, cx| stack.join(cx, &[contact])).await?)
}

/// Starts an agent that joins `nodes`. Returns it with the time that the join took, in
/// milliseconds.
async fn start_agent(workspace: &Workspace, nodes: &[Node]) -> Result<(Child, f64)> {
    let start = Instant::now();
    let seed = nodes[0].local_addr().to_string();
    let child = Child::start(workspace.agent(NAME)?.args([
        "--bind",
        "127.0.0.1:0",
        "--join",
        &seed,
        "--log",
        "warn",
    ]))?;
    let converged = async {
        loop {
            if let Ok(mut api) = workspace.api(NAME).await
                && let Ok(info) = api.get("/v1/info").await
                && let Ok(info) = serde_json::from_slice::<Value>(&info)
                && info["members"]["alive"].as_u64() == Some(nodes.len() as u64 + 1)
            {
                return;
            }
            sleep(Duration::from_millis(1)).await;
        }
    };
    if timeout(TIMEOUT, converged).await.is_err() {
        bail!("the agent did not join the cluster");
    }
    Ok((child, start.elapsed().as_secs_f64() * 1e3))
}

async fn idle(options: &BenchAgentOptions, bar: &ProgressBar) -> Result<Idle> {
    step(bar, "start");
    let nodes = cluster(IDLE_CLUSTER_SIZE - 1, Profile::Lan).await?;
    let workspace = Workspace::new()?;
    let (child, joined_ms) = start_agent(&workspace, &nodes).await?;
    sleep(SETTLE_TIME).await;
    step(bar, "idle");
    let start = Instant::now();
    let used = process::ThreadTimes::of(child.id())?;
    sleep(options.idle).await;
    let cpu = process::ThreadTimes::of(child.id())?.since(&used);
    let cpu_us_per_s = cpu.as_micros() as f64 / start.elapsed().as_secs_f64();
    let (rss_mib, anonymous_mib) = process::memory_mib(child.id())?;
    Ok(Idle { joined_ms, rss_mib, anonymous_mib, cpu_us_per_s })
}

async fn busy(options: &BenchAgentOptions, bar: &ProgressBar) -> Result<Busy> {
    step(bar, "members");
    // The nodes share a few CPUs, so LAN timeouts would cause false suspicions.
    let nodes = cluster(options.members - 1, Profile::Wan).await?;
    let workspace = Workspace::new()?;
    let (child, _) = start_agent(&workspace, &nodes).await?;
    sleep(SETTLE_TIME).await;
    let (rss_mib, anonymous_mib) = process::memory_mib(child.id())?;
    step(bar, "requests");
    let socket = workspace.socket(NAME);
    let end = Instant::now() + options.asked;
    let run_client = async |_| {
        workspace
            .api(NAME)
            .await?
            .time_requests(end, |_| ("GET", MEMBERS.into(), Bytes::new()))
            .await
    };
    let mut latencies = try_join_all((0..CLIENTS).map(&run_client)).await?.concat();
    let answer_bytes = workspace.api(NAME).await?.get(MEMBERS).await?.len();
    step(bar, "streams");
    // Use a separate thread: the members also process the events, which would delay the
    // subscribers.
    let mut streamed =
        tokio::task::spawn_blocking(move || crate::runtime()?.block_on(measure_streams(&socket)))
            .await??;
    Ok(Busy {
        members: options.members,
        rss_mib,
        anonymous_mib,
        requests_per_s: latencies.len() as f64 / options.asked.as_secs_f64(),
        request_p50_ms: percentile(&mut latencies, 50) / 1e3,
        request_p99_ms: percentile(&mut latencies, 99) / 1e3,
        answer_bytes,
        subscribers: SUBSCRIBERS,
        stream_all_p50_ms: percentile(&mut streamed, 50),
        stream_all_p99_ms: percentile(&mut streamed, 99),
    })
}

/// Returns, for each event, the milliseconds until all subscribers received it.
async fn measure_streams(socket: &Path) -> Result<Vec<f64>> {
    let mut subscribers = Vec::new();
    for _ in 0..SUBSCRIBERS {
        subscribers.push(Subscriber::connect(socket).await?);
    }
    let mut api = ApiClient::connect(socket).await?;
    let mut latencies = Vec::new();
    for i in 0..EVENTS {
        let name = format!("bench-{i:03}");
        let start = Instant::now();
        api.post("/v1/events", &json!({ "name": name })).await?;
        for stream in &mut subscribers {
            timeout(TIMEOUT, stream.wait_for(&name))
                .await
                .context("an event was not delivered")??;
        }
        latencies.push(start.elapsed().as_secs_f64() * 1e3);
    }
    Ok(latencies)
}

fn print(figures: &impl Serialize) {
    let mut table = Table::of_figures();
    for (part, values) in json!(figures).as_object().into_iter().flatten() {
        table.row([part]);
        for (name, value) in values.as_object().into_iter().flatten() {
            table.row([format!("  {name}"), format!("{:.2}", value.as_f64().unwrap_or(f64::NAN))]);
        }
    }
    table.print();
}
