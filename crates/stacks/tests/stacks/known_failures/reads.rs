//! Reads that miss a live key.

use crate::fixtures::agents;
use bruit_cluster::{MS, SECOND};

#[test]
#[ignore = "a known failure"]
fn restart_with_a_fast_clock_reports_a_live_key_as_missing() {
    let mut cluster = agents(3, 1);
    cluster.put_with_ttl(0, "key", 3_600 * SECOND).run(SECOND);
    cluster.stop(2);
    cluster.step(2, 7_200_000);
    cluster.start(2);
    cluster.poll(MS, 10 * SECOND, |cluster| !cluster.kv(2).replicas().is_empty()).unwrap();
    assert!(!cluster.finds(2, "key") && !cluster.is_ready(2));
    cluster.run(30 * SECOND);
    assert!(cluster.finds(2, "key") && cluster.is_ready(2));
}
