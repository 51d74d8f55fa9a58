//! Peel-back, a method of [reconciliation](crate::reconcile): the nodes take turns to list their
//! versions, newest first, until the checksums of the rest match.

use crate::antientropy::AntiEntropy;
use crate::message::{Flow, NextStep};
use crate::reconcile::{before, checksum_before};
use crate::turn::Turn;
use bruit_kit::{Ledger, Position};
use bruit_proto::Wire;

/// The cap on peel-back doublings. It exceeds what any permitted burst size allows.
const MAX_DOUBLINGS: u8 = 20;

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Lists the newest versions before `upto`, and sends the checksum of the rest. Each `step`
    /// lists twice as much as the previous one.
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

    /// Handles the peer's checksum of the versions before `upto`. If it differs, this node performs
    /// the next step.
    pub(crate) fn on_peel(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        upto: Position,
        peer_sum: u64,
        step: u8,
    ) {
        if checksum_before(&self.ledger, upto) == peer_sum {
            self.counters.equal += 1;
        } else {
            self.peel(turn, flow, upto, step.saturating_add(1));
        }
    }
}
