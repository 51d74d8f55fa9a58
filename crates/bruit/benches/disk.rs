//! Benchmarks a data directory with a million rows:
//! `cargo bench -p bruit --bench disk [-- ROWS [DIR]]`.
//!
//! One process fills the directory and overwrites rows until the log is compacted. Meanwhile it
//! persists single-row batches one at a time and reports their latency. A second process measures
//! how long the directory takes to open.

use bruit::proto::{
    Batch, Context, Malformed, Origin, PersistError, Protocol, Reader, Receipt, Wire,
};
use bruit::{Driver, Handle};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// The size of a row in bytes, including its 17-byte key (a prefix byte and a hash).
const ROW_SIZE: usize = 124;
/// The number of rows in a bulk batch.
const BATCH_ROWS: u64 = 1_000;
/// The storage key prefixes of membership and of the key-value store.
const PREFIXES: [u8; 2] = [0, 8];

struct Recorder(mpsc::Sender<(Receipt, bool)>);

#[derive(Debug)]
struct NoMessage;

impl Wire for NoMessage {
    fn encode(&self, _: &mut Vec<u8>) {}
    fn decode(_: &mut Reader<'_>) -> Result<NoMessage, Malformed> {
        Err(Malformed::UNKNOWN)
    }
}

impl Protocol for Recorder {
    type Message = NoMessage;
    type Timer = ();
    type Event = ();

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}
    fn on_message(&mut self, _: &mut Context<'_, Self>, _: Origin, _: NoMessage) {}
    fn on_timer(&mut self, _: &mut Context<'_, Self>, (): ()) {}
    fn on_stored(
        &mut self,
        _: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        self.0.try_send((receipt, outcome.is_ok())).expect("the channel has capacity");
    }
}

fn row(prefix: u8, n: u64, value: u64) -> (Vec<u8>, Option<Vec<u8>>) {
    let mut key = vec![prefix];
    // Scatters the keys in the way that a hash would.
    key.extend(
        u128::from(n.wrapping_mul(0x9E37_79B9_7F4A_7C15))
            .wrapping_mul(0xDA94_2042_E4DD_58B5)
            .to_be_bytes(),
    );
    let mut bytes = vec![7; ROW_SIZE - key.len()];
    bytes[..8].copy_from_slice(&value.to_be_bytes());
    (key, Some(bytes))
}

struct Running {
    handle: Handle<Recorder>,
    outcomes: mpsc::Receiver<(Receipt, bool)>,
    in_flight: Vec<Receipt>,
}

impl Running {
    async fn start(dir: &Path) -> Running {
        let (done, outcomes) = mpsc::channel(1_000);
        let handle = Driver::bind("127.0.0.1:0")
            .name("a")
            .data_dir(dir)
            .separate_log(PREFIXES[1])
            .run(|_| Recorder(done))
            .await
            .expect("the node starts");
        Running { handle, outcomes, in_flight: Vec::new() }
    }

    async fn persist(&mut self, batch: Batch) -> Receipt {
        let receipt =
            self.handle.command(move |_, cx| cx.persist(batch)).await.expect("the node is running");
        self.in_flight.push(receipt);
        receipt
    }

    /// Waits until `receipt` is persisted or, without a receipt, until fewer than `limit` batches
    /// are in flight.
    async fn wait(&mut self, receipt: Option<Receipt>, limit: usize) {
        while receipt
            .map_or(self.in_flight.len() >= limit, |receipt| self.in_flight.contains(&receipt))
        {
            let (receipt, is_stored) = self.outcomes.recv().await.expect("the node is running");
            assert!(is_stored, "the disk is full");
            self.in_flight.retain(|other| *other != receipt);
        }
    }
}

/// Returns the length of the largest log. A decrease shows that the log was compacted.
fn length(dir: &Path) -> u64 {
    ["table", "kv"]
        .iter()
        .filter_map(|name| std::fs::metadata(dir.join(name)).ok())
        .map(|file| file.len())
        .max()
        .unwrap_or(0)
}

async fn live(dir: &Path, rows: u64) {
    let mut node = Running::start(dir).await;
    let start = Instant::now();
    for first in (0..rows).step_by(BATCH_ROWS as usize) {
        node.wait(None, 4).await;
        node.persist(
            (first..(first + BATCH_ROWS).min(rows)).map(|n| row(PREFIXES[1], n, 0)).collect(),
        )
        .await;
    }
    node.wait(None, 1).await;
    println!(
        "{rows} rows written in {:.1} s, log {} MB",
        start.elapsed().as_secs_f64(),
        length(dir) >> 20
    );
    let mut longest = [Duration::ZERO; 2];
    let mut waits = [Vec::new(), Vec::new()];
    let mut n = 0;
    let mut before = length(dir);
    let start = Instant::now();
    // The first compaction may have started during the fill. The second starts in this loop.
    for _ in 0..2 {
        loop {
            node.persist((n..n + BATCH_ROWS).map(|n| row(PREFIXES[1], n % rows, n)).collect())
                .await;
            n += BATCH_ROWS;
            for (i, prefix) in PREFIXES.into_iter().enumerate() {
                let submitted = Instant::now();
                let receipt = node.persist(vec![row(prefix, 0, n)]).await;
                node.wait(Some(receipt), 0).await;
                waits[i].push(submitted.elapsed());
                longest[i] = longest[i].max(submitted.elapsed());
            }
            let now = length(dir);
            if std::mem::replace(&mut before, now) > now {
                break;
            }
        }
    }
    println!(
        "{n} rows overwritten in {:.1} s, log {} MB",
        start.elapsed().as_secs_f64(),
        length(dir) >> 20
    );
    for (i, owner) in ["membership", "the key-value store"].into_iter().enumerate() {
        waits[i].sort();
        let quantile =
            |permille: usize| waits[i][(waits[i].len() - 1) * permille / 1_000].as_secs_f64() * 1e3;
        println!(
            "a row of {owner} waited {:.1} ms (median), {:.1} (p99), {:.1} (max)",
            quantile(500),
            quantile(990),
            quantile(1_000)
        );
    }
    node.handle.stop().await;
}

async fn open(dir: &Path) {
    let start = Instant::now();
    let node = Running::start(dir).await;
    println!("opened in {:.2} s", start.elapsed().as_secs_f64());
    node.handle.stop().await;
}

fn main() {
    let args: Vec<String> = std::env::args().skip(1).filter(|arg| arg != "--bench").collect();
    // `cargo test --benches` only checks that the benchmark runs.
    let default_rows =
        if std::env::args().any(|arg| arg == "--bench") { 1_000_000 } else { 10_000 };
    let rows = args.first().and_then(|rows| rows.parse().ok()).unwrap_or(default_rows);
    let temporary = std::env::temp_dir().join(format!("bruit-disk-{}", std::process::id()));
    let dir = args.get(1).map_or_else(|| temporary.clone(), PathBuf::from);
    if let Some(phase) = args.get(2) {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        if phase == "open" {
            runtime.block_on(open(&dir))
        } else {
            runtime.block_on(live(&dir, rows))
        }
        // Only Linux reports the peak resident set size here.
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        for line in status.lines().filter(|line| line.starts_with("VmHWM")) {
            println!("{line}");
        }
        return;
    }
    for phase in ["live", "open"] {
        let mut child = Command::new(std::env::current_exe().expect("the path of this binary"));
        let status = child
            .arg(rows.to_string())
            .arg(&dir)
            .arg(phase)
            .status()
            .expect("the child process starts");
        assert!(status.success(), "{phase}");
    }
    let _ = std::fs::remove_dir_all(&temporary);
}
