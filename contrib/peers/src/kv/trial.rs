//! One trial on a three-node cluster: single writes, bulk writes, and the bootstrap of a fourth
//! node.

use anyhow::{Context, Result, ensure};
use futures_util::{TryStreamExt, stream};
use std::fs;
use std::path::Path;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

/// The value of every entry. Keys are 24 bytes long.
pub(crate) const VALUE: [u8; 100] = [b'v'; 100];
/// The number of individually timed writes, and the pause between them.
const TIMED_WRITES: usize = 1000;
const PAUSE: Duration = Duration::from_millis(2);
/// The number of batches in flight at once.
const MAX_IN_FLIGHT: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(900);
/// The interval at which nodes are polled for convergence.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The metrics. Memory is per node and excludes file-backed pages.
pub(crate) const FIGURES: [&str; 6] = [
    "seen_p50_ms",
    "seen_p99_ms",
    "acknowledged_p50_ms",
    "writes_per_s",
    "filled_s",
    "bytes_per_entry",
];

pub(crate) type Figures = [f64; FIGURES.len()];

/// Three nodes on loopback, each holding a full replica.
pub(crate) trait Cluster: Sized {
    /// The maximum or optimal number of changes per write.
    const BATCH: u64;

    /// Starts the nodes with their data in `dir`, and returns once they accept writes.
    async fn start(dir: &Path) -> Result<Self>;

    /// Watches the second node and returns the keys as they arrive there.
    async fn watch(&self) -> Result<mpsc::Receiver<String>>;

    /// Writes [`VALUE`] to each key through the first node, and returns once the write is
    /// acknowledged.
    async fn put(&self, keys: Vec<String>) -> Result<()>;

    /// Adds a fourth, empty node.
    async fn grow(&mut self) -> Result<()>;

    /// Returns `true` if a node has every write, as durably as the store ever makes it.
    async fn has_all(&self, node: usize) -> Result<bool>;

    /// Returns the number of keys on a node.
    async fn count(&self, node: usize) -> Result<u64>;

    /// Returns the ids of the processes that run the nodes.
    fn processes(&self) -> Vec<u32>;
}

/// Measures [`FIGURES`] once.
pub(crate) fn run<C: Cluster>(entries: u64, dir: &Path) -> Result<Figures> {
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut cluster = C::start(dir).await?;
        let [seen, acknowledged] = one_by_one(&cluster).await?;
        let before = memory(&cluster)?;
        let begun = Instant::now();
        let batches = (0..entries)
            .step_by(C::BATCH as usize)
            .map(|first| first..(first + C::BATCH).min(entries));
        let batches =
            stream::iter(batches.map(|batch| Ok(batch.map(|i| format!("key/{i:020}")).collect())));
        batches.try_for_each_concurrent(MAX_IN_FLIGHT, |keys| cluster.put(keys)).await?;
        for node in 0..3 {
            wait(&cluster, node).await?;
        }
        let per_s = entries as f64 / begun.elapsed().as_secs_f64();
        let bytes = (memory(&cluster)? - before) / (3 * entries) as f64;
        let begun = Instant::now();
        cluster.grow().await?;
        wait(&cluster, 3).await?;
        let filled = begun.elapsed().as_secs_f64();
        for node in 0..4 {
            let count = cluster.count(node).await?;
            ensure!(count == entries + TIMED_WRITES as u64, "node {node} has {count} keys");
        }
        Ok([
            seen[TIMED_WRITES / 2],
            seen[TIMED_WRITES * 99 / 100],
            acknowledged[TIMED_WRITES / 2],
            per_s,
            filled,
            bytes,
        ])
    })
}

/// Returns the sorted latencies, in milliseconds, until the second node sees a write and until the
/// write is acknowledged.
async fn one_by_one<C: Cluster>(cluster: &C) -> Result<[Vec<f64>; 2]> {
    let mut receiver = cluster.watch().await?;
    let mut seen = Vec::new();
    let mut acknowledged = Vec::new();
    for i in 0..TIMED_WRITES {
        let key = format!("timed/{i:018}");
        let begun = Instant::now();
        let millis = || begun.elapsed().as_secs_f64() * 1e3;
        let put = async { cluster.put(vec![key.clone()]).await.map(|()| millis()) };
        let observed = async {
            while receiver.recv().await.context("the watch ended")? != key {}
            anyhow::Ok(millis())
        };
        let (put, observed) = timeout(TIMEOUT, async { tokio::join!(put, observed) }).await?;
        acknowledged.push(put?);
        seen.push(observed?);
        sleep(PAUSE).await;
    }
    seen.sort_by(f64::total_cmp);
    acknowledged.sort_by(f64::total_cmp);
    Ok([seen, acknowledged])
}

async fn wait<C: Cluster>(cluster: &C, node: usize) -> Result<()> {
    let begun = Instant::now();
    while !cluster.has_all(node).await? {
        ensure!(begun.elapsed() < TIMEOUT, "node {node} did not receive all writes");
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns the anonymous resident memory of the cluster's processes, in bytes.
fn memory<C: Cluster>(cluster: &C) -> Result<f64> {
    let of = |process: &u32| {
        let text = fs::read_to_string(format!("/proc/{process}/status"))
            .context("measuring memory requires Linux")?;
        let line =
            text.lines().find_map(|line| line.strip_prefix("RssAnon:")).context("no RssAnon")?;
        anyhow::Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? * 1024.0)
    };
    cluster.processes().iter().map(of).sum()
}
