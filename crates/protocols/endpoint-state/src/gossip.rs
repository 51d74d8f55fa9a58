//! The two protocols that decide when an [exchange](crate::exchange) runs, and what follows it.
//! Each method here is a point at which they differ.

use crate::checksums::Checksums;
use crate::heartbeats::{Heartbeats, phi};
use crate::ranges::Ranges;
use crate::{
    Config, Counters, Cx, Delta, Detector, Difference, Digest, Message, Missing, Outbox,
    RangeChecksums, Syn, Table, To, Update,
};
use bruit_proto::{Change, Origin, PeerId, Time};

#[derive(Debug)]
#[allow(clippy::large_enum_variant, reason = "the larger variant is the default")]
pub(crate) enum Gossip {
    /// Cassandra's rounds, which exchange state whether or not it differs.
    Heartbeats(Heartbeats),
    /// Exchanges only when checksums differ.
    Checksums(Checksums),
}

/// A delta that was new, and has been merged.
#[derive(Clone, Copy)]
pub(crate) struct News<'a> {
    pub(crate) delta: &'a Delta,
    pub(crate) from: Origin,
    /// The digest of the local copy before the merge.
    pub(crate) held: Digest,
    /// Whether it is pushed on. Otherwise it only travels along the tree.
    pub(crate) is_pushed: bool,
}

impl News<'_> {
    /// Returns whether the delta has a later generation than the copy had.
    fn is_later(&self) -> bool {
        self.delta.generation > self.held.generation
    }
}

// The steps of an exchange, in order.
impl Gossip {
    /// Answers a peer's checksums of ranges.
    pub(crate) fn on_ranges(
        &mut self,
        cx: Cx,
        table: &Table,
        outbox: &mut Outbox,
        from: Origin,
        sums: &RangeChecksums,
    ) {
        let mut ranges = self.ranges(cx, table, outbox);
        match self {
            Gossip::Heartbeats(_) => _ = ranges.on_checksums(cx, from, sums),
            Gossip::Checksums(it) => it.on_ranges(cx, ranges, from, sums),
        }
    }

    /// Removes from the answer to a SYN what the sender has or gets in another way. Returns whether
    /// the nodes that the SYN omits must be compared as well.
    pub(crate) fn on_syn(
        &mut self,
        cx: Cx,
        table: &Table,
        from: Origin,
        syn: &Syn,
        difference: &mut Difference,
    ) -> bool {
        match self {
            Gossip::Heartbeats(it) => return it.on_syn(cx.now, table, from, syn, difference),
            Gossip::Checksums(it) => it.on_syn(cx, table, from, difference),
        }
        false
    }

    /// Removes from the answer to an ACK what the sender gets in another way.
    pub(crate) fn on_ack(&mut self, cx: Cx, from: Origin, to_send: &mut Vec<Missing>) {
        if let Gossip::Checksums(it) = self {
            it.batch_if_linked(cx, from, to_send);
        }
    }

    /// Notes an ACK2 before its merge. Returns whether the rest should follow on a stream.
    pub(crate) fn on_ack2(&mut self, now: Time, from: PeerId, deltas: &[Delta]) -> bool {
        self.checksums_mut().is_some_and(|it| it.on_ack2(now, from, deltas))
    }

    /// Notes news: as a heartbeat, or as a reason for checksums to differ.
    pub(crate) fn on_news(&mut self, cx: Cx, table: &mut Table, news: News) {
        let News { delta, is_pushed, .. } = news;
        match self {
            Gossip::Heartbeats(_) if delta.age > 0 => {}
            Gossip::Heartbeats(_) => phi::on_heartbeat(cx, table, delta.node, news.is_later()),
            Gossip::Checksums(_) if !is_pushed && delta.values.is_empty() => {}
            Gossip::Checksums(it) => it.record_change(cx.now),
        }
    }

    /// Sends news to further peers.
    pub(crate) fn pass_on(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox, news: News) {
        let above = if news.is_later() { 0 } else { news.held.version };
        let update = Update { node: news.delta.node, above, from: news.from.peer };
        if news.is_pushed {
            self.push(cx, table, outbox, update);
        }
        if let Gossip::Checksums(it) = self {
            if !news.is_pushed {
                it.forward(cx, update);
            }
            if news.is_later() {
                it.attach_soon(cx);
            }
        }
    }

    /// Returns whether the rest of a truncated delta is requested, instead of left to later rounds.
    pub(crate) fn requests_rest(&self, config: &Config) -> bool {
        config.spread || !self.has_rounds()
    }

