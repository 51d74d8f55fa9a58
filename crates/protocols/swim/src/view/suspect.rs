//! The changes of a member's status to `Suspect` and to `Dead`. The detector decides on them.

use super::View;
use super::deadline::{Evidence, suspicion_timeout};
use super::suspicions::{Host, Suspicion, Verdict};
use crate::member::{Member, Status, supersedes};
use crate::{Cx, Event, Update};
use bruit_proto::{Change, Duration, PeerId, Time, mutant};

/// For this many periods after a member has refuted a suspicion or returned, its verdicts may date
/// from its absence.
const RETURN_PERIODS: u32 = 10;

/// The claim of one or more members that they cannot reach `peer` at `incarnation`.
#[derive(Clone, Copy)]
pub(crate) struct Accusation<'a> {
    pub(crate) peer: PeerId,
    pub(crate) incarnation: u64,
    /// The initiator, followed by the members that confirm it.
    pub(crate) accusers: &'a [PeerId],
    /// The peer that has reported it, or `None` if it starts at the local node.
    pub(crate) from: Option<PeerId>,
}

/// What an accusation has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Accused {
    /// Whether it has started a suspicion.
    pub(crate) is_new: bool,
    pub(crate) has_new_accusers: bool,
}

impl View {
    /// Starts a suspicion, or adds confirmations to the current one. Returns `None` if the
    /// accusation is outdated.
    pub(crate) fn accuse(&mut self, cx: Cx, claim: Accusation<'_>) -> Option<Accused> {
        let held = self.members.get(claim.peer)?.rank();
        let is_new = supersedes((claim.incarnation, Status::Suspect), held);
        if is_new {
            self.begin_suspicion(cx, claim);
        } else if held != (claim.incarnation, Status::Suspect) {
            return None;
        }
        let has_new_accusers = self.add_accusers(cx.now, claim.peer, claim.accusers);
        Some(Accused { is_new, has_new_accusers })
    }

    fn begin_suspicion(&mut self, cx: Cx, claim: Accusation<'_>) {
        let Accusation { peer, incarnation, accusers, from } = claim;
        // A dead or left member that is suspected at a higher incarnation has returned, although an
        // accuser cannot reach it.
        let returned = self.members.get(peer).filter(|m| !m.is_live()).map(|m| m.record.clone());
        self.members.update(peer, |m| {
            m.status = Status::Suspect;
            m.incarnation = incarnation;
            m.since = cx.now;
            m.pruned = false;
        });
        if let Some(record) = returned {
            cx.set_peer_record(peer, Some(&record));
            self.active.deaths.record_return(peer, cx.now);
            cx.notify(Event::Peer { peer, change: Change::Up });
        }
        self.active.suspicions.begin(peer, incarnation, cx.now);
        self.active.log.open(peer, incarnation, cx.now, from, self.health.score());
        self.active.counts.suspicions += 1;
        cx.notify(Event::Suspected { peer, by: accusers[0] });
    }

    /// Adds the new accusers of a suspect. Returns whether there were any.
    pub(crate) fn add_accusers(&mut self, now: Time, peer: PeerId, accusers: &[PeerId]) -> bool {
        let mut has_added = false;
        for by in accusers {
            if self.suspicion_mut(peer).is_some_and(|suspicion| suspicion.add_accuser(*by)) {
                has_added = true;
                self.active.log.accused(peer, *by, now);
                if self.was_in_contact(*by, now) {
                    self.active.log.witnessed(peer, *by);
                }
            }
        }
        has_added
    }

    /// Returns the suspicion of `peer`, to add evidence to it.
    pub(crate) fn suspicion_mut(&mut self, peer: PeerId) -> Option<&mut Suspicion> {
        self.active.get_mut()?.suspicions.get_mut(peer)
    }

    /// Returns whether `member` is alive, and has not been suspect or dead recently.
    pub(crate) fn was_in_contact(&self, member: PeerId, now: Time) -> bool {
        let window = self.timing().paced(self.config.probe_every) * RETURN_PERIODS;
        self.members.get(member).is_some_and(|m| {
            m.status == Status::Alive && (m.incarnation == 0 || now.since(m.since) >= window)
        })
    }

