//! `bruit bench kv`: three nodes with a database on their disks, and a fourth that fills itself.

use super::bound::Bound;
use super::print_spreads;
use crate::cli::{Format, KvBenchOptions};
use crate::output::{self, progress};
use anyhow::{Context, Result, ensure};
use bruit::Node;
use bruit::kv::{Config, Seen, Stage, Write};
use bruit_lab::bench::Spread;
use serde::Serialize;
use std::fs::File;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// A value has 100 bytes, a key 24.
const VALUE: [u8; 100] = [b'v'; 100];
/// Changes in a batch, and batches that wait for the disk at once.
const BATCH: u64 = 250;
const WRITERS: u64 = 8;
/// Writes that are timed one by one, and the time between two.
const TIMED: u32 = 1000;
const PAUSE: Duration = Duration::from_millis(2);
const PATIENCE: Duration = Duration::from_secs(600);

/// How long so many entries may take: a slow disk takes 5,000 a second.
fn patience(entries: u64) -> Duration {
    PATIENCE + Duration::from_secs(entries / 5_000)
}

#[derive(Debug, Serialize)]
struct Figures {
    entries: u64,
    /// From a write to its sight at another node.
    seen_ms: Spread,
    seen_p99_ms: f64,
    /// From a write to its acknowledgement, on the disk of the node that was asked.
    acknowledged_ms: Spread,
    /// A write to a file and its sync, by turns with the writes.
    disk_sync_ms: Spread,
    written_per_s: f64,
    /// Until an empty node has all entries on its disk.
    filled_s: f64,
    /// How long a question waits at that node meanwhile, at the longest.
    question_ms: Spread,
    /// Resident memory, where the system says it.
    bytes_per_entry: Option<f64>,
}

/// A directory that is gone with the benchmark.
struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// One thread, as an agent has it.
fn runtime() -> std::io::Result<Runtime> {
    Builder::new_current_thread().enable_all().build()
}

/// `bench kv`; exits 1 if an entry takes more memory than it may.
pub(crate) fn kv(options: &KvBenchOptions, format: Format) -> Result<ExitCode> {
    let runtime = runtime()?;
    let scratch =
        Scratch(options.dir.clone().unwrap_or_else(std::env::temp_dir).join(format!("bruit-bench-{}", std::process::id())));
    std::fs::create_dir_all(&scratch.0).context(crate::files::UnusableFile::new("create", &scratch.0))?;
    let figures = runtime.block_on(measure(options.entries, &scratch.0))?;
    // A failure to print ends the process without running destructors.
    drop(scratch);
    let bound = figures.bytes_per_entry.map(|bytes| Bound::new("memory of an entry, bytes", Some(bytes), 300.0));
    match format {
        Format::Json => output::json(&figures),
        Format::Text => {
            println!("{:<26} {:>12} {:>12} {:>12}", "", "min", "median", "max");
            print_spreads(&figures);
            println!("{:<26} {:>25.1}", "seen_ms, 99 of 100", figures.seen_p99_ms);
            println!("{:<26} {:>25.0}", "written_per_s", figures.written_per_s);
            println!("{:<26} {:>25.1}", "filled_s", figures.filled_s);
            bound.iter().for_each(Bound::print);
        }
    }
    Ok(output::exit_code(bound.is_none_or(|bound| bound.kept)))
}

/// Starts a node on a thread of its own, which lasts as long as this process.
async fn start(name: &str, dir: &Path, seed: Option<&Node>) -> Result<Node> {
    let seeds = seed.map(|node| node.local_addr().to_string());
    let config = Config { max: 8 << 30, ..Config::default() };
    let node = Node::bind("127.0.0.1:0").name(name).seeds(seeds).data_dir(dir.join(name)).kv(config);
    let (runtime, (tell, started)) = (runtime()?, oneshot::channel());
    std::thread::Builder::new().name(name.into()).spawn(move || {
        runtime.block_on(async {
            let _ = tell.send(node.start().await);
            std::future::pending::<()>().await;
        });
    })?;
    Ok(started.await??)
}

