use crate::config::Config;
use crate::intake::Offer;
use crate::message::Message;
use crate::outbox::{MAX_STREAM_BYTES, StreamOutput};
use crate::pull::Coverage;
use crate::wire::{MAX_ITEMS, PIECE_SIZE};
use bruit_data_structures::{Ledger, Order, Position, Span, Version};
use bruit_proto::{PeerId, Reader, Room, StreamId, Time, Wire};
use std::collections::VecDeque;

/// The maximum number of items queued on a stream: as many as a sketch can decode, or 768 KiB at 48
/// bytes each. A later exchange finds any excess.
const MAX_QUEUED_ITEMS: usize = bruit_data_structures::RatelessIblt::CELLS;

/// The local state of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The outbound stream is not established yet.
    Connecting,
    /// It is the local node's turn to send.
    Sending,
    /// It is the peer's turn to send.
    Receiving,
    /// The local node has nothing more to send.
    Done,
    /// The local side of the stream is closed.
    Closed,
}

/// What a session is for. Each purpose has a limit of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// It carries the bulk data of any exchanges and transfers.
    Bulk,
    /// It carries a [pull](crate::pull) of the local node.
    Pull(Coverage),
    /// It answers the peer's pull.
    Answer,
}

/// A sync session on one stream. The two sides take turns sending until one has nothing left to
/// send.
///
/// ```text
///   initiator                          responder
///   messages, EndOfTurn    -->
///                                <--   replies, EndOfTurn
///   EndOfStream, close     -->
///                                      close
/// ```
///
/// Control messages are sent first, then small items, then fragments of large items, then the items
/// of a full transfer. A large item therefore never delays a small one.
pub(crate) struct Session<L: Ledger> {
    pub(crate) stream: StreamId,
    pub(crate) peer: Option<PeerId>,
    pub(crate) started: Time,
    pub(crate) is_outbound: bool,
    stage: Stage,
    /// Whether anything has been sent in the current turn.
    has_sent: bool,
    /// Whether the peer has finished sending for the rest of the session.
    peer_finished: bool,
    /// A message that did not fit in the stream's buffer and must be sent next.
    pending: Option<Message<L::Key, L::Item>>,
    messages: VecDeque<Message<L::Key, L::Item>>,
    /// The total size of `messages`, in bytes.
    queued_bytes: usize,
    items: VecDeque<Version<L::Key>>,
    /// The queued items that need several messages.
    large_items: VecDeque<Version<L::Key>>,
    /// The large item being sent: its version, its encoding, and the number of bytes already sent.
    piece: Option<(Version<L::Key>, Vec<u8>, usize)>,
    offer: Offer<L::Key>,
    /// Whether the peer may send items in its next or current turn.
    pub(crate) awaits_items: bool,
    /// Whether the session has carried a sketch, and its comparison has not reached the items yet.
    pub(crate) is_comparing: bool,
    pub(crate) purpose: Purpose,
    donation: Option<Donation>,
    /// The reassembly buffer for the large item being received.
    reassembly: Vec<u8>,
    /// Checksums of all items that were sent and received on this stream.
    sent: u64,
    received: u64,
}

impl<L: Ledger> std::fmt::Debug for Session<L> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{:?} with {:?}: {:?}, {} items to send",
            self.stream,
            self.peer,
            self.stage,
            self.items.len()
        )
    }
}

/// The donor's state of a full transfer.
#[derive(Clone, Copy, Debug)]
struct Donation {
    /// The range that remains to be sent, if any.
    rest: Option<Span>,
    /// The position reached, if it has not been reported to the peer yet.
    reached: Option<Position>,
    upto: Position,
}

/// The statistics of one call to [`Session::fill`].
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FillStats {
    /// Items sent, including large ones.
    pub(crate) items: u64,
    /// Bytes sent.
    pub(crate) bytes: u64,
    /// Items skipped because they exceed the size limit.
    pub(crate) too_long: u64,
}

