//! `bruit bench requests`: compares the key-value store with etcd, request forwarding with nginx's,
//! the library's requests with hyper's, and rate limits with those of Redis.
//!
//! The servers of the first two are processes on loopback, and receive requests on persistent
//! connections: etcd through gRPC, and the others through HTTP/1.1.

mod counters;
mod etcd;
mod library;
mod redis;
mod servers;

use super::child::{find_program, interruptible};
use super::client::{ApiClient, serve, time_calls};
use super::comparison::{Comparison, Peer};
use super::{percentile, step};
use crate::cli::{Format, RequestsOptions};
use crate::output::progress;
use anyhow::{Context, Result};
use axum::Router;
use axum::routing::get;
use bruit_lab::bench::Sample;
use futures_util::future::try_join_all;
use hyper::body::Bytes;
use indicatif::ProgressBar;
use serde::Deserialize;
use serde_json::json;
use servers::{PREFIX, Servers, VALUE, key};
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The number of concurrent clients in the measurements under load.
const CLIENTS: usize = 64;
/// How long the members of a store get to finish a change after it has been acknowledged.
const SETTLE_TIME: Duration = Duration::from_millis(200);
const SMALL_RESPONSE: &[u8] = &[b'x'; 100];
const LARGE_RESPONSE_SIZE: usize = 1 << 20;

/// Runs `bench requests`.
pub(crate) fn requests(options: &RequestsOptions, format: Format) -> Result<ExitCode> {
    let mut puts = Comparison::with(Peer::find("etcd", "etcd-server", "--version")?);
    let mut forwarding = Comparison::with(Peer::find("nginx", "nginx", "-v")?);
    let mut requests = Comparison::with(Some(Peer::built_in("hyper", "HTTP/1.1 with keep-alive")));
    let redis = find_program("valkey-server").map_or("redis-server", |_| "valkey-server");
    let mut limits = Comparison::with(Peer::find(redis, "redis-server", "--version")?);
    let mut accuracy = Comparison::with(None);
    let systems = [&puts, &forwarding, &requests, &limits].map(Comparison::systems);
    let bar = progress(systems.iter().sum::<u64>() * u64::from(options.trials), "steps");
    interruptible(async {
        measure(options, &mut puts, &mut forwarding, &bar).await?;
        measure_limits(options, &mut limits, &mut accuracy, &bar).await
    })
    .inspect_err(|_| bar.finish_and_clear())?;
    requests.measure(options.trials, &bar, async |hyper| {
        step(&bar, if hyper.is_some() { "hyper: request" } else { "bruit: request" });
        if hyper.is_some() {
            library::http(options.span).await
        } else {
            library::nodes(options.span).await
        }
    })?;
    let report = json!({
        "trials": options.trials,
        "put": puts.json(),
        "forward": forwarding.json(),
        "request": requests.json(),
        "rate_limit": limits.json(),
        "rate_limit_accuracy": accuracy.json(),
    });
    format.print(&report, || {
        puts.print(&format!("a store of three members, medians of {} trials", options.trials));
        println!();
        forwarding.print(&format!("a forwarded request, medians of {} trials", options.trials));
        println!();
        requests.print(&format!(
            "a request between two library nodes, medians of {} trials",
            options.trials
        ));
        println!();
        limits.print(&format!("a rate limit on five nodes, medians of {} trials", options.trials));
        println!();
        accuracy.print("its accuracy, and the copy of its counts");
    });
    Ok(ExitCode::SUCCESS)
}

async fn measure(
    options: &RequestsOptions,
    puts: &mut Comparison,
    forwarding: &mut Comparison,
    bar: &ProgressBar,
) -> Result<()> {
    let large = Bytes::from(vec![b'x'; LARGE_RESPONSE_SIZE]);
    let upstream = serve(
        Router::new().route("/large", get(async move || large)).fallback(async || SMALL_RESPONSE),
    )
    .await?;
    for _ in 0..options.trials {
        step(bar, "bruit: store");
        puts.ours.push(store(&Servers::agents().await?, options.span).await?);
        if let Some(etcd) = &puts.peer {
            step(bar, "etcd: store");
            let servers = Servers::etcd(&etcd.program).await?;
            puts.theirs.push(etcd::measure(&servers, options.span).await?);
        }
        step(bar, "bruit: forward");
        forwarding.ours.push(forward(&Servers::forwarder(upstream).await?, options.span).await?);
        if let Some(nginx) = &forwarding.peer {
            step(bar, "nginx: forward");
            forwarding.theirs.push(
                forward(&Servers::nginx(&nginx.program, upstream).await?, options.span).await?,
            );
        }
    }
    Ok(())
}

