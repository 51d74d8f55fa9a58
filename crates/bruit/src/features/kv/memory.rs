//! Converts between the memory of a process and the size of the database as
//! [`Config::max`](super::Config::max) counts it.

/// The memory of a node with an empty database: 12 MiB when idle, and as much again for requests
/// and transfers.
const BASE: u64 = 24 << 20;
/// The resident bytes to allow for each accounted byte. The measured peak is 1.1 for plain keys,
/// 1.4 for small keys with a TTL, and 1.5 for large values that are overwritten. The rest covers
/// compaction and changes that wait for the disk.
const RESIDENT_PER_BYTE: u64 = 2;
/// The smallest cap, which leaves room for the smallest [`Config::max`](super::Config::max).
const MIN_CAP: u64 = 2 << 20;

/// The hard cap on accounted bytes for a process with this much memory. Local writes stop at nine
/// tenths of it.
pub(crate) fn cap(memory: u64) -> u64 {
    (memory.saturating_sub(BASE) / RESIDENT_PER_BYTE).max(MIN_CAP)
}

/// The largest [`Config::max`](super::Config::max) that a node with this [memory
/// limit](crate::Builder::memory_limit) can fill.
pub fn max_for_memory(memory: u64) -> u64 {
    cap(memory) - cap(memory) / 10
}

/// The [memory limit](crate::Builder::memory_limit) that a node needs to fill this
/// [`Config::max`](super::Config::max).
pub fn memory_for_max(max: u64) -> u64 {
    let cap = max.saturating_add(max / 9);
    if cap <= MIN_CAP { 0 } else { cap.saturating_mul(RESIDENT_PER_BYTE).saturating_add(BASE) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_for_a_limit_is_enough_to_fill_it() {
        for max in [1 << 20, 2 << 20, 256 << 20, (1 << 30) + 7, 1 << 50] {
            assert!((max..max + (1 << 20)).contains(&max_for_memory(memory_for_max(max))), "{max}");
        }
        assert_eq!(memory_for_max(u64::MAX), u64::MAX);
    }
}
