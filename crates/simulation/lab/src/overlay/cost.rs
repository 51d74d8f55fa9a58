//! The idle traffic of partial membership and the latency of a broadcast over it:
//! `bruit bench overlay`.

use super::node::Message;
use super::{BroadcastEvent, CYCLE, JOIN_INTERVAL, Protocol, Setup, build, tree, view_factory};
use bruit_plumtree::Config;
use bruit_proto::{PeerId, Rng, Time, Wire};
use serde::Serialize;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The size of the envelope of a plaintext packet, in bytes.
const ENVELOPE_BYTES: usize = 20;
/// The default capacity of the passive view.
const PASSIVE: usize = 100;
/// The time that agents assume a broadcast needs to reach all nodes on a LAN.
const LAN_BROADCAST_TIME: Duration = Duration::from_millis(150);
/// The duration of the idle measurement. It is a third of a cycle, so a third of the nodes (a
/// thousand or more) shuffle in it.
const IDLE_TIME: Duration = Duration::from_secs(10);
/// The number of untimed items that build the tree.
const WARMUP_ITEMS: u32 = 3;
/// The number of timed items.
const TIMED_ITEMS: u32 = 5;
/// The maximum time to wait for an item to reach all nodes.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(4);

/// The benchmark results for one overlay.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Cost {
    /// The number of nodes.
    pub nodes: u32,
    /// The bytes sent per node per second when idle, counting one packet per message.
    pub idle_bytes_per_node_s: f64,
    /// The time until the slowest item reached all nodes, in milliseconds, or `None` if an item
    /// missed a node.
    pub all_have_it_ms: Option<f64>,
    /// The time until the last delivery of the slowest item under packet loss, in milliseconds.
    pub lossy_ms: f64,
    /// The number of deliveries of the five timed items that failed under packet loss, because a
    /// node lost every copy and every announcement. A full node repairs these through digests,
    /// which this benchmark does not run.
    pub lossy_missed: u32,
}

/// Benchmarks HyParView and Plumtree with `nodes` nodes on links of 0.5 to 2 ms, first without loss
/// and then with `loss_ppm`.
///
/// The measurement starts `settle` cycles after the last join. The number of `threads` does not
/// affect the results. `report` receives the current phase, its completed steps and their total.
pub fn cost(
    nodes: u32,
    settle: u32,
    loss_ppm: u32,
    seed: u64,
    threads: u32,
    report: impl Fn(&'static str, u64, u64),
) -> Cost {
    let protocol = Protocol::Plumtree { passive: PASSIVE };
    let setup = Setup { settle, latency_us: [500, 2_000], seed, ..Setup::new(protocol, nodes) };
    let view = view_factory(&setup, PASSIVE);
    let config = Arc::new(Config::within(LAN_BROADCAST_TIME));
    let make = |record| (view(record), tree(&config));
    let (mut solo, _) = build(&setup, make, threads, |solo, joined| {
        solo.run_on_threads(JOIN_INTERVAL);
        report("nodes joined", joined.into(), nodes.into());
    });
    let settle_seconds = (CYCLE * settle).as_secs();
    for second in 0..settle_seconds {
        report("simulated seconds of settling", second, settle_seconds);
        solo.run_on_threads(Duration::from_secs(1));
    }
    let bytes = Rc::new(Cell::new(0));
    let sum = bytes.clone();
    solo.tap(move |_, _, message| {
        if let Message::Links(message) = message {
            sum.set(sum.get() + (ENVELOPE_BYTES + message.size()) as u64);
        }
    });
    for second in 0..IDLE_TIME.as_secs() {
        report("simulated seconds of idle traffic", second, IDLE_TIME.as_secs());
        solo.run(Duration::from_secs(1));
    }
    let idle_bytes_per_node_s = bytes.get() as f64 / f64::from(nodes) / IDLE_TIME.as_secs_f64();
    solo.tap(|_, _, _| {});
    // The item in flight, the number of nodes that lack it, and the time of its latest delivery.
    let progress = Rc::new(Cell::new((0, 0, Time::ZERO)));
    let sink = progress.clone();
    solo.listen(move |now, _, event| {
        let (awaited, lacking, last) = sink.get();
        if matches!(event, BroadcastEvent::Delivered { item, .. } if item == awaited) {
            sink.set((awaited, lacking - 1, last.max(now)));
        }
    });
    let mut rng = Rng::named(seed, PeerId::NONE, "senders");
    let mut measure = |phase, loss_ppm| {
        solo.set_loss(loss_ppm);
        let mut slowest = Duration::ZERO;
        let mut missed = 0;
        for i in 0..WARMUP_ITEMS + TIMED_ITEMS {
            report(phase, i.into(), (WARMUP_ITEMS + TIMED_ITEMS).into());
            let item = progress.get().0 + 1;
            let start = solo.now();
            progress.set((item, nodes - 1, start));
            solo.command(rng.below(nodes), |node, cx| node.publish(cx, item));
            while progress.get().1 > 0 && solo.now().since(start) < DELIVERY_TIMEOUT {
                solo.run_on_threads(LAN_BROADCAST_TIME);
            }
            // Let this broadcast finish, so that it does not overlap with the next.
            solo.run_on_threads(config.graft);
            if i >= WARMUP_ITEMS {
                let (_, lacking, last) = progress.get();
                slowest = slowest.max(last.since(start));
                missed += lacking;
            }
        }
        (slowest.as_secs_f64() * 1e3, missed)
    };
    let (ms, missed) = measure("broadcasts", 0);
    let (lossy_ms, lossy_missed) = measure("broadcasts with loss", loss_ppm);
    Cost {
        nodes,
        idle_bytes_per_node_s,
        all_have_it_ms: (missed == 0).then_some(ms),
        lossy_ms,
        lossy_missed,
    }
}