    /// Requests the state that merged deltas have skipped or left out. With heartbeats, the request
    /// is sent at once, and the next round makes up for its loss.
    pub(crate) fn request(
        &mut self,
        cx: Cx,
        table: &Table,
        outbox: &mut Outbox,
        from: Origin,
        wants: Vec<Digest>,
    ) {
        match (self, from.peer) {
            (Gossip::Checksums(it), Some(source)) => it.fetch(cx, table, outbox, source, &wants),
            _ => outbox.request(cx, To::Sender(from), wants),
        }
    }

    /// Continues after an ACK or ACK2, which has left out some state if `more` is set.
    pub(crate) fn after_reply(
        &mut self,
        cx: Cx,
        table: &Table,
        outbox: &mut Outbox,
        from: Origin,
        more: bool,
    ) {
        if let Gossip::Checksums(it) = self {
            it.after_reply(cx, table, outbox, from, more);
        }
    }
}

// Changes that travel ahead of the exchange.
impl Gossip {
    /// Pushes an update to a few peers.
    pub(crate) fn push(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox, update: Update) {
        match self {
            Gossip::Heartbeats(_) => _ = outbox.push(cx, table, update),
            Gossip::Checksums(it) => it.push(cx, table, outbox, update),
        }
    }

    /// Notes a pushed delta, after it has been merged.
    pub(crate) fn on_push(&mut self, table: &Table, from: Origin, delta: &Delta) {
        if let Gossip::Checksums(it) = self {
            it.on_push(table, from, delta);
        }
    }

    pub(crate) fn enable_tree(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        if let Gossip::Checksums(it) = self {
            it.enable_tree(cx, table, outbox);
        }
    }

    /// Sends the local node's state above a version along the tree if possible, or else pushes it.
    pub(crate) fn advertise(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox, above: u64) {
        let update = Update { node: table.me(), above, from: None };
        if !self.checksums_mut().is_some_and(|it| it.advertise(cx, table, update)) {
            self.push(cx, table, outbox, update);
        }
    }

    /// Notes a change of the table that did not come from a peer.
    pub(crate) fn record_change(&mut self, now: Time) {
        if let Gossip::Checksums(it) = self {
            it.record_change(now);
        }
    }

    /// Returns the checksum for a packet. Heartbeats would make it always differ.
    pub(crate) fn piggyback(&self, now: Time, table: &Table, outbox: &Outbox) -> Option<Message> {
        match self {
            Gossip::Heartbeats(_) => None,
            Gossip::Checksums(it) => it.piggyback(now, table, outbox),
        }
    }

    pub(crate) fn is_quiet(&self) -> bool {
        !matches!(self, Gossip::Checksums(it) if !it.is_quiet())
    }
}

impl Gossip {
    pub(crate) fn new(detector: Detector) -> Gossip {
        match detector {
            Detector::Phi | Detector::Both => Gossip::Heartbeats(Heartbeats::default()),
            Detector::Swim => Gossip::Checksums(Checksums::default()),
        }
    }

    /// Returns whether heartbeats are sent. With `Detector::Both` they are, although membership and
    /// not phi decides liveness.
    pub(crate) fn has_rounds(&self) -> bool {
        self.heartbeats().is_some()
    }

    pub(crate) fn seeds(&self) -> &[PeerId] {
        self.heartbeats().map_or(&[], Heartbeats::seeds)
    }

    pub(crate) fn heartbeats(&self) -> Option<&Heartbeats> {
        if let Gossip::Heartbeats(it) = self { Some(it) } else { None }
    }

    pub(crate) fn heartbeats_mut(&mut self) -> Option<&mut Heartbeats> {
        if let Gossip::Heartbeats(it) = self { Some(it) } else { None }
    }

    pub(crate) fn checksums_mut(&mut self) -> Option<&mut Checksums> {
        if let Gossip::Checksums(it) = self { Some(it) } else { None }
    }

    pub(crate) fn ranges<'a>(&self, cx: Cx, table: &'a Table, out: &'a mut Outbox) -> Ranges<'a> {
        let is_busy = match self {
            Gossip::Heartbeats(_) => out.is_streaming(),
            Gossip::Checksums(it) => it.is_busy(cx.now, table, out),
        };
        Ranges { table, outbox: out, are_dormant_only: self.has_rounds(), is_busy }
    }

    pub(crate) fn on_start(&self, cx: Cx, table: &Table) {
        if let Gossip::Heartbeats(it) = self {
            it.on_start(cx, table);
        }
    }

    pub(crate) fn on_peer(&mut self, cx: Cx, table: &Table, peer: PeerId, change: Change) {
        match self {
            Gossip::Heartbeats(it) if change == Change::Suspected => {
                it.phi_mut().record_suspicion(table, peer, cx.now)
            }
            Gossip::Heartbeats(_) => {}
            Gossip::Checksums(it) => it.on_peer(cx, table.me(), peer, change),
        }
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        match self {
            Gossip::Heartbeats(it) => it.count(counters),
            Gossip::Checksums(it) => it.count(counters),
        }
    }
}
