use std::fmt;
use std::str::FromStr;

/// A partition between the lower and upper half of the nodes. Written as a half-open range: `3..8`
/// covers cycles 3 to 7.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The first cycle of the partition, counted from 1.
    pub from: u64,
    /// The first cycle after the partition.
    pub to: u64,
}

impl FromStr for Partition {
    type Err = String;

    fn from_str(text: &str) -> Result<Partition, String> {
        let ends = text
            .split_once("..")
            .and_then(|(from, to)| Some((from.parse().ok()?, to.parse().ok()?)));
        match ends {
            Some((from, to)) if from >= 1 && from < to => Ok(Partition { from, to }),
            _ => Err("expected the first cycle of the partition (at least 1) and the first cycle \
                      after it, such as 3..8"
                .into()),
        }
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{}", self.from, self.to)
    }
}
