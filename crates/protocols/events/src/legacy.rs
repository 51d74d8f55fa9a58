//! Repair with peers of release 0.8.0, which know no runs. Nothing else depends on this module.
//!
//! Such a peer keeps the events with the highest stamps, and drops those up to its *floor*, the
//! highest stamp that it or a peer has evicted. While there is one, this node keeps the same view of
//! its own window, and adds the digest of that view to the packets for that peer.

mod difference;
mod message;
mod want_list;

pub(crate) use difference::Difference;
pub use message::{Hello, LegacyMessage, Reply};
pub use want_list::{LedgerEntry, WantList};

use crate::events::Events;
use crate::id::Stamp;
use crate::message::Message;
use crate::run::Run;
use crate::store::Store;
use bruit_data_structures::{DedupWindow, Seen};
use bruit_proto::{Context, Origin, PeerId, StreamId, Time};
use std::collections::BTreeSet;

/// The window as release 0.8.0 would keep it.
#[derive(Debug)]
pub(crate) struct View {
    stamps: DedupWindow<Stamp, ()>,
    /// The wrapping sum of the hashes of the stamps.
    sum: u64,
    max_len: usize,
}

impl View {
    fn of(store: &Store) -> View {
        let limit = store.window.limit();
        let stamps = DedupWindow::new(limit.events, limit.bytes);
        let mut view = View { stamps, sum: 0, max_len: limit.events };
        view.raise(store.ledger.gone().iter().map(|run| run.last).max());
        store.iter().for_each(|event| view.insert(event.stamp, event.size()));
        view
    }

    fn insert(&mut self, stamp: Stamp, size: usize) {
        if self.stamps.insert(stamp, (), size) == Seen::New {
            self.sum = self.sum.wrapping_add(stamp.hash());
            self.raise(None);
        }
    }

    fn raise(&mut self, floor: Option<Stamp>) {
        floor.into_iter().for_each(|floor| self.stamps.raise(floor));
        while let Some((stamp, ())) = self.stamps.shrink() {
            self.sum = self.sum.wrapping_sub(stamp.hash());
        }
    }

    fn stamps(&self) -> impl DoubleEndedIterator<Item = &Stamp> {
        self.stamps.iter().map(|(stamp, ())| stamp)
    }

    /// Returns the digest of the events whose Lamport time is below `ltime`.
    fn digest_before(&self, ltime: u64) -> u32 {
        let newer = self.stamps().rev().take_while(|stamp| stamp.ltime >= ltime);
        (newer.fold(self.sum, |sum, stamp| sum.wrapping_sub(stamp.hash())) >> 32) as u32
    }
}

#[derive(Debug, Default)]
pub(crate) struct Legacy {
    /// The members whose packets have only the old digest.
    peers: BTreeSet<PeerId>,
    /// The members that have not answered their last summary, and have sent no digest since. Release
    /// 0.8.0 hangs up on one.
    silent: BTreeSet<PeerId>,
    view: Option<Box<View>>,
    /// The sender and the arrival of the last current digest.
    last_digest: Option<(PeerId, Time)>,
}

impl Legacy {
    /// Returns whether the next session with a peer must be an old one.
    pub(crate) fn needs_hello(&mut self, peer: PeerId) -> bool {
        self.silent.remove(&peer) || self.peers.contains(&peer)
    }

    pub(crate) fn on_unanswered_summary(&mut self, peer: Option<PeerId>) {
        self.silent.extend(peer);
    }

    pub(crate) fn forget_peer(&mut self, peer: PeerId) {
        self.silent.remove(&peer);
        if self.peers.remove(&peer) && self.peers.is_empty() {
            self.view = None;
        }
    }

    pub(crate) fn on_current_digest(&mut self, peer: PeerId, now: Time) {
        self.last_digest = Some((peer, now));
        self.forget_peer(peer);
    }

    pub(crate) fn on_stored(&mut self, stamp: Stamp, size: usize) {
        if let Some(view) = &mut self.view {
            view.insert(stamp, size);
        }
    }

    pub(crate) fn on_gone(&mut self, stamps: impl Iterator<Item = Stamp>) {
        if let Some(view) = &mut self.view {
            view.raise(stamps.max());
        }
    }

    /// Returns the digest to add to a packet for `peer`, if it needs one.
    pub(crate) fn digest_for(&self, peer: PeerId) -> Option<Message> {
        let view = self.view.as_ref().filter(|_| self.peers.contains(&peer))?;
        Some(Message::Legacy(LegacyMessage::Digest(view.digest_before(u64::MAX))))
    }

    fn view(&mut self, store: &Store) -> &mut View {
        self.view.get_or_insert_with(|| Box::new(View::of(store)))
    }
}

impl Events {
    /// Handles an old digest, unless it follows a current one in the packet of a peer that takes
    /// this node for an old one.
    pub(crate) fn on_legacy_digest(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        digest: u32,
    ) {
        if self.legacy.last_digest == Some((peer, cx.now)) {
            return;
        }
        self.legacy.peers.insert(peer);
        self.on_heard(cx, true);
        // Equal windows say nothing about the events before them, so a joiner needs a session.
        let matches = digest == self.legacy.view(&self.store).digest_before(u64::MAX);
        self.on_comparison(cx, peer, matches && self.has_starting_point(), true);
    }

