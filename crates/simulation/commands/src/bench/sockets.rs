//! `bruit bench cluster` on loopback sockets in one process: join, idle traffic, an event, a delta
//! sync and a crash.

use super::loopback::{Loopback, SETTLE_TIME};
use super::step;
use crate::cli::ClusterOptions;
use crate::output::progress;
use anyhow::Result;
use bruit::proto::{Rng, Wire};
use bruit::stacks::swim::{Message, Update};
use bruit::{Coverage, Encrypt, Filter, KeyRing, Node, Partition};
use bruit_daemon::process::{cpu, resident_mib};
use bruit_lab::bench::{Figures, Trial};
use indicatif::ProgressBar;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The timeout for a join, a delta sync or the detection of a crash. An event gets a quarter of it.
const TIMEOUT: Duration = Duration::from_secs(120);
const IDLE_DURATION: Duration = Duration::from_secs(30);
/// The time after an event within which its dissemination and repair end.
const QUIESCE_TIME: Duration = Duration::from_secs(5);
/// The number of members that change while one node is partitioned.
const CHANGED_MEMBERS: usize = 10;
/// The duration of that partition: long enough for the updates to be gossiped, too short for the
/// node to be declared dead.
const PARTITION_DURATION: Duration = Duration::from_secs(2);
/// The interval at which two membership digests are compared.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The number of steps per trial, for the progress bar.
const STEPS: u64 = 7;

pub(super) fn measure(options: &ClusterOptions) -> Result<Figures> {
    let bar = progress(STEPS * u64::from(options.trials), "steps");
    let mut trials = Vec::new();
    for i in 0..options.trials {
        // A new runtime ensures that no task of the previous trial survives.
        trials.push(crate::runtime()?.block_on(trial(
            options,
            options.seed + u64::from(i),
            &bar,
        ))?);
    }
    Ok(Figures::of(options.nodes, &trials))
}

async fn trial(options: &ClusterOptions, seed: u64, bar: &ProgressBar) -> Result<Trial> {
    step(bar, "start");
    let mut bench = Bench::start(options, Rng::seeded(seed)).await?;
    let mut trial = Trial { join_bytes_floor: bench.min_join_bytes().await?, ..Trial::default() };
    step(bar, "join");
    bench.join(&mut trial).await;
    step(bar, "idle");
    bench.idle(&mut trial).await?;
    step(bar, "event");
    bench.event(&mut trial).await?;
    step(bar, "covered");
    bench.covered(&mut trial).await?;
    step(bar, "delta");
    bench.delta(&mut trial).await?;
    step(bar, "crash");
    bench.crash(&mut trial).await;
    trial.false_deaths = bench.cluster.tally.counts().false_deaths as f64;
    Ok(trial)
}

struct Bench {
    cluster: Loopback,
    rng: Rng,
}

impl Bench {
    async fn start(options: &ClusterOptions, mut rng: Rng) -> Result<Bench> {
        let encrypt = if options.sealed { Encrypt::Require } else { Encrypt::Off };
        let keys = KeyRing::generate([7; 32]);
        let cluster = Loopback::start(options.nodes, &mut rng, |node| {
            node.keys(keys.clone()).encrypt(encrypt)
        })
        .await?;
        Ok(Bench { cluster, rng })
    }

    /// Returns a lower bound on the bytes of a join: each node must receive every other node's
    /// record, counted as at most 40 bytes.
    async fn min_join_bytes(&self) -> Result<f64> {
        let size = self.cluster.nodes[0].handle().inspect(|core| {
            let me = core.swim().me();
            Message::Update(Update::Alive {
                incarnation: me.incarnation,
                record: me.record.clone(),
            })
            .size()
        });
        let pairs = self.cluster.nodes.len() * (self.cluster.nodes.len() - 1);
        Ok((pairs * size.await?.min(40)) as f64)
    }

    async fn join(&mut self, trial: &mut Trial) {
        let seed = &self.cluster.nodes[0];
        let all = self.cluster.bytes();
        let from_seed = seed.traffic().bytes_out();
        trial.join_all_ms = self.cluster.join(TIMEOUT).await;
        trial.join_bytes = (self.cluster.bytes() - all) as f64;
        trial.seed_share =
            100.0 * (seed.traffic().bytes_out() - from_seed) as f64 / trial.join_bytes;
    }

