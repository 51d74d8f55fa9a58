//! Anti-entropy: two nodes compare their data, and each sends the items that the other lacks.
//!
//! Items can be large, so the nodes compare *versions*: the key and timestamp of an item, without
//! its value. This file shows three methods of comparison, one after the other:
//!
//! 1. A **full exchange** lists all versions.
//! 2. A **checksum with a recent-update list** lists the recent ones, and usually no others.
//! 3. A **Merkle tree** finds the ranges of keys that differ, and lists only those.
//!
//! A node keeps no state about an exchange. Each `on_` function handles one message: it reads the
//! local data in `out.ledger`, and sends its replies to the peer through `out`.

use crate::antientropy::RepairContext;
use crate::message::{Flow, Message, Method, NextStep};
use crate::outbox::Outbox;
use crate::part::Part;
use crate::reconciler::Reconciler;
use crate::spans::{
    all_hashes_from, all_since, checksum_before, checksum_of, checksums_of_children,
};
use bruit_data_structures::{Ledger, Order, Position, Span, Version};
use bruit_proto::Wire;

// Every cycle, each node compares its data with that of one random peer.
impl<L: Ledger<Key: Wire, Item: Wire>> Reconciler<L> {
    /// Chooses the peer, and calls the `begin_` function of the configured method.
    pub(crate) fn on_cycle(&mut self, cx: &mut RepairContext<'_, L>, ledger: &L) {
        let skip_none = |_| false;
        if let Some(peer) = cx.pick_one(&skip_none) {
            self.begin_periodic_exchange(cx, ledger, peer);
        }
    }
}

// 1. Full exchange. Its cost grows with the data, however little differs.
//
//   A -> B  List         all of A's versions
//   B -> A  ItemRequest  for each item that B lacks, which A then sends
//   B -> A  Item         each item that A lacks
impl<L: Ledger<Key: Wire, Item: Wire>> Reconciler<L> {
    /// Lists all versions, in the order of their key hashes. The list starts at a random hash and
    /// wraps around, so that exchanges that are cut short still cover all keys evenly.
    pub(crate) fn begin_full_exchange(&mut self, out: &mut Outbox<'_, '_, L>, flow: Flow) {
        let random_hash = out.cx.rng.bits();
        self.send_list(out, flow, Order::KeyHash, all_hashes_from(random_hash));
    }

    /// Repairs the differences in one `span` of key hashes or of time, for which the peer has
    /// listed all its versions. The other methods end here too.
    pub(crate) fn on_list(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        order: Order,
        span: Span,
        mut listed: Vec<Version<L::Key>>,
    ) {
        if flow.pulls {
            for version in &listed {
                // `has` is also true if the local version is a later one.
                if !out.ledger.has(*version) {
                    out.send(Message::ItemRequest { version: *version });
                }
            }
        }
        if flow.pushes {
            listed.sort_unstable_by_key(|version| version.key);
            let local = out.ledger.versions(order, span);
            let lacking = local.filter(|version| peer_lacks(&listed, version));
            let lacking = lacking.take(MAX_ITEMS_PER_LIST).collect();
            self.send_items(out, flow, order, span, lacking);
        }
    }

    /// Sends the item that the peer has requested.
    pub(crate) fn on_item_request(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        version: Version<L::Key>,
    ) {
        if let Some(item) = out.ledger.get(version) {
            self.send_item(out, item);
        }
    }

    /// Stores an item from the peer, unless the local version is the same or a later one.
    pub(crate) fn on_item(&mut self, cx: &mut RepairContext<'_, L>, ledger: &mut L, item: L::Item) {
        let outcome = ledger.merge(item.clone(), cx.wall);
        self.report_merge(cx, item, outcome);
    }
}

/// The maximum number of items that answer one list. A later exchange finds the rest.
const MAX_ITEMS_PER_LIST: usize = bruit_proto::MAX_PER_TURN as usize;

/// Returns `true` if the peer's list, sorted by key, contains neither the `local` version nor one
/// that supersedes it.
fn peer_lacks<K: Copy + Ord>(listed: &[Version<K>], local: &Version<K>) -> bool {
    let at = listed.partition_point(|theirs| theirs.key < local.key);
    !listed[at..]
        .iter()
        .take_while(|theirs| theirs.key == local.key)
        .any(|theirs| theirs == local || theirs.supersedes(local))
}

