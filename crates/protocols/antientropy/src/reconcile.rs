//! Anti-entropy: two nodes find the differences between their data, and repair them.
//!
//! 1. Periodically, a node starts an exchange with a random peer (`on_timer` and `begin` in
//!    `antientropy.rs`).
//! 2. A **checksum** shows whether their data differs (`check`). If it matches, the exchange ends
//!    (`on_check`).
//! 3. The configured method chooses the versions to list:
//!    * **Full exchange:** all of them, without a checksum (`list_all`).
//!    * **Recent-update list:** the recent ones, before the checksum, which covers only the rest.
//!      If that differs, a full exchange follows (`list_recent`).
//!    * **Peel-back:** the newest first, until the checksums of the rest match (`peel`).
//!    * **Merkle tree:** the nodes compare the checksums of 16 ranges of keys, and split each range
//!      that differs until it is small enough to list (`send_checksums`, `on_checksums`).
//! 4. The receiver of a list requests the items that it lacks, sends those that the peer lacks, or
//!    does both (`on_list`).
//!
//! Each step responds to one message and depends only on that message and the local data.

use crate::antientropy::AntiEntropy;
use crate::config::Compare;
use crate::message::{Flow, Message, NextMethod, NextStep};
use crate::part::{FANOUT, Part};
use crate::turn::Turn;
use crate::wire::LIST_OVERHEAD;
use bruit_kit::{Hlc, Ledger, Order, Position, Span, Version};
use bruit_proto::{Duration, Wall, Wire};

