//! The packets of a cold start in which the agents come up one after another, as real processes do.

use bruit_cluster::{Cluster, SECOND};
use bruit_proto::{Duration, Peers};

const AGENTS: u32 = 64;

#[test]
fn staggered_start_takes_few_packets() {
    let mut cluster = Cluster::builder(AGENTS).build();
    cluster.start(0);
    for i in 1..AGENTS {
        cluster.run(Duration::from_millis(12));
        cluster.start(i);
    }
    cluster.run(Duration::from_millis(60));
    assert!((0..AGENTS).all(|i| cluster.protocol(i).swim().len() == AGENTS - 1));
    cluster.run(5 * SECOND);

    let traffic = cluster.total_traffic();
    // Eleven datagrams of each agent are idle traffic. Its three connections are the join, the
    // first sync of the history, and the check of its successor's port.
    let agents = u64::from(AGENTS);
    assert!(traffic.packets <= 84 * agents && traffic.dials <= 3 * agents + 20, "{traffic:?}");
}
