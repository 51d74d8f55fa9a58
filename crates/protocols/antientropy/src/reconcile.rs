//! Anti-entropy: two nodes find the differences between their data, and repair them.
//!
//! 1. Periodically, a node starts an exchange with a random peer (`on_cycle`, `begin`).
//! 2. A **checksum** shows whether their data differs (`check`). If it matches, the exchange ends
//!    (`on_check`).
//! 3. The configured method chooses the versions to list:
//!    * **Full exchange:** all of them, without a checksum (`list_all`).
//!    * **Recent-update list:** the recent ones, before the checksum, which covers only the rest.
//!      If that differs, a full exchange follows (`list_recent`).
//!    * **Merkle tree:** the nodes compare the checksums of 16 ranges of keys, and split each range
//!      that differs until it is small enough to list (`send_checksums`, `on_checksums`).
//! 4. The node sends the list (`list_span`).
//! 5. Its receiver requests the items that it lacks, sends those that the peer lacks, or does both
//!    (`on_list`).
//!
//! Each step responds to one message (`dispatch`), and depends only on it and the local data.
//!
//! | name | meaning |
//! |---|---|
//! | `ledger` | the local data. A *version* is an item's key and timestamp, without its value |
//! | [`Order`] | versions are sorted by `Time`, or by `Place`, which is the hash of their key |
//! | [`Span`] | a range in one of those orders, which includes `from` and excludes `upto` |
//! | [`Flow`] | whether a node pushes (`gives`), pulls (`takes`), or does both |
//! | `flow`, `peer_flow` | this node's flow, and the peer's, which is its reverse |
//! | [`Turn`] | sends messages to the peer, within a budget |
//!
//! Two further methods are extensions: [peel-back](crate::peel) and [sketches](crate::sketching).

use crate::antientropy::{AntiEntropy, Event};
use crate::config::Compare;
use crate::message::{Flow, Message, NextMethod, NextStep};
use crate::part::{FANOUT, Part};
use crate::turn::{Destination, Turn};
use bruit_data_structures::{Checksum, Hlc, Ledger, MergeOutcome, Order, Position, Span, Version};
use bruit_proto::{Context, Duration, Origin, PeerId, Wall, Wire};