    /// Collects what decides how long `peer` stays suspect, or would if it were suspected now.
    pub(crate) fn evidence(&self, peer: PeerId) -> Evidence {
        let confirmations = self.suspicions().accusers(peer).len().saturating_sub(1) as u32;
        let lifeguard = suspicion_timeout(&self.config, self.members.count(), confirmations);
        let member = self.members.get(peer);
        let suspicion = self.active.suspicions.get(peer);
        let age_at = |time: Time| suspicion.map_or(Duration::ZERO, |it| time.since(it.since()));
        Evidence {
            lifeguard: self.timing().paced(lifeguard),
            outage_tolerance: self.timing().outage_tolerance(),
            round_trip: member.and_then(Member::rtt).map(|(round_trip, _)| round_trip),
            is_sending: member.is_some_and(|it| !age_at(it.heard).is_zero()),
            is_any_link_full: self.timing().late_round_trip() > self.config.probe_every,
            verdict: suspicion.and_then(Suspicion::verdict).map(|verdict| age_at(verdict.at)),
            paused_until: match suspicion.map(Suspicion::host) {
                Some(Host::Accepting(until)) => age_at(until),
                _ => Duration::ZERO,
            },
        }
    }

    /// Ends a suspicion that has timed out (SWIM section 4.2), with another member's verdict if it
    /// has one.
    pub(crate) fn expire_suspicion(&mut self, cx: Cx, peer: PeerId) {
        let has_witness = self.suspicions().accusers(peer).iter().any(|by| *by != self.id());
        let Some(suspicion) = self.active.suspicions.take(peer) else { return };
        match suspicion.verdict() {
            Some(verdict) => self.accept_verdict(cx, peer, suspicion.incarnation(), verdict),
            None => self.declare_dead(cx, peer, suspicion.incarnation(), has_witness),
        }
    }

    /// Declares a member dead. `has_witness` is whether another member has failed to reach it too.
    pub(crate) fn declare_dead(
        &mut self,
        cx: Cx,
        peer: PeerId,
        incarnation: u64,
        has_witness: bool,
    ) {
        let incarnation = if mutant("suspicion fires although refuted") {
            self.members.get(peer).map_or(incarnation, |m| m.incarnation)
        } else {
            incarnation
        };
        self.active.counts.declared_dead += 1;
        self.unconfirmed_deaths = self.unconfirmed_deaths.saturating_add(1);
        self.mark_gone(cx, peer, incarnation, Status::Dead, None);
        self.note_recent_change(peer);
        let by = self.id();
        // Without a witness this node may be the one that is cut off, and not every member checks
        // a verdict.
        let update = if has_witness || !self.config.checks_verdicts() {
            Update::Dead { peer, incarnation, by }
        } else {
            Update::Suspect { peer, incarnation, accusers: vec![by] }
        };
        self.broadcast(cx, update, None);
    }

    /// Marks a member as dead because another one has declared it so.
    pub(crate) fn accept_verdict(
        &mut self,
        cx: Cx,
        peer: PeerId,
        incarnation: u64,
        verdict: Verdict,
    ) {
        self.mark_gone(cx, peer, incarnation, Status::Dead, verdict.from);
        self.spread(cx, Update::Dead { peer, incarnation, by: verdict.by }, verdict.from, true);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, accusation, n};

    /// Lifeguard section IV-B: each confirmation counts once, and neither the initiator nor the
    /// suspect counts as one.
    #[test]
    fn lifeguard_4b_confirmations_count_once_each() {
        let mut rig = Rig::new(9);
        let ids = [2, 3, 4, 5, 6, 7].map(n);
        let mut accuse = |accusers: &[PeerId]| {
            rig.at(0, |cx, view, _| view.accuse(cx, accusation(1, 0, accusers)));
            rig.view.suspicions().accusers(n(1)).to_vec()
        };
        accuse(&ids[..1]);
        assert_eq!(accuse(&[ids[0], n(1)]), ids[..1]);
        accuse(&ids[..2]);
        assert_eq!(accuse(&ids[2..]), ids[..4], "accusers beyond the limit are ignored");
    }

    /// A member list maintained from events must match the table (simulator invariant M10).
    #[test]
    fn suspicion_of_a_dead_member_emits_up_first() {
        let mut rig = Rig::new(2);
        let [peer, by] = [1, 2].map(n);
        rig.at(0, |cx, view, _| view.declare_dead(cx, peer, 0, true));
        rig.out.events.clear();
        assert_eq!(rig.at(1, |cx, view, _| view.accuse(cx, accusation(1, 0, &[by]))), None);
        rig.at(1, |cx, view, _| view.accuse(cx, accusation(1, 1, &[by])));
        let up = Event::Peer { peer, change: Change::Up };
        assert_eq!(rig.out.events, [up, Event::Suspected { peer, by }]);
    }
}
