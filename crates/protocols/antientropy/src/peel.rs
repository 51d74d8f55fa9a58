//! Peel-back, a method of [reconciliation](crate::reconcile): the nodes take turns to list their
//! versions, newest first, until the checksums of the rest match.

use crate::message::{Flow, NextStep};
use crate::outbox::Outbox;
use crate::reconciler::Reconciler;
use crate::spans::{all_before, checksum_before};
use bruit_data_structures::{Ledger, Position, Span};
use bruit_proto::Wire;

/// The cap on peel-back doublings. It exceeds what any permitted burst size allows.
const MAX_DOUBLINGS: u8 = 20;

impl<L: Ledger> Reconciler<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Takes the first step if the peer's checksum of all versions differs.
    pub(crate) fn on_peel_checksum(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        peer_sum: u64,
    ) {
        if self.differs_from(out.ledger, peer_sum) {
            self.peel(out, flow, Span::ALL, 0);
        }
    }

    /// Lists the newest versions in `period`, and sends the checksum of the rest. Each `step` lists
    /// twice as much as the previous one.
    fn peel(&self, out: &mut Outbox<'_, '_, L>, flow: Flow, period: Span, step: u8) {
        let bytes = (self.config.packet << step.min(MAX_DOUBLINGS)).min(self.config.burst);
        self.send_newest_first(out, flow, period, bytes, |listed_since| NextStep::Peel {
            checksum: checksum_before(out.ledger, listed_since),
            step,
        });
    }

    /// Handles the peer's checksum of the versions before `upto`. If it differs, this node performs
    /// the next step.
    pub(crate) fn on_peel(
        &mut self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        upto: Position,
        peer_sum: u64,
        step: u8,
    ) {
        if checksum_before(out.ledger, upto) == peer_sum {
            self.counters.equal += 1;
        } else {
            self.peel(out, flow, all_before(upto), step.saturating_add(1));
        }
    }
}