/// An upper bound on the items that one turn can send.
const MAX_ITEMS_PER_TURN: usize = bruit_proto::MAX_PER_TURN as usize;
// Positions lie on a circle, like the hours of a clock, where 0:00 both starts and ends a day. So
// these two are the same position, and the span from one to the other is the full circle.
const START_OF_TIME: Position = Position::EDGE;
const END_OF_TIME: Position = Position::EDGE;
/// The checksum of a range without versions.
const EMPTY_CHECKSUM: u64 = 0;

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    // 1. A node starts an exchange.

    /// Starts the periodic exchange with a random peer.
    pub(crate) fn on_cycle(&mut self, cx: &mut Context<'_, Self>) {
        // Extension: `pace` skips cycles while the data is unchanged and has matched a peer's.
        if !self.pace.next(checksum(&self.ledger, Order::Place, Span::ALL), self.config.rest) {
            return;
        }
        let skip_none = |_| false;
        let mut peers = Vec::new();
        cx.pick(1, &skip_none, &mut peers);
        for peer in peers {
            // Extension: exchanges on a slow link do not overlap.
            if !self.admit_exchange(cx, peer) {
                continue;
            }
            match self.config.compare {
                Compare::Sketch => self.compare(cx, peer), // Extension: may send a checksum first.
                _ => self.begin(cx, peer),
            }
        }
    }

    /// Starts an exchange with a peer immediately, outside the regular cycle.
    pub fn begin(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.counters.begun += 1;
        let flow = Flow::of(self.config.exchange);
        // `turn` runs the closure with a `Turn` that sends to the peer. `this` is `self`.
        self.turn(cx, Destination::Peer(peer), |this, turn| match this.config.compare {
            Compare::Full => this.list_all(turn, flow),
            Compare::Recent { .. } => this.list_recent(turn, flow, None),
            Compare::Merkle => this.check(turn, flow, NextMethod::Merkle, END_OF_TIME),
            // Extensions: peel-back lists the newest versions first, and a sketch needs no lists.
            Compare::PeelBack => this.check(turn, flow, NextMethod::PeelBack, END_OF_TIME),
            Compare::Sketch => this.begin_with_sketch(turn, flow),
        });
    }

    /// Passes each message of an exchange to its handler. The exception is `Give`, which carries an
    /// item: it needs no reply, and therefore goes directly to `on_item`.
    pub(crate) fn dispatch(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        from: Origin,
        message: Message<L::Key, L::Item>,
    ) {
        match message {
            Message::Check { flow, how, upto, sum } => self.on_check(turn, flow, how, upto, sum),
            Message::Heard { flow, since } => {
                // `since` is how far back the list has reached. A correct peer never sends the end
                // of time, which would mean that the list has not begun.
                let listed_from = (since != END_OF_TIME).then_some(since);
                self.list_recent(turn, flow.reversed(), listed_from)
            }
            Message::Sums { flow, part, sums } => self.on_checksums(turn, flow, part, &sums),
            Message::List { flow, order, span, versions, then } => {
                self.on_list(turn, flow, order, span, versions);
                self.on_next_step(turn, flow, order, span, then);
            }
            Message::More { flow, order, span } => {
                self.list_span(turn, flow.reversed(), order, span)
            }
            Message::Want(version) => self.on_want(turn, version),
            // Extension: sketches.
            other => self.dispatch_extension(turn, from, other),
        }
    }

    // 2. A checksum shows whether the data differs.

    /// Sends the checksum of the versions older than `upto`. If the peer's differs, the peer
    /// continues with the method `how`.
    pub(crate) fn check(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        how: NextMethod,
        upto: Position,
    ) {
        turn.send(Message::Check { flow, how, upto, sum: checksum_before(&self.ledger, upto) });
    }

    /// Handles a peer's checksum. A match ends the exchange.
    pub(crate) fn on_check(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        peer_flow: Flow,
        how: NextMethod,
        upto: Position,
        sum: u64,
    ) {
        if checksum_before(&self.ledger, upto) == sum {
            self.counters.equal += 1;
            // Extension: a match of all the data lets `pace` skip cycles.
            self.pace.agreed(upto == END_OF_TIME, sum);
            return;
        }
        // The peer's push is this node's pull, and vice versa.
        let flow = peer_flow.reversed();
        match how {
            NextMethod::Full => {
                self.counters.full += 1;
                self.list_all(turn, flow);
            }
            NextMethod::Merkle => self.send_checksums(turn, flow, Part::ALL),
            // Extensions.
            NextMethod::PeelBack => self.peel(turn, flow, upto, 0),
            NextMethod::Sketch => self.answer_with_sketch(turn, flow),
        }
    }

    // 3a. Full exchange.

    /// Lists all versions, once around the ring of key hashes. The list starts at a random hash, so
    /// that exchanges that are cut short still cover all keys evenly.
    fn list_all(&mut self, turn: &mut Turn<'_, '_, L>, flow: Flow) {
        let start = first_position_at(turn.cx.rng.bits());
        // On a ring, a span that ends where it starts is the full circle.
        let full_circle = Span { from: start, upto: start };
        self.list_span(turn, flow, Order::Place, full_circle);
    }

    // 3b. Checksum with a recent-update list. The checksum omits the recent versions, so updates
    // that are still spreading do not cause a full exchange.
    //
    //   A -> B  List   the recent versions, newest first. B repairs those that differ.
    //   B -> A  Heard  how far back the list has reached. A lists more, if any recent ones remain.
    //   A -> B  Check  the checksum of the older versions. If B's differs, B lists everything.

    /// Starts the recent list, or continues it if it already covers the time from `listed_from`
    /// until now. Once the list is complete, sends the checksum.
    fn list_recent(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        listed_from: Option<Position>,
    ) {
        let upto = listed_from.unwrap_or(END_OF_TIME);
        let recent_from = match self.config.compare {
            Compare::Recent { within } => recent_start(turn.cx.wall, within),
            // A stray `Heard` has reached a node that uses another method. Nothing more is recent.
            _ => upto,
        };
        if listed_from.is_some_and(|listed_from| listed_from <= recent_from) {
            self.check(turn, flow, NextMethod::Full, upto);
            return;
        }
        // A long list takes several packets, of up to `burst` bytes together. The last one is sent
        // below, and asks for `Heard`.
        let unlisted = Span { from: recent_from, upto };
        let (versions, span) =
            self.send_all_but_last_packet(turn, flow, unlisted, self.config.burst);
        // A list that reaches the start of time leaves nothing for a checksum to cover.
        let then = if span.from == START_OF_TIME { NextStep::Stop } else { NextStep::Heard };
        turn.send(Message::List { flow, order: Order::Time, span, versions, then });
    }

    // 3c. Merkle tree. Each of its nodes is a `Part`: a range of key hashes, with 16 subranges as
    // children. The two sides take turns, and each message descends one level.

    /// Sends the checksums of the children of `parent`.
    pub(crate) fn send_checksums(&mut self, turn: &mut Turn<'_, '_, L>, flow: Flow, parent: Part) {
        let mut sums = [0; FANOUT];
        for (sum, child) in sums.iter_mut().zip(parent.parts()) {
            *sum = checksum(&self.ledger, Order::Place, child.span());
        }
        turn.send(Message::Sums { flow, part: parent, sums });
    }

    /// Handles a peer's checksums of the children of `parent`, and descends into those that differ.
    pub(crate) fn on_checksums(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        peer_flow: Flow,
        parent: Part,
        peer_sums: &[u64; FANOUT],
    ) {
        let flow = peer_flow.reversed();
        for (child, &peer_sum) in parent.parts().zip(peer_sums) {
            let span = child.span();
            // The sum of the fingerprints of the local versions in this range, and their number.
            let Checksum { prints: local_sum, count } = self.ledger.checksum(Order::Place, span);
            if local_sum == peer_sum {
                continue;
            }
            // A range is listed if it has few versions, or is one key hash and cannot be split.
            let is_leaf = count <= u64::from(self.config.leaf) || child.is_single();
            if peer_sum == EMPTY_CHECKSUM {
                // The peer has nothing in this range, so proceed as if it had sent an empty list.
                self.on_list(turn, peer_flow, Order::Place, span, Vec::new());
            } else if is_leaf {
                self.list_span(turn, flow, Order::Place, span);
            } else {
                self.send_checksums(turn, flow, child);
            }
        }
    }

    // 4. The node sends a list of versions.

    /// Sends the list of the local versions in `span`.
    pub(crate) fn list_span(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        order: Order,
        span: Span,
    ) {
        // Each packet is a `List` of its own, of all versions in one part of the span. If the
        // turn's budget runs out, the last has `NextStep::Next`, and the peer requests the rest.
        self.send_in_packets(turn, order, span, |span, versions, then| Message::List {
            flow,
            order,
            span,
            versions,
            then,
        });
    }

    // 5. The receiver of a list repairs the differences.

    /// Handles the list of all versions that the peer has in `span`.
    pub(crate) fn on_list(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        peer_flow: Flow,
        order: Order,
        span: Span,
        mut listed: Vec<Version<L::Key>>,
    ) {
        if peer_flow.gives {
            // Request the items that are missing or outdated here. `has` is also true if the local
            // version is a later one.
            for version in listed.iter().filter(|version| !self.ledger.has(**version)) {
                self.findings.missing.push(L::key_hash(version.key)); // For progress reports.
                turn.send(Message::Want(*version));
            }
        }
        if peer_flow.takes {
            // Send the items that are missing or outdated there, each in a `Give`.
            listed.sort_unstable_by_key(|version| version.key);
            let local = self.ledger.versions(order, span);
            let lacking = local.filter(|version| peer_lacks(&listed, version));
            let lacking = lacking.take(MAX_ITEMS_PER_TURN).collect();
            self.send_items(turn, peer_flow.reversed(), order, span, lacking);
        }
    }

    /// Sends the reply that a `List` of `span` has asked for in its field `then`.
    fn on_next_step(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        peer_flow: Flow,
        order: Order,
        span: Span,
        then: NextStep,
    ) {
        let flow = peer_flow.reversed();
        match then {
            NextStep::Stop => {}
            NextStep::Next(end) => {
                // The peer has paused its list, so request the rest.
                turn.send(Message::More { flow, order, span: Span { from: span.upto, upto: end } });
            }
            NextStep::Heard => {
                turn.send(Message::Heard { flow, since: span.from });
            }
            // Extension: peel-back.
            NextStep::Peel(sum, step) => self.on_peel(turn, flow, span.from, sum, step),
        }
    }

    /// Answers a peer's request for an item with a `Give`.
    pub(crate) fn on_want(&mut self, turn: &mut Turn<'_, '_, L>, version: Version<L::Key>) {
        if let Some(item) = self.ledger.get(version) {
            self.send_item(turn, item);
        }
    }

    /// Handles an item from a peer. The ledger keeps it, unless it has that version or a later one.
    pub(crate) fn on_item(&mut self, cx: &mut Context<'_, Self>, item: L::Item) {
        match self.ledger.merge(item.clone(), cx.wall) {
            MergeOutcome::New => {
                self.counters.news += 1;
                cx.notify(Event::NewItem(item));
            }
            MergeOutcome::Known => self.counters.vain += 1, // The item was sent in vain.
            // Extension: the item has been deleted. Its death certificate (a tombstone) had stopped
            // spreading, and now spreads again to remove this obsolete copy.
            MergeOutcome::Reactivated(certificate) => {
                self.counters.awakened += 1;
                cx.notify(Event::NewItem(certificate));
            }
        }
    }
}

