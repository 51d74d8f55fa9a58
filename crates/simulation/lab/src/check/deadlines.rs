//! The deadlines for membership changes in the fault-free phase: M3.

use bruit_proto::PeerId;
use bruit_swim::Swim as View;
use std::time::Duration;

/// The deadline for a crash: one or two periods to detect it, plus the longest suspicion, 6 x 1.5 s
/// x log10 41 = 14.5 s.
const CRASH_DEADLINE: Duration = Duration::from_secs(20);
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

/// The changes that have not reached every node yet, with the time of each.
#[derive(Debug, Default)]
pub(super) struct PendingChanges(Vec<(Duration, ExpectedChange)>);

impl PendingChanges {
    pub(super) fn add(&mut self, now: Duration, change: ExpectedChange) {
        self.0.push((now, change));
    }

    /// Drops the pending changes of a member, which are obsolete once its process ends or restarts.
    pub(super) fn forget(&mut self, id: PeerId) {
        self.0.retain(|(_, change)| {
            !matches!(change, ExpectedChange::Crash(x) | ExpectedChange::Change(x, _) if *x == id)
        });
    }

    /// Drops the changes that have reached all `views`. The error names a node at which a change is
    /// overdue.
    pub(super) fn check<'a>(
        &mut self,
        now: Duration,
        views: impl Iterator<Item = (u32, &'a View)> + Clone,
    ) -> Result<(), (u32, String)> {
        let mut overdue = None;
        self.0.retain(|(at, change)| {
            let lagging = views.clone().find(|v| !change.is_reflected_in(v.1));
            if let Some((node, _)) = lagging
                && *at + change.deadline() <= now
            {
                overdue = Some((
                    node,
                    format!("{change:?} at {at:?} was not received within {:?}", change.deadline()),
                ));
            }
            lagging.is_some()
        });
        overdue.map_or(Ok(()), Err)
    }
}
