//! Measures the cost and latency of dissemination. The documentation of `Relay` quotes these
//! results.

use crate::common::{Cluster, story};
use crate::effort;
use bruit_proto::Duration;

/// Sizes in bytes of a packet's envelope, a 64-byte event and a digest, for estimating the total
/// traffic.
const ENVELOPE_SIZE: u64 = 20;
const EVENT_SIZE: u64 = 85;
const DIGEST_SIZE: u64 = 5;

fn measure(n: u32, loss: u32, trials: u64) -> String {
    let (mut copies, mut checks, mut sessions) = (0, 0, 0);
    let mut times = Vec::new();
    for seed in 0..trials {
        let mut cluster = Cluster::new(n, seed, loss);
        cluster.run(4);
        let sessions_to_join = cluster.sum(|c| c.asked);
        cluster.publish(1 + (seed as u32 * 7) % n, "x");
        times.push(
            cluster
                .until_all_store(1, Duration::from_secs(60))
                .expect("all nodes receive the event")
                .as_millis(),
        );
        cluster.run(10);
        copies += cluster.sum(|c| c.relayed + c.piggybacked + c.pushed + c.repaired);
        checks += cluster.sum(|c| c.checked);
        sessions += cluster.sum(|c| c.asked) - sessions_to_join;
        assert!(
            (1..=n).all(|i| cluster.delivered(i).len() == 1),
            "every node must deliver the event once, seed {seed}"
        );
    }
    times.sort();
    let bytes = copies * (EVENT_SIZE + DIGEST_SIZE + ENVELOPE_SIZE)
        + checks * 2 * (1 + DIGEST_SIZE + ENVELOPE_SIZE);
    format!(
        "{n:5} {loss:5} % {:8}.{:02} {:8}.{} {:6}.{:02} {:8} {:6} {:8}\n",
        copies / trials / u64::from(n),
        copies * 100 / trials / u64::from(n) % 100,
        checks / trials,
        checks * 10 / trials % 10,
        sessions / trials,
        sessions * 100 / trials % 100,
        times[times.len() / 2],
        times[times.len() - 1],
        bytes / trials,
    )
}

#[test]
fn measurements_match_the_golden_file() {
    let mut table =
        String::from("nodes    loss copies/node     checks     asked median ms    max    bytes\n");
    for (n, trials) in effort::sample([(8, 100), (64, 100), (256, 20)]) {
        for loss in [0, 5, 20] {
            table += &measure(n, loss, trials);
        }
    }
    story::check_rows("spread", &table, effort::is_exhaustive());
}