async fn measure(entries: u64, dir: &Path) -> Result<Figures> {
    let a = start("a", dir, None).await?;
    let (b, c) = (start("b", dir, Some(&a)).await?, start("c", dir, Some(&a)).await?);
    for node in [&a, &b, &c] {
        ensure!(node.kv().ready(PATIENCE).await?, "a node does not get the database");
    }
    let (seen, acknowledged, synced) = one_by_one(&a, &b, dir).await?;
    let before = resident();
    let written_per_s = many(&a, &[&b, &c], entries).await?;
    let bytes_per_entry =
        resident().zip(before).map(|(after, before)| after.saturating_sub(before) as f64 / (3 * entries) as f64);
    let (filled_s, question_ms) = fill(dir, &a, entries).await?;
    let mut sorted = seen.clone();
    sorted.sort_by(f64::total_cmp);
    Ok(Figures {
        entries,
        seen_p99_ms: sorted[sorted.len() * 99 / 100],
        seen_ms: Spread::of(seen),
        acknowledged_ms: Spread::of(acknowledged),
        disk_sync_ms: Spread::of(synced),
        written_per_s,
        filled_s,
        question_ms,
        bytes_per_entry,
    })
}

/// When others see a write, when it is acknowledged, and what a sync of the disk takes.
async fn one_by_one(a: &Node, b: &Node, dir: &Path) -> Result<(Vec<f64>, Vec<f64>, Vec<f64>)> {
    let (mut seen, mut acknowledged, mut synced) = (Vec::new(), Vec::new(), Vec::new());
    let mut watch = b.kv().watch("timed/", None).await?;
    let mut file = File::create(dir.join("sync"))?;
    let bar = progress(TIMED.into(), "writes");
    for i in 0..TIMED {
        let (key, start) = (format!("timed/{i}"), Instant::now());
        let millis = || start.elapsed().as_secs_f64() * 1e3;
        let put = async { a.kv().put(&key, VALUE).await.map(|_| millis()) };
        let sight = async {
            while let Some(change) = watch.next().await {
                if matches!(change, Seen::Put(entry) if entry.key == key) {
                    return Some(millis());
                }
            }
            None
        };
        let (put, sight) = tokio::join!(put, sight);
        acknowledged.push(put?);
        seen.push(sight.context("the node stopped")?);
        sleep(PAUSE).await;
        let start = Instant::now();
        file.write_all(&VALUE)?;
        file.sync_data()?;
        synced.push(start.elapsed().as_secs_f64() * 1e3);
        bar.inc(1);
    }
    bar.finish_and_clear();
    Ok((seen, acknowledged, synced))
}

/// Writes so many entries in batches; how many a second, until all nodes have them.
async fn many(a: &Node, others: &[&Node], entries: u64) -> Result<f64> {
    let (bar, start) = (progress(entries, "entries"), Instant::now());
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let (a, bar) = (a.clone(), bar.clone());
            tokio::spawn(async move {
                for first in (writer * BATCH..entries).step_by((WRITERS * BATCH) as usize) {
                    let keys = first..(first + BATCH).min(entries);
                    let write = keys.fold(Write::new(), |write, i| write.put(format!("key/{i:020}"), VALUE));
                    a.kv().write(write).await?;
                    bar.inc(BATCH);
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
            ensure!(start.elapsed() < patience(entries), "the nodes do not come to agree");
            sleep(Duration::from_millis(5)).await;
        }
    }
    bar.finish_and_clear();
    Ok(entries as f64 / start.elapsed().as_secs_f64())
}

/// An empty node gets all: how long until it is on its disk, and how long questions wait there meanwhile.
async fn fill(dir: &Path, a: &Node, entries: u64) -> Result<(f64, Spread)> {
    let (bar, begun) = (progress(1000, "thousandths"), Instant::now());
    let node = start("d", dir, Some(a)).await?;
    let mut waits = Vec::new();
    loop {
        let asked = Instant::now();
        let status = node.kv().status().await?;
        waits.push(asked.elapsed().as_secs_f64() * 1e3);
        if let Stage::Filling(permille) = status.stage {
            bar.set_position(permille.into());
        }
        if status.stage == Stage::Whole && status.unsaved == 0 {
            break;
        }
        ensure!(begun.elapsed() < patience(entries), "the empty node does not get all");
        sleep(Duration::from_millis(1)).await;
    }
    bar.finish_and_clear();
    Ok((begun.elapsed().as_secs_f64(), Spread::of(waits)))
}

/// Resident memory of this process, in bytes.
fn resident() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok()? * 1024)
}
