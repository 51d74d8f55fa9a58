//! Fits the lists and items of an [exchange](crate::reconcile) into packets and into the budget of
//! a turn. The last message of a turn tells the peer how to continue.

use crate::antientropy::AntiEntropy;
use crate::message::{Flow, Message, NextStep};
use crate::reconcile::checksum_before;
use crate::turn::Turn;
use crate::wire::LIST_OVERHEAD;
use bruit_kit::{Ledger, Order, Position, Span, Version};
use bruit_proto::Wire;

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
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

    /// Lists a time span backwards from its end, in at most `bytes`. `then` chooses the next step
    /// from the position reached, unless the list has reached the start of time, so that nothing is
    /// left to compare.
    pub(crate) fn list_back(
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
            let continues = ends && from != Position::EDGE;
            let then = if continues { then(&self.ledger, from) } else { NextStep::Stop };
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

    /// Sends the items that the peer lacks in `span`. If the budget runs out, asks the peer to list
    /// the rest of the span again.
    pub(crate) fn send_items(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        order: Order,
        span: Span,
        versions: Vec<Version<L::Key>>,
    ) {
        for version in versions {
            let Some(item) = self.ledger.get(version) else { continue };
            if !turn.fits(self.config.packet) {
                let span = Span { from: L::position(order, &version), ..span };
                turn.send(Message::More { flow, order, span });
                return;
            }
            self.send_item(turn, item);
        }
    }

    /// Sends one item, by stream if it does not fit in a packet.
    pub(crate) fn send_item(&mut self, turn: &mut Turn<'_, '_, L>, item: L::Item) {
        let size = item.size();
        if size > self.config.item {
            self.counters.too_long += 1;
        } else if size >= self.config.packet || turn.is_by_stream() {
            turn.output.items.push(L::id(&item));
        } else if turn.send(Message::Give(item)) {
            self.counters.given += 1;
        }
    }
}
