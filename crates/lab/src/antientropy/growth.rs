//! What a cycle costs a node when nothing differs, by how much it holds.

use crate::antientropy::spread::{Setup, run};
use bruit_antientropy::{Compare, Config, Invalid};

/// A size of the data, and what it costs.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Point {
    /// Items that each node holds.
    pub items: u64,
    /// Bytes that a node says in a cycle.
    pub bytes: f64,
}

/// Bytes of a node in a cycle for each of these many items, by one method.
///
/// # Errors
/// If the method's setting is out of its bounds.
pub fn idle(compare: Compare, nodes: u32, sizes: &[u64], seed: u64) -> Result<Vec<Point>, Invalid> {
    let config = Config { compare, ..Config::default() };
    let point = |items: &u64| {
        let course = run(&config, Setup { nodes, items: *items, loss_ppm: 0, after: 4, seed })?;
        Ok(Point { items: *items, bytes: course.idle_bytes })
    };
    sizes.iter().map(point).collect()
}
