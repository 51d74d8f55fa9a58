use std::str::FromStr;

/// A subset of the runs of a sweep. `0/4` is the first of four shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shard {
    /// The index of the shard, counted from 0.
    pub index: u64,
    /// The total number of shards.
    pub of: u64,
}

impl Default for Shard {
    /// Returns the shard that contains all runs.
    fn default() -> Shard {
        Shard { index: 0, of: 1 }
    }
}

impl FromStr for Shard {
    type Err = String;

    fn from_str(text: &str) -> Result<Shard, String> {
        let parts = text.split_once('/').and_then(|(index, of)| Some((index.parse().ok()?, of.parse().ok()?)));
        match parts {
            Some((index, of)) if index < of => Ok(Shard { index, of }),
            _ => Err("expected a shard index (from 0) and the number of shards, such as 0/4".into()),
        }
    }
}
