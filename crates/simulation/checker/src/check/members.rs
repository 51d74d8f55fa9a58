//! The invariants of membership views: M1, M2, M5, M6 and L1.

use super::excuses::{Excuse, Excuses};
use super::violation::Invariant;
use bruit_proto::PeerId;
use bruit_swim::{Member, Status, Swim};
use std::collections::BTreeMap;
use std::time::Duration;

/// The last state of a member that was seen in the view of one observer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ObservedMember {
    incarnation: u64,
    status: Status,
    session: u64,
    /// The virtual time at which the member was first seen as dead or left.
    gone_since: Option<Duration>,
    /// The number of the last check at which the member was in the table.
    last_check: u32,
}

impl ObservedMember {
    fn matches(&self, member: &Member) -> bool {
        (self.incarnation, self.status, self.session)
            == (member.incarnation, member.status, member.record.session())
    }
}

/// The history of the membership view of one process.
#[derive(Debug, Default)]
pub(super) struct View {
    generation: u32,
    checks: u32,
    observed: BTreeMap<PeerId, ObservedMember>,
    /// The member table at the last check, used to skip the check in the common case that nothing
    /// has changed.
    table: Vec<(PeerId, u64, Status, u64)>,
    digest: u32,
    /// The time at which the digest last changed.
    since: Duration,
}

/// The state of each member according to its own process, which is the ground truth for the views
/// of other nodes.
#[derive(Debug, Default)]
pub(super) struct SelfReports {
    /// The highest incarnation that each member has issued.
    issued: BTreeMap<PeerId, u64>,
    /// For each session, the last time that its process was running and had not left.
    session_last_live: BTreeMap<u64, Duration>,
    /// For each node id, the last time that any process with that id was running and had not left.
    id_last_live: BTreeMap<PeerId, Duration>,
    /// The longest delay with which a slow host processes a message: the time to drain its full
    /// queue.
    max_delay: Duration,
    pub(super) excuses: Excuses,
}

/// The allowance for packets and streams in flight, and for the interval between checks.
const SLACK: Duration = Duration::from_secs(5);

type CheckResult = Result<(), (Invariant, String)>;

impl SelfReports {
    /// Records that a slow host may process messages with this delay.
    pub(super) fn record_delay(&mut self, delay: Duration) {
        self.max_delay = self.max_delay.max(delay);
    }

    /// Records the own member entry of each running process.
    pub(super) fn record<'a>(
        &mut self,
        now: Duration,
        self_reports: impl Iterator<Item = &'a Member>,
    ) {
        for me in self_reports {
            if me.is_live() {
                self.session_last_live.insert(me.record.session(), now);
                self.id_last_live.insert(me.id(), now);
            }
            let issued = self.issued.entry(me.id()).or_default();
            *issued = (*issued).max(me.incarnation);
        }
    }

    fn issued(&self, id: PeerId) -> u64 {
        self.issued.get(&id).copied().unwrap_or(0)
    }
}

impl View {
    /// Returns the time since which the membership view of this process has been unchanged.
    pub(super) fn steady_since(&self) -> Duration {
        self.since
    }

    /// Checks the current view of an observer against its previous view and against the ground
    /// truth.
    pub(super) fn check(
        &mut self,
        now: Duration,
        generation: u32,
        swim: &Swim,
        self_reports: &SelfReports,
        tombstone: Duration,
    ) -> CheckResult {
        if self.generation != generation {
            *self = View { generation, ..View::default() };
        }
        if std::mem::replace(&mut self.digest, swim.digest()) != self.digest {
            self.since = now;
        }
        let key = |m: &Member| (m.id(), m.incarnation, m.status, m.record.session());
        let is_settled = |m: &Member| m.status != Status::Suspect && !m.is_restored();
        if swim.members().all(is_settled) && swim.members().map(key).eq(self.table.iter().copied())
        {
            return Ok(());
        }
        self.table = swim.members().map(key).collect();
        self.checks += 1;
        // Skip members that were restored from disk and are not confirmed yet.
        for member in swim.members().filter(|m| !m.is_restored()) {
            if member.status == Status::Suspect {
                check_independent(member.id(), swim.diagnostics().accusers(member.id()))?;
            }
            self.check_member(now, member, self_reports, tombstone)?;
        }
        // Members whose tombstone has expired stay in `observed`, so that a resurrection with the
        // old state is detected.
        let too_soon = |observed: &ObservedMember| {
            observed.gone_since.is_none_or(|gone| now < gone + tombstone - tombstone / 10)
        };
        match self
            .observed
            .iter()
            .find(|(_, observed)| observed.last_check < self.checks && too_soon(observed))
        {
            None => Ok(()),
            Some((id, observed)) if observed.status.is_live() => {
                Err((Invariant::M2, format!("live member {id:?} disappeared; it was {observed:?}")))
            }
            Some((id, observed)) => Err((
                Invariant::M6,
                format!("the tombstone of {id:?} was removed early; it was {observed:?}"),
            )),
        }
    }

