//! Gossip without heartbeats: a table changes only when a node writes, so nodes compare checksums,
//! and start an [exchange](crate::exchange) only if those differ.
//!
//! Packets carry the checksum of the sender's table. After a mismatch, and when the [`pacer`]
//! allows it, checksums of [ranges](crate::ranges) locate the difference. No next round would bring
//! the state that a packet does not hold, so the receiver [fetches](fetch) it. The state of joining
//! nodes travels along a spanning [`tree`].

mod fetch;
mod pacer;
mod tree;

use crate::ranges::{Ranges, table_checksum_message};
use crate::wire::SUM_MASK;
use crate::{
    Counters, Cx, Delta, Difference, Digest, MAX_ID, MIN_ID, Meaning, Message, Missing, Outbox,
    RangeChecksums, Table, Timer, Update,
};
use bruit_data_structures::Recheck;
use bruit_proto::{Change, Origin, PeerId, Peers, Sorted, Time, mutant};
use fetch::Fetches;
use pacer::{Pacer, Reaction};
use tree::Tree;

#[derive(Debug, Default)]
pub(crate) struct Checksums {
    pacer: Pacer,
    fetches: Fetches,
    tree: Tree,
    /// The checksums that wait for a packet of their own.
    digest_requests: Vec<(PeerId, Message)>,
    /// The time of the next comparison with a partner, while some member runs no endpoint state.
    compare_at: Option<Time>,
    differing: u64,
}

// Finding differences.
impl Checksums {
    /// Returns the checksum for a packet. A node that is waiting for a link in the tree gets the
    /// table from there.
    pub(crate) fn piggyback(&self, now: Time, table: &Table, outbox: &Outbox) -> Option<Message> {
        let is_catching_up = self.tree.is_withholding() || self.is_busy(now, table, outbox);
        (!is_catching_up && !mutant("no sum is said")).then(|| checksum_message(table))
    }

    /// Handles checksums and the signals of the tree. Returns any other message.
    pub(crate) fn on_message(
        &mut self,
        cx: Cx,
        table: &Table,
        outbox: &mut Outbox,
        from: Origin,
        message: Message,
    ) -> Option<Message> {
        let peer = from.peer?;
        let meaning = if self.tree.is_enabled() {
            Meaning::in_tree(message, peer, table.me())
        } else {
            Meaning::outside_tree(message)
        };
        match meaning {
            Meaning::Plain(Message::Checksum { sum }) => {
                self.on_checksum(cx, table, outbox, from, sum)
            }
            Meaning::LinkRequest => {
                // The checksum that follows in the packet is expected to differ.
                self.pacer.record_change(cx.now);
                self.tree.on_link_request(cx, table, from);
            }
            Meaning::LinkAccepted => self.on_link_traffic(cx, table, outbox, from),
            Meaning::Plain(batch @ Message::Batch { .. }) => {
                self.on_link_traffic(cx, table, outbox, from);
                return Some(batch);
            }
            Meaning::Plain(Message::NotLinked) => {
                self.in_tree(cx, |it, cx| it.unlink(cx.now, peer))
            }
            other => return Some(other.encode()),
        }
        None
    }

    /// Handles the checksum of a peer's table. A mismatch starts an exchange when the pacer allows.
    fn on_checksum(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox, from: Origin, sum: u64) {
        self.pacer.on_checksum(cx.now, table.config());
        if sum == table.checksum() & SUM_MASK {
            return self.tree.confirm_link(from.peer);
        }
        self.differing += 1;
        let reaction = self.pacer.on_mismatch(cx.now, table.config(), self.tree.is_withholding());
        match (reaction, from.peer) {
            _ if self.is_busy(cx.now, table, outbox) => {}
            (Reaction::Wait, _) => {}
            (Reaction::LeaveToPeer, Some(peer)) => {
                self.request_digests(cx, peer, table_checksum_message(table))
            }
            _ => narrow_all(cx, table, outbox, from),
        }
    }

    /// Answers checksums of ranges. A difference in all ranges is narrowed down with one peer at a
    /// time, because every other one would send the same state.
    pub(crate) fn on_ranges(
        &mut self,
        cx: Cx,
        mut ranges: Ranges<'_>,
        from: Origin,
        sums: &RangeChecksums,
    ) {
        let is_split = sums.parts.len() > 1;
        ranges.is_busy |= is_split && self.pacer.has_other_partner(cx.now, from.peer);
        if ranges.on_checksums(cx, from, sums) && is_split && !ranges.is_busy {
            self.pacer.set_partner(cx.now, ranges.table.config(), from.peer);
        }
    }

