//! The messages between replicas. [`wire`] encodes them.

mod wire;

pub(crate) use self::wire::{PIECE_OVERHEAD, UPDATE_OVERHEAD, entry_request, piece_of_update};

use crate::catch_up::Freshness;
use crate::compare::{RangeChecksums, Repair};
use crate::generation::Source;
use crate::item::{Item, KeyVersion};
use crate::key_hash::KeyHash;
use crate::origin::Origin;
use crate::peer_generations::GenerationProgress;
use crate::row::Lifetime;
use crate::tree::Root;
use bruit_data_structures::Hlc;
use bruit_proto::{Notation, PeerId, Wall};

/// The maximum number of items or versions in one message. A default-sized packet holds 40 of the
/// shortest.
pub(crate) const MAX_ITEMS: usize = 1000;
/// The number of tombstones that a report can list, in half a packet.
pub(crate) const MAX_KEPT: usize = 64;

/// The last message of any stream: a session of anti-entropy, a tunnel, or a stream of updates.
pub(crate) const END: Message = Message::Repair(Repair::EndOfStream);

/// A message between replicas.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// Identifies the sender's database.
    Handshake {
        /// The database, and the state of the sender's copy.
        origin: Origin,
        /// Whether the receiver is to answer with its own.
        is_request: bool,
        /// The sender's generation, once either side has been purged.
        progress: Option<Box<GenerationProgress>>,
    },
    /// Precedes the first handshake with a peer that has just appeared.
    Absence {
        /// For how long the sender's process had run without the receiver.
        millis: u64,
    },
    /// Precedes the answer of a node without a disk to a peer that has no replica yet.
    StoppedDisks {
        /// Members that have a disk, and are not running.
        members: Vec<PeerId>,
    },

    /// Writes that travel down the broadcast tree.
    Update {
        /// The start of the ring of ids that the tree divides.
        root: Root,
        /// The receiver relays the items to the replicas after itself, up to this id.
        last: PeerId,
        /// The values and tombstones; at least one.
        items: Vec<Item>,
    },
    /// Announces an update that is on its way to the same subtree.
    UpdateNotice {
        /// The root of that update.
        root: Root,
        /// The end of the receiver's subtree.
        last: PeerId,
    },
    /// A part of an encoded update, in a datagram. The last one is answered with a receipt.
    UpdatePiece(UpdatePiece),
    /// Confirms that an update has arrived in full.
    Receipt {
        /// The header of its pieces.
        header: Header,
    },

    /// Asks for an [`Ack`](Message::Ack) once the receiver has stored a write.
    AckRequest {
        /// Identifies the request.
        id: u32,
        /// The versions to store; at least one.
        versions: Vec<KeyVersion>,
    },
    /// Asks for an [`Ack`](Message::Ack) once the receiver has stored all that it holds now.
    Barrier {
        /// Identifies the request.
        id: u32,
    },
    /// The answer to either request.
    Ack {
        /// The id of the request.
        id: u32,
        /// `false` if the sender has no disk, and holds the versions in memory.
        on_disk: bool,
    },

    /// An anti-entropy message.
    Repair(Repair),
    /// Asks for a [`ProbeReply`](Message::ProbeReply).
    Probe,
    /// Tells a replica that is catching up which key ranges match.
    ProbeReply {
        /// Whether the sender is synced itself.
        freshness: Freshness,
        /// The sender's checksums.
        checksums: RangeChecksums,
    },

    /// Asks how long a value that the sender has will live.
    LifetimeRequest {
        /// The version of the value.
        version: KeyVersion,
        /// Identifies the request.
        id: u16,
    },
    /// The answer, as remaining durations. If the value has expired, its tombstone is sent instead.
    Lifetime(LifetimeAnswer),
    /// The answer of a replica that has the version, but is still verifying its own deadlines.
    Verifying,
    /// Asks for a whole entry, whose value has expired on the sender, to check its deadline.
    EntryRequest {
        /// The version of the entry.
        version: KeyVersion,
    },

    /// Asks for a [`Report`](Message::Report) before a purge, or before a copy.
    Survey {
        /// The id of the generation in question.
        id: u64,
        /// Its horizon.
        horizon: Hlc,
    },
    /// The answer to a survey.
    Report(Box<Report>),
    /// Precedes a full transfer on its stream.
    Donation {
        /// The copy that follows.
        source: Source,
    },

    /// A message of a later release, which is ignored.
    Unknown {
        /// Its kind and its fields.
        bytes: Vec<u8>,
    },
}

impl Message {
    /// Returns the request to acknowledge `versions`, or a barrier if there are none.
    pub(crate) fn ack_request(id: u32, versions: Vec<KeyVersion>) -> Message {
        if versions.is_empty() {
            Message::Barrier { id }
        } else {
            Message::AckRequest { id, versions }
        }
    }
}

