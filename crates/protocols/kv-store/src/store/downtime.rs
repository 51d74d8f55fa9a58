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
//!   [audit](crate::expiry) takes their deadlines from the peer that is ahead, and deducts the time
//!   locally from those for which it gets no answer.
//!
//! Once a replica has caught up while no member was missing, nobody can have collected a tombstone
//! that it needed. From then on a greater age affects none of its values, unless it has been
//! [frozen](crate::absence).

use super::Store;
use crate::SyncState;
use crate::replicas::{Replicas, WITNESSES};
use bruit_proto::{Duration, Time};

/// Downtime and differences in age up to this many milliseconds are ignored. Both together fit in a
/// tombstone's grace period.
pub(crate) const DOWNTIME_TOLERANCE_MS: u64 = 240_000;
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

impl Store {
    /// Handles the downtime that the wall clock has measured at the start.
    pub(super) fn on_downtime(&mut self, downtime: u64) {
        if downtime > DOWNTIME_TOLERANCE_MS {
            self.table.postpone_collection(downtime);
            let unreported = self.saver.unreported_downtime().saturating_add(downtime);
            self.saver.set_unreported_downtime(unreported);
        }
        let now = self.table.now;
        self.table.distrust_deadlines(now);
    }

    /// Returns `true` if a peer has reported an age that is far greater than the local one.
    pub(crate) fn has_missed_time(&self, now: Time, theirs: u64) -> bool {
        theirs.saturating_sub(self.database_age(now)) > DOWNTIME_TOLERANCE_MS
    }

    /// Compares the age of the database with the one that a replica has reported. Returns the
    /// milliseconds that this replica has missed, if any.
    pub(crate) fn compare_age(&mut self, now: Time, theirs: u64) -> Option<u64> {
        let mine = self.database_age(now);
        let unreported = self.saver.unreported_downtime().min(mine.saturating_sub(theirs));
        self.saver.set_unreported_downtime(unreported);
        self.has_missed_time(now, theirs).then(|| theirs - mine)
    }

    /// Adopts a greater age, and puts the inherited values in doubt.
    pub(crate) fn add_missed_time(&mut self, missed: u64) {
        self.downtime.missed += missed;
        self.downtime.deducted_at = None;
        self.table.inherited.doubt(missed);
    }

    /// Stores the missed time, reports the downtime and ends the inheritance of values, as each
    /// becomes due. `is_verified` says whether the deadlines are. Returns `true` if the age in
    /// handshakes has changed.
    pub(crate) fn advance_downtime(
        &mut self,
        now: Time,
        replicas: &Replicas,
        is_verified: bool,
    ) -> bool {
        let is_sole_replica = self.state() == SyncState::Synced && !replicas.has_peers();
        if is_verified || is_sole_replica {
            self.table.confirm_expiries();
        }
        if !is_verified {
            return false;
        }
        self.store_missed_time();
        if self.state() != SyncState::Synced || replicas.readable().next().is_none() {
            return false;
        }
        let caught_up_at = *self.downtime.caught_up_at.get_or_insert(now);
        let reports =
            self.saver.unreported_downtime() > 0 && now.since(caught_up_at) >= REPORT_DELAY;
        if reports {
            self.saver.set_unreported_downtime(0);
        }
        if !is_member_missing(replicas) {
            self.table.inherited.trust();
        }
        reports
    }

    /// Makes the database older by the missed time, unless it would then predate node time, which
    /// can happen on a machine whose clock started in 1970.
    fn store_missed_time(&mut self) {
        if self.downtime.missed == 0 {
            return;
        }
        // The deadlines reach the disk before the age, so that a crash cannot lose the deduction.
        let position = *self.downtime.deducted_at.get_or_insert(self.table.unsaved.last());
        if position <= self.saver.persisted()
            && let Some(created_at) = self.created_at.checked_sub(self.downtime.missed)
        {
            self.created_at = created_at;
            self.downtime.missed = 0;
            self.saver.save_metadata();
        }
    }
}

fn is_member_missing(replicas: &Replicas) -> bool {
    let outlook = replicas.outlook();
    let has_witnesses = replicas.all_replied() || replicas.readable().nth(WITNESSES - 1).is_some();
    !has_witnesses
        || outlook.joining
        || outlook.unreached_seeds
        || outlook.unknown_members
        || outlook.failed_members
}