    async fn idle(&mut self, trial: &mut Trial) -> Result<()> {
        sleep(SETTLE_TIME).await;
        let used = cpu()?;
        let idle = self.cluster.idle(IDLE_DURATION).await;
        trial.idle_bytes_per_node_s = idle.bytes / idle.node_seconds;
        trial.idle_packets_per_node_s = idle.packets / idle.node_seconds;
        trial.cpu_us_per_node_s = Some((cpu()? - used).as_micros() as f64 / idle.node_seconds);
        trial.rss_mib = Some(resident_mib()?);
        Ok(())
    }

    async fn event(&mut self, trial: &mut Trial) -> Result<()> {
        let n = self.cluster.nodes.len();
        let from = self.rng.below(n as u32) as usize;
        let payload: Vec<u8> = (0..64).map(|_| self.rng.bits() as u8).collect();
        let before = self.cluster.bytes();
        let start = Instant::now();
        self.cluster.nodes[from].event("bench", payload).await?;
        trial.event_all_ms =
            self.cluster.tally.until(start, TIMEOUT / 4, |c| c.delivered == n).await;
        sleep(QUIESCE_TIME).await;
        trial.event_missed = (n - self.cluster.tally.counts().delivered) as f64;
        let idle = trial.idle_bytes_per_node_s * n as f64 * start.elapsed().as_secs_f64();
        trial.event_bytes = (self.cluster.bytes() - before) as f64 - idle;
        Ok(())
    }

    /// Sends another event, and measures the time until its sender has confirmation from all
    /// members.
    async fn covered(&mut self, trial: &mut Trial) -> Result<()> {
        let from = &self.cluster.nodes[self.rng.below(self.cluster.nodes.len() as u32) as usize];
        let before = Bench::reports(from).await?;
        let waited =
            from.event_wait(Filter::all(), "bench", [7; 64], Coverage::All, TIMEOUT / 4).await?;
        trial.covered_all_ms =
            if waited.met { waited.took.as_secs_f64() * 1_000.0 } else { f64::INFINITY };
        sleep(QUIESCE_TIME).await;
        trial.covered_packets = (Bench::reports(from).await? - before) as f64;
        Ok(())
    }

    async fn reports(node: &Node) -> Result<u64> {
        Ok(node.handle().inspect(|stack| stack.events().counters().reports).await?)
    }

    /// Partitions one node while ten others change their tags, and measures the stream traffic that
    /// it needs to catch up.
    async fn delta(&mut self, trial: &mut Trial) -> Result<()> {
        self.cluster.tally.counts().partitioned = true;
        self.cluster.nodes[0].faults().partition(Partition::Everyone).await?;
        for node in self.cluster.nodes.iter().skip(1).take(CHANGED_MEMBERS) {
            node.set_tags([("v", "2")]).await?;
        }
        sleep(PARTITION_DURATION).await;
        self.cluster.nodes[0].faults().partition(Partition::Nobody).await?;
        let before = self.stream_bytes(0);
        let start = Instant::now();
        let last = self.cluster.nodes.len() - 1;
        while self.digest(0).await? != self.digest(last).await? && start.elapsed() < TIMEOUT {
            sleep(POLL_INTERVAL).await;
        }
        let converged = start.elapsed() < TIMEOUT;
        sleep(QUIESCE_TIME).await;
        trial.delta_bytes =
            if converged { (self.stream_bytes(0) - before) as f64 } else { f64::INFINITY };
        sleep(SETTLE_TIME).await;
        self.cluster.tally.counts().partitioned = false;
        Ok(())
    }

    async fn crash(&mut self, trial: &mut Trial) {
        let victim = self
            .cluster
            .nodes
            .swap_remove(self.rng.below(self.cluster.nodes.len() as u32) as usize);
        self.cluster.tally.counts().victim = Some(bruit::PeerId::named(victim.name()));
        let start = Instant::now();
        victim.stop().await;
        let survivors = self.cluster.nodes.len();
        trial.crash_all_ms =
            self.cluster.tally.until(start, TIMEOUT, |c| c.detections == survivors).await;
    }

    async fn digest(&self, i: usize) -> Result<u32> {
        Ok(self.cluster.nodes[i].handle().inspect(|core| core.swim().digest()).await?)
    }

    /// Returns the bytes that node `i` has sent and received on streams.
    fn stream_bytes(&self, i: usize) -> u64 {
        let traffic = self.cluster.nodes[i].traffic();
        traffic.stream_bytes_out + traffic.stream_bytes_in
    }
}
