//! `bruit bench requests`: compares replicated writes with etcd's, request forwarding with nginx's,
//! and the library's requests with hyper's.
//!
//! The servers of the first two are processes on loopback, and receive HTTP/1.1 requests on
//! persistent connections from the same client code.

mod library;
mod servers;

use super::child::interruptible;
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
use serde_json::json;
use servers::Servers;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::Instant;

/// The number of concurrent clients in the measurements under load.
const CLIENTS: usize = 64;
const SMALL_RESPONSE: &[u8] = &[b'x'; 100];
const LARGE_RESPONSE_SIZE: usize = 1 << 20;

/// Runs `bench requests`.
pub(crate) fn requests(options: &RequestsOptions, format: Format) -> Result<ExitCode> {
    let mut puts = Comparison::with(Peer::find("etcd", "etcd-server", "--version")?);
    let mut forwarding = Comparison::with(Peer::find("nginx", "nginx", "-v")?);
    let mut requests = Comparison::with(Some(Peer::built_in("hyper", "HTTP/1.1 with keep-alive")));
    let bar = progress(
        (puts.systems() + forwarding.systems() + requests.systems()) * u64::from(options.trials),
        "steps",
    );
    interruptible(measure(options, &mut puts, &mut forwarding, &bar))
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
    });
    format.print(&report, || {
        puts.print(&format!("a write to two of three disks, medians of {} trials", options.trials));
        println!();
        forwarding.print(&format!("a forwarded request, medians of {} trials", options.trials));
        println!();
        requests.print(&format!(
            "a request between two library nodes, medians of {} trials",
            options.trials
        ));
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
        step(bar, "bruit: put");
        puts.ours.push(put(&Servers::agents().await?, servers::bruit_put, options.span).await?);
        if let Some(etcd) = &puts.peer {
            step(bar, "etcd: put");
            puts.theirs.push(
                put(&Servers::etcd(&etcd.program).await?, servers::etcd_put, options.span).await?,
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

async fn put(servers: &Servers, request: fn(u64) -> Request, span: Duration) -> Result<Sample> {
    let mut load = Load { servers, span, sample: Sample::default() };
    load.run("put", 1, request).await?;
    load.run("put_64_clients", CLIENTS, request).await?;
    Ok(load.sample)
}

async fn forward(servers: &Servers, span: Duration) -> Result<Sample> {
    let mut load = Load { servers, span, sample: Sample::default() };
    load.run("small", 1, |_| ("GET", "/".into(), Bytes::new())).await?;
    load.run("small_64_clients", CLIENTS, |_| ("GET", "/".into(), Bytes::new())).await?;
    load.run("large", 1, |_| ("GET", "/large".into(), Bytes::new())).await?;
    Ok(load.sample)
}

struct Load<'a> {
    servers: &'a Servers,
    span: Duration,
    sample: Sample,
}

impl Load<'_> {
    /// Sends requests from concurrent clients in a closed loop. Records their latency, and the CPU
    /// time of all servers.
    async fn run(&mut self, name: &str, clients: usize, request: fn(u64) -> Request) -> Result<()> {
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
        Ok(())
    }
}
