//! One trial on a single thread: start a cluster, join, let it settle, and measure it while idle.

use super::Options;
use super::peer::{Node, Peer};
use anyhow::{Result, ensure};
use bruit::proto::Rng;
use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// Nodes start at random times within this window. Otherwise their wake-ups, which are most of the
/// cost, would coincide.
const START_WINDOW: Duration = Duration::from_secs(2);
/// The time allowed for membership to converge. The slowest join of another implementation took
/// 90 s.
const JOIN_TIMEOUT: Duration = Duration::from_secs(180);
/// The time allowed for join traffic to subside.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// The interval at which member lists are polled during the join.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The metrics, per node and second. Bytes are the payload of datagrams and connections; packets
/// are datagrams.
pub(crate) const FIGURES: [&str; 3] =
    ["cpu_us_per_node_s", "bytes_per_node_s", "packets_per_node_s"];

/// Measures [`FIGURES`] once. For a given trial number, all implementations use the same node start
/// times.
pub(crate) fn run(peer: Peer, trial: u32, options: &Options) -> Result<[f64; 3]> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let nodes = start(peer, options.nodes, Rng::seeded(trial.into())).await?;
        let joining = Instant::now();
        while !converged(&nodes).await? {
            ensure!(
                joining.elapsed() < JOIN_TIMEOUT,
                "membership did not converge within {JOIN_TIMEOUT:?}"
            );
            sleep(POLL_INTERVAL).await;
        }
        sleep(SETTLE_TIME).await;
        let before = used(&nodes);
        let begin = Instant::now();
        sleep(Duration::from_secs(options.idle)).await;
        let after = used(&nodes);
        let span = begin.elapsed();
        ensure!(converged(&nodes).await?, "a member was suspected while the cluster was idle");
        let node_seconds = span.as_secs_f64() * nodes.len() as f64;
        Ok(std::array::from_fn(|i| (after[i] - before[i]) / node_seconds))
    })
}

/// Starts `n` nodes. The first is the seed for the others, which join as they start.
async fn start(peer: Peer, n: u32, mut rng: Rng) -> Result<Vec<Node>> {
    let seed = Node::start(peer, "node-000".into(), None).await?;
    let at = seed.local_addr();
    let begin = Instant::now();
    let start = |i| {
        let moment = begin + rng.between(Duration::ZERO, START_WINDOW);
        tokio::spawn(async move {
            sleep_until(moment).await;
            Node::start(peer, format!("node-{i:03}"), Some(at)).await
        })
    };
    let starting: Vec<_> = (1..n).map(start).collect();
    let mut nodes = vec![seed];
    for node in starting {
        nodes.push(node.await??);
    }
    Ok(nodes)
}

async fn converged(nodes: &[Node]) -> Result<bool> {
    for node in nodes {
        if node.alive().await? != nodes.len() {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the process's user and system CPU time in µs, as `getrusage` reports it, and the bytes
/// and packets sent.
fn used(nodes: &[Node]) -> [f64; 3] {
    let cpu = clock_gettime(ClockId::ProcessCPUTime);
    let sum = |i: usize| nodes.iter().map(|node| node.sent()[i]).sum::<u64>() as f64;
    [cpu.tv_sec as f64 * 1e6 + cpu.tv_nsec as f64 / 1e3, sum(0), sum(1)]
}