    /// Returns whether comparisons are put off, because missing state is already on its way.
    pub(crate) fn is_busy(&self, now: Time, table: &Table, outbox: &Outbox) -> bool {
        outbox.is_streaming() || self.fetches.is_busy(now, table.config().every)
    }

    /// Notes a change of the table, after which checksums are expected to differ for a while.
    pub(crate) fn record_change(&mut self, now: Time) {
        self.pacer.record_change(now);
    }

    /// Asks a peer for its digest of a copy that has long been outdated. With heartbeats, the
    /// digests of each round make this unnecessary.
    pub(crate) fn recheck(&mut self, cx: Cx, table: &Table, outdated: Recheck<Digest>) {
        let node = outdated.subject.node;
        // A peer replies only if its checksum differs, so a wrong one is sent.
        let parts = vec![(node, !table.range_checksum(node, node))];
        let sums = Message::RangeChecksums(RangeChecksums { first: node, parts });
        self.request_digests(cx, outdated.peer, sums);
    }

    /// Sends checksums in a turn of their own. In this turn, they would share a packet with the
    /// replies of all protocols, and be lost on a path that drops large packets.
    fn request_digests(&mut self, cx: Cx, peer: PeerId, sums: Message) {
        self.digest_requests.push((peer, sums));
        self.set_deadline(cx);
    }

    /// Schedules comparisons with partners while some member runs no endpoint state.
    pub(crate) fn on_partners_changed(&mut self, now: Time, table: &Table) {
        let at = self.compare_at.unwrap_or(now + table.config().every);
        self.compare_at = (table.partners().stateless_count() > 0).then_some(at);
    }

    /// Checksums travel on the probes of membership. This replaces those on probes of members
    /// without state, so that repair is no slower for them.
    fn compare_with_partner(&mut self, cx: Cx, table: &Table) {
        if self.compare_at.is_none_or(|at| cx.now < at) {
            return;
        }
        self.compare_at = Some(cx.now + table.config().every);
        let peers = Sorted(table.partners().ids());
        if cx.rng.below(peers.len() + table.partners().stateless_count() as u32) >= peers.len()
            && let Some(peer) = peers.one(cx.rng, &|_| false)
        {
            cx.send(peer, checksum_message(table));
        }
    }
}

// Completing an exchange whose state exceeds a packet.
impl Checksums {
    /// Removes from an ACK the requests that a fetch already covers, and the deltas that a link of
    /// the tree takes over.
    pub(crate) fn on_syn(&mut self, cx: Cx, table: &Table, from: Origin, answer: &mut Difference) {
        if !answer.wants.is_empty() || !answer.to_send.is_empty() {
            self.pacer.on_difference_found(cx.now, table.config());
        }
        answer.wants.retain(|want| !self.fetches.contains(want.node));
        self.batch_if_linked(cx, from, &mut answer.to_send);
    }

    pub(crate) fn batch_if_linked(&mut self, cx: Cx, from: Origin, to_send: &mut Vec<Missing>) {
        self.in_tree(cx, |tree, cx| from.peer.is_some_and(|it| tree.batch(cx.now, it, to_send)));
    }

    /// Closes the requests that an ACK2 answers. Returns whether a stream should bring the rest.
    pub(crate) fn on_ack2(&mut self, now: Time, from: PeerId, deltas: &[Delta]) -> bool {
        let mut is_slow = false;
        for delta in deltas {
            is_slow |= self.fetches.on_reply(now, from, delta);
        }
        is_slow
    }

    pub(crate) fn fetch(
        &mut self,
        cx: Cx,
        table: &Table,
        outbox: &mut Outbox,
        source: PeerId,
        wants: &[Digest],
    ) {
        self.fetches.add(cx.now, source, wants, table.config().nodes);
        self.send_requests(cx, table, outbox);
    }

    /// Continues an exchange after a reply, which has left out some state if `more` is set.
    pub(crate) fn after_reply(
        &mut self,
        cx: Cx,
        table: &Table,
        outbox: &mut Outbox,
        from: Origin,
        more: bool,
    ) {
        if more && !self.fetches.postpone_comparison(from.peer) && !outbox.is_streaming() {
            narrow_all(cx, table, outbox, from);
        }
        self.send_requests(cx, table, outbox);
    }

