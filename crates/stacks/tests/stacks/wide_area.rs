//! The idle traffic and crash detection of agents on networks with long round trips.

use bruit_cluster::{Cluster, MS, Process, SECOND, id};
use bruit_proto::{Duration, Peers};
use bruit_sim::{Delay, Links};
use bruit_stacks::CoreConfig;
use bruit_stacks::swim::Profile;

const NODES: u32 = 64;
/// Single detection times vary by seconds, depending on when the first probe is sent.
const CRASHES: u32 = 16;

/// Returns the idle bytes per second of a node, and the mean time until all nodes have detected a
/// silent host. The agents have no `outage_tolerance`, which would add to that.
fn measure(links: Links) -> (u64, Duration) {
    let agent =
        |process: Process| process.agent(|parts| parts.outage_tolerance = Some(Duration::ZERO));
    let mut cluster = Cluster::builder(NODES).links(links).nodes(agent).build();
    cluster.start_all(0..NODES, 0);
    cluster.run(60 * SECOND);
    let idle = cluster.traffic_in(30 * SECOND).bytes() / u64::from(NODES) / 30;

    let mut total = Duration::ZERO;
    for victim in 0..CRASHES {
        cluster.unplug(victim);
        let is_known = |cluster: &mut Cluster| {
            (victim + 1..NODES).all(|i| !cluster.protocol(i).swim().contains(id(victim)))
        };
        total += cluster.poll(10 * MS, 60 * SECOND, is_known).expect("the crash is detected");
        cluster.run(5 * SECOND);
    }
    (idle, total / CRASHES)
}

#[test]
fn round_trips_of_300_ms_add_little_traffic() {
    let (idle, crash) = measure(Links { floor_us: 150_000, ..Links::default() });
    assert!(idle <= 130 && crash <= 6 * SECOND, "{idle} B/s, {crash:?}");
}

/// Round trips range from 1 to 500 ms, depending on the pair of nodes.
#[test]
fn a_mix_of_near_and_far_peers_adds_little_traffic() {
    let (idle, crash) =
        measure(Links { delay: Delay::Pairs, spread_us: 250_000, ..Links::default() });
    assert!(idle <= 130 && crash <= 6 * SECOND, "{idle} B/s, {crash:?}");
}

#[test]
fn an_idle_agent_in_one_data_centre_sends_about_120_bytes_per_second() {
    let mut cluster = Cluster::builder(NODES).settled();
    let idle = cluster.traffic_in(60 * SECOND).bytes() / u64::from(NODES) / 60;
    assert!(idle <= 130, "{idle} B/s");
}

/// A node sends one ping and one ack in each period of five seconds, and a few checks of its store.
#[test]
fn an_idle_wan_node_sends_little_more_than_its_probes() {
    let agent = |mut process: Process| {
        process.config = CoreConfig::of(Profile::Wan);
        process.agent(|_| {})
    };
    let mut cluster = Cluster::builder(4).nodes(agent).build();
    cluster.start_all(0..4, 0);
    cluster.run(120 * SECOND);
    let packets = cluster.traffic_in(500 * SECOND).packets / 4;
    assert!((200..=250).contains(&packets), "{packets} packets");
}
