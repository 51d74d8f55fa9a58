//! Updates of the key-value store wait only behind those that are in flight.

use bruit_cluster::{Cluster, SECOND};
use bruit_proto::Duration;
use bruit_sim::Links;
use bruit_stacks::kv::{Ack, Mutation};

const LATENCY: Duration = Duration::from_micros(100);

fn nearby() -> Cluster {
    let links = Links { floor_us: LATENCY.as_micros() as u32, spread_us: 0, ..Links::default() };
    Cluster::builder(3).links(links).settled()
}

#[test]
fn sequential_writes_wait_for_no_timer() {
    for has_silent_child in [false, true] {
        let mut cluster = nearby();
        if has_silent_child {
            cluster.unplug(2);
        }
        // The simulated disk is slow, so more writes would count as concurrent.
        for key in (0..4).map(|i| i.to_string()) {
            cluster.put(0, &key, "v");
            let elapsed = cluster.poll(LATENCY, SECOND, |cluster| cluster.has(1, &key));
            assert!(elapsed.is_some_and(|it| it <= 4 * LATENCY), "{key}: {elapsed:?}");
        }
    }
}

#[test]
fn concurrent_writes_share_packets() {
    let mut cluster = nearby();
    let before = cluster.traffic(0);
    for key in 0..20 {
        cluster.put(0, &key.to_string(), "v");
    }
    cluster.run(20 * LATENCY);
    assert_eq!(cluster.kv(1).table().len(), 20);
    let packets = (cluster.traffic(0) - before).packets;
    assert!(packets <= 6, "{packets}");
}

#[test]
fn requests_for_acknowledgements_travel_with_their_updates() {
    let mut cluster = nearby();
    let before = cluster.traffic(0);
    for key in 0..20 {
        let put = Mutation { key: key.to_string(), value: Some(vec![]), ttl: None, only_if: None };
        cluster.write(0, &[put], Some(Ack { nodes: 2, within: SECOND }));
    }
    cluster.run(20 * LATENCY);
    assert_eq!(cluster.kv(1).table().len(), 20);
    let packets = (cluster.traffic(0) - before).packets;
    assert!(packets <= 8, "{packets}");
}
