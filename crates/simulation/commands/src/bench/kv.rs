//! `bruit bench kv`: measures a persistent key-value store on three nodes, then the bootstrap of a
//! fourth.

use super::bound::{self, Bound};
use super::{loopback, percentile, spreads};
use crate::cli::{Format, KvBenchOptions};
use crate::output::progress;
use anyhow::{Context, Result, ensure};
use bruit::Node;
use bruit::kv::{Config, WatchEvent, Write};
use bruit_daemon::process::resident;
use bruit_lab::bench::Spread;
use serde::Serialize;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The value of every entry. Bulk keys are 24 bytes long.
const VALUE: [u8; 100] = [b'v'; 100];
/// The number of changes per batch.
const BATCH_SIZE: u64 = 250;
/// The number of batches in flight.
const WRITERS: u64 = 8;
/// The number of writes that are timed individually.
const TIMED_WRITES: u32 = 1000;
const TIMED_WRITE_INTERVAL: Duration = Duration::from_millis(2);
const BASE_TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the timeout for replicating `entries` entries. It allows for a slow disk that stores
/// 5,000 per second.
fn replication_timeout(entries: u64) -> Duration {
    BASE_TIMEOUT + Duration::from_secs(entries / 5_000)
}

#[derive(Debug, Serialize)]
struct Figures {
    entries: u64,
    /// The time from a write until a watch on another node reports it.
    seen_ms: Spread,
    seen_p99_ms: f64,
    /// The time from a write until the local node has persisted and acknowledged it.
    acknowledged_ms: Spread,
    /// The time of a plain file write and sync, interleaved with the timed writes as a baseline.
    disk_sync_ms: Spread,
    written_per_s: f64,
    /// The time until an empty node has persisted all entries.
    filled_s: f64,
    /// The latency of status requests to that node while it bootstraps.
    question_ms: Spread,
    /// Resident memory per entry, if the operating system reports it.
    bytes_per_entry: Option<f64>,
}

/// Runs `bench kv`. Exits 1 if the memory per entry exceeds its bound.
pub(crate) fn kv(options: &KvBenchOptions, format: Format) -> Result<ExitCode> {
    let parent = options.dir.clone().unwrap_or_else(std::env::temp_dir);
    let created = std::fs::create_dir_all(&parent)
        .and_then(|()| tempfile::TempDir::with_prefix_in("bruit-bench-", &parent));
    let temp_dir =
        created.context(crate::files::UnusableFile::new("create a directory in", &parent))?;
    let figures = crate::runtime()?.block_on(measure(options.entries, temp_dir.path()))?;
    // A failure to print ends the process without running destructors.
    drop(temp_dir);
    let bound = figures
        .bytes_per_entry
        .map(|bytes| Bound::new("memory per entry, bytes", Some(bytes), 300.0));
    Ok(bound::report(format, &figures, bound.as_slice(), || {
        let mut table = spreads("", &figures);
        table.row(["seen_p99_ms", "", &format!("{:.1}", figures.seen_p99_ms)]);
        table.row(["written_per_s", "", &format!("{:.0}", figures.written_per_s)]);
        table.row(["filled_s", "", &format!("{:.1}", figures.filled_s)]);
        table.print();
    }))
}

async fn start(name: &str, dir: &Path, seed: Option<&Node>) -> Result<Node> {
    let config = Config { max: 8 << 30, ..Config::default() };
    let (node, _) =
        loopback::start_on_thread(loopback::node(name, seed).data_dir(dir.join(name)).kv(config))
            .await?;
    Ok(node)
}

async fn measure(entries: u64, dir: &Path) -> Result<Figures> {
    let a = start("a", dir, None).await?;
    let b = start("b", dir, Some(&a)).await?;
    let c = start("c", dir, Some(&a)).await?;
    for node in [&a, &b, &c] {
        node.kv().ready(BASE_TIMEOUT).await?;
    }
    let (mut seen, acknowledged, synced) = time_single_writes(&a, &b, dir).await?;
    let before = resident().ok();
    let written_per_s = write_in_bulk(&a, &[&b, &c], entries).await?;
    let bytes_per_entry = resident()
        .ok()
        .zip(before)
        .map(|(after, before)| after.saturating_sub(before) as f64 / (3 * entries) as f64);
    let (filled_s, question_ms) = bootstrap(dir, &a, entries).await?;
    Ok(Figures {
        entries,
        seen_p99_ms: percentile(&mut seen, 99),
        seen_ms: Spread::of(seen),
        acknowledged_ms: Spread::of(acknowledged),
        disk_sync_ms: Spread::of(synced),
        written_per_s,
        filled_s,
        question_ms,
        bytes_per_entry,
    })
}

