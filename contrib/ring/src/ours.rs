//! One trial of bruit's hash ring. `ringpop/main.go` is the same trial for ringpop-go.

use crate::{FIGURES, Options};
use anyhow::Result;
use bruit_proto::PeerId;
use bruit_ring::{Ring, slot};
use rustix::time::{ClockId, clock_gettime};
use std::collections::BTreeMap;
use std::hint::black_box;

/// Measures [`FIGURES`] once.
pub(crate) fn trial(nodes: usize, options: &Options) -> Result<[f64; FIGURES.len()]> {
    // Each trial uses different names, because the key distribution depends on their hashes.
    let name = |i| format!("10.{}.{}.{}:7000", options.trials, i / 256, i % 256);
    let members: Vec<(PeerId, &str)> = (0..=nodes).map(|i| (PeerId::named(&name(i)), "")).collect();
    let keys: Vec<String> = (0..options.keys).map(|i| format!("user-{i}")).collect();
    let count = keys.len() as f64;

    let (ring, built) = timed(|| Ring::new(members[..nodes].iter().copied()));
    let ring = ring?;
    let mut owners = vec![None; keys.len()];
    let ((), lookup) = timed(|| {
        for (owner, key) in owners.iter_mut().zip(&keys) {
            *owner = ring.owner(slot(key));
        }
    });
    let ((), three) = timed(|| {
        for key in &keys {
            for owner in ring.owners(slot(key)).take(3) {
                _ = black_box(owner);
            }
        }
    });
    let (next, added) = timed(|| ring.next(members.iter().copied()));
    let next = next?;

    let mut load = BTreeMap::new();
    for owner in owners.iter() {
        *load.entry(owner).or_insert(0.0) += 1.0;
    }
    let fullest = load.into_values().fold(0.0, f64::max);
    let moved =
        owners.iter().zip(&keys).filter(|(owner, key)| **owner != next.owner(slot(key))).count()
            as f64;
    Ok([
        lookup / count,
        three / count,
        fullest / count * nodes as f64,
        moved / count * 100.0,
        added / 1e6,
        built / 1e6,
    ])
}

/// Returns the result of `work` and the CPU time that this thread spent on it, in nanoseconds.
fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let now = || {
        let time = clock_gettime(ClockId::ThreadCPUTime);
        time.tv_sec as f64 * 1e9 + time.tv_nsec as f64
    };
    let begun = now();
    let result = work();
    (result, now() - begun)
}