    pub(crate) fn send_requests(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        if self.fetches.send_requests(cx, table, outbox) {
            self.set_deadline(cx);
        }
    }
}

// Disseminating changes, by pushes and along the tree.
impl Checksums {
    /// Takes part in the tree from now on, if the settings allow it.
    pub(crate) fn enable_tree(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        if !self.tree.is_enabled() && table.config().spread {
            self.in_tree(cx, |tree, cx| tree.enable(cx.now, cx.peers.is_empty()));
            if self.tree.is_withholding() {
                outbox.forget(table.me());
            }
        }
    }

    /// Pushes an update. A node that is alone keeps its own state for the tree.
    pub(crate) fn push(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox, mut update: Update) {
        if update.node == table.me() && self.tree.is_withholding() {
            if cx.peers.is_empty() {
                return;
            }
            self.tree.release();
            update.above = 0;
        }
        if let Some((successor, above)) = outbox.push(cx, table, update) {
            let sent = Update { above, ..update };
            self.in_tree(cx, |tree, cx| tree.expect_push(cx.now, successor, sent));
        }
    }

    pub(crate) fn on_push(&mut self, table: &Table, from: Origin, delta: &Delta) {
        self.tree.confirm_push(table, from.peer, delta);
    }

    /// Sends a change of the local node along the tree. Returns `false` if the tree may not reach
    /// all nodes.
    pub(crate) fn advertise(&mut self, cx: Cx, table: &Table, update: Update) -> bool {
        let is_usable = self.tree.is_usable(table);
        if is_usable {
            self.forward(cx, update);
        }
        is_usable
    }

    pub(crate) fn forward(&mut self, cx: Cx, update: Update) {
        self.in_tree(cx, |tree, cx| tree.forward(cx.now, update));
    }

    pub(crate) fn attach_soon(&mut self, cx: Cx) {
        self.in_tree(cx, |tree, cx| tree.attach_soon(cx.now));
    }

    pub(crate) fn on_peer(&mut self, cx: Cx, me: PeerId, peer: PeerId, change: Change) {
        self.in_tree(cx, |tree, cx| tree.on_peer(cx.now, me, peer, change));
    }

    fn on_link_traffic(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox, from: Origin) {
        self.pacer.record_change(cx.now);
        self.in_tree(cx, |tree, cx| tree.on_link_traffic(cx, table, outbox, from));
    }

    /// Calls a method of the tree, which returns whether it has added a deadline.
    fn in_tree(&mut self, cx: Cx, call: impl FnOnce(&mut Tree, Cx) -> bool) {
        if call(&mut self.tree, cx) {
            self.set_deadline(cx);
        }
    }

    pub(crate) fn is_quiet(&self) -> bool {
        self.tree.is_quiet()
    }
}

// The timer, which all parts share.
impl Checksums {
    pub(crate) fn on_deadline(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        if self.tree.has_waited_too_long(cx.now, table) {
            self.push(cx, table, outbox, Update { node: table.me(), above: 0, from: None });
        }
        self.tree.on_deadline(cx, table, outbox);
        self.fetches.retry(cx, table, outbox);
        self.send_requests(cx, table, outbox);
        self.compare_with_partner(cx, table);
        for (peer, sums) in std::mem::take(&mut self.digest_requests) {
            cx.send(peer, sums);
        }
        self.set_deadline(cx);
    }

    /// Sets the timer to the earliest deadline.
    pub(crate) fn set_deadline(&self, cx: Cx) {
        let request_at = (!self.digest_requests.is_empty()).then_some(cx.now);
        let deadlines =
            [self.tree.deadline(), self.fetches.deadline(), request_at, self.compare_at];
        if let Some(at) = deadlines.into_iter().flatten().min() {
            cx.set(Timer::Deadline, at.since(cx.now));
        }
    }

    pub(crate) fn stop(&mut self) {
        self.tree = Tree::default();
        self.fetches = Fetches::default();
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        counters.differing = self.differing;
    }
}

fn narrow_all(cx: Cx, table: &Table, outbox: &mut Outbox, from: Origin) {
    Ranges { table, outbox, are_dormant_only: false, is_busy: false }
        .narrow(cx, from, MIN_ID, MAX_ID);
}

fn checksum_message(table: &Table) -> Message {
    Message::Checksum { sum: table.checksum() & SUM_MASK }
}
