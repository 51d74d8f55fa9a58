//! A log that explains each member's status: its last suspicion, death or leave, as observed by the
//! local node.

use crate::{Series, Silence, Update};
use bruit_proto::{Duration, PeerId, Time};
use std::collections::VecDeque;

/// The maximum number of members in the log; the oldest entry is evicted. An entry takes 0.3 kB, or
/// up to 1 kB with the steps of a local probe, so the log takes at most 64 kB, and nothing before
/// the first suspicion.
const MAX_RECORDS: usize = 64;
/// The maximum number of steps per probe: three pings, a stream and its failure, seven ping
/// requests, seven nacks, and the end.
const MAX_STEPS: usize = 20;
/// A running member refutes within a round trip of accepting a connection, so only a longer silence
/// is evidence of a pause.
const MIN_PAUSE: Duration = Duration::from_millis(500);

/// A member's last suspicion, or its death or leave if no suspicion preceded it, as observed by the
/// local node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SuspicionRecord {
    /// The member concerned.
    pub peer: PeerId,
    /// The member's incarnation at the time.
    pub incarnation: u64,
    /// When the suspicion began on the local node.
    pub since: Time,
    /// The peer that reported the suspicion, or `None` if the local node's own probe started it.
    pub from: Option<PeerId>,
    /// The accusers, the initiator first, each with the time it was recorded. Empty if the member
    /// was never suspected.
    pub accusers: Vec<(PeerId, Time)>,
    /// The local health score when the suspicion was raised or received, before a failed local
    /// probe affected it. 0 is healthy.
    pub health: u8,
    /// The steps of the local node's failed probe. Empty if it did not probe the member.
    pub probe: Vec<ProbeStep>,
    /// The end of the suspicion, or `None` while it is active.
    pub end: Option<SuspicionEnd>,
}

/// One step of a failed probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProbeStep {
    /// The time of the step.
    pub at: Time,
    /// The action taken or the result observed.
    pub what: ProbeAction,
}

/// An action or result within a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeAction {
    /// A direct ping was sent.
    Ping,
    /// A ping request was sent to this helper.
    Helper(PeerId),
    /// A fallback ping over a stream was started.
    Stream,
    /// The stream could not be opened, or closed without an ack.
    StreamFailed,
    /// This helper reported that it got no ack either.
    Nack(PeerId),
    /// The probe ended without any ack.
    Silence,
}

/// The end of a suspicion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SuspicionEnd {
    /// When the suspicion ended.
    pub at: Time,
    /// The outcome.
    pub how: SuspicionOutcome,
    /// The peer that reported the outcome, or `None` if the local node decided it, including by a
    /// local force-leave.
    pub from: Option<PeerId>,
}

/// The outcome of a suspicion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SuspicionOutcome {
    /// The member refuted the suspicion with a higher incarnation.
    Refuted,
    /// The member was declared dead because no refutation arrived in time, which is shorter if its
    /// process has exited.
    Dead,
    /// The member left, gracefully or by an operator's force-leave.
    Left,
}

/// What the suspicions that a member has refuted show about their cause.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoveryEvidence {
    /// The times that the member stayed silent after its host had accepted a connection.
    pub pauses: u64,
    /// The first known accuser.
    pub accuser: Option<PeerId>,
    /// Whether another member has accused it too. Otherwise the fault may be the accuser's.
    pub is_confirmed: bool,
}

impl RecoveryEvidence {
    fn add_accuser(&mut self, by: PeerId) {
        self.is_confirmed |= *self.accuser.get_or_insert(by) != by;
    }
}

/// The latest [`SuspicionRecord`] of each member, oldest first.
pub(crate) struct SuspicionLog(VecDeque<Entry>);

struct Entry {
    record: SuspicionRecord,
    /// When the member's host accepted a connection during the suspicion.
    accepted: Option<Time>,
    /// What the connections to its host have shown.
    silence: Silence,
    /// The accusers that had not been cut off themselves.
    witnesses: RecoveryEvidence,
    /// When the member last counted as paused before this suspicion.
    earlier_pause: Option<Time>,
    /// What the member has refuted. It carries over to the next entry of the member.
    recoveries: Option<Series<RecoveryEvidence>>,
}