    /// Sends the first message of an outbound session.
    pub(crate) fn send_hello(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        let newest = self.store.entries().rev();
        let in_flight = newest.take_while(|stored| stored.age(cx.now) < self.config.quiet).count();
        let Some(session) = self.sessions.get(stream) else { return };
        let mut difference =
            Difference::new((cx.rng.bits() >> 32) as u32, self.confirmation.latest());
        let hello = difference.hello(self.legacy.view(&self.store), self.clock.now(), in_flight);
        session.state.legacy = Some(difference);
        session.queue_message(Message::Legacy(LegacyMessage::Hello(hello)));
    }

    pub(crate) fn on_legacy_step(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        message: LegacyMessage,
    ) {
        let is_expected = match message {
            LegacyMessage::Hello(hello) => return self.on_hello(cx, from, stream, &hello),
            LegacyMessage::Reply(reply) => self.on_reply(cx, stream, &reply),
            LegacyMessage::Want(want) => self.on_want_list(cx, stream, &want),
            LegacyMessage::Digest(_) => None,
        };
        match is_expected {
            Some(()) => cx.wake(stream),
            None => cx.reject(from, "unexpected step of an event sync"),
        }
    }

    fn on_hello(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        stream: StreamId,
        hello: &Hello,
    ) {
        if !self.admit_session(cx, from, stream) {
            return;
        }
        self.merge_clock_and_floor(hello.clock, hello.floor);
        let mut difference = Difference::new(hello.salt, 0);
        let view = self.legacy.view(&self.store);
        let (mut reply, missing_at_peer) = difference.reply(view, self.clock.now(), hello);
        let lacking = reply.want.fingerprints.len() as u64;
        reply.want = reply.want.with_ledger(self.store.ledger.gone());
        let is_backlog = reply.rest.is_some() && self.is_backlog(cx.now, u64::MAX);
        let Some(session) = self.sessions.get(stream) else { return };
        session.state.legacy = Some(difference);
        session.state.lacking = lacking;
        session.state.brings_backlog = is_backlog;
        session.queue_message(Message::Legacy(LegacyMessage::Reply(reply)));
        session.queue_items(missing_at_peer);
        cx.wake(stream);
    }

    fn on_reply(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        reply: &Reply,
    ) -> Option<()> {
        let difference = self.take_legacy_turn(stream, true)?;
        let has_raised_floor = self.merge_clock_and_floor(reply.clock, reply.floor);
        let view = self.legacy.view(&self.store);
        let (fingerprints, missing_at_peer) = difference.want(view, reply);
        let mut wanted = difference.wanted(view, &reply.want.fingerprints);
        wanted.extend(missing_at_peer);
        let lacking = fingerprints.len() as u64;
        let want = WantList::new(fingerprints).with_ledger(self.store.ledger.gone());
        let is_backlog = lacking > 0 && self.is_backlog(cx.now, u64::MAX);
        let session = self.sessions.get(stream)?;
        session.transferred |= has_raised_floor;
        session.state.lacking = lacking;
        session.state.brings_backlog = is_backlog;
        session.queue_message(Message::Legacy(LegacyMessage::Want(want)));
        self.send_last_events(cx, stream, &wanted);

        let confirmed = self.confirmed_time();
        let own = wanted.iter().filter(|it| it.id.origin == self.me && it.ltime > confirmed);
        self.confirm(cx, own.map(|stamp| stamp.ltime - 1).fold(difference.listed, u64::min));
        self.on_ledger(cx, &reply.want);
        Some(())
    }

    fn on_want_list(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        want: &WantList,
    ) -> Option<()> {
        let difference = self.take_legacy_turn(stream, false)?;
        self.sessions.get(stream)?.state.brings_backlog &= want.fingerprints.is_empty();
        let wanted = difference.wanted(self.legacy.view(&self.store), &want.fingerprints);
        self.send_last_events(cx, stream, &wanted);
        self.on_ledger(cx, want);
        Some(())
    }

    fn take_legacy_turn(&mut self, stream: StreamId, is_outbound: bool) -> Option<Difference> {
        let session = self.sessions.get(stream).filter(|it| it.is_outbound() == is_outbound)?;
        session.state.legacy.filter(|_| session.accept_turn())
    }

    /// Raises the clock and the floor of the view to the peer's. Returns whether the view changed.
    fn merge_clock_and_floor(&mut self, clock: u64, floor: Option<Stamp>) -> bool {
        self.clock.witness_clamped(clock);
        let view = self.legacy.view(&self.store);
        let before = view.sum;
        view.raise(floor.filter(|floor| floor.ltime <= self.clock.now()));
        view.sum != before
    }

    /// Takes the starting point from an old peer, and counts the events in its ledger that follow
    /// it and that never arrive.
    fn on_ledger(&mut self, cx: &mut Context<'_, Self>, want: &WantList) {
        let clock = self.clock.now();
        if !self.has_starting_point() {
            self.store.ledger.raise_floor(clock);
            self.start_from(cx, Vec::new());
        }
        let bounds = self.store.ledger.bounds();
        let floor = bounds.floor.max(bounds.horizon).max(bounds.joined.unwrap_or(clock));
        let runs: Vec<Run> = want.runs().filter(|run| run.last.ltime <= clock).collect();
        self.store.ledger.suspect(&runs, floor, cx.now);
        self.count_absent(cx);
        self.mark_joined(cx);
    }
}
