//! Starts an exchange by the configured method, and passes each of its messages to its handler.

use crate::antientropy::{Event, RepairContext};
use crate::config::Compare;
use crate::message::{Flow, Message, Method, NextStep};
use crate::outbox::{Destination, Outbox};
use crate::part::Part;
use crate::reconciler::Reconciler;
use crate::spans::{checksum_of, checksums_of_children};
use bruit_data_structures::{Ledger, MergeOutcome, Order, Span};
use bruit_proto::{Duration, Origin, PeerId, Wire};

impl<L: Ledger<Key: Wire, Item: Wire>> Reconciler<L> {
    /// Starts an exchange with a peer immediately, outside the regular cycle.
    pub fn begin(&mut self, cx: &mut RepairContext<'_, L>, ledger: &L, peer: PeerId) {
        self.counters.begun += 1;
        let flow = Flow::of(self.config.exchange);
        self.with_outbox(cx, ledger, Destination::Peer(peer), |this, out| {
            match this.config.compare {
                Compare::Full => this.begin_full_exchange(out, flow),
                Compare::Recent { .. } => this.begin_recent_list(out, flow),
                Compare::Merkle => this.begin_merkle(out, flow),
                Compare::PeelBack => this.send_checksum(out, flow, Method::PeelBack),
                Compare::Sketch => this.begin_with_sketch(out, flow),
            }
        });
    }

    /// Starts a cycle's exchange. If exchanges are frequent and rarely find a difference, a
    /// checksum precedes the larger sketch.
    pub fn compare(&mut self, cx: &mut RepairContext<'_, L>, ledger: &L, peer: PeerId) {
        if self.config.rest == 1 || self.config.compare != Compare::Sketch {
            return self.begin(cx, ledger, peer);
        }
        self.counters.begun += 1;
        let flow = Flow::of(self.config.exchange);
        self.with_outbox(cx, ledger, Destination::Peer(peer), |this, out| {
            this.send_checksum(out, flow, Method::Sketch)
        });
    }

    /// Starts a cycle's exchange, unless it would overlap a slow one.
    pub(crate) fn begin_periodic_exchange(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        ledger: &L,
        peer: PeerId,
    ) {
        // Arriving bulk data fills the queue sooner than a probe shows it.
        let is_busy = self.is_busy_beside(Destination::Peer(peer));
        let least = if is_busy { self.config.every } else { Duration::ZERO };
        if self.pace.admit(cx.now, cx.peers.round_trip(peer).max(least), self.config.every) {
            self.compare(cx, ledger, peer);
        }
    }

    /// Sends the checksum of all versions. If the peer's differs, it continues with `method`.
    pub(crate) fn send_checksum(&self, out: &mut Outbox<'_, '_, L>, flow: Flow, method: Method) {
        out.send(Message::Checksum { flow, method, checksum: checksum_of(out.ledger, Part::ALL) });
    }

    /// Compares a peer's total checksum with the local one. A match slows the cycles down.
    pub(crate) fn differs_from(&mut self, ledger: &L, peer_checksum: u64) -> bool {
        let differs = checksum_of(ledger, Part::ALL) != peer_checksum;
        if !differs {
            self.counters.equal += 1;
            self.pace.agreed(peer_checksum);
        }
        differs
    }

    /// Handles a self-contained message, which may arrive in a datagram or on a stream.
    pub(crate) fn on_packet(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        ledger: &L,
        from: Origin,
        message: Message<L::Key, L::Item>,
    ) {
        let to =
            from.path.stream().map_or(Destination::Path(from.path, from.peer), Destination::Stream);
        self.with_outbox(cx, ledger, to, |this, out| {
            out.output.is_requested = to.stream().is_some() && message.is_request();
            this.dispatch(out, from, message);
        });
    }

    /// A message has the flow of its sender, and its handler takes that of the local node.
    fn dispatch(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        from: Origin,
        message: Message<L::Key, L::Item>,
    ) {
        match message {
            Message::List { flow, order, span, versions, then } => {
                self.on_list(out, flow.reversed(), order, span, versions);
                self.take_next_step(out, flow.reversed(), order, span, then);
            }
            Message::ListRequest { flow, order, span } => {
                self.send_list(out, flow.reversed(), order, span)
            }
            // A pull must not end without any version of a key that has just been written again.
            Message::ItemRequest { version }
                if self.is_answering(out.to) && out.ledger.get(version).is_none() =>
            {
                self.on_keys_request(out, &[L::key_hash(version.key)])
            }
            Message::ItemRequest { version } => self.on_item_request(out, version),
            Message::ListAck { flow, since } => self.on_list_ack(out, flow.reversed(), since),
            Message::OlderChecksum { flow, before, checksum } => {
                self.on_older_checksum(out, flow.reversed(), before, checksum)
            }
            Message::Checksum { flow, method, checksum } => match method {
                Method::Merkle => self.on_root_checksum(out, flow.reversed(), checksum),
                Method::PeelBack => self.on_peel_checksum(out, flow.reversed(), checksum),
                Method::Sketch => self.on_sketch_checksum(out, flow.reversed(), checksum),
            },
            Message::ChildChecksums { flow, parent, checksums } => {
                self.on_child_checksums(out, flow.reversed(), parent, &checksums)
            }
            Message::RangeChecksumsRequest { .. } => {
                let checksums = checksums_of_children(out.ledger, Part::ALL);
                out.send(Message::RangeChecksums { checksums });
            }
            Message::Sketch { flow, checksum, counts, cells } => {
                self.on_sketch(out, flow.reversed(), checksum, &counts, &cells)
            }
            Message::Cells { flow, checksum, first, upto, cells } => {
                self.on_cells(out, (flow.reversed(), from.peer), checksum, (first, upto), &cells);
            }
            Message::CellsRequest { flow, checksum, first, upto } => {
                self.on_cells_request(out, flow.reversed(), checksum, (first, upto))
            }
            Message::KeysRequest { key_hashes } => self.on_keys_request(out, &key_hashes),
            Message::RangeChecksums { .. } | Message::Busy => {}
            _ => out.cx.reject(from, "anti-entropy stream message in a datagram"),
        }
    }

    /// Sends the reply that a list of `span` has asked for.
    fn take_next_step(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        order: Order,
        span: Span,
        then: NextStep,
    ) {
        match then {
            NextStep::Stop => {}
            NextStep::RequestRest { upto } => {
                out.send(Message::ListRequest {
                    flow,
                    order,
                    span: Span { from: span.upto, upto },
                });
            }
            NextStep::Acknowledge => {
                out.send(Message::ListAck { flow, since: span.from });
            }
            NextStep::Peel { checksum, step } => self.on_peel(out, flow, span.from, checksum, step),
        }
    }

    /// Counts a received item, and reports it to the application if it has changed the data.
    pub(crate) fn report_merge(
        &mut self,
        cx: &mut RepairContext<'_, L>,
        item: L::Item,
        outcome: MergeOutcome<L::Item>,
    ) {
        match outcome {
            MergeOutcome::New => {
                self.counters.news += 1;
                cx.notify(Event::NewItem(item));
            }
            MergeOutcome::Known => self.counters.vain += 1,
            // The item has been deleted. Its death certificate had stopped spreading, and now
            // spreads again to remove this obsolete copy.
            MergeOutcome::Reactivated(certificate) => {
                self.counters.awakened += 1;
                cx.notify(Event::NewItem(certificate));
            }
        }
    }
}
