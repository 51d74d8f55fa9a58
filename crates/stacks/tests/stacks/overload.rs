//! Membership on a shared link that is too slow for the traffic that failures can trigger. All
//! times are virtual.

use bruit_cluster::{Cluster, Process};
use bruit_sim::{Bandwidth, Links};
use bruit_stacks::swim::Status;
use std::time::Duration;

const NODES: u32 = 40;
/// The time after an overload by which the cluster must be idle again.
const RECOVERY: Duration = Duration::from_secs(30);
/// Forty idle agents need 63 kbit/s, headers included.
const IDLE_KBIT: u64 = 80;

/// Returns a link whose queue holds one second of traffic.
fn link(kbit: u32) -> Option<Bandwidth> {
    Some(Bandwidth { kbit, queue: kbit * 125 })
}

/// Starts all agents within two seconds. They have no seeds, and are told to join.
fn start(seed: u64, bottleneck: Option<Bandwidth>) -> Cluster {
    let agent = |mut process: Process| {
        process.lifecycle.may_be_seed = false;
        process.agent(|parts| parts.aggregate = Some(process.gauge("load", 1.0)))
    };
    let mut cluster = Cluster::builder(NODES).seed(seed).nodes(agent).build();
    cluster.set_bottleneck(bottleneck);
    cluster.start(0);
    for i in 1..NODES {
        cluster.start_with(i, []);
        cluster.join(i, &[0]);
        cluster.run(Duration::from_millis(50));
    }
    cluster
}

fn formed(seed: u64) -> Cluster {
    let mut cluster = start(seed, None);
    cluster.run(Duration::from_secs(10));
    cluster
}

/// Runs for `span`. Returns the offered load in kbit/s, and how often a node reported a member
/// dead.
fn observe(cluster: &mut Cluster, span: Duration) -> (u64, usize) {
    cluster.take_events();
    let before = cluster.offered_bytes();
    cluster.run(span);
    let deaths = cluster.take_deaths();
    ((cluster.offered_bytes() - before) * 8 / span.as_millis() as u64, deaths)
}

#[track_caller]
fn assert_recovers(cluster: &mut Cluster) {
    let step = Duration::from_secs(3);
    let history: Vec<_> = (0..RECOVERY.as_secs() / 3).map(|_| observe(cluster, step)).collect();
    let history = format!("kbit/s and deaths, every {step:?}: {history:?}");
    for i in 0..NODES {
        let alive = cluster
            .protocol(i)
            .swim()
            .members()
            .filter(|member| member.status == Status::Alive)
            .count();
        assert_eq!(alive, NODES as usize, "members alive at node {i}; {history}");
    }
    let (kbit, deaths) = observe(cluster, Duration::from_secs(10));
    assert!(kbit <= IDLE_KBIT && deaths == 0, "{kbit} kbit/s and {deaths} deaths; {history}");
}

#[test]
fn a_cold_start_on_a_slow_link_settles() {
    let mut cluster = start(1, link(1_000));
    // Congestion prolongs a suspicion. A node that has missed the refutation asks only at its end.
    cluster.run(Duration::from_secs(15));
    assert_recovers(&mut cluster);
}

#[test]
fn a_short_partition_on_a_slow_link_settles() {
    let mut cluster = formed(2);
    cluster.set_bottleneck(link(1_000));
    cluster.partition(&Vec::from_iter(0..NODES / 2));
    cluster.run(Duration::from_secs(6));
    cluster.heal();
    assert_recovers(&mut cluster);
}

#[test]
fn a_long_partition_on_a_slow_link_settles() {
    let mut cluster = formed(3);
    cluster.set_bottleneck(link(1_000));
    cluster.partition(&Vec::from_iter(0..NODES / 2));
    cluster.run(Duration::from_secs(40));
    cluster.heal();
    assert_recovers(&mut cluster);
}

/// For a minute the link carries less than the idle traffic.
#[test]
fn the_cluster_recovers_from_a_starved_link() {
    let mut cluster = formed(4);
    cluster.set_bottleneck(link(32));
    cluster.run(Duration::from_secs(60));
    cluster.set_bottleneck(link(1_000));
    assert_recovers(&mut cluster);
}

/// The late acks of paused peers look like slow round trips.
#[test]
fn peers_that_were_paused_leave_no_slowdown_behind() {
    let mut cluster = Cluster::builder(3).seed(6).settled();
    (0..2).for_each(|i| cluster.pause(i, Duration::from_secs(14)));
    cluster.run(Duration::from_secs(15));
    let swim = cluster.protocol(2).swim();
    assert_eq!((swim.diagnostics().slowdown(), swim.is_isolated()), (1.0, false));
}

/// A round trip of two seconds is twice the probe period.
#[test]
fn high_latency_causes_no_false_deaths_and_a_crash_is_still_detected() {
    let mut cluster = formed(5);
    cluster.set_links(Links { floor_us: 1_000_000, ..Links::default() });
    assert_eq!(observe(&mut cluster, Duration::from_secs(60)).1, 0);
    cluster.kill(7);
    assert_eq!(observe(&mut cluster, Duration::from_secs(90)).1, NODES as usize - 1);
}