impl<L: Ledger> Session<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Creates a session. `is_outbound` is whether the local node opened the stream.
    pub(crate) fn new(
        stream: StreamId,
        peer: Option<PeerId>,
        is_outbound: bool,
        purpose: Purpose,
        started: Time,
    ) -> Self {
        let stage = if is_outbound { Stage::Connecting } else { Stage::Receiving };
        Session {
            stream,
            peer,
            started,
            is_outbound,
            stage,
            has_sent: false,
            peer_finished: false,
            pending: None,
            messages: VecDeque::new(),
            queued_bytes: 0,
            items: VecDeque::new(),
            large_items: VecDeque::new(),
            piece: None,
            offer: Offer::new(),
            awaits_items: false,
            is_comparing: false,
            purpose,
            donation: None,
            reassembly: Vec::new(),
            sent: 0,
            received: 0,
        }
    }

    /// Returns `true` if the session takes further data, and sends it without waiting for the peer.
    pub(crate) fn can_send(&self) -> bool {
        matches!(self.stage, Stage::Connecting | Stage::Sending)
            && !self.peer_finished
            && self.purpose == Purpose::Bulk
    }

    pub(crate) fn on_located(&mut self) {
        if self.purpose == Purpose::Pull(Coverage::Sought) {
            self.purpose = Purpose::Pull(Coverage::Located);
        }
    }

    pub(crate) fn has_connected(&self) -> bool {
        self.stage != Stage::Connecting
    }

    /// Records that the outbound stream is established.
    pub(crate) fn opened(&mut self) {
        if self.stage == Stage::Connecting {
            self.stage = Stage::Sending;
        }
    }

    /// Queues messages and items. Returns how many were dropped because the queues are full.
    pub(crate) fn add(&mut self, output: StreamOutput<L>) -> u64 {
        let mut dropped = 0;
        for message in output.messages {
            let size = message.size();
            if self.queued_bytes + size > MAX_STREAM_BYTES {
                dropped += 1;
                continue;
            }
            self.is_comparing |= matches!(message, Message::Cells { .. });
            self.queued_bytes += size;
            self.messages.push_back(message);
        }
        let room = MAX_QUEUED_ITEMS.saturating_sub(self.queued() - self.messages.len());
        dropped += output.items.len().saturating_sub(room) as u64;
        self.items.extend(output.items.into_iter().take(room));
        dropped
    }

    /// Starts a transfer of all items in a range of key hashes.
    pub(crate) fn start_transfer(&mut self, span: Span) {
        self.donation = Some(Donation { rest: Some(span), reached: None, upto: span.upto });
    }

    /// Handles the end of the peer's turn; `has_sent` is whether it sent anything. A peer that
    /// finishes during the local turn has refused the session, so the queued data is dropped and
    /// left to a later exchange.
    pub(crate) fn on_turn_end(&mut self, has_sent: bool) {
        match self.stage {
            Stage::Receiving => {
                self.stage = Stage::Sending;
                self.peer_finished = !has_sent;
                self.has_sent = false;
                self.awaits_items = false;
                if self.offer.is_sent {
                    self.offer = Offer::new();
                }
            }
            Stage::Connecting | Stage::Sending if !has_sent => {
                let Session { stream, peer, is_outbound, started, .. } = *self;
                *self = Session {
                    peer_finished: true,
                    stage: Stage::Sending,
                    ..Session::new(stream, peer, is_outbound, Purpose::Bulk, started)
                };
            }
            _ => {}
        }
    }

    /// Returns `true` if everything has been sent and the local side should be closed.
    pub(crate) fn is_done(&self) -> bool {
        self.stage == Stage::Done && self.pending.is_none()
    }

    /// Records that the local side is closed.
    pub(crate) fn on_closed(&mut self) {
        self.stage = Stage::Closed;
        self.awaits_items = false;
    }

    pub(crate) fn on_received(&mut self, item: &L::Item) {
        self.received = self.received.wrapping_add(checksum::<L>(item));
    }

    /// Returns the checksum of the items received so far, to compare with the sender's.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// Returns the number of queued messages and items.
    pub(crate) fn queued(&self) -> usize {
        self.messages.len() + self.items.len() + self.large_items.len() + self.offer.versions.len()
    }

    /// Queues items that are sent only if the peer wants them. Returns how many were dropped.
    pub(crate) fn offer(&mut self, versions: Vec<Version<L::Key>>) -> u64 {
        self.offer.versions.extend(versions);
        let room = MAX_QUEUED_ITEMS.saturating_sub(self.items.len() + self.large_items.len());
        let dropped = self.offer.versions.len().saturating_sub(room);
        self.offer.versions.truncate(room);
        dropped as u64
    }

    /// Handles the peer's request for an item, which may accept the whole offer.
    pub(crate) fn on_request(&mut self) {
        self.items.extend(self.offer.on_request());
    }

    /// Drops the queued requests for items.
    pub(crate) fn withdraw_requests(&mut self) {
        if let Purpose::Pull(coverage) = &mut self.purpose
            && self.messages.iter().any(Message::is_request)
        {
            *coverage = Coverage::Partial;
        }
        self.messages.retain(|message| !message.is_request());
        self.queued_bytes = self.messages.iter().map(Wire::size).sum();
    }

    /// Adds a fragment of a large item, and returns the item once it is complete.
    pub(crate) fn on_piece(
        &mut self,
        max_size: usize,
        at: u32,
        size: u32,
        bytes: &[u8],
    ) -> Result<Option<L::Item>, &'static str> {
        if at == 0 {
            self.reassembly.clear();
        }
        let end = at as usize + bytes.len();
        if size as usize > max_size
            || at as usize != self.reassembly.len()
            || end > size as usize
            || bytes.is_empty()
        {
            self.reassembly = Vec::new();
            return Err("fragment with a wrong offset or size");
        }
        self.reassembly.extend_from_slice(bytes);
        if end < size as usize {
            return Ok(None);
        }
        let encoded = std::mem::take(&mut self.reassembly);
        let mut input = Reader::new(&encoded);
        let item = L::Item::decode(&mut input).map_err(|malformed| malformed.0)?;
        if input.is_empty() { Ok(Some(item)) } else { Err("trailing bytes after an item") }
    }

    /// Writes queued data to the stream until `room` is full.
    pub(crate) fn fill(
        &mut self,
        ledger: &L,
        config: &Config,
        room: &mut Room<'_, Message<L::Key, L::Item>>,
    ) -> FillStats {
        let mut stats = FillStats::default();
        while let Some(message) =
            self.pending.take().or_else(|| self.next(ledger, config, &mut stats))
        {
            let size = message.size() as u64;
            let items = item_count(&message);
            if let Err(message) = room.offer(message) {
                self.pending = Some(message);
                break;
            }
            stats.bytes += size;
            stats.items += items;
        }
        stats
    }

    fn next(
        &mut self,
        ledger: &L,
        config: &Config,
        stats: &mut FillStats,
    ) -> Option<Message<L::Key, L::Item>> {
        if self.stage != Stage::Sending {
            return None;
        }
        let message = self.messages.pop_front();
        self.queued_bytes -= message.as_ref().map_or(0, Wire::size);
        self.awaits_items |= message.as_ref().is_some_and(Message::is_request);
        let next = message
            .or_else(|| self.next_items(ledger, config, stats))
            .or_else(|| self.next_piece(ledger));
        let next = next.or_else(|| self.next_transfer_message(ledger, config, stats));
        // An offer comes last, or the peer would request what is still ahead of it on this stream.
        let next = next.or_else(|| self.offer.next_message());
        if let Some(Message::Items(items)) = &next {
            self.is_comparing = false;
            self.sent = items.iter().map(checksum::<L>).fold(self.sent, u64::wrapping_add);
        }
        if next.is_some() {
            self.has_sent = true;
            return next;
        }
        self.stage =
            if self.has_sent && !self.peer_finished { Stage::Receiving } else { Stage::Done };
        let end = if self.has_sent { Message::EndOfTurn } else { Message::EndOfStream };
        (!self.peer_finished).then_some(end)
    }

    fn next_items(
        &mut self,
        ledger: &L,
        config: &Config,
        stats: &mut FillStats,
    ) -> Option<Message<L::Key, L::Item>> {
        let mut batch = Batch::default();
        while let Some(version) = self.items.pop_front() {
            // A version that has been superseded is skipped; the source of its successor sends
            // that.
            let Some(item) = ledger.get(version) else { continue };
            match batch.take(item, config) {
                BatchResult::Added => {}
                BatchResult::Full => {
                    self.items.push_front(version);
                    break;
                }
                // The peer requests a large item again in every cycle until it has arrived.
                BatchResult::Large
                    if self.large_items.contains(&version)
                        || self.piece.as_ref().is_some_and(|piece| piece.0 == version) => {}
                BatchResult::Large => self.large_items.push_back(version),
                BatchResult::TooLarge => stats.too_long += 1,
            }
        }
        batch.message()
    }

    fn next_piece(&mut self, ledger: &L) -> Option<Message<L::Key, L::Item>> {
        while self.piece.is_none() {
            let version = self.large_items.pop_front()?;
            self.is_comparing = false;
            self.piece = ledger.get(version).map(|item| {
                let mut bytes = Vec::with_capacity(item.size());
                item.encode(&mut bytes);
                self.sent = self.sent.wrapping_add(checksum::<L>(&item));
                (version, bytes, 0)
            });
        }
        let (_, bytes, at) = self.piece.as_mut()?;
        let end = bytes.len().min(*at + PIECE_SIZE);
        let message = Message::Piece {
            at: *at as u32,
            size: bytes.len() as u32,
            bytes: bytes[*at..end].to_vec(),
        };
        *at = end;
        if end == bytes.len() {
            self.piece = None;
        }
        Some(message)
    }

    /// Returns the next message of a full transfer: items in key hash order, with a progress report
    /// after each batch.
    fn next_transfer_message(
        &mut self,
        ledger: &L,
        config: &Config,
        stats: &mut FillStats,
    ) -> Option<Message<L::Key, L::Item>> {
        let Donation { rest, reached, upto } = self.donation.as_mut()?;
        if let Some(reached) = reached.take() {
            // The end of the range is reserved for the final report, which carries a different
            // checksum.
            let upto =
                if reached == *upto { Position(reached.0.wrapping_sub(1), 0) } else { reached };
            return Some(Message::TransferProgress { upto, checksum: self.sent });
        }
        let mut batch = Batch::default();
        for version in rest.iter().flat_map(|span| ledger.versions(Order::KeyHash, *span)) {
            let Some(item) = ledger.get(version) else { continue };
            match batch.take(item, config) {
                BatchResult::Added => {}
                BatchResult::Large if batch.items.is_empty() => self.large_items.push_back(version),
                BatchResult::Full | BatchResult::Large => break,
                BatchResult::TooLarge => stats.too_long += 1,
            }
            // Hash collisions are too rare to handle here. A later comparison finds the other key.
            *reached = Some(Span::of_key_hash(L::key_hash(version.key)).upto);
            if !self.large_items.is_empty() {
                break;
            }
        }
        let is_finished = reached.is_none();
        let end = *upto;
        *rest = rest
            .zip(*reached)
            .map(|(span, from)| Span { from, ..span })
            .filter(|span| span.from != Position::EDGE);
        if is_finished {
            self.donation = None;
            return Some(Message::TransferProgress {
                upto: end,
                checksum: crate::sketching::total_checksum(ledger).prints,
            });
        }
        batch
            .message()
            .or_else(|| self.next_piece(ledger))
            .or_else(|| self.next_transfer_message(ledger, config, stats))
    }
}

