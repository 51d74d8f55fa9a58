//! The deadlines for membership changes in the fault-free phase: M3.

use super::excuses::{Excuse, Excuses};
use super::timing::{Overdue, Wait};
use bruit_proto::PeerId;
use bruit_swim::{LONGEST_LAN_FLOOR, Swim as View};
use std::time::Duration;

/// The deadline for a crash: four periods until a probe fails and the verdict has spread, plus the
/// longest suspicion. Lifeguard's is shorter in the largest case: 6 x 0.8 s x log10 41 = 7.7 s.
const CRASH_DEADLINE: Duration = LONGEST_LAN_FLOOR.saturating_add(Duration::from_secs(4));
/// The deadline for a change that a member makes to its own record.
const CHANGE_DEADLINE: Duration = Duration::from_secs(2);

/// A membership change that must reach every node.
#[derive(Clone, Debug)]
pub(super) enum ExpectedChange {
    /// The process of this member has ended.
    Crash(PeerId),
    /// This member has changed its record and now has this incarnation.
    Change(PeerId, u64),
}

impl ExpectedChange {
    fn deadline(&self) -> Duration {
        match self {
            ExpectedChange::Crash(_) => CRASH_DEADLINE,
            ExpectedChange::Change(..) => CHANGE_DEADLINE,
        }
    }

    fn is_reflected_in(&self, view: &View) -> bool {
        match self {
            ExpectedChange::Crash(id) => view.member(*id).is_none_or(|m| !m.is_live()),
            ExpectedChange::Change(id, incarnation) => {
                view.member(*id).is_some_and(|m| m.incarnation >= *incarnation)
            }
        }
    }
}

#[derive(Debug)]
struct PendingChange {
    at: Duration,
    change: ExpectedChange,
    /// The factor by which an overload extends the deadline.
    slowdown: f64,
}

/// The changes that have not reached every node yet.
#[derive(Debug, Default)]
pub(super) struct PendingChanges(Vec<PendingChange>);

impl PendingChanges {
    pub(super) fn add(&mut self, now: Duration, change: ExpectedChange) {
        self.add_slowed(now, change, 1.0);
    }

    /// Adds a change that may take `slowdown` times as long as usual.
    pub(super) fn add_slowed(&mut self, now: Duration, change: ExpectedChange, slowdown: f64) {
        self.0.push(PendingChange { at: now, change, slowdown });
    }

    /// Drops the pending changes of a member, which are obsolete once its process ends or restarts.
    pub(super) fn forget(&mut self, id: PeerId) {
        self.0.retain(|PendingChange { change, .. }| {
            !matches!(change, ExpectedChange::Crash(x) | ExpectedChange::Change(x, _) if *x == id)
        });
    }

    /// Drops the changes that have reached all `views`, and returns those that are overdue.
    pub(super) fn check<'a>(
        &mut self,
        now: Duration,
        views: impl Iterator<Item = (u32, &'a View)> + Clone,
        excuses: &Excuses,
    ) -> Vec<Overdue> {
        let mut overdue = Vec::new();
        self.0.retain(|PendingChange { at, change, slowdown }| {
            let lagging = views.clone().find(|v| !change.is_reflected_in(v.1));
            let bound = change.deadline().mul_f64(*slowdown);
            if let Some((node, _)) = lagging
                && *at + change.deadline() <= now
                && !excuses.grant(Excuse::Slowdown, now < *at + bound)
            {
                let message = format!("{change:?} at {at:?} was not received");
                overdue.push(Overdue { node, message, wait: Wait { since: *at, bound } });
            }
            lagging.is_some()
        });
        overdue
    }
}