impl SuspicionLog {
    pub(crate) const NONE: SuspicionLog = SuspicionLog(VecDeque::new());

    pub(crate) fn get(&self, peer: PeerId) -> Option<&SuspicionRecord> {
        self.0.iter().map(|entry| &entry.record).find(|record| record.peer == peer)
    }

    fn get_mut(&mut self, peer: PeerId) -> Option<&mut SuspicionRecord> {
        self.entry_mut(peer).map(|entry| &mut entry.record)
    }

    fn entry_mut(&mut self, peer: PeerId) -> Option<&mut Entry> {
        self.0.iter_mut().find(|entry| entry.record.peer == peer)
    }

    fn entry(&self, peer: PeerId) -> Option<&Entry> {
        self.0.iter().find(|entry| entry.record.peer == peer)
    }

    /// Returns when the host of `peer` accepted a connection during its last suspicion.
    pub(crate) fn accepted_at(&self, peer: PeerId) -> Option<Time> {
        self.entry(peer)?.accepted
    }

    pub(crate) fn recoveries(&self, peer: PeerId) -> Option<Series<RecoveryEvidence>> {
        self.entry(peer)?.recoveries
    }

    /// Records an `accusation` of the local node at `incarnation`, and its refutation.
    pub(super) fn refuted_own(
        &mut self,
        accusation: &Update,
        incarnation: u64,
        now: Time,
        from: Option<PeerId>,
        health: u8,
    ) {
        let me = accusation.about();
        self.open(me, incarnation, now, from, health);
        let accusers = match accusation {
            Update::Suspect { accusers, .. } => &accusers[..],
            Update::Dead { by, .. } => std::slice::from_ref(by),
            Update::Alive { .. } | Update::Left { .. } => &[],
        };
        for by in accusers {
            self.accused(me, *by, now);
        }
        let end = SuspicionEnd { at: now, how: SuspicionOutcome::Refuted, from: None };
        self.close(me, incarnation, end, health);
    }

    /// Records that the host of `peer` has accepted a connection.
    pub(crate) fn accepted(&mut self, peer: PeerId, now: Time) {
        if let Some(entry) = self.entry_mut(peer) {
            entry.accepted.get_or_insert(now);
            entry.silence = Silence::Paused;
        }
    }

    /// Records evidence about the host of `peer`.
    pub(crate) fn observed(&mut self, peer: PeerId, silence: Silence) {
        if let Some(entry) = self.entry_mut(peer) {
            entry.silence = entry.silence.max(silence);
        }
    }

    /// Records that the port of `peer` is closed, which supersedes an earlier pause.
    pub(crate) fn exited(&mut self, peer: PeerId) {
        if let Some(entry) = self.entry_mut(peer) {
            entry.silence = Silence::Exited;
        }
    }

    /// Returns each record with the evidence about its member's host.
    pub(crate) fn silences(&self) -> impl Iterator<Item = (&SuspicionRecord, Silence)> {
        self.0.iter().map(|entry| (&entry.record, entry.silence))
    }

    /// Returns when `peer` last counted as paused, which is `now` if it still
    /// does.
    pub(crate) fn last_paused(&self, peer: PeerId, now: Time) -> Option<Time> {
        let entry = self.entry(peer)?;
        match entry.accepted {
            Some(_) => Some(entry.record.end.map_or(now, |end| end.at)),
            None => entry.earlier_pause,
        }
    }

