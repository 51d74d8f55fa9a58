//! Detects missing events from digest mismatches, and repairs them by a push or a repair session.

use crate::events::{Events, Timer};
use crate::message::Message;
use crate::user_event::UserEvent;
use bruit_proto::{Context, Duration, PeerId, Time, Wire, mutant};

/// The number of consecutive mismatches that are answered with a push. From the second on, a repair
/// session is started as well.
const MAX_PUSHES: u32 = 3;
/// Maximum time since its receipt for an event to be pushed.
const MAX_PUSH_AGE: Duration = Duration::from_secs(5);
/// Maximum size of a push, in bytes. This is one packet: an event of the maximum size with its tag,
/// age and hop count.
const MAX_PUSH_BYTES: usize = UserEvent::MAX_SIZE + 7;
/// Maximum number of stored events that are examined for a push.
const MAX_PUSH_CANDIDATES: usize = 64;
/// A mismatch that lasts this long starts a repair session even if new events keep arriving. The
/// time is measured from the first mismatch after the last outbound session.
const MISMATCH_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout while events are being lost under load. A peer may lack the same events, and a
/// session may stall on the same packet loss, so several must fit in the two seconds for which an
/// event is stored at the highest rate.
const LOSSY_MISMATCH_TIMEOUT: Duration = Duration::from_millis(250);

impl Events {
    pub(crate) fn on_digest(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        digest: u32,
        has_starting_point: bool,
    ) {
        self.legacy.on_current_digest(peer, cx.now);
        self.on_heard(cx, has_starting_point);
        let matches = digest == self.store.digest_for(self.me);
        if matches && has_starting_point {
            self.start_from(cx, Vec::new());
        }
        self.on_comparison(cx, peer, matches, has_starting_point);
    }

    /// Handles the comparison with a peer's digest. A mismatch is expected while events are in
    /// flight. If it persists, one side is missing an event.
    pub(crate) fn on_comparison(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        matches: bool,
        has_starting_point: bool,
    ) {
        self.confirmation.on_digest(peer);
        let quiet = self.last_new_event.is_none_or(|at| cx.now.since(at) >= self.config.quiet);
        if matches || mutant("digest compares equal always") {
            self.progress.stalls.close(peer);
            self.recheck_difference(cx);
            self.mismatches = 0;
            // Two nodes that lack the same event also have equal digests. So a match resolves a
            // mismatch only during a quiet period, and only if it comes from the peer whose digest
            // differed.
            if quiet && self.mismatch_peer.is_none_or(|other| other == peer) {
                self.mismatch_since = None;
                self.mismatch_peer = None;
            }
            self.matched_since_session = true;
            self.confirm(cx, u64::MAX);
            self.on_caught_up(cx, Some(peer));
            if self.neighbour_check.confirm(cx.peers, self.me, peer) {
                cx.cancel(Timer::Check);
                self.update_infective(cx);
            }
            return self.mark_joined(cx);
        }
        self.counters.differing += 1;
        self.note_mismatch(cx.now, peer);
        self.recheck_difference(cx);
        self.mismatch_since.get_or_insert(cx.now);
        let persists =
            self.mismatch_persists(cx.now) || (has_starting_point && !self.has_starting_point());
        if !quiet && !persists {
            return;
        }
        if quiet {
            self.mismatch_peer.get_or_insert(peer);
        }
        self.mismatches = self.mismatches.saturating_add(1);
        // Under load, the newest events are still in flight, and a push would only duplicate them.
        if self.mismatches <= MAX_PUSHES
            && !self.batch.is_under_load(cx.now)
            && !self.is_receiving_backlog()
        {
            self.push_recent(cx, peer);
        }
        if (self.mismatches > 1 || persists || !self.joined)
            && self.start_session(cx, peer).is_some()
        {
            self.progress.on_session(cx.now, peer);
        }
    }

    /// Returns whether the current mismatch has lasted too long to be caused by events in flight.
    pub(crate) fn mismatch_persists(&self, now: Time) -> bool {
        let timeout =
            if self.batch.is_lossy(now) { LOSSY_MISMATCH_TIMEOUT } else { MISMATCH_TIMEOUT };
        self.mismatch_since.is_some_and(|since| now.since(since) >= timeout)
    }

    /// Pushes the newest events to a peer whose digest differs. This usually repairs the gap with a
    /// single datagram.
    fn push_recent(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let mut budget = MAX_PUSH_BYTES;
        let now = cx.now;
        let max_age = self.max_gossip_age();
        let candidates = self
            .store
            .entries()
            .rev()
            .take(MAX_PUSH_CANDIDATES)
            .filter(|stored| stored.age(now) < max_age);
        for stored in candidates.filter(|stored| now.since(stored.received_at) < MAX_PUSH_AGE) {
            let message = stored.message(now);
            let Some(left) = budget.checked_sub(message.size()) else { return };
            budget = left;
            self.counters.pushed += 1;
            cx.send(peer, message);
        }
    }

    /// Sends a check to each ring neighbour that has not confirmed the latest events.
    pub(crate) fn check_neighbours(&mut self, cx: &mut Context<'_, Self>) {
        let (unconfirmed, repeat) = self.neighbour_check.next_round(cx.peers, self.me);
        for peer in unconfirmed.into_iter().flatten() {
            self.counters.checked += 1;
            cx.send(peer, Message::DigestRequest);
        }
        if repeat {
            cx.set(Timer::Check, self.config.quiet);
        } else {
            self.update_infective(cx);
        }
    }
}
