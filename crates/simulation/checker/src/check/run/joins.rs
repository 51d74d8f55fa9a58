//! Observes when a membership begins, and checks that it includes no older events (D7).

use super::Run;
use crate::check::events::Process;
use crate::check::violation::{Invariant, Violation};
use bruit_events::EventId;
use bruit_proto::Peers;
use std::collections::BTreeSet;
use std::time::Duration;

/// D7: the error of an event's age, apart from its time in transit.
const AGE_MARGIN: Duration = Duration::from_secs(1);

/// A process whose disk has no rows under its name.
#[derive(Clone, Debug)]
pub(super) enum NewMember {
    /// It has not joined yet, or has no peer.
    Joining {
        /// The processes that may become its first peer.
        peers: BTreeSet<Process>,
        delivered: Vec<EventId>,
    },
    /// It must ignore these events, which its first peer had.
    Joined(BTreeSet<EventId>),
}

impl NewMember {
    pub(super) fn new() -> NewMember {
        NewMember::Joining { peers: BTreeSet::new(), delivered: Vec::new() }
    }
}

impl Run<'_> {
    /// Records the processes that another one lists, or that list another, for the first time.
    pub(super) fn track_listings(&mut self) {
        let up = || (0..self.cluster.len()).filter(|host| self.cluster.is_up(*host));
        for host in up() {
            if self.event_log.is_listed(host) {
                continue;
            }
            let swim = self.cluster.protocol(host).swim();
            let lists = |other: u32| {
                let listed = self.cluster.protocol(other).swim().member(swim.me().id());
                other != host
                    && listed.is_some_and(|it| it.record.session() == swim.me().record.session())
            };
            if !swim.is_empty() || up().any(lists) {
                self.event_log.record_listed(host);
            }
        }
    }

    /// Records the processes that have joined, and checks the deliveries of new members (D7).
    pub(super) fn track_joins(&mut self) -> Result<(), Violation> {
        self.track_listings();
        for host in 0..self.cluster.len() {
            self.track_join(host);
            if self.cluster.is_up(host) {
                self.find_older_events(host)?;
            }
        }
        Ok(())
    }

    pub(super) fn track_join(&mut self, host: u32) {
        if self.cluster.is_up(host) && self.has_joined(host) {
            self.event_log.record_joined(host, self.cluster.now());
        }
    }

    fn has_joined(&self, host: u32) -> bool {
        self.cluster.protocol(host).events().has_joined()
    }

    /// Determines what a new member's first peer knew of, once it has one.
    fn find_older_events(&mut self, host: u32) -> Result<(), Violation> {
        let Some(mut member) = self.disks[host as usize].new_member.take() else { return Ok(()) };
        let mut early = Vec::new();
        if let NewMember::Joining { peers, delivered } = &mut member
            && let Some(process) = &self.processes[host as usize]
        {
            let others = (0..self.cluster.len()).filter(|i| *i != host && self.cluster.is_up(*i));
            peers.extend(others.map(|other| self.process(other)));
            if self.has_joined(host) && !self.cluster.protocol(host).swim().is_empty() {
                // An age does not grow in transit, which may have taken as long as the join.
                let margin = self.cluster.now() - process.since + AGE_MARGIN;
                let older = self.event_log.held_by_all(peers, process.since.saturating_sub(margin));
                early = std::mem::take(delivered);
                member = NewMember::Joined(older);
            }
        }
        self.disks[host as usize].new_member = Some(member);
        early.into_iter().try_for_each(|id| self.check_not_older(host, id))
    }

    /// Checks that a new member does not deliver an event that its first peer had (D7).
    pub(super) fn check_not_older(&mut self, host: u32, id: EventId) -> Result<(), Violation> {
        match &mut self.disks[host as usize].new_member {
            Some(NewMember::Joining { delivered, .. }) => delivered.push(id),
            Some(NewMember::Joined(older)) if older.contains(&id) => {
                let message = format!("delivered {id:?}, which all nodes had before it started");
                return Err(self.violation(Invariant::D7, Some(host), message));
            }
            _ => {}
        }
        Ok(())
    }

    /// Checks that a new member does not count the events that its first peer had (D7).
    pub(super) fn check_older_not_counted(&self, host: u32) -> Result<(), Violation> {
        let Some(NewMember::Joined(older)) = &self.disks[host as usize].new_member else {
            return Ok(());
        };
        let newer = (self.event_log.len() - older.len()) as u64;
        let missed = self.cluster.protocol(host).events().missed();
        if missed <= newer {
            return Ok(());
        }
        let message = format!("counts {missed} events as missed, but only {newer} are new to it");
        Err(self.violation(Invariant::D7, Some(host), message))
    }
}