    /// Records that the same process of `peer` is alive again.
    pub(crate) fn recovered(&mut self, peer: PeerId, now: Time) {
        let Some(entry) = self.entry_mut(peer) else { return };
        let was_paused = entry.accepted.is_some_and(|at| now.since(at) >= MIN_PAUSE);
        let was_dead = entry.record.end.is_some();
        let witnesses = entry.witnesses;
        if was_paused || was_dead || witnesses.accuser.is_some() {
            Series::add(&mut entry.recoveries, now, |earlier| {
                let mut evidence = earlier.unwrap_or_default();
                evidence.pauses += u64::from(was_paused);
                evidence.is_confirmed |= witnesses.is_confirmed;
                if let Some(by) = witnesses.accuser {
                    evidence.add_accuser(by);
                }
                evidence
            });
        }
    }

    /// Forgets the recoveries of the previous process of `peer`.
    pub(crate) fn restarted(&mut self, peer: PeerId) {
        if let Some(entry) = self.entry_mut(peer) {
            entry.recoveries = None;
        }
    }

    /// Starts a new record for `peer`, replacing its previous one.
    pub(crate) fn open(
        &mut self,
        peer: PeerId,
        incarnation: u64,
        now: Time,
        from: Option<PeerId>,
        health: u8,
    ) {
        let recoveries = self.entry_mut(peer).and_then(|entry| entry.recoveries);
        let earlier_pause = self.last_paused(peer, now);
        self.0.retain(|entry| entry.record.peer != peer);
        if self.0.len() == MAX_RECORDS {
            self.0.pop_front();
        }
        let accusers = Vec::new();
        let probe = Vec::new();
        let end = None;
        let record =
            SuspicionRecord { peer, incarnation, since: now, from, accusers, health, probe, end };
        self.0.push_back(Entry {
            record,
            accepted: None,
            silence: Silence::Untested,
            witnesses: RecoveryEvidence::default(),
            earlier_pause,
            recoveries,
        });
    }

    /// Adds an accuser to the record of `peer`.
    pub(crate) fn accused(&mut self, peer: PeerId, by: PeerId, now: Time) {
        if let Some(record) = self.get_mut(peer) {
            record.accusers.push((by, now));
        }
    }

    /// Records that the accuser `by` was in contact with the local node.
    pub(crate) fn witnessed(&mut self, peer: PeerId, by: PeerId) {
        if let Some(entry) = self.entry_mut(peer) {
            entry.witnesses.add_accuser(by);
        }
    }

    /// Attaches the steps of a failed local probe, and the local health score before it, unless the
    /// record already has a probe.
    pub(crate) fn probed(&mut self, peer: PeerId, probe: Vec<ProbeStep>, health: u8) {
        if let Some(record) = self.get_mut(peer).filter(|record| record.probe.is_empty()) {
            record.probe = probe;
            record.health = health;
        }
    }

    /// Sets the outcome for `peer`. If it was never suspected, or has returned since, starts a
    /// record with only the outcome.
    pub(crate) fn close(&mut self, peer: PeerId, incarnation: u64, end: SuspicionEnd, health: u8) {
        let is_departure = end.how != SuspicionOutcome::Refuted;
        let is_outdated = |record: &SuspicionRecord| {
            record.end.is_some_and(|e| e.how == SuspicionOutcome::Refuted)
                || is_departure && record.incarnation != incarnation
        };
        if self.get(peer).is_none_or(is_outdated) {
            self.open(peer, incarnation, end.at, end.from, health);
        }
        if let Some(record) = self.get_mut(peer) {
            record.end = Some(end);
        }
    }
}

