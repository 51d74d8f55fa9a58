use bruit_data_structures::Invalid;
use std::time::Duration;

/// The direction in which items flow when two nodes reconcile.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exchange {
    /// The initiator sends the items that its peer lacks.
    Push,
    /// The initiator receives the items that it lacks.
    Pull,
    /// Items flow in both directions.
    PushPull,
}

/// The method by which two nodes find their differences. A responder follows the initiator's
/// method, whatever its own setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compare {
    /// Lists all versions in every exchange. The cost grows with the data, however little differs.
    Full,
    /// Lists recent versions and compares a checksum of the older ones, falling back to a full list
    /// if that differs. The fallback is rare if the window is well above the time that an update
    /// takes to reach all nodes.
    Recent {
        /// The maximum age of a recent version.
        within: Duration,
    },
    /// Compares checksums. If they differ, lists versions from the newest backwards until the
    /// checksums of the older ones match.
    PeelBack,
    /// Compares checksums. If they differ, recursively compares those of sixteen subranges, down to
    /// short lists of versions. This is a Merkle tree whose checksums are computed on demand.
    Merkle,
    /// Sends a checksum with the first cells of a rateless sketch (Yang et al. 2024). These decode
    /// a small difference directly, and give an estimate of the cells needed for a larger one, so
    /// the cost depends only on the size of the difference.
    ///
    /// If the sketch cannot be decoded, the exchange falls back to `Merkle`, or to a full transfer
    /// if one side lacks most items. With a [`Ledger`](bruit_data_structures::Ledger) that keeps no
    /// sketch, this behaves like `Merkle`.
    Sketch,
}

/// The settings of anti-entropy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The length of a cycle. In each cycle a node reconciles with one peer.
    pub every: Duration,
    /// The number of cycles between exchanges while the data is unchanged and matches a peer's.
    /// Defaults to 1: every cycle.
    pub rest: u32,
    /// The direction in which items flow.
    pub exchange: Exchange,
    /// The method for finding differences.
    pub compare: Compare,
    /// The maximum size of a message, in bytes: the capacity of a datagram minus its envelope.
    pub packet: usize,
    /// The maximum bytes sent in one turn, sized to fit the receiver's socket buffer. The receiver
    /// then requests the rest.
    pub burst: usize,
    /// The maximum bytes sent in datagrams per cycle, including replies. Remaining differences are
    /// found in the next cycle.
    pub most: u64,
    /// The Merkle leaf size. A differing range with at most this many items is listed, and a larger
    /// one is subdivided.
    pub leaf: u32,
    /// The maximum encoded size of an item, in bytes. Items larger than a packet are streamed and
    /// reassembled in memory, one at a time per stream.
    pub item: usize,
    /// The maximum number of concurrent streams in each direction. Further ones are refused.
    pub streams: usize,
}

impl Default for Config {
    /// Returns settings for a push-pull Merkle exchange every ten seconds, with these limits:
    ///
    /// * Packets of 1,200 bytes minus a 40-byte envelope, and 32 MiB per cycle.
    /// * Bursts of 64 KiB, which fit a default socket buffer.
    /// * Leaves of 8 items, because 8 versions of 17 bytes are about as large as sixteen checksums.
    /// * Items of 1 MiB, plus 2 KiB for the key and timestamps.
    /// * Four streams in each direction, which need 8 MiB if each is reassembling such an item.
    fn default() -> Self {
        Config {
            every: Duration::from_secs(10),
            rest: 1,
            exchange: Exchange::PushPull,
            compare: Compare::Merkle,
            packet: bruit_proto::MAX_MESSAGE,
            burst: 64 << 10,
            most: 32 << 20,
            leaf: 8,
            item: (1 << 20) + (2 << 10),
            streams: 4,
        }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// Returns [`Invalid`] for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        let bound = Invalid::unless;
        bound(!self.every.is_zero(), "the anti-entropy interval must be greater than zero")?;
        bound(
            (1..=1000).contains(&self.rest),
            "the idle interval of anti-entropy must be between 1 and 1,000 cycles",
        )?;
        bound(
            (256..=65_000).contains(&self.packet),
            "the anti-entropy message size must be between 256 and 65,000 bytes",
        )?;
        bound(
            self.burst >= 4 * self.packet,
            "the anti-entropy burst size must be at least four times the message size",
        )?;
        bound(self.burst <= 8 << 20, "the anti-entropy burst size must be at most 8 MiB")?;
        bound(
            self.most >= self.burst as u64,
            "the anti-entropy budget per cycle must be at least the burst size",
        )?;
        bound(
            (1..=32).contains(&self.leaf),
            "the Merkle leaf size must be between 1 and 32 items",
        )?;
        bound(
            (self.packet..=64 << 20).contains(&self.item),
            "the item size limit must be between the message size and 64 MiB",
        )?;
        bound(
            (1..=64).contains(&self.streams),
            "the number of anti-entropy streams must be between 1 and 64",
        )
    }
}
