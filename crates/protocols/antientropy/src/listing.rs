//! Fits the lists and items of an [exchange](crate::reconcile) into packets and into the budget of
//! a turn. The last message of a turn tells the peer how to continue.

use crate::antientropy::AntiEntropy;
use crate::message::{Flow, Message, NextStep};
use crate::turn::Turn;
use crate::wire::LIST_OVERHEAD;
use bruit_data_structures::{Ledger, Order, Position, Span, Version};
use bruit_proto::Wire;

impl<L: Ledger> AntiEntropy<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Sends the versions in `whole`, with one `message` for each packet. If the turn's budget runs
    /// out, `NextStep::Next` makes the peer request the rest.
    pub(crate) fn send_in_packets(
        &mut self,
        turn: &mut Turn<'_, '_, L>,
        order: Order,
        whole: Span,
        message: impl Fn(Span, Vec<Version<L::Key>>, NextStep) -> Message<L::Key, L::Item>,
    ) {
        // A span that passes the highest key hash and continues at the lowest is listed as two.
        for mut rest in split_at_edge(whole) {
            loop {
                let (versions, packet_end) = self.first_packet(order, rest);
                let span = Span { from: rest.from, upto: packet_end };
                let ends_rest = packet_end == rest.upto;
                let ends_list = ends_rest && rest.upto == whole.upto;
                let must_pause = !ends_list && !self.has_room_for_two_packets(turn);
                let then = if must_pause { NextStep::Next(whole.upto) } else { NextStep::Stop };
                turn.send(message(span, versions, then));
                if must_pause {
                    return;
                }
                if ends_rest {
                    break;
                }
                rest.from = packet_end;
            }
        }
    }

    /// Returns `true` if the turn's budget allows the next packet of a list, and one after it.
    pub(crate) fn has_room_for_two_packets(&self, turn: &Turn<'_, '_, L>) -> bool {
        turn.fits(2 * self.config.packet)
    }

    /// Returns the first versions of a span that fit in one message, and their end. Versions at one
    /// position are never split.
    pub(crate) fn first_packet(
        &self,
        order: Order,
        span: Span,
    ) -> (Vec<Version<L::Key>>, Position) {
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

    /// Lists a time `range` newest first, in at most `bytes`. Returns the versions and the span of
    /// the last packet, which the caller sends together with the peer's next step.
    pub(crate) fn send_all_but_last_packet(
        &self,
        turn: &mut Turn<'_, '_, L>,
        flow: Flow,
        range: Span,
        mut bytes: usize,
    ) -> (Vec<Version<L::Key>>, Span) {
        let mut upto = range.upto;
        loop {
            let (versions, from) = self.newest_packet(Span { upto, ..range });
            let span = Span { from, upto };
            bytes = bytes.saturating_sub(self.config.packet);
            let is_last = from == range.from
                || bytes < self.config.packet
                || !self.has_room_for_two_packets(turn);
            if is_last {
                return (versions, span);
            }
            let then = NextStep::Stop;
            turn.send(Message::List { flow, order: Order::Time, span, versions, then });
            upto = from;
        }
    }

    /// Returns the last versions of a time span that fit in one message, and the position at which
    /// they start.
    fn newest_packet(&self, span: Span) -> (Vec<Version<L::Key>>, Position) {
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

/// Splits a span in two if it wraps around, which it does if its end is not after its start.
pub(crate) fn split_at_edge(Span { from, upto }: Span) -> impl Iterator<Item = Span> {
    let wraps = upto != Position::EDGE && upto <= from;
    let first = Span { from, upto: if wraps { Position::EDGE } else { upto } };
    let second = wraps.then_some(Span { from: Position::EDGE, upto });
    std::iter::once(first).chain(second)
}
