//! A latency model of eight geographic regions.
//!
//! The one-way latencies and the number of nodes per region come from the libp2p test plans
//! (`gossipsub-interop/network_graph.py`), which are based on measurements of a public network of
//! about ten thousand nodes.

use bruit_proto::mix;

/// In order: Australia, Europe, East Asia, West Asia, eastern and western North America, South
/// Africa, South America.
pub(crate) const REGIONS: usize = 8;
/// The number of nodes in each region, out of [`NODES`].
const WEIGHTS: [u64; REGIONS] = [290, 5599, 1059, 161, 2894, 1240, 47, 36];
const NODES: u64 = 11_326;
/// The one-way latency from the row's region to the column's.
const MILLISECONDS: [[u8; REGIONS]; REGIONS] = [
    [2, 165, 110, 180, 150, 110, 220, 190],
    [165, 2, 125, 60, 70, 110, 95, 140],
    [110, 125, 4, 110, 140, 100, 175, 175],
    [180, 60, 110, 5, 110, 150, 110, 145],
    [150, 70, 140, 110, 2, 60, 130, 100],
    [110, 110, 100, 150, 60, 2, 160, 100],
    [220, 95, 175, 110, 130, 160, 7, 190],
    [190, 140, 175, 145, 100, 100, 195, 7],
];

/// Returns the region of node `i`, which is the same in every run.
pub(crate) fn region(i: u32) -> usize {
    let mut slot = mix(u64::from(i)) % NODES;
    for (region, weight) in WEIGHTS.into_iter().enumerate() {
        if slot < weight {
            return region;
        }
        slot -= weight;
    }
    unreachable!("the weights sum to NODES")
}

/// Returns the one-way latency between two nodes, in microseconds.
pub(crate) fn latency(from: u32, to: u32) -> u64 {
    u64::from(MILLISECONDS[region(from)][region(to)]) * 1000
}

/// The largest latency between two regions, in microseconds.
pub(crate) const MAX_LATENCY: u64 = 220_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_distributed_by_region_weight() {
        assert_eq!(WEIGHTS.iter().sum::<u64>(), NODES);
        assert_eq!(MILLISECONDS.iter().flatten().max(), Some(&220));
        let mut seen = [0_u64; REGIONS];
        (0..200_000).for_each(|i| seen[region(i)] += 1);
        for (seen, weight) in seen.into_iter().zip(WEIGHTS) {
            let expected = 200_000.0 * weight as f64 / NODES as f64;
            assert!((seen as f64 - expected).abs() < 5.0 * expected.sqrt(), "{seen} of {expected}");
        }
    }
}