// 2. Checksum with a recent-update list. A checksum of all versions would rarely match, because
// some update is always still spreading. So the recent versions are listed, and the checksum
// covers only the older ones.
//
//   A -> B  List           the recent versions, newest first, which B handles as above
//   B -> A  ListAck        how far back the list has reached; A continues it if it was cut short
//   A -> B  OlderChecksum  if B's own differs, B begins a full exchange
impl<L: Ledger<Key: Wire, Item: Wire>> Reconciler<L> {
    /// Lists the versions that are recent by the configured age.
    pub(crate) fn begin_recent_list(&mut self, out: &mut Outbox<'_, '_, L>, flow: Flow) {
        if let Some(start) = self.start_of_recent(out.cx.wall) {
            self.list_recent(out, flow, all_since(start));
        }
    }

    /// Lists as many of the versions in `period` as fit in a burst of packets, newest first.
    fn list_recent(&self, out: &mut Outbox<'_, '_, L>, flow: Flow, period: Span) {
        self.send_newest_first(out, flow, period, self.config.burst, |_| NextStep::Acknowledge);
    }

    /// Continues the list, which has reached back to `since`, or follows it with the checksum.
    pub(crate) fn on_list_ack(&mut self, out: &mut Outbox<'_, '_, L>, flow: Flow, since: Position) {
        match self.start_of_recent(out.cx.wall) {
            Some(start) if start < since => {
                self.list_recent(out, flow, Span { from: start, upto: since });
            }
            _ => {
                let checksum = checksum_before(out.ledger, since);
                out.send(Message::OlderChecksum { flow, before: since, checksum });
            }
        }
    }

    /// Falls back to a full exchange if the older versions differ.
    pub(crate) fn on_older_checksum(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        before: Position,
        peer_checksum: u64,
    ) {
        if checksum_before(out.ledger, before) == peer_checksum {
            self.counters.equal += 1;
        } else {
            self.counters.full += 1;
            self.begin_full_exchange(out, flow);
        }
    }
}

// 3. Merkle tree. Each node of the tree is a `Part`: a range of key hashes, with 16 equal subranges
// as its children. The root is `Part::ALL`. Each message descends one level.
//
//   A -> B  Checksum        of the root; if B's own matches, the exchange ends
//   B -> A  ChildChecksums  of the root's children
//   A -> B  ChildChecksums  of the children of each that differs, and so on in turns
//           List            of each range that differs and is small, handled as above
impl<L: Ledger<Key: Wire, Item: Wire>> Reconciler<L> {
    /// Sends the checksum of the root, which covers all versions.
    pub(crate) fn begin_merkle(&mut self, out: &mut Outbox<'_, '_, L>, flow: Flow) {
        let checksum = checksum_of(out.ledger, Part::ALL);
        out.send(Message::Checksum { flow, method: Method::Merkle, checksum });
    }

    /// Descends into the root if it differs.
    pub(crate) fn on_root_checksum(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        peer_checksum: u64,
    ) {
        if self.differs_from(out.ledger, peer_checksum) {
            self.descend(out, flow, Part::ALL);
        }
    }

    /// Sends the checksums of the children of `parent`.
    pub(crate) fn descend(&mut self, out: &mut Outbox<'_, '_, L>, flow: Flow, parent: Part) {
        let checksums = checksums_of_children(out.ledger, parent);
        out.send(Message::ChildChecksums { flow, parent, checksums });
    }

    /// Lists, or descends into, each child of `parent` that differs.
    pub(crate) fn on_child_checksums(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        parent: Part,
        peer_checksums: &[u64],
    ) {
        for (child, &peer_checksum) in parent.children().zip(peer_checksums) {
            if checksum_of(out.ledger, child) == peer_checksum {
                continue;
            }
            if peer_checksum == EMPTY_CHECKSUM {
                // The peer has nothing in this range, so its list would be empty.
                self.on_list(out, flow, Order::KeyHash, child.span(), Vec::new());
            } else if self.is_leaf(out.ledger, child) {
                self.send_list(out, flow, Order::KeyHash, child.span());
            } else {
                self.descend(out, flow, child);
            }
        }
    }

    /// Returns `true` if a range has few versions, or is one key hash and cannot be split.
    fn is_leaf(&self, ledger: &L, part: Part) -> bool {
        let versions = ledger.checksum(Order::KeyHash, part.span()).count;
        versions <= u64::from(self.config.leaf) || part.is_single()
    }
}

/// A checksum is the sum of the hashes of the versions in a range, so an empty range has this one.
const EMPTY_CHECKSUM: u64 = 0;
