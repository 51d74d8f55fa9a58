//! Reconciliation by rateless sketch.
//!
//! The initiator sends the first cells of its sketch. The responder either decodes the difference
//! from them, or replies with enough of its own cells for the initiator to decode it. Each side is
//! then sent the items that it lacks.

use crate::message::{Flow, Message, Method, NextStep};
use crate::outbox::Outbox;
use crate::part::Part;
use crate::reconciler::Reconciler;
use crate::wire::{CELLS_OVERHEAD, PIECE_SIZE, SKETCH_OVERHEAD};
use bruit_data_structures::{Checksum, Ledger, Order, RatelessIblt, Span, Version};
use bruit_proto::{PeerId, Wire};

/// The number of cells in the opening message. They decode 10 differences 95% of the time
/// (measured), and fill half a packet together with the checksum and the counts.
const INITIAL_CELLS: usize = 24;
/// The maximum number of sketches being reassembled, one per peer, at 512 KiB each. A node starts
/// fewer exchanges than this in the time that one takes.
const MAX_PARTIAL_SKETCHES: usize = 4;

/// The datagrams of items or cells that one step sends. They have no congestion control.
const MAX_DATAGRAMS: usize = 4;
/// The conflicting keys that one step lists in datagrams. Each may cause a packet.
const MAX_DATAGRAM_CONFLICTS: usize = 8;

/// The cells received so far of a peer's sketch.
#[derive(Debug)]
pub(crate) struct PartialSketch {
    peer: PeerId,
    /// The peer's total checksum when it sent the cells.
    checksum: Checksum,
    cells: Vec<Option<u128>>,
    /// The number of cells that were available at the last attempt to decode.
    tried: usize,
}

/// The difference between two ledgers, from the local node's point of view.
struct Difference<K> {
    /// The key hashes of the items that are missing locally.
    missing_here: Vec<u64>,
    /// The versions that the peer lacks.
    missing_there: Vec<Version<K>>,
    /// The key hashes for which the two sides have different versions.
    conflicting: Vec<u64>,
}

