use super::Claim;
use super::swim::formed;
use crate::nodes::hosts;
use crate::paper::Verdict;
use bruit_cluster::Cluster;
use bruit_data_structures::transmit_limit;
use bruit_events::Filter;
use bruit_sim::Links;
use std::time::Duration;

/// The time after the join before a cluster is idle.
const SETTLE_TIME: Duration = Duration::from_secs(30);
/// The time limit for an event to reach all nodes.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Sends one event in a cluster of `n` nodes that loses 20 % of its packets. Returns the number of
/// nodes that did not deliver it in time, which is all of them if the cluster does not form.
fn missed_under_loss(n: u32, seed: u64) -> u32 {
    let links = Links { loss_ppm: 200_000, ..Links::default() };
    let Some(mut cluster) = formed(hosts(n, seed).links(links).build()) else {
        return n;
    };
    cluster.run(SETTLE_TIME);
    cluster
        .command(n - 1, |stack, cx| stack.event(cx, "article", &[0; 64], Filter::all()))
        .expect("event is within the size limit");
    cluster.run(DELIVERY_TIMEOUT);
    let mut reached = cluster.take_receivers("article");
    reached.dedup();
    n - reached.len() as u32
}

pub(super) const ALL: Claim = Claim {
    name: "events-reach-all",
    about: "events",
    claim: "an event reaches every node despite 20 % packet loss",
    command: "bruit lab article events-reach-all",
    measure: |effort| {
        let n = effort.quick_or_full(24, 64);
        let events = effort.quick_or_full(2, 50);
        let missed = effort.runner().seeded(events, |seed| missed_under_loss(n, seed));
        vec![Verdict::exactly(
            format!("{events} events, {n} nodes: deliveries missing after {DELIVERY_TIMEOUT:?}"),
            missed.into_iter().map(u64::from).sum(),
            0,
        )]
    },
};

/// Sends one event on a link of `n` nodes. Returns the number of multicast datagrams, the number of
/// nodes that have the event one link latency later, and the number of unicast copies sent in the
/// following second.
fn multicast_event(n: u32, seed: u64) -> (u64, u64, u64) {
    let links = Links { spread_us: 0, ..Links::default() };
    let mut cluster = hosts(n, seed).links(links).build();
    cluster.set_segments(1);
    let mut cluster = formed(cluster).expect("cluster forms");
    cluster.run(Duration::from_secs(5));
    let counters = |i: u32, cluster: &Cluster| cluster.protocol(i).events().counters();
    cluster
        .command(0, |stack, cx| stack.event(cx, "article", b"", Filter::all()))
        .expect("event is within the size limit");
    cluster.run(Duration::from_millis(1));
    let reached = (0..n).filter(|i| counters(*i, &cluster).news > 0).count() as u64;
    cluster.run(Duration::from_secs(1));
    let copies =
        (0..n).map(|i| counters(i, &cluster)).map(|c| c.relayed + c.piggybacked + c.pushed).sum();
    let datagrams = (0..n).filter_map(|i| cluster.node(i).group()).map(|group| group.sent).sum();
    (datagrams, reached, copies)
}

/// A node that receives an event by multicast does not relay it. The only unicast copies are the
/// origin's: four at once, or more if its transmit limit of 2 ceil(log10(n + 1)) is higher.
pub(super) const GROUP: Claim = Claim {
    name: "events-group",
    about: "events",
    claim: "with IP multicast, the origin sends an event once for the whole link instead of once \
            per node",
    command: "bruit lab article events-group",
    measure: |effort| {
        let sizes: &[u32] = effort.quick_or_full(&[8, 32], &[8, 32, 128]);
        let verdicts = |n: &u32| {
            let (datagrams, reached, copies) = multicast_event(*n, effort.seed());
            let limit = f64::from(transmit_limit(2, *n).max(4));
            [
                Verdict::exactly(format!("{n} nodes: multicast datagrams"), datagrams, 1),
                Verdict::exactly(
                    format!("{n} nodes: nodes reached after one link latency"),
                    reached,
                    (*n).into(),
                ),
                Verdict::range(
                    format!("{n} nodes: unicast copies sent by all nodes"),
                    copies as f64,
                    0.0,
                    limit,
                ),
            ]
        };
        sizes.iter().flat_map(verdicts).collect()
    },
};
