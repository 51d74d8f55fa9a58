//! `bruit bench agent --readers`: measures what many readers of keys cost one agent.

use super::{NAME, TIMEOUT};
use crate::bench::child::free_address;
use crate::bench::client::{ApiClient, Subscriber};
use crate::bench::processes::Processes;
use crate::bench::{loopback, percentile};
use anyhow::{Context, Result};
use bruit::stacks::history::Operation;
use bruit_daemon::process::{self, ThreadTimes};
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const CONSUL_LISTING: &str = "/v1/kv/cfg/?recurse";
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Returns the figures of each measurement with `count` readers.
pub(super) async fn measure(count: usize) -> Result<Value> {
    let all = async {
        Ok(json!({
            "consul_waiters": consul_waiters(count).await?,
            "native_waiters": native_waiters(count).await?,
            "unrelated_write": unrelated_write(count).await?,
            "listers": listers(count).await?,
            "list_one_key": list_one_key(count).await?,
        }))
    };
    timeout(TIMEOUT, all).await.context("the readers were not served in time")?
}

/// An agent that is alone in its cluster.
struct Agent {
    processes: Processes,
    gossip: SocketAddr,
    http: SocketAddr,
    consul: SocketAddr,
    metrics: SocketAddr,
}

impl Agent {
    /// Starts an agent with `keys` values of `size` bytes below `cfg/`.
    async fn start(keys: usize, size: usize) -> Result<Agent> {
        let mut agent = Agent {
            processes: Processes::new()?,
            gossip: free_address()?,
            http: free_address()?,
            consul: free_address()?,
            metrics: free_address()?,
        };
        let mut command = agent.processes.workspace.production_agent(NAME, agent.gossip, None)?;
        command.args(["--kv-max=16MiB", "--log=warn", &format!("--metrics={}", agent.metrics)]);
        command.args([format!("--http={}", agent.http), format!("--consul={}", agent.consul)]);
        agent.processes.spawn(NAME, command)?;
        agent.await_text("/readyz", "ok").await?;
        let put = |i| json!({ "key": format!("cfg/{i:04}"), "value": "v".repeat(size) });
        for changes in Vec::from_iter((0..keys).map(put)).chunks(100) {
            agent.api().await?.post("/v1/kv", &json!({ "changes": changes })).await?;
        }
        Ok(agent)
    }

    async fn api(&self) -> Result<ApiClient> {
        self.processes.workspace.api(NAME).await
    }

    async fn await_text(&mut self, path: &str, text: &str) -> Result<()> {
        let found = self.processes.until(
            TIMEOUT,
            |_| POLL_INTERVAL,
            async |workspace| {
                let body = async { workspace.api(NAME).await?.get(path).await }.await;
                Ok(String::from_utf8_lossy(&body.unwrap_or_default()).contains(text).then_some(()))
            },
        );
        found.await?.with_context(|| format!("{path} does not show {text:?}"))
    }

    async fn watch(&self, prefix: &str) -> Result<Subscriber> {
        let client = ApiClient::connect_tcp(self.http).await?;
        Subscriber::open(client, &format!("/v1/database/stream?prefix={prefix}")).await
    }

    fn cpu(&self) -> Result<ThreadTimes> {
        ThreadTimes::of(self.processes.id(0))
    }

    fn peak_mib(&self) -> Result<f64> {
        Ok(process::peak_of(self.processes.id(0))? as f64 / f64::from(1 << 20))
    }

    /// Measures the write that ends the wait of `waiters`.
    async fn wake(&self, waiters: JoinSet<Result<()>>, idle_mib: f64) -> Result<Value> {
        let before = self.cpu()?;
        self.api().await?.send("PUT", "/v1/kv/cfg/0000", "changed".into()).await?;
        let errors = count_errors(waiters).await;
        Ok(json!({
            "cpu_ms": self.cpu()?.since(&before).as_secs_f64() * 1e3,
            "added_mib": self.peak_mib()? - idle_mib,
            "errors": errors,
        }))
    }

    /// Returns the CPU time of a request in microseconds: the median of five rounds.
    async fn cost_us(&self, method: &str, path: &str, requests: usize) -> Result<f64> {
        let mut api = self.api().await?;
        let mut rounds = Vec::new();
        for _ in 0..5 {
            let before = self.cpu()?;
            for _ in 0..requests {
                api.send(method, path, "".into()).await?;
            }
            rounds.push(self.cpu()?.since(&before).as_secs_f64() * 1e6 / requests as f64);
        }
        Ok(percentile(&mut rounds, 50))
    }
}

