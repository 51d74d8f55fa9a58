use crate::config::{Build, Repair};
use crate::pace::Pace;
use bruit_data_structures::Invalid;
use bruit_proto::PeerId;

/// The settings for tree multicast.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The method by which the tree is built.
    pub build: Build,
    /// The maximum number of children per node.
    pub fan_out: u32,
    /// The send rate.
    pub pace: Pace,
    /// The method by which lost items are repaired.
    pub repair: Repair,
    /// The number of items per stream retained for repair. A node that falls further behind loses
    /// the older ones.
    pub window: usize,
    /// The maximum number of streams, one per generation of an origin. Beyond it, the oldest is
    /// evicted.
    pub streams: usize,
    /// The maximum number of queued transmissions. Further ones are dropped and counted.
    pub queue: usize,
}

impl Config {
    /// The maximum number of peers that a group-wide repair request is unicast to.
    pub const GROUP: u32 = 1024;
    /// The maximum number of pending repair requests and, separately, of pending repairs.
    pub const PENDING: usize = 1024;
    /// The largest window, which corresponds to a bitmap of 128 bytes.
    pub const MAX_WINDOW: usize = 1024;

    /// Returns the settings for a tree built by `build`, with a fan-out of eight and no repair.
    pub fn new(build: Build) -> Config {
        Config {
            build,
            fan_out: 8,
            pace: Pace::default(),
            repair: Repair::None,
            window: 256,
            streams: 64,
            queue: 4096,
        }
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// Returns an error for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        self.pace.check()?;
        self.repair.check()?;
        Invalid::unless(
            (2..=Config::GROUP).contains(&self.fan_out),
            "the fan-out must be from 2 to 1,024 children",
        )?;
        Invalid::unless(
            (1..=Config::MAX_WINDOW).contains(&self.window),
            "the window must be from 1 to 1,024 items",
        )?;
        Invalid::unless(
            (1..=1 << 12).contains(&self.streams),
            "the number of streams must be from 1 to 4,096",
        )?;
        Invalid::unless(
            (1..=1 << 16).contains(&self.queue),
            "the queue must hold from 1 to 65,536 sends",
        )?;
        Invalid::unless(self.build != Build::Joined(PeerId::NONE), "a joined tree requires a root")
    }
}
