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
//!    * **Peel-back:** the newest first, until the checksums of the rest match (`peel`).
//! 4. The receiver of a list requests the items that it lacks, sends those that the peer lacks, or
//!    does both (`on_list`).
//!
//! Each step responds to one message and depends only on that message and the local data.
//!
//! | name | meaning |
//! |---|---|
//! | `ledger` | the local data. A *version* is an item's key and timestamp, without its value |
//! | [`Order`] | versions are sorted by `Time`, or by `Place`, which is the hash of their key |
//! | [`Span`] | a range in one of those orders. [`Position::EDGE`] stands for either end |
//! | [`Flow`] | whether a message's sender pushes (`gives`), pulls (`takes`), or does both |
//! | [`Turn`] | sends messages to the peer, within a budget |

use crate::antientropy::{AntiEntropy, Event};
use crate::config::Compare;
use crate::message::{Flow, Message, NextMethod, NextStep};
use crate::part::{FANOUT, Part};
use crate::sketching::total_checksum;
use crate::turn::{Destination, Turn};
use bruit_kit::{Checksum, Hlc, Ledger, MergeOutcome, Order, Position, Span, Version};
use bruit_proto::{Context, Duration, PeerId, Wall, Wire};

/// The cap on peel-back doublings. It exceeds what any permitted burst size allows.
const MAX_DOUBLINGS: u8 = 20;
/// An upper bound on the items that one turn can send.
const MAX_ITEMS_PER_TURN: usize = bruit_proto::MAX_PER_TURN as usize;
/// As the end of a time span, includes the newest versions.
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
        // Extension: cycles are skipped while the data is unchanged and has matched a peer's.
        if !self.pace.next(total_checksum(&self.ledger).prints, self.config.rest) {
            return;
        }
        let skip_none = |_| false;
        let mut peers = Vec::new();
        cx.pick(1, &skip_none, &mut peers);
        for peer in peers {
            // Extension: exchanges on a slow link do not overlap.
            if self.admit_exchange(cx, peer) {
                // This calls `begin`, unless the method is a sketch.
                self.compare(cx, peer);
            }
        }
    }

    /// Starts an exchange with a peer immediately, outside the regular cycle.
    pub fn begin(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.counters.begun += 1;
        let flow = Flow::of(self.config.exchange);
        self.turn(cx, Destination::Peer(peer), |this, turn| match this.config.compare {
            Compare::Full => this.list_all(turn, flow),
            Compare::Recent { .. } => this.list_recent(turn, flow, END_OF_TIME),
            Compare::Merkle => this.check(turn, flow, NextMethod::Merkle, END_OF_TIME),
            Compare::PeelBack => this.check(turn, flow, NextMethod::PeelBack, END_OF_TIME),
            // Extension: a sketch finds the difference without lists.
            Compare::Sketch => this.begin_with_sketch(turn, flow),
        });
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
        flow: Flow,
        how: NextMethod,
        upto: Position,
        sum: u64,
    ) {
        if checksum_before(&self.ledger, upto) == sum {
            self.counters.equal += 1;
            self.pace.agreed(upto == END_OF_TIME, sum);
            return;
        }
        // This node sends the next message, so the peer's push is its pull.
        let flow = flow.reversed();
        match how {
            NextMethod::Full => {
                self.counters.full += 1;
                self.list_all(turn, flow);
            }
            NextMethod::Merkle => self.send_checksums(turn, flow, Part::ALL),
            NextMethod::PeelBack => self.peel(turn, flow, upto, 0),
            NextMethod::Sketch => self.answer_with_sketch(turn, flow),
        }
    }

    // 3a. Full exchange.

    /// Lists all versions, once around the ring of key hashes. The list starts at a random
    /// position, so that exchanges that are cut short still cover all keys evenly.
    fn list_all(&mut self, turn: &mut Turn<'_, '_, L>, flow: Flow) {
        let start = Position(turn.cx.rng.bits(), 0);
        self.list_span(turn, flow, Order::Place, Span { from: start, upto: start });
    }

    // 3b. Checksum with a recent-update list.

    /// Lists the recent versions, newest first, and then sends the checksum of the older ones. New
    /// updates that are still spreading therefore do not cause a full exchange.
    ///
    /// The peer acknowledges each burst with `Heard`, which calls this again with the time that the
    /// list has reached as `upto`.
    pub(crate) fn list_recent(&mut self, turn: &mut Turn<'_, '_, L>, flow: Flow, upto: Position) {
        let recent_from = match self.config.compare {
            Compare::Recent { within } => recent_start(turn.cx.wall, within),
            _ => upto,
        };
        let has_more_to_list = upto == END_OF_TIME || recent_from < upto;
        if has_more_to_list {
            let recent = Span { from: recent_from, upto };
            self.list_back(turn, flow, recent, self.config.burst, |_, _| NextStep::Heard);
        } else {
            self.check(turn, flow, NextMethod::Full, upto);
        }
    }

    // 3c. Merkle tree. Each of its nodes is a `Part`: a range of key hashes, with 16 subranges as
    // children. The two sides take turns, and each message descends one level.

    /// Sends the checksums of the children of `parent`.
    pub(crate) fn send_checksums(&mut self, turn: &mut Turn<'_, '_, L>, flow: Flow, parent: Part) {
        let mut sums = [0; FANOUT];
        for (sum, child) in sums.iter_mut().zip(parent.parts()) {
            *sum = self.ledger.checksum(Order::Place, child.span()).prints;
        }
        turn.send(Message::Sums { flow, part: parent, sums });
    }

    /// Handles a peer's checksums of the children of `parent`, and descends into those that differ.
    pub(crate) fn on_checksums(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        parent: Part,
        peer_sums: &[u64; FANOUT],
    ) {
        for (child, &peer_sum) in parent.parts().zip(peer_sums) {
            let span = child.span();
            let Checksum { prints: local_sum, count } = self.ledger.checksum(Order::Place, span);
            if local_sum == peer_sum {
                continue;
            }
            let is_leaf = count <= u64::from(self.config.leaf) || child.is_single();
            if peer_sum == EMPTY_CHECKSUM {
                // The peer has nothing in this range, so its list would be empty.
                self.on_list(turn, flow, Order::Place, span, Vec::new());
            } else if is_leaf {
                self.list_span(turn, flow.reversed(), Order::Place, span);
            } else {
                self.send_checksums(turn, flow.reversed(), child);
            }
        }
    }

    // 3d. Peel-back.

    /// Lists the newest versions before `upto`, and sends the checksum of the rest. If that differs
    /// too, the peer performs the next `step`, which lists twice as much.
    pub(crate) fn peel(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        upto: Position,
        step: u8,
    ) {
        let bytes = (self.config.packet << step.min(MAX_DOUBLINGS)).min(self.config.burst);
        self.list_back(turn, flow, before(upto), bytes, |ledger, reached| {
            NextStep::Peel(checksum_before(ledger, reached), step)
        });
    }

    // 4. Each of these methods ends in lists of versions, whose receiver repairs the differences.

    /// Handles the list of all versions that the peer has in `span`.
    pub(crate) fn on_list(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        order: Order,
        span: Span,
        mut listed: Vec<Version<L::Key>>,
    ) {
        if flow.gives {
            // Request the items that are missing or outdated here.
            for version in listed.iter().filter(|version| !self.ledger.has(**version)) {
                self.findings.missing.push(L::key_hash(version.key));
                turn.send(Message::Want(*version));
            }
        }
        if flow.takes {
            // Send the items that are missing or outdated there.
            listed.sort_unstable_by_key(|version| version.key);
            let local = self.ledger.versions(order, span);
            let lacking = local.filter(|version| peer_lacks(&listed, version));
            let lacking = lacking.take(MAX_ITEMS_PER_TURN).collect();
            self.send_items(turn, flow.reversed(), order, span, lacking);
        }
    }

    /// Handles a peer's request for an item.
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
            MergeOutcome::Known => self.counters.vain += 1,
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
    Position(Hlc::at(Wall(wall.0.saturating_sub(age))).0, 0)
}

/// Returns the time span before `upto`, or all of time if `upto` is [`END_OF_TIME`].
fn before(upto: Position) -> Span {
    Span { from: Position::EDGE, upto }
}

/// Returns the checksum of the versions older than `upto`.
pub(crate) fn checksum_before<L: Ledger>(ledger: &L, upto: Position) -> u64 {
    ledger.checksum(Order::Time, before(upto)).prints
}
