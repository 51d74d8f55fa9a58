use crate::item::Item;
use crate::message::{PIECE_OVERHEAD, UPDATE_OVERHEAD};
use bruit_antientropy::{self as antientropy, Compare, PIECE_SIZE};
use bruit_data_structures::Invalid;
use bruit_proto::Wire;
use std::sync::Arc;
use std::time::Duration;

/// The size limit and replication settings of the key-value store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The maximum in-memory size of the data, in bytes. Must be the same on all nodes. Defaults to
    /// 256 MiB.
    ///
    /// Each key counts as 160 bytes plus the lengths of the key and its value. A tombstone counts
    /// as 64 bytes.
    pub max: u64,
    /// The fan-out of the broadcast tree. The default of 16 reaches 16 nodes in one hop and 4,000
    /// in three.
    pub fan_out: u32,
    /// How long a new node waits for further members before it creates a database. The wait starts
    /// once all seeds have been reached and all members have reported that they are new too.
    pub alone: Duration,
    /// Whether the node persists its data. Without a disk, a write survives a restart only on other
    /// replicas.
    pub disk: bool,
    /// The settings of anti-entropy, which repairs missed writes.
    pub repair: Arc<antientropy::Config>,
}

impl Default for Config {
    /// Runs an anti-entropy round every second, and every 30 seconds while the replicas are idle
    /// and in sync.
    fn default() -> Self {
        let repair = antientropy::Config {
            every: Duration::from_secs(1),
            rest: 30,
            compare: Compare::Sketch,
            ..antientropy::Config::default()
        };
        Config {
            max: 256 << 20,
            fan_out: 16,
            alone: Duration::from_secs(2),
            disk: true,
            repair: Arc::new(repair),
        }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// Returns [`Invalid`] for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        Invalid::unless(
            self.max >= 1 << 20,
            "the size limit of the key-value store must be at least 1 MiB",
        )?;
        Invalid::unless(
            (2..=64).contains(&self.fan_out),
            "the fan-out of the key-value store must be between 2 and 64",
        )?;
        self.repair.check()
    }

    /// Returns the size of the largest update that can be sent without splitting it.
    pub(crate) fn max_update_size(&self) -> usize {
        self.repair.packet.min(PIECE_SIZE / 4) - PIECE_OVERHEAD
    }

    pub(crate) fn fits_in_packet(&self, item: &Item) -> bool {
        item.size() + UPDATE_OVERHEAD <= self.max_update_size()
    }
}
