use bruit_antientropy::{self as antientropy, Compare};
use bruit_kit::Invalid;
use std::sync::Arc;
use std::time::Duration;

/// How much is kept, and how it travels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The most bytes that all data takes in memory: 256 MiB unless set, the same on all nodes. A key takes 160 bytes beside its
    /// text and its value, a deleted one 64.
    pub max: u64,
    /// To how many others a node passes news on. Sixteen reach 16 nodes at once and 4,000 in three steps.
    pub fan_out: u32,
    /// How long a new node waits for further members before it creates a database. The wait starts once all seeds have been
    /// reached and all members have reported that they are new too.
    pub alone: Duration,
    /// Whether there is a disk: without one a write is safe in no other way than at other nodes.
    pub disk: bool,
    /// How what was missed is found.
    pub repair: Arc<antientropy::Config>,
}

impl Default for Config {
    /// Each second a node compares with another.
    fn default() -> Self {
        let repair = antientropy::Config {
            every: Duration::from_secs(1),
            rest: 30,
            compare: Compare::Sketch,
            ..antientropy::Config::default()
        };
        Config { max: 256 << 20, fan_out: 16, alone: Duration::from_secs(2), disk: true, repair: Arc::new(repair) }
    }
}

impl Config {
    /// # Errors
    /// The first setting that is out of its bounds.
    pub fn check(&self) -> Result<(), Invalid> {
        Invalid::unless(self.max >= 1 << 20, "the data may take a megabyte at least")?;
        Invalid::unless((2..=64).contains(&self.fan_out), "news is passed on to 2 to 64 others")?;
        self.repair.check()
    }
}
