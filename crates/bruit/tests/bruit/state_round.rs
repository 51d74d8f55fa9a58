//! Cassandra's round among library nodes: contacts with live peers, unreachable peers and seeds.
#![cfg(all(feature = "state", feature = "testkit"))]

use bruit::stacks::state::Counters;
use bruit::testkit::simulate;
use bruit::{Builder, Detector, Node, StateConfig};
use std::time::Duration;
use tokio::time::sleep;

const ROUND: Duration = Duration::from_millis(100);
const ROUNDS: u32 = 400;
/// Two seeds and four other nodes keep running. One of each kind crashes.
const NODES: [&str; 8] = ["seed1", "seed2", "a", "b", "c", "d", "seed3", "e"];
const LIVE_SEEDS: usize = 2;
const LIVE_NODES: usize = 6;

fn builder(name: &str, detector: Detector) -> Builder {
    let config = StateConfig { detector, every: ROUND, ..StateConfig::default() };
    Node::bind("0.0.0.0:7946").name(name).seeds(["seed1", "seed2", "seed3"]).state(config)
}

async fn counters(node: &Node) -> Counters {
    node.handle().inspect(|stack| stack.state().unwrap().counters()).await.unwrap()
}

/// Counts the SYNs so far to live seeds, to other live nodes and to crashed nodes. A live node
/// answers each with one ACK.
async fn syns(live: &[Node]) -> [f64; 3] {
    let mut counts = [0.0; 3];
    for (i, node) in live.iter().enumerate() {
        let counters = counters(node).await;
        counts[usize::from(i >= LIVE_SEEDS)] += counters.acks as f64;
        counts[2] += counters.syns as f64 - counters.acks as f64;
    }
    counts
}

/// Compares the counts of [`syns`] with `expected`, which gives their probabilities for one round of
/// a node that has so many live seeds besides itself.
fn check(detector: Detector, expected: impl Fn(f64) -> [f64; 3]) {
    simulate(1, async |network| {
        let hosts = NODES.map(|name| network.host(name));
        let mut nodes = Vec::new();
        for host in &hosts {
            nodes.push(host.run(builder(host.name(), detector).start()).await.unwrap());
        }
        sleep(Duration::from_secs(5)).await;
        for host in &hosts[LIVE_NODES..] {
            host.crash().await;
        }
        sleep(Duration::from_secs(15)).await;
        assert!(!nodes[0].member("seed3").await.unwrap().unwrap().is_live());

        let before = syns(&nodes[..LIVE_NODES]).await;
        sleep(ROUND * ROUNDS).await;
        let after = syns(&nodes[..LIVE_NODES]).await;
        for (i, kind) in ["live seeds", "other live nodes", "crashed nodes"].iter().enumerate() {
            let seen = (after[i] - before[i]) / f64::from(ROUNDS) / 6.0;
            let expected = (2.0 * expected(1.0)[i] + 4.0 * expected(2.0)[i]) / 6.0;
            // Three standard errors of 2,400 draws.
            assert!((seen - expected).abs() < 0.03, "{kind}: {seen} per round, not {expected}");
        }
    });
}

#[test]
fn contacts_match_cassandras_formulas() {
    check(Detector::Phi, |live_seeds| {
        let live = 5.0;
        let unreachable = 2.0;
        let seeds = live_seeds + 1.0;
        let peer_is_seed = live_seeds / live;
        let adds_unreachable = unreachable / (live + 1.0);
        let adds_seed = (1.0 - peer_is_seed) * seeds / (live + unreachable);
        // The crashed seed gets one SYN if it is drawn twice.
        let adds_crashed_seed = adds_seed / seeds * (1.0 - adds_unreachable / unreachable);
        [
            peer_is_seed + adds_seed * live_seeds / seeds,
            1.0 - peer_is_seed,
            adds_unreachable + adds_crashed_seed,
        ]
    });
}

#[test]
fn only_live_peers_are_contacted_if_membership_decides() {
    check(Detector::Both, |live_seeds| [live_seeds / 5.0, 1.0 - live_seeds / 5.0, 0.0]);
}

#[test]
fn silent_seeds_do_not_delay_the_first_round() {
    simulate(1, async |network| {
        let [_, _, host, ..] = NODES.map(|name| network.host(name));
        let node = host.run(builder("a", Detector::Phi).start()).await.unwrap();
        sleep(ROUND * 2).await;
        let rounds = counters(&node).await.rounds;
        assert!(ROUND * (rounds as u32 + 1) >= network.elapsed(), "{rounds} rounds");
    });
}
