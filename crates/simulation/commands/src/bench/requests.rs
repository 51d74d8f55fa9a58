//! `bruit bench requests`: compares the key-value store with etcd, request forwarding with nginx's,
//! the library's requests with hyper's, and rate limits with those of Redis.
//!
//! The servers of the first two are processes on loopback, and receive HTTP/1.1 requests on
//! persistent connections from the same client code.

mod counters;
mod library;
mod redis;
mod servers;

use super::child::{find_program, interruptible};
use super::client::{ApiClient, Request, serve};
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
use servers::{Servers, StoreApi};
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
        puts.ours.push(store(&Servers::agents().await?, &servers::BRUIT, options.span).await?);
        if let Some(etcd) = &puts.peer {
            step(bar, "etcd: store");
            puts.theirs.push(
                store(&Servers::etcd(&etcd.program).await?, &servers::ETCD, options.span).await?,
            );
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

async fn store(servers: &Servers, api: &StoreApi, span: Duration) -> Result<Sample> {
    let mut load = Load { servers, span, sample: Sample::default() };
    let keys =
        load.run("put", 1, api.put).await? + load.run("put_64_clients", CLIENTS, api.put).await?;
    sleep(SETTLE_TIME).await;
    load.run_over_keys("list", keys, api.list).await?;
    load.run_over_keys("delete_prefix", keys, api.delete).await?;
    Ok(load.sample)
}

async fn forward(servers: &Servers, span: Duration) -> Result<Sample> {
    let mut load = Load { servers, span, sample: Sample::default() };
    load.run("small", 1, |_| ("GET", "/".into(), Bytes::new())).await?;
    load.run("small_64_clients", CLIENTS, |_| ("GET", "/".into(), Bytes::new())).await?;
    load.run("large", 1, |_| ("GET", "/large".into(), Bytes::new())).await?;
    Ok(load.sample)
}

/// A response, with the key after which the next page begins.
#[derive(Deserialize)]
struct Continued {
    next: Option<String>,
}

struct Load<'a> {
    servers: &'a Servers,
    span: Duration,
    sample: Sample,
}

impl Load<'_> {
    /// Sends requests from concurrent clients in a closed loop. Records their latency, and the CPU
    /// time of all servers. Returns their number.
    async fn run(
        &mut self,
        name: &str,
        clients: usize,
        request: fn(u64) -> Request,
    ) -> Result<usize> {
        let cpu_before = self.servers.processes.cpu()?;
        let end = Instant::now() + self.span;
        // Each client of each measurement numbers its requests in its own range.
        let first = |client| ((clients + client) as u64) << 32;
        let run_client = async |client| {
            let mut api = ApiClient::connect_tcp(self.servers.address).await?;
            api.time_requests(end, |number| request(first(client) + number)).await
        };
        let mut latencies = try_join_all((0..clients).map(&run_client))
            .await
            .with_context(|| format!("cannot measure {name}"))?
            .concat();
        let cpu = self.servers.processes.cpu()? - cpu_before;
        self.sample.record(&format!("{name}_p50_us"), percentile(&mut latencies, 50));
        self.sample.record(&format!("{name}_p99_us"), percentile(&mut latencies, 99));
        self.sample
            .record(&format!("{name}_cpu_us"), cpu.as_micros() as f64 / latencies.len() as f64);
        Ok(latencies.len())
    }

    /// Sends a request that concerns all `keys`, page by page. Records the time for each key.
    async fn run_over_keys(
        &mut self,
        name: &str,
        keys: usize,
        request: fn(&str) -> Request,
    ) -> Result<()> {
        let mut api = ApiClient::connect_tcp(self.servers.address).await?;
        let cpu_before = self.servers.processes.cpu()?;
        let start = Instant::now();
        let mut next = Some(String::new());
        while let Some(after) = next {
            let (method, path, body) = request(&after);
            next = serde_json::from_slice::<Continued>(&api.send(method, &path, body).await?)?.next;
        }
        let elapsed = start.elapsed();
        sleep(SETTLE_TIME).await;
        let cpu = self.servers.processes.cpu()? - cpu_before;
        self.sample.record(&format!("{name}_key_us"), elapsed.as_micros() as f64 / keys as f64);
        self.sample.record(&format!("{name}_key_cpu_us"), cpu.as_micros() as f64 / keys as f64);
        Ok(())
    }
}
