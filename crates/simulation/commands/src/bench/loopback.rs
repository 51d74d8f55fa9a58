//! Library nodes in this process, connected by real loopback sockets.

use super::tally::Tally;
use anyhow::{Context, Result};
use bruit::proto::Rng;
use bruit::{Builder, Node, Traffic};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// Nodes start at random times within this window, so that their timers do not fire together.
const START_WINDOW: Duration = Duration::from_secs(2);
/// The time for traffic to subside after a join.
pub(super) const SETTLE_TIME: Duration = Duration::from_secs(10);
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns a builder for a node on a free port, which joins `seed`.
pub(super) fn node(name: &str, seed: Option<&Node>) -> Builder {
    Node::bind("127.0.0.1:0").name(name).seeds(seed.map(|seed| seed.local_addr().to_string()))
}

/// Starts a node on its own thread, so that it competes for the CPU like a separate process.
/// Returns it with its runtime, which runs until the process exits.
pub(super) async fn start_on_thread(node: Builder) -> Result<(Node, Handle)> {
    let runtime = crate::runtime()?;
    let handle = runtime.handle().clone();
    std::thread::Builder::new().spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    let node = handle.spawn(async { node.start().await }).await?.context("cannot start a node")?;
    Ok((node, handle))
}

/// Waits until each of `nodes` has all of them as live members.
pub(super) async fn converge(nodes: &[Node]) -> Result<()> {
    let all = async {
        for node in nodes {
            while node
                .handle()
                .inspect(|stack| stack.swim().members().filter(|member| member.is_live()).count())
                .await?
                < nodes.len()
            {
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    };
    timeout(CONVERGENCE_TIMEOUT, all)
        .await
        .with_context(|| format!("the cluster of {} members did not converge", nodes.len()))?
}

/// A cluster whose nodes share the current runtime, and whose events are counted.
pub(super) struct Loopback {
    pub(super) nodes: Vec<Node>,
    pub(super) tally: Arc<Tally>,
}

/// The total traffic of an idle cluster.
pub(super) struct Idle {
    pub(super) bytes: f64,
    pub(super) packets: f64,
    pub(super) node_seconds: f64,
}

impl Loopback {
    /// Starts `n` unconnected nodes, each configured by `configure`.
    pub(super) async fn start(
        n: u32,
        rng: &mut Rng,
        configure: impl Fn(Builder) -> Builder,
    ) -> Result<Loopback> {
        let begin = Instant::now();
        let mut offsets: Vec<Duration> =
            (0..n).map(|_| rng.between(Duration::ZERO, START_WINDOW)).collect();
        offsets.sort_unstable();
        let tally = Arc::new(Tally::default());
        let mut nodes = Vec::new();
        for (i, offset) in offsets.into_iter().enumerate() {
            sleep_until(begin + offset).await;
            let node = configure(node(&super::name(i), None));
            let node = node.start().await.context("cannot start a node")?;
            tokio::spawn(Arc::clone(&tally).listen(node.events()));
            nodes.push(node);
        }
        sleep_until(begin + START_WINDOW).await;
        Ok(Loopback { nodes, tally })
    }

    /// Joins all nodes through the first. Returns the milliseconds until membership has converged.
    pub(super) async fn join(&self, timeout: Duration) -> f64 {
        let start = Instant::now();
        let seed = self.nodes[0].local_addr().to_string();
        for node in &self.nodes[1..] {
            let node = node.clone();
            let seed = seed.clone();
            tokio::spawn(async move { node.join([seed]).await });
        }
        let pairs = self.nodes.len() * (self.nodes.len() - 1);
        self.tally.until(start, timeout, |counts| counts.known == pairs).await
    }

    /// Leaves the cluster idle for `span` and returns its traffic.
    pub(super) async fn idle(&self, span: Duration) -> Idle {
        let start = Instant::now();
        let bytes = self.bytes();
        let packets = self.packets();
        sleep(span).await;
        Idle {
            bytes: (self.bytes() - bytes) as f64,
            packets: (self.packets() - packets) as f64,
            node_seconds: start.elapsed().as_secs_f64() * self.nodes.len() as f64,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.sum(|traffic| traffic.bytes_out())
    }

    fn packets(&self) -> u64 {
        self.sum(|traffic| traffic.packets_out)
    }

    fn sum(&self, counter: fn(Traffic) -> u64) -> u64 {
        self.nodes.iter().map(|node| counter(node.traffic())).sum()
    }
}