fn checksum<L: Ledger>(item: &L::Item) -> u64 {
    let version = L::id(item);
    version.fingerprint(L::key_hash(version.key))
}

/// Returns the number of items that a message delivers. A large item counts with its last fragment.
fn item_count<K, Item>(message: &Message<K, Item>) -> u64 {
    match message {
        Message::Item(_) => 1,
        Message::Items(items) => items.len() as u64,
        Message::Piece { at, size, bytes } => {
            u64::from(*at as usize + bytes.len() == *size as usize)
        }
        _ => 0,
    }
}

/// The items collected for one message.
struct Batch<Item> {
    items: Vec<Item>,
    size: usize,
}

impl<Item> Default for Batch<Item> {
    fn default() -> Self {
        Batch { items: Vec::new(), size: 0 }
    }
}

/// The result of adding an item to a batch.
enum BatchResult {
    Added,
    /// The batch is full, and the item belongs in the next one.
    Full,
    /// The item is larger than a message and must be fragmented.
    Large,
    /// The item exceeds the size limit.
    TooLarge,
}

impl<Item: Wire> Batch<Item> {
    fn take(&mut self, item: Item, config: &Config) -> BatchResult {
        let size = item.size();
        if size > config.item {
            return BatchResult::TooLarge;
        }
        if size > PIECE_SIZE {
            return BatchResult::Large;
        }
        if self.size + size > PIECE_SIZE || self.items.len() == MAX_ITEMS {
            return BatchResult::Full;
        }
        self.size += size;
        self.items.push(item);
        BatchResult::Added
    }

    fn message<K>(self) -> Option<Message<K, Item>> {
        (!self.items.is_empty()).then_some(Message::Items(self.items))
    }
}
