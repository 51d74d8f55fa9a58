//! Measures the propagation time through the exchange alone, and the idle traffic with heartbeats.
//! The results are kept as a golden file. The harness's links have a latency of 0.5 to 2 ms.

use crate::common::{Cluster, World, id, secs, story};
use crate::effort;
use bruit_proto::{Duration, Wire};
use bruit_state::{Ack, Ack2, Config, Exchange, Message, Round, Syn};

const NODES: u32 = 64;
const TRIALS: u64 = 15;
/// The size of a packet's envelope, in bytes.
const ENVELOPE: usize = 13;

fn cluster(live: u32, seed: u64) -> Cluster {
    let config = Config { spread: false, round: Round { live, others: true }, ..Config::phi() };
    let mut cluster = Cluster::with(NODES, seed, config);
    cluster.until(secs(120), Cluster::all_alive).expect("all nodes join");
    cluster.run(10);
    cluster
}

fn times(live: u32) -> String {
    let mut times: Vec<Duration> = (0..TRIALS)
        .map(|seed| {
            let mut cluster = cluster(live, seed);
            cluster.net.run(Duration::from_millis(137 * seed % 1000));
            cluster.set(7, "load", "0.5");
            cluster
                .until(secs(60), |c| c.all_have(7, "load", "0.5"))
                .expect("all nodes receive the value")
        })
        .collect();
    times.sort();
    let (median, max) = (times[times.len() / 2].as_millis(), times[times.len() - 1].as_millis());
    format!(
        "{live} live peers a round: known to all after {median} ms, at most {max} ms of {TRIALS} \
         trials\n"
    )
}

/// Returns the total size of the three packets of an exchange.
fn bytes(exchange: &Exchange) -> usize {
    let Exchange { syn, wants, ack, ack2, .. } = exchange.clone();
    let syn = Message::Syn(Syn { first: id(1), last: id(NODES), digests: syn });
    let ack = Message::Ack(Ack { wants, deltas: ack, ..Ack::default() });
    let ack2 = Message::Ack2(Ack2 { deltas: ack2, more: false });
    syn.size() + ack.size() + ack2.size() + 3 * ENVELOPE
}

fn idle() -> String {
    let mut cluster = cluster(1, 1);
    cluster.run(60);
    let before = cluster.sum(|c| c.syns);
    let mut all = Vec::new();
    for _ in 0..30 {
        cluster.run(1);
        all.extend((1..=NODES).filter_map(|i| cluster.state(i).trace().map(bytes)));
    }
    let exchanges = cluster.sum(|c| c.syns) - before;
    let each = all.iter().sum::<usize>() / all.len();
    let rate = exchanges * each as u64 / 30 / u64::from(NODES);
    format!("idle, with heartbeats: {each} bytes an exchange, {rate} bytes a node and second\n")
}

#[test]
fn measurements_match_the_recorded_values() {
    let table: String = effort::sample(1..=3).map(times).chain([idle()]).collect();
    story::check_rows("figures", &table, effort::is_exhaustive());
}
