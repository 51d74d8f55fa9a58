//! An idle agent does its periodic work when it wakes for a probe.

use bruit_cluster::{Cluster, MS, SECOND};
use std::collections::BTreeSet;

#[test]
fn timers_wake_an_idle_agent_about_once_a_second() {
    let mut cluster = Cluster::builder(8).settled();
    cluster.run(60 * SECOND);
    let mut wake_ups = BTreeSet::new();
    for _ in 0..6000 {
        let (at, _) = cluster.node(0).deadline().unwrap();
        if at <= cluster.monotonic(0) + 10 * MS {
            wake_ups.insert(at);
        }
        cluster.run(10 * MS);
    }
    assert!((60..80).contains(&wake_ups.len()), "{} in a minute", wake_ups.len());
}