/// Identifies one transmission of an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub(crate) id: u16,
    /// The sender's clock in milliseconds, modulo 2^16. The receipt returns it, which measures the
    /// round trip.
    pub(crate) sent: u16,
}

/// The part at offset `at` of an encoded update of `size` bytes.
#[derive(Clone, Debug, PartialEq)]
pub struct UpdatePiece {
    pub(crate) header: Header,
    pub(crate) at: usize,
    pub(crate) size: usize,
    pub(crate) part: Vec<u8>,
}

/// How long a value will live on the sender.
#[derive(Clone, Debug, PartialEq)]
pub struct LifetimeAnswer {
    pub(crate) key: KeyHash,
    pub(crate) lifetime: Lifetime,
    /// The id of the request, which names the version.
    pub(crate) id: u16,
    /// Whether the sender's own deadline is known to include no delay.
    pub(crate) is_confirmed: bool,
}

/// A replica's clock, generation and old values.
#[derive(Clone, Debug, PartialEq)]
pub struct Report {
    pub(crate) id: u64,
    pub(crate) source: Source,
    pub(crate) wall: Wall,
    /// Whether the replica is synced and settled, and its disk works.
    pub(crate) can_follow: bool,
    /// The checksums of its values up to the survey's horizon.
    pub(crate) checksums: RangeChecksums,
    /// The positions of the old tombstones that its generation still needs. `None` if there are
    /// more than [`MAX_KEPT`].
    pub(crate) kept: Option<Vec<u64>>,
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Handshake { .. } => "kv.handshake",
            Message::Absence { .. } => "kv.absence",
            Message::StoppedDisks { .. } => "kv.stopped-disks",
            Message::Update { .. } => "kv.update",
            Message::UpdateNotice { .. } => "kv.update-notice",
            Message::UpdatePiece(_) => "kv.update-piece",
            Message::Receipt { .. } => "kv.receipt",
            Message::AckRequest { .. } => "kv.ack-request",
            Message::Barrier { .. } => "kv.barrier",
            Message::Ack { .. } => "kv.ack",
            Message::Repair(_) => "kv.repair",
            Message::Probe => "kv.probe",
            Message::ProbeReply { .. } => "kv.probe-reply",
            Message::LifetimeRequest { .. } => "kv.lifetime-request",
            Message::Lifetime(_) => "kv.lifetime",
            Message::Verifying => "kv.verifying",
            Message::EntryRequest { .. } => "kv.entry-request",
            Message::Survey { .. } => "kv.survey",
            Message::Report(_) => "kv.report",
            Message::Donation { .. } => "kv.donation",
            Message::Unknown { .. } => "kv.unknown",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        let subtree = |root: &Root, last: &PeerId| match root {
            Root::Writer(writer) => format!("from {} on up to {}", name(*writer), name(*last)),
            Root::Zoned => format!("within the zone up to {}", name(*last)),
        };
        match self {
            Message::Handshake { origin, is_request, progress } => {
                let role = if *is_request { "request" } else { "reply" };
                let generation = progress.as_ref().map(|it| it.generation.id());
                let generation =
                    generation.map_or(String::new(), |id| format!(", generation {id:x}"));
                format!("handshake {role}: database {:x}{generation}", origin.id)
            }
            Message::Update { root, last, items } => {
                format!("update {}, {}", summarise(items), subtree(root, last))
            }
            Message::UpdateNotice { root, last } => {
                format!("update notice, {}", subtree(root, last))
            }
            Message::UpdatePiece(UpdatePiece { header, at, size, part }) => {
                format!("piece of update {}: {} of {size} B at {at}", header.id, part.len())
            }
            Message::Receipt { header } => format!("receipt for update {}", header.id),
            Message::AckRequest { id, versions } => {
                format!("ack request {id}: {} versions", versions.len())
            }
            Message::Barrier { id } => format!("barrier {id}"),
            Message::Ack { id, on_disk } => {
                format!("ack {id} {}", if *on_disk { "on disk" } else { "in memory" })
            }
            Message::Repair(message) => format!("repair {message:?}"),
            other => format!("kv {other:x?}"),
        }
    }
}

/// Names the first few items.
fn summarise(items: &[Item]) -> String {
    let shown = items.iter().take(3).map(|item| match item {
        Item::Value(row) => format!("{} {}", row.key(), row.version()),
        Item::Gone(key, tombstone) => format!("{key:?} deleted {}", tombstone.stamp),
    });
    let shown = shown.collect::<Vec<_>>().join(", ");
    match items.len().saturating_sub(3) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
