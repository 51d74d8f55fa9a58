use crate::config::Config;
use crate::message::Message;
use crate::turn::{Rest, STREAMED};
use crate::wire::{MAX_ITEMS, PIECE_SIZE};
use bruit_kit::{Ledger, Mark, Order, Span, Version};
use bruit_proto::{PeerId, Reader, Room, StreamId, Time, Wire};
use std::collections::VecDeque;

/// Items that wait on one stream: as many as a sketch may tell, 48 bytes each, 768 KiB. What is more differs the next time.
const ITEMS: usize = bruit_kit::Sketch::CELLS;

/// How far a stream is, on my side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The other side has not answered the dial.
    Dialled,
    /// I speak.
    Mine,
    /// The other side does.
    Theirs,
    /// I have nothing more to say.
    Done,
    /// My side is closed.
    Shut,
}

/// One stream, on which two sides speak by turns until one has nothing to say.
///
/// ```text
///   opener                                       other
///   what it has to say; over -->
///                                           <--  what it has to say to that; over
///   over, and nothing was said; closes -->
///                                                closes
/// ```
///
/// Short words go first, then items, then a piece of a long one, then what is fetched: a huge item holds up no small one.
pub(crate) struct Session<L: Ledger> {
    pub(crate) stream: StreamId,
    pub(crate) peer: Option<PeerId>,
    pub(crate) begun: Time,
    pub(crate) ours: bool,
    stage: Stage,
    /// Something was said since the other side spoke.
    spoke: bool,
    /// The other side speaks no more.
    alone: bool,
    /// What found no room last time.
    held: Option<Message<L::Key, L::Item>>,
    words: VecDeque<Message<L::Key, L::Item>>,
    /// The bytes of these.
    waiting: usize,
    items: VecDeque<Version<L::Key>>,
    /// Those of them that take several messages.
    long: VecDeque<Version<L::Key>>,
    /// The one of these that is being said, its bytes, and how many of them were.
    piece: Option<(Version<L::Key>, Vec<u8>, usize)>,
    fetched: Option<Fetched>,
    /// The long item that the other side says.
    coming: Vec<u8>,
    /// Checksums of all items that were sent and received on this stream.
    sent: u64,
    received: u64,
}

impl<L: Ledger> std::fmt::Debug for Session<L> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?} with {:?}: {:?}, {} items to give", self.stream, self.peer, self.stage, self.items.len())
    }
}

/// What is to be given of the order of places.
#[derive(Clone, Copy, Debug)]
struct Fetched {
    /// What was not given yet, if there is any.
    rest: Option<Span>,
    /// What was, and the other side does not know it yet.
    reached: Option<Mark>,
    upto: Mark,
}

/// What a session did with its room.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Filled {
    /// Items given, long ones included.
    pub(crate) given: u64,
    /// Bytes said.
    pub(crate) bytes: u64,
    /// Items longer than one may be.
    pub(crate) too_long: u64,
}

