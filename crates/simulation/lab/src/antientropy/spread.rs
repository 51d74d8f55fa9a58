//! Spreads one item through a cluster by anti-entropy. The item reaches every node, and the
//! exchanges continue afterwards.

use crate::antientropy::{holders, item, nodes};
use bruit_antientropy::{Compare, Config, Invalid};
use bruit_data_structures::Set;

/// The parameters of a run.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    /// The number of nodes.
    pub nodes: u32,
    /// The number of items that all nodes hold initially.
    pub items: u64,
    /// The message loss rate, in parts per million.
    pub loss_ppm: u32,
    /// The number of cycles to measure after all nodes have the item.
    pub after: u32,
    /// The seed of all RNGs.
    pub seed: u64,
}

/// The results of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Metrics {
    /// The fraction of nodes that never received the item.
    pub residue: f64,
    /// The number of cycles until the last node received the item.
    pub last: u64,
    /// The mean bytes sent per node until convergence.
    pub bytes: f64,
    /// The mean messages received per node per cycle after convergence.
    pub idle_messages: f64,
    /// The mean bytes sent per node per cycle after convergence.
    pub idle_bytes: f64,
}

/// The cycle limit of a run: a hundred times the logarithm of the largest cluster size used.
const MAX_CYCLES: u64 = 2_000;

/// Writes an item on a node chosen by the seed, runs until all nodes have it, and then runs
/// `setup.after` more cycles.
///
/// # Errors
/// Fails if `config` is invalid.
pub fn run(config: &Config, setup: Setup) -> Result<Metrics, Invalid> {
    let mut cycles = nodes(config, setup.nodes, setup.items, setup.seed)?;
    cycles.measure_bytes();
    cycles.set_loss(setup.loss_ppm);
    let origin = (setup.seed % u64::from(setup.nodes)) as u32;
    let new = setup.items;
    let n = f64::from(setup.nodes);
    cycles.command(origin, |node, _| node.ledger_mut().insert(item(new, new + 1)));
    while holders(&cycles, new) < setup.nodes && cycles.cycle() < MAX_CYCLES {
        cycles.step();
    }
    let last = cycles.cycle();
    let spread = cycles.stats();
    for _ in 0..setup.after {
        cycles.step();
    }
    let idle = f64::from(setup.after.max(1)) * n;
    Ok(Metrics {
        residue: 1.0 - f64::from(holders(&cycles, new)) / n,
        last,
        bytes: spread.bytes as f64 / n,
        idle_messages: (cycles.stats().delivered - spread.delivered) as f64 / idle,
        idle_bytes: (cycles.stats().bytes - spread.bytes) as f64 / idle,
    })
}

/// Returns the bytes that a node sends per cycle with the method `compare`, when all nodes hold the
/// same `items` items.
///
/// # Panics
/// Panics if the parameters of `compare` are invalid.
pub fn idle_bytes(compare: Compare, nodes: u32, items: u64, seed: u64) -> f64 {
    let setup = Setup { nodes, items, loss_ppm: 0, after: 4, seed };
    run(&Config { compare, ..Config::default() }, setup).expect("valid config").idle_bytes
}
