//! Fits the lists and items of an [exchange](crate::reconcile) into packets and into the budget of
//! a turn. The last message of a turn tells the peer how to continue.

use crate::message::{Flow, Message, NextStep};
use crate::outbox::Outbox;
use crate::reconciler::Reconciler;
use crate::wire::LIST_OVERHEAD;
use bruit_data_structures::{Ledger, Order, Position, Span, Version};
use bruit_proto::Wire;

const START_OF_TIME: Position = Span::ALL.from;

impl<L: Ledger> Reconciler<L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    /// Lists the versions in `whole`. Each packet is a list of its own, of one part of that span.
    /// If the turn's budget runs out, the last makes the peer request the rest.
    pub(crate) fn send_list(
        &self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        order: Order,
        whole: Span,
    ) {
        // A span that passes the highest key hash and continues at the lowest is listed as two.
        for mut rest in split_at_edge(whole) {
            loop {
                let (versions, packet_end) = self.first_packet(out.ledger, order, rest);
                let span = Span { from: rest.from, upto: packet_end };
                let ends_rest = packet_end == rest.upto;
                let ends_list = ends_rest && rest.upto == whole.upto;
                let must_pause = !ends_list && !self.has_room_for_two_packets(out);
                let then = if must_pause {
                    NextStep::RequestRest { upto: whole.upto }
                } else {
                    NextStep::Stop
                };
                out.send(Message::List { flow, order, span, versions, then });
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
    fn has_room_for_two_packets(&self, out: &Outbox<'_, '_, L>) -> bool {
        out.fits(2 * self.config.packet)
    }

    /// Returns the first versions of a span that fit in one message, and their end. Versions at one
    /// position are never split.
    fn first_packet(
        &self,
        ledger: &L,
        order: Order,
        span: Span,
    ) -> (Vec<Version<L::Key>>, Position) {
        let mut versions = Vec::new();
        let mut room = self.config.packet - LIST_OVERHEAD;
        let mut last = span.from;
        for version in ledger.versions(order, span) {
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

    /// Lists a time `range` newest first, in at most `bytes`. `next_step` returns the peer's reply
    /// to a list that reaches back to a given position, unless nothing can be older.
    pub(crate) fn send_newest_first(
        &self,
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        range: Span,
        mut bytes: usize,
        next_step: impl Fn(Position) -> NextStep,
    ) {
        let mut upto = range.upto;
        loop {
            let (versions, from) = self.newest_packet(out.ledger, Span { upto, ..range });
            let span = Span { from, upto };
            bytes = bytes.saturating_sub(self.config.packet);
            let is_last = from == range.from
                || bytes < self.config.packet
                || !self.has_room_for_two_packets(out);
            let then =
                if is_last && from != START_OF_TIME { next_step(from) } else { NextStep::Stop };
            out.send(Message::List { flow, order: Order::Time, span, versions, then });
            if is_last {
                return;
            }
            upto = from;
        }
    }

    /// Returns the last versions of a time span that fit in one message, and the position at which
    /// they start.
    fn newest_packet(&self, ledger: &L, span: Span) -> (Vec<Version<L::Key>>, Position) {
        let mut versions = Vec::new();
        let mut room = self.config.packet - LIST_OVERHEAD;
        let mut last = span.upto;
        for version in ledger.versions(Order::Time, span).rev() {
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
        out: &mut Outbox<'_, '_, L>,
        flow: Flow,
        order: Order,
        span: Span,
        versions: Vec<Version<L::Key>>,
    ) {
        for version in versions {
            let Some(item) = out.ledger.get(version) else { continue };
            if !out.fits(self.config.packet) {
                let span = Span { from: L::position(order, &version), ..span };
                out.send(Message::ListRequest { flow, order, span });
                return;
            }
            self.send_item(out, item);
        }
    }

    /// Sends one item, by stream if it does not fit in a packet.
    pub(crate) fn send_item(&mut self, out: &mut Outbox<'_, '_, L>, item: L::Item) {
        let size = item.size();
        if size > self.config.item {
            self.counters.too_long += 1;
        } else if size >= self.config.packet || out.is_by_stream() {
            out.output.items.push(L::id(&item));
        } else if out.send(Message::Item(item)) {
            self.counters.given += 1;
        }
    }
}

/// Splits a span in two if it wraps around, which it does if its end is not after its start.
fn split_at_edge(Span { from, upto }: Span) -> impl Iterator<Item = Span> {
    let wraps = upto != Position::EDGE && upto <= from;
    let first = Span { from, upto: if wraps { Position::EDGE } else { upto } };
    let second = wraps.then_some(Span { from: Position::EDGE, upto });
    std::iter::once(first).chain(second)
}
