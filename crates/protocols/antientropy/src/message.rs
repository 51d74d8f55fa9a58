use crate::config::Exchange;
use crate::part::{FANOUT, Part};
use bruit_data_structures::{Checksum, Order, Position, RatelessIblt, Span, Version};

/// The directions in which items flow, from the point of view of one node. In a message, that node
/// is the sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// Whether the node sends the items that its peer lacks.
    pub pushes: bool,
    /// Whether the node fetches the items that it lacks.
    pub pulls: bool,
}

impl Flow {
    /// Returns the flow from the initiator's point of view.
    pub(crate) fn of(exchange: Exchange) -> Flow {
        Flow { pushes: exchange != Exchange::Pull, pulls: exchange != Exchange::Push }
    }

    /// Returns the flow from the other side's point of view.
    pub(crate) fn reversed(self) -> Flow {
        Flow { pushes: self.pulls, pulls: self.pushes }
    }
}

/// The method to continue with if the checksums of all versions differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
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
    /// Request the part of a long list that its sender has held back.
    RequestRest {
        /// The end of that part, which may wrap around the end of the order.
        upto: Position,
    },
    /// Reply with [`Message::ListAck`], so that the sender continues with older versions.
    Acknowledge,
    /// Compare the versions older than the list. If they differ, list twice as many as in the
    /// previous step.
    Peel {
        /// The sender's checksum of those versions.
        checksum: u64,
        /// The number of doublings so far.
        step: u8,
    },
}

/// An anti-entropy message.
///
/// Messages sent in datagrams are self-contained: the responder keeps no state, and the next
/// exchange recovers from a loss. The variants from [`Items`](Message::Items) on are valid only on
/// streams, which may carry all others too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<K, Item> {
    /// An item that the receiver lacks.
    Item(Item),
    /// A request for an item.
    ItemRequest {
        /// The version of the item.
        version: Version<K>,
    },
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
    ListRequest {
        /// The directions in which items flow.
        flow: Flow,
        /// The order that the range refers to.
        order: Order,
        /// The range to list.
        span: Span,
    },
    /// Acknowledges a list of recent versions.
    ListAck {
        /// The directions in which items flow.
        flow: Flow,
        /// The position in time order that the list reached back to.
        since: Position,
    },
    /// Follows a list of recent versions. If the older ones differ, the receiver lists all.
    OlderChecksum {
        /// The directions in which items flow.
        flow: Flow,
        /// The position in time order at which the recent versions start.
        before: Position,
        /// The checksum of the sender's versions before that position.
        checksum: u64,
    },
    /// Opens an exchange, which the receiver continues if its own checksum differs.
    Checksum {
        /// The directions in which items flow.
        flow: Flow,
        /// The method to continue with.
        method: Method,
        /// The checksum of all the sender's versions.
        checksum: u64,
    },
    /// The sender's checksums of the sixteen children of a Merkle tree node.
    ChildChecksums {
        /// The directions in which items flow.
        flow: Flow,
        /// The node.
        parent: Part,
        /// The checksums of its children, in order.
        checksums: [u64; FANOUT],
    },
    /// A request for [`RangeChecksums`](Message::RangeChecksums). It repairs nothing.
    RangeChecksumsRequest {
        /// The checksum of all the sender's versions.
        checksum: u64,
    },
    /// The reply to that request, for the application to evaluate.
    RangeChecksums {
        /// The sender's checksums of sixteen equal ranges of key hashes.
        checksums: [u64; FANOUT],
    },
    /// The sender's total checksum and the first cells of its sketch. If the checksums differ, the
    /// receiver reconciles the decoded difference, or replies with as many of its own cells as
    /// decoding should take.
    Sketch {
        /// The directions in which items flow.
        flow: Flow,
        /// The checksum of all the sender's versions.
        checksum: Checksum,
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
        checksum: Checksum,
        /// The index of the first cell in this message.
        first: u16,
        /// The exclusive end index of the whole batch that this message belongs to.
        upto: u16,
        /// The cells.
        cells: Vec<u128>,
    },
    /// A request for more cells, because those received could not be decoded.
    CellsRequest {
        /// The directions in which items flow.
        flow: Flow,
        /// The checksum that came with the earlier cells. If the receiver's has changed since, it
        /// restarts from the first cell.
        checksum: Checksum,
        /// The index of the first requested cell.
        first: u16,
        /// The exclusive end index of the requested cells.
        upto: u16,
    },
    /// A request for the items that a sketch has shown to be missing.
    KeysRequest {
        /// The hashes of their keys; at least one.
        key_hashes: Vec<u64>,
    },
    /// Declines a comparison, because the sender is receiving bulk data.
    Busy,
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
    /// A request for a full transfer.
    TransferRequest {
        /// The range of key hashes whose items are to be sent, in order.
        span: Span,
    },
    /// Reports the progress of a full transfer.
    TransferProgress {
        /// The position in key hash order before which all requested items have been sent.
        upto: Position,
        /// At the end of the requested range, the checksum of everything that the donor holds.
        /// Before it, the checksum of all items sent on this stream so far.
        checksum: u64,
    },
    /// The sender has sent something in its turn on a stream, and now awaits the reply.
    EndOfTurn,
    /// The sender will send nothing more on this stream.
    EndOfStream,
}