async fn measure_limits(
    options: &RequestsOptions,
    limits: &mut Comparison,
    accuracy: &mut Comparison,
    bar: &ProgressBar,
) -> Result<()> {
    for _ in 0..options.trials {
        step(bar, "bruit: rate limit");
        let (compared, own) = counters::measure(options.span).await?;
        limits.ours.push(compared);
        accuracy.ours.push(own);
        if let Some(redis) = &limits.peer {
            step(bar, "Redis: rate limit");
            limits.theirs.push(redis::measure(&redis.program, options.span).await?);
        }
    }
    Ok(())
}

async fn store(servers: &Servers, span: Duration) -> Result<Sample> {
    let mut load = Load::new(servers, span);
    let connect = async || ApiClient::connect_tcp(servers.address).await;
    let put = async |api: &mut ApiClient, number| {
        api.send("PUT", &format!("/v1/kv/{}?ack=2", key(number)), VALUE.into()).await.map(drop)
    };
    // HTTP/1.1 cannot share a connection, so the last two differ only for etcd.
    let keys = load.run("put", 1, connect, put).await?
        + load.run("put_64_clients", CLIENTS, connect, put).await?
        + load.run("put_64_clients_shared", CLIENTS, connect, put).await?;
    let mut api = connect().await?;
    let list = format!("/v1/kv?prefix={PREFIX}");
    load.run_over_keys("list", keys, send_for_each_page(&mut api, "GET", &list)).await?;
    let delete = format!("{list}&ack=2");
    load.run_over_keys("delete_prefix", keys, send_for_each_page(&mut api, "DELETE", &delete))
        .await?;
    Ok(load.sample)
}

async fn send_for_each_page(api: &mut ApiClient, method: &str, path: &str) -> Result<()> {
    #[derive(Deserialize)]
    struct Page {
        next: Option<String>,
    }

    let mut page = path.to_owned();
    loop {
        let response = api.send(method, &page, Bytes::new()).await?;
        let Some(after) = serde_json::from_slice::<Page>(&response)?.next else { return Ok(()) };
        page = format!("{path}&after={after}");
    }
}

async fn forward(servers: &Servers, span: Duration) -> Result<Sample> {
    let mut load = Load::new(servers, span);
    let connect = async || ApiClient::connect_tcp(servers.address).await;
    for (name, clients, path) in
        [("small", 1, "/"), ("small_64_clients", CLIENTS, "/"), ("large", 1, "/large")]
    {
        let get = async |api: &mut ApiClient, _| api.get(path).await.map(drop);
        load.run(name, clients, connect, get).await?;
    }
    Ok(load.sample)
}

/// The measurements of one system.
struct Load<'a> {
    servers: &'a Servers,
    span: Duration,
    sample: Sample,
    /// The number of clients so far. Each numbers its calls in a range of its own.
    clients: u64,
}

impl Load<'_> {
    fn new(servers: &Servers, span: Duration) -> Load<'_> {
        Load { servers, span, sample: Sample::default(), clients: 0 }
    }

    /// Makes calls from concurrent clients in a closed loop. Records their latency, and the CPU
    /// time of all servers. Returns their number.
    async fn run<C>(
        &mut self,
        name: &str,
        clients: usize,
        connect: impl AsyncFn() -> Result<C>,
        call: impl AsyncFn(&mut C, u64) -> Result<()>,
    ) -> Result<usize> {
        let cpu_before = self.servers.processes.cpu()?;
        let end = Instant::now() + self.span;
        let run_client = async |index: u64| {
            let mut client = connect().await?;
            time_calls(end, async |number| call(&mut client, (index << 32) + number).await).await
        };
        let mut latencies = try_join_all((self.clients..).take(clients).map(&run_client))
            .await
            .with_context(|| format!("cannot measure {name}"))?
            .concat();
        self.clients += clients as u64;
        let cpu = self.servers.processes.cpu()? - cpu_before;
        self.sample.record(&format!("{name}_p50_us"), percentile(&mut latencies, 50));
        self.sample.record(&format!("{name}_p99_us"), percentile(&mut latencies, 99));
        self.sample
            .record(&format!("{name}_cpu_us"), cpu.as_micros() as f64 / latencies.len() as f64);
        Ok(latencies.len())
    }

    /// Runs `work`, which concerns all `keys`. Records the time for each key.
    async fn run_over_keys(
        &mut self,
        name: &str,
        keys: usize,
        work: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        sleep(SETTLE_TIME).await;
        let cpu_before = self.servers.processes.cpu()?;
        let start = Instant::now();
        work.await?;
        let elapsed = start.elapsed();
        sleep(SETTLE_TIME).await;
        let cpu = self.servers.processes.cpu()? - cpu_before;
        self.sample.record(&format!("{name}_key_us"), elapsed.as_micros() as f64 / keys as f64);
        self.sample.record(&format!("{name}_key_cpu_us"), cpu.as_micros() as f64 / keys as f64);
        Ok(())
    }
}