impl<L: Ledger> Session<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// One of ours, if it has a peer to dial; else one that somebody opened.
    pub(crate) fn new(stream: StreamId, peer: Option<PeerId>, ours: bool, begun: Time) -> Self {
        let stage = if ours { Stage::Dialled } else { Stage::Theirs };
        Session {
            stream,
            peer,
            begun,
            ours,
            stage,
            spoke: false,
            alone: false,
            held: None,
            words: VecDeque::new(),
            waiting: 0,
            items: VecDeque::new(),
            long: VecDeque::new(),
            piece: None,
            fetched: None,
            coming: Vec::new(),
            sent: 0,
            received: 0,
        }
    }

    /// Whether what is added now will be said without waiting for the other side.
    pub(crate) fn speaks(&self) -> bool {
        matches!(self.stage, Stage::Dialled | Stage::Mine) && !self.alone
    }

    /// The dial was answered.
    pub(crate) fn opened(&mut self) {
        if self.stage == Stage::Dialled {
            self.stage = Stage::Mine;
        }
    }

    /// Says this, too; how many words and items find no room.
    pub(crate) fn add(&mut self, rest: Rest<L>) -> u64 {
        let mut lost = 0;
        for word in rest.words {
            let size = word.size();
            if self.waiting + size > STREAMED {
                lost += 1;
                continue;
            }
            self.waiting += size;
            self.words.push_back(word);
        }
        let room = ITEMS.saturating_sub(self.items.len() + self.long.len());
        lost += rest.items.len().saturating_sub(room) as u64;
        self.items.extend(rest.items.into_iter().take(room));
        lost
    }

    /// Gives all of a piece of the order of places.
    pub(crate) fn give_all(&mut self, span: Span) {
        self.fetched = Some(Fetched { rest: Some(span), reached: None, upto: span.upto });
    }

    /// The other side said all for now; whether anything. If it speaks no more before I am through, it refused: what waits differs
    /// the next time.
    pub(crate) fn over(&mut self, spoke: bool) {
        match self.stage {
            Stage::Theirs => (self.stage, self.alone, self.spoke) = (Stage::Mine, !spoke, false),
            Stage::Dialled | Stage::Mine if !spoke => {
                *self =
                    Session { alone: true, stage: Stage::Mine, ..Session::new(self.stream, self.peer, self.ours, self.begun) };
            }
            _ => {}
        }
    }

    /// Whether all is said, and my side is to be closed.
    pub(crate) fn is_done(&self) -> bool {
        self.stage == Stage::Done && self.held.is_none()
    }

    /// My side is closed.
    pub(crate) fn shut(&mut self) {
        self.stage = Stage::Shut;
    }

    pub(crate) fn on_received(&mut self, item: &L::Item) {
        self.received = self.received.wrapping_add(checksum::<L>(item));
    }

    /// The checksum of the items received so far, to compare with the sender's.
    pub(crate) fn received(&self) -> u64 {
        self.received
    }

    /// How many words and items wait.
    pub(crate) fn waiting(&self) -> usize {
        self.words.len() + self.items.len() + self.long.len()
    }

    /// A piece of a long item; the item, if it is whole.
    pub(crate) fn on_piece(&mut self, most: usize, at: u32, size: u32, bytes: &[u8]) -> Result<Option<L::Item>, &'static str> {
        if at == 0 {
            self.coming.clear();
        }
        let end = at as usize + bytes.len();
        if size as usize > most || at as usize != self.coming.len() || end > size as usize || bytes.is_empty() {
            self.coming = Vec::new();
            return Err("a piece that does not fit");
        }
        self.coming.extend_from_slice(bytes);
        if end < size as usize {
            return Ok(None);
        }
        let whole = std::mem::take(&mut self.coming);
        let mut input = Reader::new(&whole);
        let item = L::Item::decode(&mut input).map_err(|malformed| malformed.0)?;
        if input.is_empty() { Ok(Some(item)) } else { Err("an item with something behind it") }
    }

    /// Says what waits, as far as there is room.
    pub(crate) fn fill(&mut self, ledger: &L, config: &Config, room: &mut Room<'_, Message<L::Key, L::Item>>) -> Filled {
        let mut filled = Filled::default();
        while let Some(message) = self.held.take().or_else(|| self.next(ledger, config, &mut filled)) {
            let (size, items) = (message.size() as u64, given(&message));
            if let Err(message) = room.offer(message) {
                self.held = Some(message);
                break;
            }
            filled.bytes += size;
            filled.given += items;
        }
        filled
    }

    fn next(&mut self, ledger: &L, config: &Config, filled: &mut Filled) -> Option<Message<L::Key, L::Item>> {
        if self.stage != Stage::Mine {
            return None;
        }
        let word = self.words.pop_front();
        self.waiting -= word.as_ref().map_or(0, Wire::size);
        let next = word.or_else(|| self.next_items(ledger, config, filled)).or_else(|| self.next_piece(ledger));
        let next = next.or_else(|| self.next_fetched(ledger, config, filled));
        if let Some(Message::Items(items)) = &next {
            self.sent = items.iter().map(checksum::<L>).fold(self.sent, u64::wrapping_add);
        }
        if next.is_some() {
            self.spoke = true;
            return next;
        }
        self.stage = if self.spoke && !self.alone { Stage::Theirs } else { Stage::Done };
        (!self.alone).then_some(Message::Over(self.spoke))
    }

    fn next_items(&mut self, ledger: &L, config: &Config, filled: &mut Filled) -> Option<Message<L::Key, L::Item>> {
        let mut batch = Batch::default();
        while let Some(version) = self.items.pop_front() {
            // What is obsolete by now is given by whoever made it so.
            let Some(item) = ledger.get(version) else { continue };
            match batch.take(item, config) {
                Put::In => {}
                Put::Full => {
                    self.items.push_front(version);
                    break;
                }
                // It is asked for again in each cycle that it takes.
                Put::Long if self.long.contains(&version) || self.piece.as_ref().is_some_and(|piece| piece.0 == version) => {}
                Put::Long => self.long.push_back(version),
                Put::TooLong => filled.too_long += 1,
            }
        }
        batch.message()
    }

    fn next_piece(&mut self, ledger: &L) -> Option<Message<L::Key, L::Item>> {
        while self.piece.is_none() {
            let version = self.long.pop_front()?;
            self.piece = ledger.get(version).map(|item| {
                let mut bytes = Vec::with_capacity(item.size());
                item.encode(&mut bytes);
                self.sent = self.sent.wrapping_add(checksum::<L>(&item));
                (version, bytes, 0)
            });
        }
        let (_, bytes, at) = self.piece.as_mut()?;
        let end = bytes.len().min(*at + PIECE_SIZE);
        let message = Message::Piece { at: *at as u32, size: bytes.len() as u32, bytes: bytes[*at..end].to_vec() };
        *at = end;
        if end == bytes.len() {
            self.piece = None;
        }
        Some(message)
    }

    /// Items in the order of places; after each message of them how far that was.
    fn next_fetched(&mut self, ledger: &L, config: &Config, filled: &mut Filled) -> Option<Message<L::Key, L::Item>> {
        let Fetched { rest, reached, upto } = self.fetched.as_mut()?;
        if let Some(reached) = reached.take() {
            // The end of the range is reserved for the final mark, which carries another checksum.
            let upto = if reached == *upto { Mark(reached.0.wrapping_sub(1), 0) } else { reached };
            return Some(Message::Upto { upto, sum: self.sent });
        }
        let mut batch = Batch::default();
        for version in rest.iter().flat_map(|span| ledger.versions(Order::Place, *span)) {
            let Some(item) = ledger.get(version) else { continue };
            match batch.take(item, config) {
                Put::In => {}
                Put::Long if batch.items.is_empty() => self.long.push_back(version),
                Put::Full | Put::Long => break,
                Put::TooLong => filled.too_long += 1,
            }
            // Two keys at one place are too rare to be told apart here: a comparison finds the other.
            *reached = Some(Span::place(L::place(version.key)).upto);
            if !self.long.is_empty() {
                break;
            }
        }
        let (all, end) = (reached.is_none(), *upto);
        *rest = rest.zip(*reached).map(|(span, from)| Span { from, ..span }).filter(|span| span.from != Mark::EDGE);
        if all {
            self.fetched = None;
            return Some(Message::Upto { upto: end, sum: crate::sketching::all(ledger).prints });
        }
        batch.message().or_else(|| self.next_piece(ledger)).or_else(|| self.next_fetched(ledger, config, filled))
    }
}

