use std::fmt;
use std::str::FromStr;

/// A subset of the runs of a sweep. `0/4` is the first of four shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The index of the shard, counted from 0.
    pub index: u64,
    /// The total number of shards.
    pub count: u64,
}

impl Shard {
    /// Returns whether the run with this number is assigned to the shard.
    pub fn contains(self, run: u64) -> bool {
        run % self.count == self.index
    }
}

impl fmt::Display for Shard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.index, self.count)
    }
}

impl Default for Shard {
    /// Returns the shard that contains all runs.
    fn default() -> Shard {
        Shard { index: 0, count: 1 }
    }
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Shard, String> {
        let parts = text
            .split_once('/')
            .and_then(|(index, count)| Some((index.parse().ok()?, count.parse().ok()?)));
        match parts {
            Some((index, count)) if index < count => Ok(Shard { index, count }),
            _ => {
                Err("expected a shard index (from 0) and the number of shards, such as 0/4".into())
            }
        }
    }
}