async fn count_errors(readers: JoinSet<Result<()>>) -> usize {
    readers.join_all().await.iter().filter(|outcome| outcome.is_err()).count()
}

async fn read(client: ApiClient, path: String) -> Result<()> {
    Subscriber::open(client, &path).await?.drain().await
}

async fn consul_waiters(count: usize) -> Result<Value> {
    let mut agent = Agent::start(count, 100).await?;
    let index = ApiClient::connect_tcp(agent.consul).await?.get_index(CONSUL_LISTING).await?;
    let idle_mib = agent.processes.mean_resident_mib()?;
    let mut waiters = JoinSet::new();
    for _ in 0..count {
        let client = ApiClient::connect_tcp(agent.consul).await?;
        waiters.spawn(read(client, format!("{CONSUL_LISTING}&index={index}")));
    }
    agent.await_text("/metrics", &format!("consul_waiting_requests {count}\n")).await?;
    agent.wake(waiters, idle_mib).await
}

async fn native_waiters(count: usize) -> Result<Value> {
    let agent = Agent::start(count, 100).await?;
    let idle_mib = agent.processes.mean_resident_mib()?;
    let mut waiters = JoinSet::new();
    for _ in 0..count {
        let mut watch = agent.watch("cfg/").await?;
        waiters.spawn(async move { watch.wait_for("changed").await });
    }
    agent.wake(waiters, idle_mib).await
}

async fn unrelated_write(count: usize) -> Result<Value> {
    let agent = Agent::start(0, 0).await?;
    let mut watches = Vec::new();
    let mut figures = json!({});
    for wanted in [count / 10, count] {
        while watches.len() < wanted {
            watches.push(agent.watch(&format!("cfg/{}/", watches.len())).await?);
        }
        figures[format!("cpu_us_with_{wanted}_watches")] =
            agent.cost_us("PUT", "/v1/kv/other", count / 5).await?.into();
    }
    Ok(figures)
}

async fn listers(count: usize) -> Result<Value> {
    let agent = Agent::start(5 * count, 1000).await?;
    let mut requests = Vec::new();
    for i in 0..count / 2 {
        let page = format!("/v1/kv?prefix=cfg/&after=cfg/{i:04}");
        requests.push(read(ApiClient::connect_tcp(agent.http).await?, page));
        requests.push(read(ApiClient::connect_tcp(agent.consul).await?, CONSUL_LISTING.into()));
    }
    // The probe has its own thread, where the readers in this process cannot delay it.
    let (stop, mut stopped) = tokio::sync::oneshot::channel::<()>();
    let address = agent.metrics;
    let probe = async move {
        let mut latencies = Vec::new();
        while latencies.is_empty() || timeout(POLL_INTERVAL, &mut stopped).await.is_err() {
            let start = Instant::now();
            ApiClient::connect_tcp(address).await?.get("/livez").await?;
            latencies.push(start.elapsed().as_secs_f64() * 1e3);
        }
        anyhow::Ok(latencies)
    };
    let probe = tokio::task::spawn_blocking(move || crate::runtime()?.block_on(probe));
    let errors = count_errors(requests.into_iter().collect()).await;
    drop(stop);
    let mut latencies = probe.await??;
    Ok(json!({
        "peak_mib": agent.peak_mib()?,
        "errors": errors,
        "livez_p50_ms": percentile(&mut latencies, 50),
        "livez_max_ms": percentile(&mut latencies, 100),
    }))
}

async fn list_one_key(count: usize) -> Result<Value> {
    let agent = Agent::start(1, 100).await?;
    let keys = std::fs::read_to_string(agent.processes.workspace.key_file())?;
    let peer = loopback::node("peer", None).keys(bruit::KeyRing::parse(&keys)?).start().await?;
    peer.join([agent.gossip.to_string()]).await?;
    let before = agent.cost_us("GET", "/v1/kv", count).await?;
    let departures = 9 * count;
    for i in 0..departures {
        let append = || {
            let name = format!("departed-{i}");
            peer.handle().command(move |stack, cx| stack.append(cx, Operation::Leave, &name, NAME))
        };
        while append().await?.is_err() {
            sleep(POLL_INTERVAL).await;
        }
    }
    let mut api = agent.api().await?;
    while serde_json::from_slice::<Vec<Value>>(&api.get("/v1/history").await?)?.len() < departures {
        sleep(POLL_INTERVAL).await;
    }
    let after = agent.cost_us("GET", "/v1/kv", count).await?;
    Ok(json!({ "cpu_us": before, format!("cpu_us_after_{departures}_departures"): after }))
}
