//! Keeps a node that has underestimated its downtime from resurrecting keys with a TTL.
//!
//! The tombstone of such a key is collected once the values that it covers have expired, so a
//! returning node must have aged those values by at least as much. Its wall clock may not have. The
//! replicas therefore share a clock: the age of the database, which the handshake carries and which
//! precedes any exchange of data.
//!
//! * **A replica collects a tombstone only by time that its handshakes report.** It reports its
//!   running time at once. Its own downtime may come from a fast clock, so that does not count
//!   towards collection, and is reported only after the replica has caught up and holds its peers'
//!   values.
//! * **A replica adopts a greater age.** The difference is time that it has missed, and its
//!   inherited values are then *in doubt*. Peers receive them with that time deducted. An
//!   [audit](super::expiry) takes their deadlines from the peer that is ahead, and deducts the time
//!   locally from those for which it gets no answer.
//!
//! Once a replica has caught up while no member was missing, nobody can have collected a tombstone
//! that it needed. From then on a greater age affects none of its values, unless it has been
//! [frozen](super::absence).

use super::{Cx, Kv};
use crate::replicas::WITNESSES;
use crate::sync::SyncState;
use bruit_proto::{Duration, PeerId, Time};

/// Downtime and differences in age up to this many milliseconds are ignored. Both together fit in a
/// tombstone's grace period.
const TOLERANCE_MS: u64 = 240_000;
/// How long after catching up a replica reports its downtime, so that replicas that restarted with
/// it can catch up too.
const REPORT_DELAY: Duration = Duration::from_secs(30);

/// The corrections to the age of the database, in milliseconds.
#[derive(Debug, Default)]
pub(super) struct Downtime {
    /// When the replica first caught up with a peer.
    caught_up_at: Option<Time>,
    /// The missed time that the stored age does not include yet.
    missed: u64,
    /// The log position at which the deadlines account for the missed time; `None` while values are
    /// in doubt.
    deducted_at: Option<u64>,
}

impl Downtime {
    pub(super) fn missed(&self) -> u64 {
        self.missed
    }
}

impl Kv {
    /// Handles the downtime that the wall clock has measured at the start.
    pub(super) fn on_downtime(&mut self, downtime: u64) {
        if downtime > TOLERANCE_MS {
            self.table_mut().postpone_collection(downtime);
            let unreported = self.saver.unreported_downtime().saturating_add(downtime);
            self.saver.set_unreported_downtime(unreported);
        }
        let now = self.table().now;
        self.table_mut().distrust_deadlines(now);
    }

    /// Handles a pause, before any value expires by it. A long one is probably a suspend. The
    /// hardware clock has measured that, like the downtime before a start, so the peers' deadlines
    /// take precedence.
    pub(super) fn distrust_long_pause(&mut self, now: Time, lost: Duration) {
        if lost <= Duration::from_millis(TOLERANCE_MS) {
            return;
        }
        let table = self.table();
        let elapsed = self.millis(now).saturating_sub(table.now);
        let unverified: Vec<_> = table.expiring().collect();
        let has_expired = unverified.first().is_some_and(|hash| table.remaining(*hash) <= elapsed);
        self.expiry.verify_again(unverified, has_expired);
        let now = self.millis(now);
        self.table_mut().distrust_deadlines(now);
    }

    /// Returns `true` if a peer has reported an age that is far greater than the local one.
    pub(super) fn has_missed_time(&self, now: Time, theirs: u64) -> bool {
        theirs.saturating_sub(self.database_age(now)) > TOLERANCE_MS
    }

    /// Compares the age of the database with the one that a replica has reported.
    pub(super) fn compare_age(&mut self, cx: Cx<'_, '_>, peer: PeerId, theirs: u64) {
        let mine = self.database_age(cx.now);
        let unreported = self.saver.unreported_downtime().min(mine.saturating_sub(theirs));
        self.saver.set_unreported_downtime(unreported);
        if !self.has_missed_time(cx.now, theirs) {
            return self.absences.on_same_age(cx.now);
        }
        let missed = theirs - mine;
        self.detect_freeze(cx, peer, Duration::from_millis(missed));
        self.downtime.missed += missed;
        self.downtime.deducted_at = None;
        self.table_mut().inherited.doubt(missed);
        self.expiry.on_doubt(peer, self.repair.ledger().inherited.in_doubt().collect());
        // Contacts that have missed the same time must learn of it before they answer the audit.
        self.discovery.announce();
        self.announce(cx);
    }

    /// Stores the missed time, reports the downtime and ends the inheritance of values, as each
    /// becomes due.
    pub(super) fn advance_downtime(&mut self, now: Time) {
        let is_sole_replica = self.state() == SyncState::Synced && !self.replicas.has_peers();
        if self.expiry.is_verified() || is_sole_replica {
            self.table_mut().confirm_expiries();
        }
        if !self.expiry.is_verified() {
            return;
        }
        if self.downtime.missed > 0 {
            // The deadlines reach the disk before the age, so that a crash cannot lose the
            // deduction.
            let position =
                *self.downtime.deducted_at.get_or_insert(self.repair.ledger().unsaved.last());
            if position <= self.saver.persisted() && self.discovery.backdate(self.downtime.missed) {
                self.downtime.missed = 0;
                self.saver.save_metadata();
            }
        }
        if self.state() != SyncState::Synced || self.replicas.readable().next().is_none() {
            return;
        }
        let caught_up_at = *self.downtime.caught_up_at.get_or_insert(now);
        if self.saver.unreported_downtime() > 0 && now.since(caught_up_at) >= REPORT_DELAY {
            self.saver.set_unreported_downtime(0);
            self.discovery.announce();
        }
        if !self.is_member_missing() {
            self.table_mut().inherited.trust();
        }
    }

    fn is_member_missing(&self) -> bool {
        let outlook = self.replicas.outlook();
        let has_witnesses =
            self.replicas.all_replied() || self.replicas.readable().nth(WITNESSES - 1).is_some();
        !has_witnesses
            || outlook.joining
            || outlook.unreached_seeds
            || outlook.unknown_members
            || outlook.failed_members
    }
}