/// Times individual writes. Returns the latencies of visibility on `b`, of the acknowledgement on
/// `a`, and of a plain disk sync.
async fn time_single_writes(
    a: &Node,
    b: &Node,
    dir: &Path,
) -> Result<(Vec<f64>, Vec<f64>, Vec<f64>)> {
    let mut seen = Vec::new();
    let mut acknowledged = Vec::new();
    let mut synced = Vec::new();
    let mut watch = b.kv().watch_from("timed/", b.kv().cursor().await?)?;
    let mut file = File::create(dir.join("sync"))?;
    let bar = progress(TIMED_WRITES.into(), "writes");
    for i in 0..TIMED_WRITES {
        let key = format!("timed/{i}");
        let start = Instant::now();
        let millis = || start.elapsed().as_secs_f64() * 1e3;
        let put = async { a.kv().put(&key, VALUE).await.map(|_| millis()) };
        let visible = async {
            while let Some(change) = watch.next().await {
                if matches!(change, WatchEvent::Put(entry) if entry.key == key) {
                    return Some(millis());
                }
            }
            None
        };
        let (put, visible) = tokio::join!(put, visible);
        acknowledged.push(put?);
        seen.push(visible.context("the node stopped")?);
        sleep(TIMED_WRITE_INTERVAL).await;
        let start = Instant::now();
        file.write_all(&VALUE)?;
        file.sync_data()?;
        synced.push(start.elapsed().as_secs_f64() * 1e3);
        bar.inc(1);
    }
    Ok((seen, acknowledged, synced))
}

/// Writes `entries` entries in batches. Returns the entries per second, measured until all replicas
/// have converged.
async fn write_in_bulk(a: &Node, others: &[&Node], entries: u64) -> Result<f64> {
    let bar = progress(entries, "entries");
    let start = Instant::now();
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let a = a.clone();
            let bar = bar.clone();
            tokio::spawn(async move {
                for first in (writer * BATCH_SIZE..entries).step_by((WRITERS * BATCH_SIZE) as usize)
                {
                    let keys = first..(first + BATCH_SIZE).min(entries);
                    let write = keys
                        .fold(Write::new(), |write, i| write.put(format!("key/{i:020}"), VALUE));
                    a.kv().write(write).await?;
                    bar.inc(BATCH_SIZE);
                }
                anyhow::Ok(())
            })
        })
        .collect();
    for writer in writers {
        writer.await??;
    }
    let sum = a.kv().status().await?.sum;
    for other in others {
        while other.kv().status().await?.sum != sum {
            ensure!(
                start.elapsed() < replication_timeout(entries),
                "the replicas did not converge"
            );
            sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(entries as f64 / start.elapsed().as_secs_f64())
}

/// Bootstraps an empty node. Returns the seconds until it has persisted everything, and its request
/// latency during that time.
async fn bootstrap(dir: &Path, a: &Node, entries: u64) -> Result<(f64, Spread)> {
    let bar = progress(1000, "bootstrap");
    let started_at = Instant::now();
    let node = start("d", dir, Some(a)).await?;
    let mut waits = Vec::new();
    loop {
        let sent_at = Instant::now();
        let status = node.kv().status().await?;
        waits.push(sent_at.elapsed().as_secs_f64() * 1e3);
        if let Some(permille) = node.kv().sync_status().await?.progress {
            bar.set_position(permille.into());
        }
        if status.state.is_readable() && status.unsaved == 0 {
            break;
        }
        ensure!(
            started_at.elapsed() < replication_timeout(entries),
            "the empty node did not finish bootstrapping"
        );
        sleep(Duration::from_millis(1)).await;
    }
    Ok((started_at.elapsed().as_secs_f64(), Spread::of(waits)))
}