/// Returns `true` if the peer's list, sorted by key, contains neither the `local` version nor one
/// that supersedes it.
fn peer_lacks<K: Copy + Ord>(listed: &[Version<K>], local: &Version<K>) -> bool {
    let at = listed.partition_point(|theirs| theirs.key < local.key);
    !listed[at..]
        .iter()
        .take_while(|theirs| theirs.key == local.key)
        .any(|theirs| theirs == local || theirs.supersedes(local))
}

/// Returns the position in time order at which the versions younger than `within` start.
fn recent_start(wall: Wall, within: Duration) -> Position {
    let age = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
    let timestamp = Hlc::at(Wall(wall.0.saturating_sub(age)));
    first_position_at(timestamp.0)
}

/// Returns the first position with this timestamp or key hash. The second field only breaks ties.
fn first_position_at(timestamp_or_hash: u64) -> Position {
    Position(timestamp_or_hash, 0)
}

/// Returns the checksum of the versions older than `upto`.
pub(crate) fn checksum_before<L: Ledger>(ledger: &L, upto: Position) -> u64 {
    checksum(ledger, Order::Time, Span { from: START_OF_TIME, upto })
}

/// Returns the checksum of the versions in `span`: the sum of their hashes, or fingerprints.
fn checksum<L: Ledger>(ledger: &L, order: Order, span: Span) -> u64 {
    ledger.checksum(order, span).prints
}
