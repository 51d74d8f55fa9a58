//! Tracks which local events are safe.
//!
//! An event is *confirmed* once another node is known to have it. Until then it is not evicted, and
//! its origin does not leave. A matching digest confirms all events. Under load, when digests never
//! match, or if UDP is blocked, a repair session confirms those that the peer lists.
//!
//! An event is *accepted* once it is on the local disk. If that disk fails or hangs, a confirmation
//! suffices.

use crate::events::Events;
use crate::id::EventId;
use crate::message::Message;
use crate::run::{Run, Runs};
use crate::table::Table;
use bruit_proto::{Context, Duration, PeerId, Time, mutant};

/// The interval between requests for a confirmation that a caller waits for: the default minimum
/// between two repair sessions.
const REQUEST_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, Default)]
pub(crate) struct Confirmation {
    /// The Lamport time of the latest local event.
    latest: u64,
    /// The local events up to this Lamport time have reached another node.
    confirmed: u64,
    /// The number of events that this process has been given, and that it has accepted.
    submitted: u64,
    accepted: u64,
    /// Whether members that are not among the peers may return.
    has_missing_members: bool,
    /// Whether an earlier process has left unconfirmed events, and this one has sent none yet.
    has_restored_backlog: bool,
    next_request: Option<Time>,
    /// The sender of the last digest since the last request.
    heard: Option<PeerId>,
}

impl Confirmation {
    pub(crate) fn latest(&self) -> u64 {
        self.latest
    }

    pub(crate) fn on_digest(&mut self, peer: PeerId) {
        self.heard = Some(peer);
    }

    pub(crate) fn on_submitted(&mut self) {
        self.submitted += 1;
    }

    pub(crate) fn on_published(&mut self, ltime: u64) {
        self.latest = ltime;
    }

    pub(crate) fn on_restored(&mut self, ltime: u64, is_confirmed: bool) {
        self.latest = ltime;
        self.has_restored_backlog = !is_confirmed;
        if is_confirmed {
            self.confirmed = ltime;
        }
    }

    pub(crate) fn take_restored_backlog(&mut self) -> bool {
        std::mem::take(&mut self.has_restored_backlog)
    }
}

impl Events {
    /// Returns the number of events that this process has been given. They are
    /// [accepted](Events::accepted) in that order.
    pub fn submitted(&self) -> u64 {
        self.confirmation.submitted
    }

    /// Returns the number of this process's events that survive its end: they are on the local
    /// disk, or that has failed and another node has them. Without persistence, all count.
    pub fn accepted(&self) -> u64 {
        self.confirmation.accepted
    }

    /// Returns whether an event of this process is [accepted](Events::accepted).
    pub fn is_accepted(&self, id: EventId) -> bool {
        u64::from(self.serial.wrapping_sub(id.serial)) >= self.submitted() - self.accepted()
    }

    /// Returns the Lamport time of the latest local event, which is zero if there is none. Returns
    /// `None` while an event is deferred.
    pub fn latest_local_time(&self) -> Option<u64> {
        self.deferred.is_empty().then_some(self.confirmation.latest)
    }

    /// Returns the Lamport time up to which the local events have reached another node.
    pub fn confirmed_time(&self) -> u64 {
        self.confirmation.confirmed
    }

    /// Sets whether the cluster has members that are not among the peers, and that may return.
    /// Without them and without peers, the node keeps no event for anyone.
    pub fn set_missing_members(&mut self, has_missing_members: bool) {
        self.confirmation.has_missing_members = has_missing_members;
    }

    pub(crate) fn is_alone(&self, cx: &Context<'_, Self>) -> bool {
        cx.peers.is_empty() && !self.confirmation.has_missing_members
    }

    /// Asks a peer for its digest, to advance the [confirmed time](Events::confirmed_time). A retry
    /// also starts a session.
    pub fn request_confirmation(&mut self, cx: &mut Context<'_, Self>, is_retry: bool) {
        // The successor is sent every local event at once.
        let peer = if is_retry { cx.pick_one(&|_| false) } else { cx.peers.next(self.me) };
        let Some(peer) = peer else { return };
        self.counters.checked += 1;
        cx.send(peer, Message::DigestRequest);
        if is_retry || self.batch.is_under_load(cx.now) {
            // A session with a peer that has just failed would hold up the next for seconds.
            let heard = self.confirmation.heard.take().filter(|peer| cx.peers.contains(*peer));
            self.sync_with(cx, heard.unwrap_or(peer));
        }
    }

    /// Records that a peer has the local events up to a Lamport time.
    pub(crate) fn confirm(&mut self, cx: &mut Context<'_, Self>, ltime: u64) {
        let ltime = ltime.min(self.confirmation.latest);
        if ltime > self.confirmation.confirmed {
            self.confirmation.confirmed = ltime;
            self.store.window.confirm(ltime, cx.now);
            self.shrink(cx, 0);
            self.save(cx);
            self.advance_acceptance(cx);
        }
    }

    /// Confirms the local events before the first that a peer lacks.
    pub(crate) fn confirm_by_table(&mut self, cx: &mut Context<'_, Self>, table: &Table) {
        let listed = table.gone.iter().chain(&table.held).copied();
        let theirs: Runs = listed.filter(|run| run.first.id.origin == self.me).collect();
        let lacking = theirs.lacking(self.unconfirmed_runs());
        let lacking = lacking.iter().filter(|run| run.last.ltime > self.confirmation.confirmed);
        self.confirm(
            cx,
            lacking.map(|run| run.first.ltime.saturating_sub(1)).fold(u64::MAX, u64::min),
        );
    }

    /// Iterates over the runs that may have an unconfirmed event.
    pub(crate) fn unconfirmed_runs(&self) -> impl Iterator<Item = Run> {
        let Confirmation { latest, confirmed, .. } = self.confirmation;
        let own = self.store.ledger.have().of_origin(self.me);
        own.filter(move |run| confirmed < run.last.ltime.min(latest) && run.first.ltime <= latest)
    }

    /// Accepts the events that have become safe, and asks for a confirmation while a caller needs
    /// one.
    pub(crate) fn advance_acceptance(&mut self, cx: &mut Context<'_, Self>) {
        let window = &self.store.window;
        let confirmation = &mut self.confirmation;
        let submitted = confirmation.submitted;
        let unconfirmed = (window.unconfirmed().len() + self.deferred.len()) as u64;
        let (saved, is_failing) = match &self.persistence {
            Some(it) if !mutant("event accepted before it is stored") => {
                (it.saved_events(), it.is_failing())
            }
            _ => (submitted, false),
        };
        let confirmed = if is_failing { submitted.saturating_sub(unconfirmed) } else { 0 };
        confirmation.accepted = confirmation.accepted.max(saved).max(confirmed);
        let is_needed =
            (is_failing && confirmation.accepted < submitted) || window.is_half_unconfirmed();
        if !is_needed || cx.peers.is_empty() {
            confirmation.next_request = None;
            return;
        }
        let previous = confirmation.next_request;
        let next = previous.filter(|at| cx.now < *at).unwrap_or(cx.now + REQUEST_INTERVAL);
        confirmation.next_request = Some(next);
        if previous != Some(next) {
            self.request_confirmation(cx, previous.is_some());
        }
        self.wake_at(cx, next);
    }
}
