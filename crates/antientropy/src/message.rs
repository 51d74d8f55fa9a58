use crate::config::{Compare, Exchange};
use crate::part::{FANOUT, Part};
use bruit_kit::{Mark, Order, Sketch, Span, Sum, Version};

/// Which way items go, as the sender of a message sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Flow {
    /// It gives what the other lacks.
    pub gives: bool,
    /// It takes what it lacks.
    pub takes: bool,
}

impl Flow {
    /// As who begins sees it.
    pub(crate) fn of(exchange: Exchange) -> Flow {
        Flow { gives: exchange != Exchange::Pull, takes: exchange != Exchange::Push }
    }

    /// As the other side sees it.
    pub(crate) fn turned(self) -> Flow {
        Flow { gives: self.takes, takes: self.gives }
    }
}

/// What to do if sums differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    /// List everything.
    Full,
    /// List from the newest back.
    PeelBack,
    /// Compare parts.
    Merkle,
    /// Compare sketches.
    Sketch,
}

impl How {
    pub(crate) fn of(compare: Compare) -> How {
        match compare {
            Compare::Full | Compare::Recent { .. } => How::Full,
            Compare::PeelBack => How::PeelBack,
            Compare::Merkle | Compare::Sketch => How::Merkle,
        }
    }
}

/// What follows after a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Then {
    /// Nothing.
    Stop,
    /// Ask for the rest: from the list's end up to here, going round at the edge.
    Next(Mark),
    /// Say when you are through with it, and we compare what is older.
    Heard,
    /// What is older than the list has this sum with me; if it has another with you, list on: twice as much as last time,
    /// after so many doublings.
    Peel(u64, u8),
}

/// What copies of [`AntiEntropy`](crate::AntiEntropy) say to each other. Those of packets stand alone: who answers needs to
/// remember nothing, and what is lost still differs the next time. The last five are for streams, where all others may
/// travel, too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<K, Item> {
    /// An item that you lack.
    Give(Item),
    /// Give me this version.
    Want(Version<K>),
    /// What I hold of this piece of an order: exactly these.
    List {
        /// Which way items go.
        flow: Flow,
        /// Which order.
        order: Order,
        /// Which piece.
        span: Span,
        /// All that I hold there.
        versions: Vec<Version<K>>,
        /// What comes after it.
        then: Then,
    },
    /// List what you hold of this piece, going round at the edge: I would say more of it.
    More {
        /// Which way items go.
        flow: Flow,
        /// Which order.
        order: Order,
        /// Which piece.
        span: Span,
    },
    /// What I hold of what is older than this has this sum; if yours differs, go on.
    Check {
        /// Which way items go.
        flow: Flow,
        /// How to go on.
        how: How,
        /// A mark in time; the edge for all there is.
        upto: Mark,
        /// The sum of the prints.
        sum: u64,
    },
    /// I am through with your list, which went back to here.
    Heard {
        /// Which way items go.
        flow: Flow,
        /// A mark in time.
        since: Mark,
    },
    /// Sums of the prints of what I hold of each of the sixteen parts of this one.
    Sums {
        /// Which way items go.
        flow: Flow,
        /// Which part.
        part: Part,
        /// Its parts' sums, in order.
        sums: [u64; FANOUT],
    },
    /// The sum of all that I hold, and the beginning of my sketch. If our sums differ: even out what this tells you; if it does
    /// not tell, say as many cells of yours as it takes.
    Sketch {
        /// Which way items go.
        flow: Flow,
        /// The sum of everything.
        sum: Sum,
        /// How many symbols fell into each of the first cells, modulo 256.
        counts: Box<[u8; Sketch::COUNTED]>,
        /// The first cells.
        cells: Vec<u128>,
    },
    /// A piece of my sketch.
    Cells {
        /// Which way items go.
        flow: Flow,
        /// The sum of everything: pieces belong together if theirs are equal.
        sum: Sum,
        /// The first of these cells.
        first: u16,
        /// Where what I say of the sketch ends.
        upto: u16,
        /// The cells.
        cells: Vec<u128>,
    },
    /// Your cells do not tell yet: say further ones.
    Further {
        /// Which way items go.
        flow: Flow,
        /// The sum that came with them. If it is another one by now, begin again.
        sum: Sum,
        /// The first that I lack.
        first: u16,
        /// Where to end.
        upto: u16,
    },
    /// Give me what you hold at these places.
    Places(Vec<u64>),
    /// Items that you lack.
    Items(Vec<Item>),
    /// A piece of an item that you lack and that is too long for one message.
    Piece {
        /// Where in the item it begins, in bytes.
        at: u32,
        /// How long the item is.
        size: u32,
        /// The piece.
        bytes: Vec<u8>,
    },
    /// Give me all that you hold of this piece of the order of places, in order.
    Fetch(Span),
    /// That was all that I hold up to here, of what you fetch.
    Upto {
        /// A mark in the order of places.
        upto: Mark,
        /// At the end of the requested range, the checksum of everything that the donor holds. Before it, the checksum of all items
        /// sent on this stream so far; older releases send zero.
        sum: u64,
    },
    /// That was all for now: you speak. If I said nothing else since you did, I speak no more.
    Over(bool),
}