    fn check_member(
        &mut self,
        at: Duration,
        member: &Member,
        self_reports: &SelfReports,
        tombstone: Duration,
    ) -> CheckResult {
        let id = member.id();
        let mut gone_before = None;
        if let Some(observed) = self.observed.get_mut(&id) {
            // The entry is unchanged since the last check, in which it passed the tests below.
            if observed.matches(member) && observed.last_check + 1 == self.checks {
                observed.last_check = self.checks;
                return Ok(());
            }
            gone_before = observed.gone_since;
        }
        let now = ObservedMember {
            incarnation: member.incarnation,
            status: member.status,
            session: member.record.session(),
            gone_since: (!member.is_live()).then(|| gone_before.unwrap_or(at)),
            last_check: self.checks,
        };
        if now.incarnation > self_reports.issued(id) {
            return Err((
                Invariant::M1,
                format!(
                    "{id:?} is listed as {now:?}, but its highest incarnation is {}",
                    self_reports.issued(id)
                ),
            ));
        }
        let Some(before) = self.observed.insert(id, now) else { return Ok(()) };
        // A process that was unreachable until all tombstones for it had expired cannot learn that
        // it was declared dead. It may reappear, and so may an update about it that is younger than
        // half the tombstone retention, but no older update. If the name is in use again, packets
        // of the new process also revive the old entry, until the new process announces a higher
        // incarnation. A slow host processes updates late, so its queueing delay is added to the
        // allowed age.
        let expired = before.gone_since.is_some_and(|gone| at + SLACK >= gone + tombstone);
        let forgotten = expired || before.last_check + 1 < self.checks;
        let name_reused =
            self_reports.id_last_live.get(&id).is_some_and(|live| at <= *live + SLACK);
        let is_recent = name_reused
            || self_reports
                .session_last_live
                .get(&now.session)
                .is_some_and(|live| at <= *live + tombstone / 2 + SLACK + self_reports.max_delay);
        // The precedence rule is restated here on purpose. Calling the one in `swim` would hide any
        // bug in it.
        let regressed = (now.incarnation, now.status) < (before.incarnation, before.status);
        match (regressed && before.session == now.session, before.status.is_live()) {
            (false, _) => Ok(()),
            _ if self_reports.excuses.grant(Excuse::ExpiredTombstone, forgotten && is_recent) => {
                Ok(())
            }
            (true, true) => {
                Err((Invariant::M2, format!("{id:?} regressed from {before:?} to {now:?}")))
            }
            (true, false) => {
                Err((Invariant::M6, format!("{id:?} was resurrected from {before:?} to {now:?}")))
            }
        }
    }
}

/// Checks that the accusers are independent, since only those may shorten a suspicion (L1;
/// Lifeguard section IV-B).
fn check_independent(accused: PeerId, accusers: &[PeerId]) -> CheckResult {
    let twice = accusers.iter().enumerate().any(|(i, a)| accusers[..i].contains(a));
    if twice || accusers.contains(&accused) {
        return Err((Invariant::L1, format!("{accused:?} is accused by {accusers:?}")));
    }
    Ok(())
}

/// The membership that every view must converge to.
pub(super) struct ExpectedMembership {
    /// The incarnation and record digest of each live member, according to its own process.
    pub(super) live: BTreeMap<PeerId, (u64, u64)>,
    /// The members that left in the fault-free phase, when every node could receive the leave.
    pub(super) left: Vec<PeerId>,
}

impl ExpectedMembership {
    /// Checks that the view of `swim` matches. The error describes the first difference.
    pub(super) fn check_view(&self, swim: &Swim) -> Result<(), String> {
        for member in swim.members() {
            let id = member.id();
            let status = member.status;
            match self.live.get(&id) {
                Some(_) if status != Status::Alive => {
                    return Err(format!("{id:?} is alive but listed as {status:?}"));
                }
                Some(truth) if *truth != (member.incarnation, member.record.digest()) => {
                    return Err(format!(
                        "{id:?} has incarnation {} but is listed with {} {:?}",
                        truth.0, member.incarnation, member.record
                    ));
                }
                None if member.is_live() => {
                    return Err(format!("{id:?} is gone but listed as {status:?}"));
                }
                None if self.left.contains(&id)
                    && status != Status::Left
                    && !member.is_restored() =>
                {
                    return Err(format!("{id:?} left but is listed as {status:?}"));
                }
                _ => {}
            }
        }
        match self.live.keys().find(|id| swim.member(**id).is_none()) {
            Some(id) => Err(format!("{id:?} is alive but missing from the view")),
            None => Ok(()),
        }
    }
}
