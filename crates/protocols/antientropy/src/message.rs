use crate::config::Exchange;
use crate::part::{FANOUT, Part};
use bruit_data_structures::{Checksum, Order, Position, RatelessIblt, Span, Version};

/// The directions in which items flow, from the point of view of a message's sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// Whether the sender supplies the items that the receiver lacks.
    pub gives: bool,
    /// Whether the sender accepts the items that it lacks.
    pub takes: bool,
}

impl Flow {
    /// Returns the flow from the initiator's point of view.
    pub(crate) fn of(exchange: Exchange) -> Flow {
        Flow { gives: exchange != Exchange::Pull, takes: exchange != Exchange::Push }
    }

    /// Returns the flow from the other side's point of view.
    pub(crate) fn reversed(self) -> Flow {
        Flow { gives: self.takes, takes: self.gives }
    }
}

/// The method to continue with if the checksums differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextMethod {
    /// List all versions.
    Full,
    /// List versions from the newest backwards.
    PeelBack,
    /// Compare the checksums of subranges.
    Merkle,
    /// Compare sketches.
    Sketch,
}

/// The step that the receiver of a list takes after processing it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextStep {
    /// No further step.
    Stop,
    /// Request the range from the end of the list up to this position, wrapping around at the end
    /// of the order.
    Next(Position),
    /// Acknowledge the list with [`Message::Heard`], so that the sender continues with older
    /// versions.
    Heard,
    /// Compare this checksum of the versions older than the list. If it differs, list twice as many
    /// as in the previous step. The second field is the number of doublings so far.
    Peel(u64, u8),
}

/// An anti-entropy message.
///
/// Messages sent in datagrams are self-contained: the responder keeps no state, and the next
/// exchange recovers from a loss. The last five variants are valid only on streams, which may carry
/// all others too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<K, Item> {
    /// An item that the receiver lacks.
    Give(Item),
    /// A request for the item with this version.
    Want(Version<K>),
    /// The complete list of the sender's versions in a range.
    List {
        /// The directions in which items flow.
        flow: Flow,
        /// The order that the range refers to.
        order: Order,
        /// The range that the list covers.
        span: Span,
        /// All of the sender's versions in the range.
        versions: Vec<Version<K>>,
        /// The receiver's next step.
        then: NextStep,
    },
    /// A request to list a range, in order to continue an exchange that was cut short. The range
    /// may wrap around.
    More {
        /// The directions in which items flow.
        flow: Flow,
        /// The order that the range refers to.
        order: Order,
        /// The range to list.
        span: Span,
    },
    /// The checksum of the sender's versions older than `upto`. The receiver continues the exchange
    /// if its own differs.
    Check {
        /// The directions in which items flow.
        flow: Flow,
        /// The method to continue with.
        how: NextMethod,
        /// A position in time order, or [`Position::EDGE`] to cover all versions.
        upto: Position,
        /// The sum of the versions' fingerprints.
        sum: u64,
    },
    /// Acknowledges a list of recent versions.
    Heard {
        /// The directions in which items flow.
        flow: Flow,
        /// The position in time order that the list reached back to.
        since: Position,
    },
    /// The sender's checksums of the sixteen children of a Merkle tree node.
    Sums {
        /// The directions in which items flow.
        flow: Flow,
        /// The parent node.
        part: Part,
        /// The checksums of its children, in order.
        sums: [u64; FANOUT],
    },
    /// The sender's total checksum and the first cells of its sketch. If the checksums differ, the
    /// receiver reconciles the decoded difference, or replies with as many of its own cells as
    /// decoding should take.
    Sketch {
        /// The directions in which items flow.
        flow: Flow,
        /// The checksum of all the sender's versions.
        sum: Checksum,
        /// The number of symbols in each of the first cells, modulo 256.
        counts: Box<[u8; RatelessIblt::COUNTED]>,
        /// The first cells.
        cells: Vec<u128>,
    },
    /// A run of cells from the sender's sketch.
    Cells {
        /// The directions in which items flow.
        flow: Flow,
        /// The checksum of all the sender's versions. Runs with equal checksums belong to the same
        /// sketch.
        sum: Checksum,
        /// The index of the first cell in this message.
        first: u16,
        /// The exclusive end index of the whole batch that this message belongs to.
        upto: u16,
        /// The cells.
        cells: Vec<u128>,
    },
    /// A request for more cells, because those received could not be decoded.
    Further {
        /// The directions in which items flow.
        flow: Flow,
        /// The checksum that came with the earlier cells. If the receiver's has changed since, it
        /// restarts from the first cell.
        sum: Checksum,
        /// The index of the first requested cell.
        first: u16,
        /// The exclusive end index of the requested cells.
        upto: u16,
    },
    /// A request for the items with these key hashes.
    Places(Vec<u64>),
    /// A batch of items that the receiver lacks.
    Items(Vec<Item>),
    /// A fragment of an item that is too large for one message.
    Piece {
        /// The offset of the fragment in the encoded item, in bytes.
        at: u32,
        /// The total size of the encoded item, in bytes.
        size: u32,
        /// The content of the fragment.
        bytes: Vec<u8>,
    },
    /// A request for all items in a range of key hashes, in order.
    Fetch(Span),
    /// Reports the progress of a full transfer.
    Upto {
        /// The position in key hash order before which all requested items have been sent.
        upto: Position,
        /// At the end of the requested range, the checksum of everything that the donor holds.
        /// Before it, the checksum of all items sent on this stream so far.
        sum: u64,
    },
    /// Ends the sender's turn on a stream. `false` means that it sent nothing in this turn and will
    /// send nothing more.
    Over(bool),
}
