//! The cost per node of an anti-entropy cycle when all replicas are equal, as a function of the database size.

use crate::antientropy::spread::{Setup, run};
use bruit_antientropy::{Compare, Config, Invalid};

/// The idle cost at one database size.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// The number of items that each node holds.
    pub items: u64,
    /// The bytes sent per node per cycle.
    pub bytes: f64,
}

/// Measures the idle cost of the method `compare` for each database size in `sizes`.
///
/// # Errors
/// Fails if the parameters of `compare` are invalid.
pub fn idle(compare: Compare, nodes: u32, sizes: &[u64], seed: u64) -> Result<Vec<Point>, Invalid> {
    let config = Config { compare, ..Config::default() };
    let point = |items: &u64| {
        let metrics = run(&config, Setup { nodes, items: *items, loss_ppm: 0, after: 4, seed })?;
        Ok(Point { items: *items, bytes: metrics.idle_bytes })
    };
    sizes.iter().map(point).collect()
}