fn checksum<L: Ledger>(item: &L::Item) -> u64 {
    let version = L::id(item);
    version.print(L::place(version.key))
}

/// Items that a message gives, a long one with its last piece.
fn given<K, Item>(message: &Message<K, Item>) -> u64 {
    match message {
        Message::Give(_) => 1,
        Message::Items(items) => items.len() as u64,
        Message::Piece { at, size, bytes } => u64::from(*at as usize + bytes.len() == *size as usize),
        _ => 0,
    }
}

/// Items for one message.
struct Batch<Item> {
    items: Vec<Item>,
    size: usize,
}

impl<Item> Default for Batch<Item> {
    fn default() -> Self {
        Batch { items: Vec::new(), size: 0 }
    }
}

/// What became of an item that was put into a batch.
enum Put {
    In,
    /// It belongs into the next one.
    Full,
    /// It is longer than a message.
    Long,
    /// It is longer than an item may be.
    TooLong,
}

impl<Item: Wire> Batch<Item> {
    fn take(&mut self, item: Item, config: &Config) -> Put {
        let size = item.size();
        if size > config.item {
            return Put::TooLong;
        }
        if size > PIECE_SIZE {
            return Put::Long;
        }
        if self.size + size > PIECE_SIZE || self.items.len() == MAX_ITEMS {
            return Put::Full;
        }
        self.size += size;
        self.items.push(item);
        Put::In
    }

    fn message<K>(self) -> Option<Message<K, Item>> {
        (!self.items.is_empty()).then_some(Message::Items(self.items))
    }
}