/// The cap on peel-back doublings. It exceeds what any permitted burst size allows.
const MAX_DOUBLINGS: u8 = 20;

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Sends one item, by stream if it does not fit in a packet.
    pub(crate) fn send_item(&mut self, turn: &mut Turn<'_, '_, L>, item: L::Item) {
        let size = item.size();
        if size > self.config.item {
            self.counters.too_long += 1;
        } else if size >= self.config.packet || turn.is_by_stream() {
            turn.output.items.push(L::id(&item));
        } else {
            self.counters.given += u64::from(turn.send(Message::Give(item)));
        }
    }

    /// Handles a peer's list: requests the listed versions that are missing locally, and sends the
    /// items that the peer lacks.
    pub(crate) fn on_list(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        order: Order,
        span: Span,
        mut listed: Vec<Version<L::Key>>,
    ) {
        if flow.gives {
            for version in listed.iter().filter(|version| !self.ledger.has(**version)) {
                self.findings.missing.push(L::key_hash(version.key));
                turn.send(Message::Want(*version));
            }
        }
        if !flow.takes {
            return;
        }
        listed.sort_unstable_by_key(|version| version.key);
        let mine: Vec<_> = self
            .ledger
            .versions(order, span)
            .filter(|mine| lacks(&listed, mine))
            .take(MAX_ITEMS_PER_TURN)
            .collect();
        for version in mine {
            let Some(item) = self.ledger.get(version) else { continue };
            if !turn.fits(self.config.packet) {
                let span = Span { from: L::position(order, &version), ..span };
                turn.send(Message::More { flow: flow.reversed(), order, span });
                return;
            }
            self.send_item(turn, item);
        }
    }

    /// Performs the step that a peer's list requested.
    pub(crate) fn on_next_step(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        order: Order,
        span: Span,
        then: NextStep,
    ) {
        let mine = flow.reversed();
        match then {
            NextStep::Stop => {}
            NextStep::Next(stop) => {
                turn.send(Message::More {
                    flow: mine,
                    order,
                    span: Span { from: span.upto, upto: stop },
                });
            }
            NextStep::Heard => {
                turn.send(Message::Heard { flow: mine, since: span.from });
            }
            NextStep::Peel(sum, _) if checksum_before(&self.ledger, span.from) == sum => {
                self.counters.equal += 1
            }
            NextStep::Peel(_, step) => self.peel(turn, mine, span.from, step.saturating_add(1)),
        }
    }

    /// Sends the checksum of the versions older than `upto`.
    pub(crate) fn check(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        how: NextMethod,
        upto: Position,
    ) {
        turn.send(Message::Check { flow, how, upto, sum: checksum_before(&self.ledger, upto) });
    }

    pub(crate) fn on_check(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        how: NextMethod,
        upto: Position,
        sum: u64,
    ) {
        if checksum_before(&self.ledger, upto) == sum {
            self.counters.equal += 1;
            self.pace.agreed(upto == Position::EDGE, sum);
            return;
        }
        let mine = flow.reversed();
        match how {
            NextMethod::Full => {
                self.counters.full += 1;
                self.list_all(turn, mine);
            }
            NextMethod::PeelBack => self.peel(turn, mine, upto, 0),
            NextMethod::Merkle => self.send_checksums(turn, mine, Part::ALL),
            NextMethod::Sketch if self.decline_if_busy(turn) => {}
            NextMethod::Sketch => self.send_sketch(turn, mine),
        }
    }

    /// Starts a full exchange at a random position, so that exchanges that are cut short still
    /// cover all keys evenly.
    pub(crate) fn list_all(&mut self, turn: &mut Turn<'_, '_, L>, flow: Flow) {
        let begin = Position(turn.cx.rng.bits(), 0);
        self.list_span(turn, flow, Order::Place, Span { from: begin, upto: begin });
    }

    /// Lists as much of a span as the turn's budget allows. The span wraps around if its end is not
    /// after its start.
    pub(crate) fn list_span(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        order: Order,
        Span { from, upto: stop }: Span,
    ) {
        let wraps = stop != Position::EDGE && stop <= from;
        let first = Span { from, upto: if wraps { Position::EDGE } else { stop } };
        let second = wraps.then_some(Span { from: Position::EDGE, upto: stop });
        for range in std::iter::once(first).chain(second) {
            let mut rest = range;
            loop {
                let (versions, upto) = self.first_batch(order, rest);
                let ends = upto == range.upto;
                let span = Span { upto, ..rest };
                let then = if (ends && upto == stop) || turn.fits(2 * self.config.packet) {
                    NextStep::Stop
                } else {
                    NextStep::Next(stop)
                };
                turn.send(Message::List { flow, order, span, versions, then });
                if let NextStep::Next(_) = then {
                    return;
                }
                if ends {
                    break;
                }
                rest.from = upto;
            }
        }
    }

    /// Returns the first versions of a span that fit in one message, and their end. Versions at one
    /// position are never split.
    fn first_batch(&self, order: Order, span: Span) -> (Vec<Version<L::Key>>, Position) {
        let mut versions = Vec::new();
        let mut room = self.config.packet - LIST_OVERHEAD;
        let mut last = span.from;
        for version in self.ledger.versions(order, span) {
            let size = version.size();
            let position = L::position(order, &version);
            if size > room && position != last && !versions.is_empty() {
                return (versions, position);
            }
            room = room.saturating_sub(size);
            last = position;
            versions.push(version);
        }
        (versions, span.upto)
    }

    /// Lists the recent versions older than `upto`, newest first. Each acknowledgement continues
    /// the listing, and the last step sends the checksum of the versions that are not recent.
    pub(crate) fn list_recent(&mut self, turn: &mut Turn<'_, '_, L>, flow: Flow, upto: Position) {
        let from = match self.config.compare {
            Compare::Recent { within } => recent_start(turn.cx.wall, within),
            _ => upto,
        };
        if upto == Position::EDGE || from < upto {
            self.list_back(
                turn,
                flow,
                Span { from, upto },
                self.config.burst,
                |_, from| match from {
                    // All versions were recent, so nothing is left to compare.
                    Position::EDGE => NextStep::Stop,
                    _ => NextStep::Heard,
                },
            );
        } else {
            self.check(turn, flow, NextMethod::Full, upto);
        }
    }

    /// Performs a peel-back step: lists the versions older than `upto`, newest first, doubling the
    /// amount at each step.
    pub(crate) fn peel(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        upto: Position,
        step: u8,
    ) {
        let bytes = (self.config.packet << step.min(MAX_DOUBLINGS)).min(self.config.burst);
        self.list_back(turn, flow, before(upto), bytes, |ledger, from| match from {
            Position::EDGE => NextStep::Stop,
            from => NextStep::Peel(checksum_before(ledger, from), step),
        });
    }

    /// Lists a time span backwards from its end, in at most `bytes`. `then` chooses the next step
    /// from the position reached.
    fn list_back(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        range: Span,
        bytes: usize,
        then: impl Fn(&L, Position) -> NextStep,
    ) {
        let order = Order::Time;
        let mut upto = range.upto;
        let mut left = bytes;
        loop {
            let (versions, from) = self.last_batch(Span { upto, ..range });
            left = left.saturating_sub(self.config.packet);
            let ends = from == range.from
                || left < self.config.packet
                || !turn.fits(2 * self.config.packet);
            let then = if ends { then(&self.ledger, from) } else { NextStep::Stop };
            turn.send(Message::List { flow, order, span: Span { from, upto }, versions, then });
            if ends {
                return;
            }
            upto = from;
        }
    }

    /// Returns the last versions of a time span that fit in one message, and the position at which
    /// they start.
    fn last_batch(&self, span: Span) -> (Vec<Version<L::Key>>, Position) {
        let mut versions = Vec::new();
        let mut room = self.config.packet - LIST_OVERHEAD;
        let mut last = span.upto;
        for version in self.ledger.versions(Order::Time, span).rev() {
            let size = version.size();
            let position = L::position(Order::Time, &version);
            if size > room && position != last && !versions.is_empty() {
                return (versions, last);
            }
            room = room.saturating_sub(size);
            last = position;
            versions.push(version);
        }
        (versions, span.from)
    }

    pub(crate) fn send_checksums(&mut self, turn: &mut Turn<'_, '_, L>, flow: Flow, part: Part) {
        let mut sums = [0; FANOUT];
        for (sum, part) in sums.iter_mut().zip(part.parts()) {
            *sum = self.ledger.checksum(Order::Place, part.span()).prints;
        }
        turn.send(Message::Sums { flow, part, sums });
    }

    /// Handles a peer's Merkle checksums. Matching ranges are skipped, and the others are
    /// subdivided until small enough to list.
    pub(crate) fn on_checksums(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        part: Part,
        theirs: &[u64; FANOUT],
    ) {
        for (part, theirs) in part.parts().zip(theirs) {
            let span = part.span();
            let order = Order::Place;
            let mine = self.ledger.checksum(order, span);
            if mine.prints == *theirs {
            } else if *theirs == 0 {
                // Zero is the checksum of an empty range, so this is equivalent to an empty list.
                self.on_list(turn, flow, order, span, Vec::new());
            } else if mine.count <= u64::from(self.config.leaf) || part.is_single() {
                self.list_span(turn, flow.reversed(), order, span);
            } else {
                self.send_checksums(turn, flow.reversed(), part);
            }
        }
    }
}

/// An upper bound on the items that one turn can send.
const MAX_ITEMS_PER_TURN: usize = bruit_proto::MAX_PER_TURN as usize;

/// Returns `true` if the peer's list, sorted by key, contains neither this version nor one that
/// supersedes it.
fn lacks<K: Copy + Ord>(listed: &[Version<K>], mine: &Version<K>) -> bool {
    let at = listed.partition_point(|theirs| theirs.key < mine.key);
    !listed[at..]
        .iter()
        .take_while(|theirs| theirs.key == mine.key)
        .any(|theirs| theirs == mine || theirs.supersedes(mine))
}

/// Returns the position in time order at which the versions younger than `within` start.
fn recent_start(wall: Wall, within: Duration) -> Position {
    let age = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
    Position(Hlc::at(Wall(wall.0.saturating_sub(age))).0, 0)
}

/// Returns the time span before `upto`, or all of time if `upto` is [`Position::EDGE`].
fn before(upto: Position) -> Span {
    Span { from: Position::EDGE, upto }
}

/// Returns the checksum of the versions older than `upto`.
fn checksum_before<L: Ledger>(ledger: &L, upto: Position) -> u64 {
    ledger.checksum(Order::Time, before(upto)).prints
}
