//! What a partial view costs, and how soon an item is everywhere: `bruit bench overlay`.

use super::node::Message;
use super::{Heard, Protocol, Setup, grown, tree, views};
use bruit_plumtree::Config;
use bruit_proto::{PeerId, Rng, Time, Wire};
use bruit_sim::Solo;
use serde::Serialize;
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// What a packet has beside its messages, in bytes: its envelope in the open.
const ENVELOPE: usize = 20;
/// In reserve, as by default.
const PASSIVE: usize = 100;
/// What agents take for the time in which news is everywhere in such a network.
const LAN: Duration = Duration::from_millis(150);
/// How long nothing happens: of a thousand nodes or more a third shuffle in a third of a cycle.
const IDLE: Duration = Duration::from_secs(10);
/// Items by which the tree grows.
const GROWING: u32 = 3;
/// Items that are timed.
const TIMED: u32 = 5;
/// How long an item is waited for.
const PATIENCE: Duration = Duration::from_secs(4);

/// Figures of one overlay.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Cost {
    /// How many nodes.
    pub nodes: u32,
    /// Bytes that a node sends in a second when nothing happens, each message in a packet of its own.
    pub idle_bytes_per_node_s: f64,
    /// Until the slowest item was at all nodes, in milliseconds; nothing if one did not get there.
    pub all_have_it_ms: Option<f64>,
    /// While packets are lost, until the slowest item was at the last node that it came to.
    pub lossy_ms: f64,
    /// How often one of these five items did not come to a node, which lost each copy and each announcement. In a whole node, digests
    /// find that; they are not in this measurement.
    pub lossy_missed: u32,
}

/// Measures HyParView and Plumtree among so many nodes, on links of 0.5 to 2 ms; then with so many packets lost. It begins `settle` cycles
/// after the last join. Nodes run on so many threads, which changes no figure.
pub fn cost(nodes: u32, settle: u32, loss_ppm: u32, seed: u64, threads: u32) -> Cost {
    let protocol = Protocol::Plumtree { passive: PASSIVE };
    let setup = Setup { settle, latency_us: [500, 2_000], seed, ..Setup::new(protocol, nodes) };
    let (view, config) = (views(&setup, PASSIVE), Arc::new(Config::within(LAN)));
    let (mut solo, _) = grown(&setup, |record| (view(record), tree(&config)), (threads, Solo::run_on_threads));
    let bytes = Rc::new(Cell::new(0));
    let sum = bytes.clone();
    solo.tap(move |_, _, message| {
        if let Message::Links(message) = message {
            sum.set(sum.get() + (ENVELOPE + message.size()) as u64);
        }
    });
    solo.run(IDLE);
    let idle_bytes_per_node_s = bytes.get() as f64 / f64::from(nodes) / IDLE.as_secs_f64();
    solo.tap(|_, _, _| {});
    // The item that is under way, how many lack it, and when it came to the last of the others.
    let course = Rc::new(Cell::new((0, 0, Time::ZERO)));
    let ear = course.clone();
    solo.listen(move |now, _, heard| {
        let (awaited, lacking, last) = ear.get();
        if matches!(heard, Heard::News { item, .. } if item == awaited) {
            ear.set((awaited, lacking - 1, last.max(now)));
        }
    });
    let mut dice = Rng::named(seed, PeerId::NONE, "senders");
    let mut measure = |loss_ppm| {
        solo.lose(loss_ppm);
        let (mut slowest, mut missed) = (Duration::ZERO, 0);
        for i in 0..GROWING + TIMED {
            let (item, begun) = (course.get().0 + 1, solo.now());
            course.set((item, nodes - 1, begun));
            solo.command(dice.below(nodes), |node, cx| node.publish(cx, item));
            while course.get().1 > 0 && solo.now().since(begun) < PATIENCE {
                solo.run_on_threads(LAN);
            }
            // The next one is under way alone.
            solo.run_on_threads(config.graft);
            if i >= GROWING {
                let (_, lacking, last) = course.get();
                (slowest, missed) = (slowest.max(last.since(begun)), missed + lacking);
            }
        }
        (slowest.as_secs_f64() * 1e3, missed)
    };
    let (ms, missed) = measure(0);
    let (lossy_ms, lossy_missed) = measure(loss_ppm);
    Cost { nodes, idle_bytes_per_node_s, all_have_it_ms: (missed == 0).then_some(ms), lossy_ms, lossy_missed }
}
