use std::fmt;

/// The generation and heartbeat version of a node, which together order everything that it
/// publishes.
///
/// Generations order the incarnations of a node, and versions order the changes within one. Both
/// only increase.
#[doc(alias = "HeartBeatState")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct HeartBeat {
    /// The generation: higher than the last known one, or else the start time in Unix seconds. Zero
    /// if none has started.
    pub generation: u64,
    /// The version of the last heartbeat. Heartbeats and values share one counter.
    pub version: u64,
}

impl HeartBeat {
    /// The highest valid generation: 2^48, which in seconds is nine million years.
    pub const MAX_GENERATION: u64 = 1 << 48;
    /// The maximum distance between a node's known generation and its next: 2^33, which in seconds
    /// is 272 years. No clock is that wrong, and the limit keeps a forged generation from
    /// exhausting the range.
    pub const MAX_GENERATION_JUMP: u64 = 1 << 33;
    /// The version that marks a removal. It ranks above every real version of its generation, and
    /// below the next generation.
    pub const REMOVED: u64 = u64::MAX;
    /// The highest valid version: 2^48, which lasts nine million years at one per second.
    pub const MAX_VERSION: u64 = 1 << 48;

    /// Returns the generation for a starting node: one above the higher of `stored` (from disk) and
    /// `seen` (from peers), or `wall_seconds` if both are `None`.
    ///
    /// Clocks are never compared, so a clock that was set back only affects a node that has no
    /// known generation.
    pub fn next_generation(stored: Option<u64>, seen: Option<u64>, wall_seconds: u64) -> u64 {
        match stored.max(seen) {
            Some(known) => (known + 1).min(HeartBeat::MAX_GENERATION),
            None => wall_seconds.clamp(1, HeartBeat::MAX_GENERATION / 2),
        }
    }
}

impl fmt::Debug for HeartBeat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version {
            HeartBeat::REMOVED => write!(f, "{}:removed", self.generation),
            version => write!(f, "{}:{version}", self.generation),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// CASSANDRA-3654, -8113 and -10969: a clock set back, and an uptime so long that a clock check
    /// rejects the next generation.
    #[test]
    fn generation_increases_regardless_of_the_clock() {
        let now = 1_900_000_000;
        let year = 366 * 24 * 3600;
        assert_eq!(HeartBeat::next_generation(None, None, now), now);
        assert_eq!(
            HeartBeat::next_generation(Some(now), None, now - year),
            now + 1,
            "set back by a year"
        );
        assert_eq!(
            HeartBeat::next_generation(Some(5), Some(now), now - year),
            now + 1,
            "the disk is older than the cluster"
        );
        assert_eq!(
            HeartBeat::next_generation(Some(now), None, now + 20 * year),
            now + 1,
            "after twenty years"
        );
        assert_eq!(HeartBeat::next_generation(None, None, 0), 1, "a clock that starts in 1970");
    }
}
