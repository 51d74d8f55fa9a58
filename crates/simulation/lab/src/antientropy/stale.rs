//! The traffic that stale membership wastes under churn. Anti-entropy contacts departed nodes in
//! every cycle indefinitely, whereas a rumor does so only while it is hot.

use crate::antientropy::{item, nodes};
use crate::epidemic::One;
use bruit_antientropy::Config;
use bruit_data_structures::Set;
use bruit_proto::{Protocol, Rng};
use bruit_rumor::{self as rumor, Rumor};
use bruit_sim::cycles::{CYCLE, Complete, Cycles, MessageStats, Overlay};
use std::sync::Arc;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The number of nodes, including departed ones. Every node has all others in its peer table.
    pub nodes: u32,
    /// The number of items that all nodes hold initially.
    pub items: u64,
    /// The fraction of nodes that have departed, in parts per million.
    pub gone_ppm: u32,
    /// The fraction of nodes that depart in each cycle, in parts per million. A departed node
    /// returns for each of them.
    pub churn_ppm: u32,
    /// The number of cycles to run.
    pub cycles: u32,
    /// The seed of all RNGs.
    pub seed: u64,
}

/// The traffic wasted because of stale membership.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Waste {
    /// The messages sent to departed nodes, per node per cycle.
    pub messages: f64,
    /// The bytes sent to departed nodes, per node per cycle.
    pub bytes: f64,
    /// The fraction of all bytes that were sent to departed nodes.
    pub share: f64,
    /// The fraction of the live nodes that lack the item at the end.
    pub residue: f64,
}

/// Spreads one item by anti-entropy under churn.
///
/// # Panics
/// Panics if `config` is invalid.
pub fn antientropy(config: &Config, setup: Setup) -> Waste {
    let mut cycles = nodes(config, setup.nodes, setup.items, setup.seed).expect("valid config");
    cycles.measure_bytes();
    let new = setup.items;
    cycles.command(0, |node, _| node.ledger_mut().insert(item(new, new + 1)));
    let up = churn(&mut cycles, setup);
    let has = cycles.protocols().map(|node| node.ledger().len() as u64 == new + 1);
    waste(setup, &up, has, cycles.stats())
}

/// Spreads one item as a rumor under churn. The initial items do not affect a rumor, so
/// `setup.items` is ignored.
///
/// # Panics
/// Panics if `config` is invalid.
pub fn rumor(config: &rumor::Config, setup: Setup) -> Waste {
    let config = Arc::new(rumor::Config { every: CYCLE, ..config.clone() });
    let node = |_| Rumor::new(Arc::clone(&config), One::default()).expect("valid config");
    let mut cycles = Cycles::new(setup.seed, Complete(setup.nodes), node);
    // `One` has no encoding, so model the sizes: a byte for the tag, a version if the message names
    // the item, a byte for the hop.
    cycles.measure_bytes_with(|message| match message {
        rumor::Message::Rumor { .. } => ID_MESSAGE_BYTES + 1,
        rumor::Message::Pull
        | rumor::Message::Call
        | rumor::Message::Accept
        | rumor::Message::Busy => 1,
        _ => ID_MESSAGE_BYTES,
    });
    cycles.command(0, |node, cx| node.start(cx, ()));
    let up = churn(&mut cycles, setup);
    let has = cycles.protocols().map(|node| node.set().has(()));
    waste(setup, &up, has, cycles.stats())
}

/// The size of a message that names an item: a tag and a version of 17 bytes, as in anti-entropy.
const ID_MESSAGE_BYTES: usize = 18;

/// Runs the cycles with churn and returns, for each node, whether it is up at the end.
fn churn<P: Protocol, O: Overlay>(cycles: &mut Cycles<P, O>, setup: Setup) -> Vec<bool> {
    let mut rng = Rng::seeded(setup.seed);
    // The first node is the origin and never departs.
    let mut up: Vec<bool> =
        (0..setup.nodes).map(|i| i == 0 || !rng.chance(setup.gone_ppm)).collect();
    for i in 0..setup.nodes {
        cycles.set_up(i, up[i as usize]);
    }
    for _ in 0..setup.cycles {
        cycles.step();
        for i in 1..setup.nodes {
            if !rng.chance(setup.churn_ppm) {
                continue;
            }
            let returning = (1..setup.nodes).find(|other| !up[*other as usize] && *other != i);
            if let Some(returning) = returning
                && up[i as usize]
            {
                up[i as usize] = false;
                up[returning as usize] = true;
                cycles.set_up(i, false);
                cycles.set_up(returning, true);
            }
        }
    }
    up
}

fn waste(setup: Setup, up: &[bool], has: impl Iterator<Item = bool>, tally: MessageStats) -> Waste {
    let per = f64::from(setup.nodes) * f64::from(setup.cycles);
    let lacking = up.iter().zip(has).filter(|(up, has)| **up && !has).count();
    let live = up.iter().filter(|up| **up).count();
    Waste {
        messages: tally.wasted as f64 / per,
        bytes: tally.wasted_bytes as f64 / per,
        share: tally.wasted_bytes as f64 / tally.bytes.max(1) as f64,
        residue: lacking as f64 / live as f64,
    }
}
