//! Peel-back, a method of [reconciliation](crate::reconcile): the nodes take turns to list their
//! versions, newest first, until the checksums of the rest match.

use crate::antientropy::AntiEntropy;
use crate::message::{Flow, Message, NextStep};
use crate::reconcile::checksum_before;
use crate::turn::Turn;
use bruit_data_structures::{Ledger, Order, Position, Span};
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
        let older = Span { from: Position::EDGE, upto };
        let (versions, span) = self.send_all_but_last_packet(turn, flow, older, bytes);
        let then = if span.from == older.from {
            NextStep::Stop
        } else {
            NextStep::Peel(checksum_before(&self.ledger, span.from), step)
        };
        turn.send(Message::List { flow, order: Order::Time, span, versions, then });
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
