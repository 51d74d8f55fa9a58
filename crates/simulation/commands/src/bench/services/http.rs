//! Reads and blocking queries through Consul's HTTP API, which both systems serve.

use super::cluster::Cluster;
use super::{PROVIDERS, QUERIED, SERVICE};
use crate::bench::client::{ApiClient, time_calls};
use crate::bench::serf::milliseconds;
use anyhow::{Context, Result, bail};
use bruit_daemon::process;
use bruit_lab::bench::Sample;
use futures_util::future::try_join_all;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

/// The number of connections that read at the same time.
const READERS: usize = 16;
/// The time in which the agent takes up the blocking queries.
const ARRIVAL_TIME: Duration = Duration::from_secs(2);
const RETURN_TIMEOUT: Duration = Duration::from_secs(60);

fn health_path() -> String {
    format!("/v1/health/service/{SERVICE}?passing&stale")
}

pub(super) async fn reads(cluster: &Cluster, span: Duration, sample: &mut Sample) -> Result<()> {
    let start = Instant::now();
    let read = async |_| {
        let mut client = ApiClient::connect_tcp(cluster.http_address(QUERIED)).await?;
        time_calls((start + span).into(), async |_| client.get(&health_path()).await.map(drop))
            .await
    };
    let count: usize = try_join_all((0..READERS).map(read)).await?.iter().map(Vec::len).sum();
    sample.record("health_reads_per_s", count as f64 / start.elapsed().as_secs_f64());
    Ok(())
}

/// Measures the cost of blocking queries while they wait, and how soon they return after a check
/// has failed.
pub(super) async fn blocking(
    cluster: &mut Cluster,
    count: u16,
    span: Duration,
    sample: &mut Sample,
) -> Result<()> {
    let address = cluster.http_address(QUERIED);
    let index = ApiClient::connect_tcp(address).await?.get_index(&health_path()).await?;
    let mut waiting = JoinSet::new();
    for _ in 0..count {
        let mut client = ApiClient::connect_tcp(address).await?;
        waiting.spawn(async move {
            client.get_index(&format!("{}&index={index}", health_path())).await?;
            // The connection stays open until all have returned.
            anyhow::Ok((Instant::now(), client))
        });
    }
    sleep(ARRIVAL_TIME).await;
    let agent = cluster.agents.id(QUERIED);
    let start = Instant::now();
    let before = process::ThreadTimes::of(agent)?;
    sleep(span).await;
    sample.record(
        "waiting_cpu_percent",
        100.0 * process::ThreadTimes::of(agent)?.since(&before).div_duration_f64(start.elapsed()),
    );
    if let Some(early) = waiting.try_join_next() {
        early??;
        bail!("a blocking query has returned although nothing has changed");
    }

    let start = Instant::now();
    cluster.report(PROVIDERS.start, SERVICE, "fail").await?;
    let returned = timeout(RETURN_TIMEOUT, waiting.join_all())
        .await
        .context("the blocking queries have not returned")?;
    let returned: Vec<(Instant, ApiClient)> = returned.into_iter().collect::<Result<_>>()?;
    sample.record(
        "waiting_return_ms",
        milliseconds(start, returned.iter().map(|(at, _)| *at).fold(start, Instant::max)),
    );
    cluster.report(PROVIDERS.start, SERVICE, "pass").await?;
    cluster.until_listed(cluster.all(), SERVICE, PROVIDERS).await.map(drop)
}
