//! Decides which events a member must deliver (D3), or else count as missed (D5).

use super::{EventLog, Process, SentEvent};
use crate::check::excuses::Excuse;
use crate::check::timing::{Overdue, Wait};
use bruit_events::EventId;
use std::time::Duration;

/// The delivery deadline for an event sent in the fault-free phase. A push takes 50 ms, and the
/// next digests reveal any gap.
pub(in crate::check) const DELIVERY_DEADLINE: Duration = Duration::from_secs(5);

/// The membership of the processes that share one disk. Positions are numbers of events, because
/// several actions can have the same time.
#[derive(Debug, Default)]
pub(super) struct Membership {
    /// The first event that was sent after the node was listed.
    first_owed: Option<u32>,
    /// The same for an earlier process whose join may not have reached the disk, with the reason.
    forfeited: Option<(u32, Excuse)>,
    /// When the node first reported that it has joined.
    joined_at: Option<Duration>,
}

impl SentEvent {
    fn is_delivered_on(&self, host: u32) -> bool {
        self.delivered_by.range((host, 0)..=(host, u32::MAX)).next().is_some()
    }

    /// Returns whether one of `members` has had the event, or must have restored it from its disk.
    fn has_holder(&self, members: &[Process]) -> bool {
        members.iter().any(|member| {
            *member == self.origin
                || self.held_by.contains_key(member)
                || (self.is_on_disk && member.0 == self.origin.0)
        })
    }

    /// Returns whether one of `members` knows of the event, even if none has its payload.
    fn has_witness(&self, members: &[Process]) -> bool {
        self.has_holder(members) || members.iter().any(|m| self.recorded_by.contains(&m.0))
    }
}

impl EventLog {
    pub(in crate::check) fn is_listed(&self, host: u32) -> bool {
        self.memberships.get(&host).is_some_and(|it| it.first_owed.is_some())
    }

    /// Records that a host is owed all further events.
    pub(in crate::check) fn record_listed(&mut self, host: u32) {
        self.memberships.entry(host).or_default().first_owed.get_or_insert(self.sent.len() as u32);
    }

    pub(in crate::check) fn joined_at(&self, host: u32) -> Option<Duration> {
        self.memberships.get(&host)?.joined_at
    }

    pub(in crate::check) fn record_joined(&mut self, host: u32, at: Duration) {
        self.memberships.entry(host).or_default().joined_at.get_or_insert(at);
    }

    /// Records that the next process of a host may join anew.
    pub(in crate::check) fn forfeit_join(&mut self, host: u32, excuse: Excuse) {
        let membership = self.memberships.entry(host).or_default();
        let forfeited = membership.forfeited.or(membership.first_owed.map(|first| (first, excuse)));
        *membership = Membership { forfeited, ..Membership::default() };
        self.sent.values_mut().for_each(|sent| _ = sent.recorded_by.remove(&host));
    }

    /// Records that an accepted event is on the disk of its sender.
    pub(in crate::check) fn record_stored(&mut self, id: EventId) {
        self.sent.entry(id).and_modify(|sent| sent.is_on_disk = true);
    }

    /// Records that the disk of a host has the record of a delivery.
    pub(in crate::check) fn record_synced(&mut self, host: u32, id: EventId) {
        self.sent.entry(id).and_modify(|sent| _ = sent.recorded_by.insert(host));
    }

    pub(in crate::check) fn record_lost_disk(&mut self, host: u32) {
        self.memberships.remove(&host);
        for sent in self.sent.values_mut() {
            sent.is_on_disk &= sent.origin.0 != host;
            sent.recorded_by.remove(&host);
        }
    }

    /// Returns whether a member has not delivered an event that it is owed.
    fn lacks(&self, member: Process, sent: &SentEvent) -> bool {
        if sent.is_delivered_on(member.0) {
            return false;
        }
        let Some(membership) = self.memberships.get(&member.0) else { return false };
        if membership.first_owed.is_some_and(|first| first <= sent.number) {
            return true;
        }
        if let Some((first, excuse)) = membership.forfeited {
            self.excuses.grant(excuse, first <= sent.number);
        }
        false
    }

    /// Returns a member that must deliver an event but has not.
    fn missing(&self, sent: &SentEvent, members: &[Process]) -> Option<Process> {
        let lacks = |member: &Process| match *member == sent.origin {
            true => !sent.delivered_by.contains(member),
            false => self.lacks(*member, sent),
        };
        members.iter().copied().find(lacks).filter(|_| {
            !self.excuses.grant(Excuse::NoHolder, !sent.has_holder(members))
                && !self.excuses.grant(Excuse::Evicted, self.is_evictable(sent, Duration::MAX))
        })
    }

    /// Returns the oldest overdue delivery among the events sent since `since` (D3).
    pub(in crate::check) fn check_deadlines(
        &mut self,
        now: Duration,
        since: Duration,
        members: &[Process],
    ) -> Option<Overdue> {
        let due = since.max(self.checked_until)..now.saturating_sub(DELIVERY_DEADLINE);
        self.checked_until = due.end;
        let (id, sent, (node, _)) = self
            .sent
            .iter()
            .filter(|(_, sent)| due.contains(&sent.at) && !sent.before_join)
            .filter_map(|(id, sent)| Some((id, sent, self.missing(sent, members)?)))
            .min_by_key(|(_, sent, _)| sent.at)?;
        self.checked_until = sent.at;
        let message =
            format!("{id:?}, sent at {:?} by node {}, was not delivered", sent.at, sent.origin.0);
        Some(Overdue { node, message, wait: Wait { since: sent.at, bound: DELIVERY_DEADLINE } })
    }

    /// Returns the events that a member must have counted as missed (D5).
    pub(in crate::check) fn losses(&self, member: Process, members: &[Process]) -> Vec<EventId> {
        let joined_at = self.joined_at(member.0).unwrap_or(Duration::MAX);
        let must_count = |sent: &SentEvent| {
            self.lacks(member, sent)
                && !self.excuses.grant(Excuse::NoHolder, !sent.has_witness(members))
                && !self.excuses.grant(Excuse::UnreadyJoiner, self.is_evictable(sent, joined_at))
        };
        self.sent.iter().filter(|(_, sent)| must_count(sent)).map(|(id, _)| *id).collect()
    }

    /// Checks at the end of the run that every event was delivered (D3).
    pub(in crate::check) fn check_all_delivered(
        &self,
        members: &[Process],
    ) -> Result<(), (u32, String)> {
        for (id, sent) in &self.sent {
            if let Some(process) = self.missing(sent, members) {
                let text = format!(
                    "{id:?}, sent at {:?} by node {:?}, was never delivered",
                    sent.at, sent.origin.0
                );
                return Err((process.0, text));
            }
        }
        Ok(())
    }
}
