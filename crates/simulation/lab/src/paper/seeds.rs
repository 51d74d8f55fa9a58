use bruit_proto::mix;

/// The source of the seeds of all runs of a reproduction.
///
/// A reproduction numbers its runs with small integers. By default these are their seeds. Any other
/// base seed shifts them by a pseudo-random offset, so that the samples of adjacent base seeds do
/// not overlap.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seeds {
    offset: u64,
}

impl Seeds {
    /// The base seed of the documented results.
    pub const DEFAULT_BASE: u64 = 1;

    /// Returns the seeds that derive from `base`.
    pub fn new(base: u64) -> Seeds {
        // An offset has 44 bits, so that a seed can be multiplied by a node count without overflow.
        Seeds {
            offset: if base == Seeds::DEFAULT_BASE {
                0
            } else {
                mix(base ^ mix(Seeds::DEFAULT_BASE)) >> 20
            },
        }
    }

    /// Returns the seed of the run with this number.
    pub fn get(self, number: u64) -> u64 {
        self.offset + number
    }
}