/// Appends a step, unless there are already [`MAX_STEPS`].
pub(crate) fn step(steps: &mut Vec<ProbeStep>, at: Time, what: ProbeAction) {
    if steps.len() < MAX_STEPS {
        steps.push(ProbeStep { at, what });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time(7);

    #[test]
    fn a_new_suspicion_does_not_erase_a_pause() {
        let peer = PeerId(1);
        let mut log = SuspicionLog::NONE;
        log.open(peer, 0, Time(1), None, 0);
        assert_eq!(log.last_paused(peer, Time(1)), None);
        log.accepted(peer, Time(2));
        assert_eq!(log.last_paused(peer, Time(3)), Some(Time(3)));
        let end = SuspicionEnd { at: Time(4), how: SuspicionOutcome::Refuted, from: None };
        log.close(peer, 0, end, 0);
        log.open(peer, 1, Time(5), None, 0);
        assert_eq!(log.last_paused(peer, NOW), Some(Time(4)));
    }

    fn end(how: SuspicionOutcome) -> SuspicionEnd {
        SuspicionEnd { at: NOW, how, from: Some(PeerId(9)) }
    }

    #[test]
    fn recoveries_and_pauses_are_counted_until_a_restart() {
        let mut log = SuspicionLog::NONE;
        for incarnation in 0..3 {
            log.open(PeerId(1), incarnation, NOW, None, 0);
            log.witnessed(PeerId(1), PeerId(2));
            if incarnation == 0 {
                log.accepted(PeerId(1), NOW);
            }
            log.recovered(PeerId(1), NOW + MIN_PAUSE);
        }
        assert_eq!(log.0[0].recoveries.map(|all| (all.count, all.detail.pauses)), Some((3, 1)));
        log.restarted(PeerId(1));
        assert_eq!(log.0[0].recoveries, None);
    }

    #[test]
    fn log_and_steps_are_bounded() {
        let mut log = SuspicionLog::NONE;
        (0..100).for_each(|peer| log.open(PeerId(peer), 0, NOW, None, 0));
        log.open(PeerId(99), 1, NOW, None, 3);
        assert_eq!(
            (log.0.len(), log.get(PeerId(35)), log.get(PeerId(99)).map(|c| c.health)),
            (MAX_RECORDS, None, Some(3))
        );
        let mut steps = Vec::new();
        (0..99).for_each(|_| step(&mut steps, NOW, ProbeAction::Ping));
        assert_eq!(steps.len(), MAX_STEPS);
    }

    #[test]
    fn outcome_closes_the_open_record_or_starts_a_new_one() {
        let mut log = SuspicionLog::NONE;
        log.open(PeerId(1), 0, Time(1), None, 0);
        log.accused(PeerId(1), PeerId(2), Time(1));
        log.close(PeerId(1), 0, end(SuspicionOutcome::Dead), 0);
        let summary = |log: &SuspicionLog| {
            log.get(PeerId(1))
                .map(|c| (c.since, c.accusers.len(), c.end.map(|e| e.how)))
                .expect("the peer has a record")
        };
        assert_eq!(summary(&log), (Time(1), 1, Some(SuspicionOutcome::Dead)));
        log.close(PeerId(1), 1, end(SuspicionOutcome::Refuted), 0);
        log.close(PeerId(1), 1, end(SuspicionOutcome::Left), 0);
        assert_eq!(
            summary(&log),
            (NOW, 0, Some(SuspicionOutcome::Left)),
            "the member returned and then left"
        );
    }

    #[test]
    fn a_prompt_refutation_is_no_pause_and_one_accuser_confirms_nothing() {
        let mut log = SuspicionLog::NONE;
        for (by, is_confirmed) in [(2, false), (2, false), (3, true), (2, true)] {
            log.open(PeerId(1), 0, NOW, None, 0);
            log.witnessed(PeerId(1), PeerId(by));
            log.accepted(PeerId(1), NOW);
            log.recovered(PeerId(1), NOW + MIN_PAUSE / 2);
            let expected = RecoveryEvidence { pauses: 0, accuser: Some(PeerId(2)), is_confirmed };
            assert_eq!(log.0[0].recoveries.unwrap().detail, expected);
        }
    }

    #[test]
    fn an_exit_supersedes_a_pause() {
        let mut log = SuspicionLog::NONE;
        log.open(PeerId(1), 0, NOW, None, 0);
        log.accepted(PeerId(1), NOW);
        log.exited(PeerId(1));
        log.observed(PeerId(1), Silence::Unreachable);
        assert!(log.silences().map(|(_, silence)| silence).eq([Silence::Exited]));
    }
}