impl<L: Ledger> Reconciler<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Starts a sketch exchange. A node that is busy with bulk data sends only a checksum.
    pub(crate) fn begin_with_sketch(&mut self, out: &mut Outbox<'_, '_, L>, flow: Flow) {
        if self.is_busy_beside(out.to) {
            self.send_checksum(out, flow, Method::Sketch);
        } else {
            self.send_sketch(out, flow);
        }
    }

    /// Answers a checksum that differs with a sketch, unless this node is busy.
    pub(crate) fn on_sketch_checksum(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        theirs: u64,
    ) {
        if self.differs_from(out.ledger, theirs) && !self.decline_if_busy(out) {
            self.send_sketch(out, flow);
        }
    }

    /// Sends the opening message of a sketch exchange, or starts a Merkle exchange if the ledger
    /// keeps no sketch.
    pub(crate) fn send_sketch(&mut self, out: &mut Outbox<'_, '_, L>, flow: Flow) {
        let Some(sketch) = out.ledger.iblt() else {
            return self.begin_merkle(out, flow);
        };
        let cells = INITIAL_CELLS.min((self.config.packet - SKETCH_OVERHEAD) / 16);
        let counts = Box::new(*sketch.counts());
        let cells = sketch.cells()[..cells].to_vec();
        out.send(Message::Sketch { flow, checksum: total_checksum(out.ledger), counts, cells });
    }

    /// Handles the opening message of a peer's sketch.
    pub(crate) fn on_sketch(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        theirs: Checksum,
        counts: &[u8; RatelessIblt::COUNTED],
        cells: &[u128],
    ) {
        let mine = total_checksum(out.ledger);
        if mine == theirs {
            self.counters.equal += 1;
            self.pace.agreed(theirs.prints);
            return self.on_located(out);
        }
        let Some(sketch) = out.ledger.iblt() else {
            return self.descend(out, flow, Part::ALL);
        };
        let received: Vec<_> = cells.iter().copied().map(Some).collect();
        if let Some(difference) = self.decode_difference(out.ledger, theirs, &received) {
            return self.reconcile_difference(out, flow, difference);
        }
        if self.decline_if_busy(out) {
            return;
        }
        let enough = RatelessIblt::cells_needed(sketch.estimate(mine.count, counts, theirs.count))
            .max(2 * cells.len());
        if mine.count < theirs.count / 2 && flow.pulls {
            out.lacks_most = true;
        } else if theirs.count < mine.count / 2 && flow.pushes {
            // The peer will see from the item counts that it lacks most items, and start a full
            // transfer.
            self.send_sketch(out, flow);
        } else if enough > RatelessIblt::CELLS + RatelessIblt::CELLS / 8 {
            // The estimate can be off by an eighth, so all cells are tried unless it exceeds the
            // sketch by more than that.
            self.descend(out, flow, Part::ALL);
        } else {
            self.send_cells(out, flow, 0, enough);
        }
    }

    /// Sends a range of sketch cells. Up to a few packets go in datagrams, few enough that
    /// loss is rare. More goes by stream with 25% extra cells, because another round trip costs
    /// more there than the extra bytes.
    fn send_cells(&mut self, out: &mut Outbox<'_, '_, L>, flow: Flow, first: usize, upto: usize) {
        let Some(sketch) = out.ledger.iblt() else { return };
        let mut upto = upto.min(RatelessIblt::CELLS);
        let mut per_message = (self.config.packet - CELLS_OVERHEAD) / 16;
        if out.is_by_stream() || 16 * (upto - first) > MAX_DATAGRAMS * self.config.packet {
            if self.has_earlier_comparison(out.to) && !self.is_answering(out.to) {
                return;
            }
            out.by_stream();
            upto = (upto + upto / 4).min(RatelessIblt::CELLS);
            per_message = PIECE_SIZE / 16;
        }
        let checksum = total_checksum(out.ledger);
        for (cells, at) in
            sketch.cells()[first..upto].chunks(per_message).zip((first..).step_by(per_message))
        {
            out.send(Message::Cells {
                flow,
                checksum,
                first: at as u16,
                upto: upto as u16,
                cells: cells.to_vec(),
            });
        }
    }

    /// Handles a request for more cells, restarting from the first cell if the sketch has changed.
    pub(crate) fn on_cells_request(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        checksum: Checksum,
        (first, upto): (u16, u16),
    ) {
        let first = if checksum == total_checksum(out.ledger) { usize::from(first) } else { 0 };
        if first < usize::from(upto) && usize::from(upto) <= RatelessIblt::CELLS {
            self.send_cells(out, flow, first, upto.into());
        }
    }

    /// Stores cells of a peer's sketch, and tries to decode it when the last message of the batch
    /// arrives.
    pub(crate) fn on_cells(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        (flow, from): (Flow, Option<PeerId>),
        checksum: Checksum,
        (first, upto): (u16, u16),
        cells: &[u128],
    ) {
        let first = usize::from(first);
        let upto = usize::from(upto);
        let end = first + cells.len();
        let Some(peer) = from else { return };
        if cells.is_empty() || end > upto || upto > RatelessIblt::CELLS {
            return;
        }
        if total_checksum(out.ledger) == checksum || self.decline_if_busy(out) {
            return;
        }
        let at = self.partial_sketches.iter().position(|partial| partial.peer == peer);
        let mut partial = at
            .map(|at| self.partial_sketches.remove(at))
            .filter(|partial| partial.checksum == checksum);
        let known = partial.get_or_insert_with(|| PartialSketch {
            peer,
            checksum,
            cells: Vec::new(),
            tried: 0,
        });
        known.cells.resize(known.cells.len().max(end), None);
        for (known, cell) in known.cells[first..end].iter_mut().zip(cells) {
            *known = Some(*cell);
        }
        let cells = known.cells.iter().flatten().count();
        // Require an eighth more cells for each attempt, so that the total work is linear in the
        // cells whatever a peer sends.
        if end == upto && cells > known.tried + known.tried / 8 {
            known.tried = cells;
            if let Some(difference) = self.decode_difference(out.ledger, checksum, &known.cells) {
                self.counters.told += 1;
                return self.reconcile_difference(out, flow, difference);
            }
            self.counters.untold += 1;
            if upto == RatelessIblt::CELLS {
                return self.descend(out, flow, Part::ALL);
            }
            let more = (upto + (upto / 4).max(INITIAL_CELLS)).min(RatelessIblt::CELLS);
            out.send(Message::CellsRequest {
                flow,
                checksum,
                first: upto as u16,
                upto: more as u16,
            });
        }
        self.partial_sketches.truncate(MAX_PARTIAL_SKETCHES - 1);
        self.partial_sketches.splice(0..0, partial);
    }

    /// Decodes the difference from a peer's cells. Returns `None` if decoding fails or the
    /// checksums do not confirm the result.
    fn decode_difference(
        &self,
        ledger: &L,
        theirs: Checksum,
        cells: &[Option<u128>],
    ) -> Option<Difference<L::Key>> {
        let mut symbols = ledger.iblt()?.difference(cells)?;
        symbols.sort_unstable();
        let mut difference = Difference {
            missing_here: Vec::new(),
            missing_there: Vec::new(),
            conflicting: Vec::new(),
        };
        let mut checksum = total_checksum(ledger);
        for here in symbols.chunk_by(|one, other| one.key_hash == other.key_hash) {
            let key_hash = here[0].key_hash;
            let versions = ledger.versions(Order::KeyHash, Span::of_key_hash(key_hash));
            let mine: Vec<_> = versions
                .filter(|version| here.contains(&L::symbol(version)))
                .take(here.len())
                .collect();
            for symbol in here {
                let stored = mine.iter().any(|version| L::symbol(version) == *symbol);
                let (one, fingerprint) = if stored {
                    (u64::MAX, u64::from(symbol.fingerprint).wrapping_neg())
                } else {
                    (1, symbol.fingerprint.into())
                };
                checksum = Checksum {
                    count: checksum.count.wrapping_add(one),
                    prints: checksum.prints.wrapping_add(fingerprint),
                };
            }
            match (mine.len(), here.len() - mine.len()) {
                (_, 0) => difference.missing_there.extend(mine),
                (0, _) => difference.missing_here.push(key_hash),
                _ => difference.conflicting.push(key_hash),
            }
        }
        // A symbol carries only the low 32 bits of a fingerprint.
        (!symbols.is_empty()
            && checksum.count == theirs.count
            && checksum.prints as u32 == theirs.prints as u32)
            .then_some(difference)
    }

    /// Requests the items that are missing locally and sends those that the peer lacks. For keys on
    /// both sides it sends the version first, so that only the newer item is transferred.
    fn reconcile_difference(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        difference: Difference<L::Key>,
    ) {
        self.on_located(out);
        let order = Order::KeyHash;
        let per_message = (self.config.packet - 4) / 8;
        if difference.missing_here.len() > per_message {
            // The requests need more than one packet, so the replies would be too many for
            // datagrams.
            out.by_stream();
        }
        if flow.pulls {
            for key_hashes in difference.missing_here.chunks(per_message) {
                out.send(Message::KeysRequest { key_hashes: key_hashes.to_vec() });
            }
        }
        for (listed, span) in difference.conflicting.into_iter().map(Span::of_key_hash).enumerate()
        {
            if listed == MAX_DATAGRAM_CONFLICTS || !out.fits(self.config.packet) {
                out.by_stream();
            }
            let versions = out.ledger.versions(order, span).take(per_message / 8).collect();
            out.send(Message::List { flow, order, span, versions, then: NextStep::Stop });
        }
        if flow.pushes {
            for version in difference.missing_there {
                self.send_version(out, version);
            }
        }
    }

    /// Sends the items with the requested key hashes.
    pub(crate) fn on_keys_request(&mut self, out: &mut Outbox<'_, '_, L>, key_hashes: &[u64]) {
        for key_hash in key_hashes {
            let versions: Vec<_> =
                out.ledger.versions(Order::KeyHash, Span::of_key_hash(*key_hash)).take(2).collect();
            for version in versions {
                self.send_version(out, version);
            }
        }
    }

    /// Sends an item, switching to a stream after a few packets.
    fn send_version(&mut self, out: &mut Outbox<'_, '_, L>, version: Version<L::Key>) {
        if out.bytes >= (MAX_DATAGRAMS * self.config.packet) as u64 || !out.fits(self.config.packet)
        {
            out.by_stream();
        }
        if out.is_by_stream() {
            out.output.items.push(version);
        } else if let Some(item) = out.ledger.get(version) {
            self.send_item(out, item);
        }
    }
}

/// Returns the checksum of all versions.
pub(crate) fn total_checksum<L: Ledger>(ledger: &L) -> Checksum {
    ledger.checksum(Order::KeyHash, Span::ALL)
}
