use super::Claim;
use super::swim::formed;
use crate::bench::{Options, measure};
use crate::cluster::cluster;
use crate::paper::Verdict;
use bruit_data_structures::transmit_limit;
use bruit_events::Filter;
use bruit_sim::{Links, World};
use bruit_stacks::{CoreConfig, Stack};
use std::time::Duration;

pub(super) const ALL: Claim = Claim {
    name: "events-reach-all",
    about: "events",
    claim: "an event reaches every node despite 20 % packet loss",
    command: "bruit bench cluster --virtual --nodes 64 --loss 20 --trials 50",
    measure: |effort| {
        let options = Options {
            nodes: effort.quick_or_full(24, 64),
            trials: effort.quick_or_full(2, 50),
            loss_ppm: 200_000,
            threads: effort.threads,
            seed: effort.seed(),
            ..Options::default()
        };
        let figures = measure(&options, |_| ());
        // A missing value means that the event never arrived.
        let missed = figures.event_missed.max.unwrap_or(f64::INFINITY);
        let never = f64::from(u8::from(figures.event_all_ms.max.is_none()));
        let Options { nodes, trials, .. } = options;
        vec![
            Verdict::range(
                format!("{trials} events, {nodes} nodes: maximum nodes missed by one event"),
                missed,
                0.0,
                0.0,
            ),
            Verdict::range(
                "1 if any event failed to reach all nodes within 30 s, else 0",
                never,
                0.0,
                0.0,
            ),
        ]
    },
};

/// Sends one event on a link of `n` nodes. Returns the number of multicast datagrams, the number of
/// nodes that have the event one link latency later, and the number of unicast copies sent in the
/// following second.
fn multicast_event(n: u32, seed: u64) -> (u64, u64, u64) {
    let links = Links { spread_us: 0, ..Links::default() };
    let mut world = cluster(n, seed, links, CoreConfig::default(), None);
    world.set_segments(1);
    let mut world = formed(world).expect("cluster forms");
    world.run(Duration::from_secs(5));
    let counters = |i: u32, world: &World<Stack>| world.protocol(i).events().counters();
    world
        .command(0, |stack, cx| stack.event(cx, "article", b"", Filter::all()))
        .expect("event is within the size limit");
    world.run(Duration::from_millis(1));
    let reached = (0..n).filter(|i| counters(*i, &world).news > 0).count() as u64;
    world.run(Duration::from_secs(1));
    let copies =
        (0..n).map(|i| counters(i, &world)).map(|c| c.relayed + c.piggybacked + c.pushed).sum();
    let datagrams = (0..n).filter_map(|i| world.node(i).group()).map(|group| group.sent).sum();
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
