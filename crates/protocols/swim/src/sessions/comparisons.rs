//! Decides when to sync. Every ping and ack carries a digest of the sender's live members.
//!
//! A mismatch on two consecutive pings or acks starts a delta sync. After a join a node is
//! *settling*: it syncs on any mismatch, and pings random members until several in a row match.

use crate::pings::{Pings, Purpose};
use crate::view::View;
use crate::{Config, Cx, Message, Timer};
use bruit_data_structures::Backoff;
use bruit_proto::{Duration, Origin, PeerId, Time};

/// Digests are expected to differ for this long after a local change.
const CHANGE_GRACE_PERIOD: Duration = Duration::from_millis(400);
/// A digest mismatch that lasts this long starts a delta sync even while the view keeps changing.
const MAX_MISMATCH_AGE: Duration = Duration::from_secs(3);

/// The number of consecutive random members whose digest must match before a joiner considers its
/// view complete.
const REQUIRED_MATCHES: u32 = 4;
/// The maximum duration of settling.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) struct Comparisons {
    /// The number of consecutive pings and acks whose digest differs, and the time of the first.
    mismatches: u32,
    mismatched_since: Time,
    /// While the node is settling, when that ends at the latest.
    settling: Option<Time>,
    /// The number of consecutive matching digests while settling.
    matches: u32,
    /// When the next push/pull is due, in the memberlist dialect.
    push_pull_at: Option<Time>,
}

bruit_data_structures::idle!(Comparisons {
    mismatches: 0,
    mismatched_since: Time::ZERO,
    settling: None,
    matches: 0,
    push_pull_at: None,
});

impl Comparisons {
    /// Returns the sender of a ping or an ack if its digest is to be compared. An unknown sender is
    /// asked for its record instead, and one that is dead or has left is sent its tombstone.
    pub(crate) fn screen(&self, cx: Cx, view: &View, from: Origin) -> Option<PeerId> {
        let peer = from.peer?;
        let reply = match view.members().status(peer) {
            // A new node receives pings from many unknown peers. Delta syncs will fetch their
            // records.
            None if !self.is_settling() => Message::RecordRequest,
            Some(status) if view.config().replies_with_tombstone(status) => {
                Message::Update(view.members().tombstone(view.members().get(peer)?))
            }
            _ => return (view.config().is_native() && !view.is_leaving()).then_some(peer),
        };
        cx.reply(from.path, reply);
        None
    }

    pub(crate) fn on_match(&mut self) {
        self.mismatches = 0;
    }

    /// Counts a digest of `peer` that differs. Returns whether to sync with it.
    pub(super) fn on_mismatch(&mut self, view: &View, peer: PeerId, now: Time) -> bool {
        if self.mismatches == 0 {
            self.mismatched_since = now;
        }
        self.mismatches += 1;
        let has_changed = now.since(view.broadcasts().last_change()) <= CHANGE_GRACE_PERIOD
            || view.has_unpublished();
        let is_changing = has_changed && now.since(self.mismatched_since) <= MAX_MISMATCH_AGE;
        let is_persistent = self.mismatches >= 2 && !is_changing;
        let needs_sync =
            (is_persistent || self.is_settling()) && view.members().status(peer).is_some();
        if needs_sync {
            self.mismatches = 0;
            self.matches = 0;
        }
        needs_sync
    }

    pub(super) fn is_settling(&self) -> bool {
        self.settling.is_some()
    }

    pub(super) fn begin_settling(&mut self, cx: Cx, view: &View) {
        self.settling = Some(cx.now + SETTLE_TIMEOUT);
        self.matches = 0;
        self.schedule_settling(cx, view);
    }

    pub(super) fn schedule_settling(&mut self, cx: Cx, view: &View) {
        if self.is_settling() {
            // Start at a quarter of the gossip interval and double with each match. Jitter spreads
            // out simultaneous joiners.
            let first = view.timing().paced(view.config().gossip_every) / 4;
            let base_delay = Backoff::with_doublings(first, REQUIRED_MATCHES).delay(self.matches);
            let wait = cx.rng.between(base_delay, base_delay * 3);
            cx.set(Timer::Settle, wait);
        }
    }

    /// Pings a random member to compare digests.
    pub(super) fn settle(&mut self, cx: Cx, view: &View, pings: &mut Pings) {
        if self.settling.is_none_or(|until| cx.now >= until) {
            self.settling = None;
            return;
        }
        // One ping at a time, so that many joiners do not fill a slow link. Its ack also gives a
        // joiner its first round trip.
        let waited = pings.find(Purpose::Settle).and_then(|seq| pings.waited(seq, cx.now));
        if waited.is_none_or(|waited| waited >= view.timing().probe_timeout())
            && let Some(peer) = view.members().pick_live(cx.rng, 1, |_| false).pop()
        {
            let seq = pings.replace(Purpose::Settle);
            pings.time(peer, seq, cx.now);
            cx.send(peer, view.ping_message(seq));
        }
        self.schedule_settling(cx, view);
    }

    /// Counts an ack to that ping whose digest matches, and ends settling after enough of them.
    pub(crate) fn on_settling_match(&mut self, cx: Cx) {
        self.matches = self.matches.saturating_add(1);
        if self.matches >= REQUIRED_MATCHES && self.settling.take().is_some() {
            cx.cancel(Timer::Settle);
        }
    }

    /// Returns the member for memberlist's push/pull, if that is due.
    pub(super) fn next_push_pull(&mut self, cx: Cx, view: &View) -> Option<PeerId> {
        if self.push_pull_at.is_none() {
            let every = Config::push_pull_every(view.members().count());
            self.push_pull_at = Some(cx.now + cx.rng.between(every / 2, every * 3 / 2));
        }
        self.push_pull_at.take_if(|at| cx.now >= *at)?;
        view.members().pick_live(cx.rng, 1, |_| false).pop()
    }
}
