//! Starts suspicions, counts their accusers, and declares members dead.
//!
//! 1. A failed probe (`probe.rs`) starts a suspicion, which spreads by gossip (`accuse`).
//! 2. A suspect that is running refutes the suspicion with a higher incarnation number
//!    (`on_update_about_self` in `updates.rs`).
//! 3. Otherwise the suspicion times out, and the member is declared *dead* (`end_suspicions` in
//!    `suspicion/timer.rs`). `deadline.rs` decides when. It happens sooner if the host refuses
//!    connections (`port_watch.rs`).

mod timer;

use crate::deadline::Evidence;
use crate::deaths::Deaths;
use crate::member::{Member, Status, is_far_ahead, supersedes};
use crate::message::MAX_ACCUSERS;
use crate::pause_check::Host;
use crate::suspicion_log::SuspicionLog;
use crate::verdict::PendingVerdict;
use crate::{Config, Event, Swim, Update};
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Time, mutant};
use std::collections::BTreeMap;

/// The active suspicions, and the log of past ones.
pub(crate) struct Suspicions {
    by_peer: BTreeMap<PeerId, Suspicion>,
    /// When the deadlines were last compared with the time.
    last_scan: Time,
    pub(crate) log: SuspicionLog,
    pub(crate) deaths: Deaths,
}

bruit_data_structures::idle!(Suspicions {
    by_peer: BTreeMap::new(),
    last_scan: Time::ZERO,
    log: SuspicionLog::NONE,
    deaths: Deaths::new()
});

pub(crate) struct Suspicion {
    pub(crate) peer: PeerId,
    pub(crate) incarnation: u64,
    /// The initiator, followed by each distinct confirming member.
    accusers: Vec<PeerId>,
    pub(crate) since: Time,
    /// When the local node first sent the suspect a ping with this suspicion.
    pub(crate) pinged: Option<Time>,
    verdict: Option<PendingVerdict>,
    /// The number of last calls made so far.
    last_calls: u32,
    pub(crate) host: Host,
    /// The number of times that a check for a pause has been due.
    pub(crate) pause_checks: u32,
    /// Whether a local survey has found the member silent. The survey's rate then limits the last
    /// calls.
    pub(crate) is_surveyed: bool,
    /// Whether a sync has reported the member as dead.
    pub(crate) is_dead_elsewhere: bool,
    /// Whether the last calls check that report. The limit on such checks then covers them.
    is_checking_report: bool,
    /// Among many suspects, scans skip this one until then. New evidence about it resets the time.
    review_at: Time,
}

impl Suspicions {
    pub(crate) fn count(&self) -> usize {
        self.by_peer.len()
    }

    pub(crate) fn get(&self, peer: PeerId) -> Option<&Suspicion> {
        self.by_peer.get(&peer)
    }

    fn expect_mut(&mut self, peer: PeerId) -> &mut Suspicion {
        self.by_peer.get_mut(&peer).expect("the member is suspect")
    }

    /// Notes that a sync has reported the death of a suspect. Returns whether its suspicion has no
    /// verdict yet.
    pub(crate) fn note_synced_death(&mut self, peer: PeerId, incarnation: u64) -> bool {
        let suspicion = self.by_peer.get_mut(&peer).filter(|it| it.incarnation == incarnation);
        let Some(suspicion) = suspicion else { return false };
        suspicion.is_dead_elsewhere = true;
        suspicion.verdict.is_none()
    }

    /// Returns whether the hosts of at least half of the suspects have accepted a connection.
    pub(crate) fn are_mostly_paused(&self) -> bool {
        2 * self
            .by_peer
            .values()
            .filter(|suspicion| matches!(suspicion.host, Host::Accepting(_)))
            .count()
            >= self.count()
    }

    pub(crate) fn has_surveyed(&self) -> bool {
        self.by_peer.values().any(|suspicion| suspicion.is_surveyed)
    }

    pub(crate) fn note_ping(&mut self, peer: PeerId, now: Time) {
        if let Some(suspicion) = self.by_peer.get_mut(&peer) {
            suspicion.pinged.get_or_insert(now);
        }
    }

    pub(crate) fn set_host(&mut self, peer: PeerId, host: Host) {
        if let Some(suspicion) = self.by_peer.get_mut(&peer) {
            suspicion.host = host;
            suspicion.review_at = Time::ZERO;
        }
    }

    /// Makes the suspicion of `peer` end with `verdict` at the latest. The first last call has been
    /// made or refused.
    pub(crate) fn shorten(&mut self, peer: PeerId, verdict: PendingVerdict) {
        if let Some(suspicion) = self.by_peer.get_mut(&peer) {
            suspicion.verdict.get_or_insert(verdict);
            suspicion.last_calls = suspicion.last_calls.max(1);
            suspicion.review_at = Time::ZERO;
        }
    }

    /// Like [`shorten`](Suspicions::shorten), but both last calls are still made.
    pub(crate) fn shorten_after_last_calls(&mut self, peer: PeerId, verdict: PendingVerdict) {
        self.shorten(peer, verdict);
        let suspicion = self.expect_mut(peer);
        suspicion.last_calls = 0;
        suspicion.is_checking_report = true;
    }

    pub(crate) fn accusers(&self, peer: PeerId) -> &[PeerId] {
        self.by_peer.get(&peer).map_or(&[], |s| &s.accusers)
    }

    pub(crate) fn as_update(&self, peer: PeerId) -> Option<Update> {
        let s = self.by_peer.get(&peer)?;
        Some(Update::Suspect { peer, incarnation: s.incarnation, accusers: s.accusers.clone() })
    }

    /// Removes the suspicion of `peer` and returns whether there was one.
    pub(crate) fn end(&mut self, peer: PeerId) -> bool {
        if mutant("suspicion fires although refuted") && self.by_peer.contains_key(&peer) {
            return true;
        }
        self.by_peer.remove(&peer).is_some()
    }

    /// Extends every suspicion by `lost`, the length of a local pause.
    pub(crate) fn shift(&mut self, lost: Duration) {
        for suspicion in self.by_peer.values_mut() {
            suspicion.since = suspicion.since + lost;
            suspicion.pinged = suspicion.pinged.map(|at| at + lost);
            if let Some(verdict) = &mut suspicion.verdict {
                verdict.at = verdict.at + lost;
            }
            if let Host::Accepting(until) = &mut suspicion.host {
                *until = *until + lost;
            }
        }
    }

    /// Maps the elapsed time of each suspicion through `elapsed`.
    pub(crate) fn rescale(&mut self, now: Time, elapsed: impl Fn(Duration) -> Duration) {
        for s in self.by_peer.values_mut() {
            s.since = now - elapsed(now.since(s.since));
        }
    }
}

/// Returns the suspicion timeout in a cluster of `n` members, given the number of `confirmations`
/// after the initiator.
///
/// Lifeguard section IV-B: min = alpha x max(1, log10 n) x period, max = beta x min,
/// `max - (max - min) x ln(c + 1) / ln(k + 1)`, at least min, floored to a millisecond as
/// memberlist does.
pub fn suspicion_timeout(config: &Config, n: u32, confirmations: u32) -> Duration {
    let log = (libm::log10(f64::from(n.max(1))).max(1.0) * 1000.0) as u32;
    let min = config.probe_every * config.suspicion_tenths * log / 10_000;
    let k = config.confirmations(n);
    if k == 0 {
        return min;
    }
    let max = min * config.suspicion_max;
    let share = libm::log(f64::from(confirmations) + 1.0) / libm::log(f64::from(k) + 1.0);
    let cut = libm::ceil((max - min).as_millis() as f64 * share) as u64;
    Duration::from_millis((max.as_millis() as u64).saturating_sub(cut)).max(min)
}

impl Swim {
    /// Returns whether any member is suspect.
    pub fn has_suspects(&self) -> bool {
        !self.active.suspicions.by_peer.is_empty()
    }

    pub(crate) fn on_suspect(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        peer: PeerId,
        incarnation: u64,
        accusers: &[PeerId],
    ) {
        let Some(held) = self.members.get(peer) else { return };
        if is_far_ahead(incarnation, held.incarnation) {
            return cx.reject(from, "incarnation far ahead");
        }
        if !self.reply_if_left(cx, from, peer, incarnation) {
            self.accuse(cx, peer, incarnation, accusers, from.peer);
        }
    }

    /// Starts a suspicion of `peer`, or adds confirmations to the current one.
    pub(crate) fn accuse(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        incarnation: u64,
        accusers: &[PeerId],
        from: Option<PeerId>,
    ) {
        if !self.ensure_suspicion(cx, peer, incarnation, accusers[0], from) {
            return;
        }
        if self.add_accusers(cx.now, peer, accusers) {
            self.schedule_suspicion_timer(cx);
            let update = self
                .active
                .suspicions
                .as_update(peer)
                .expect("accusers were just added to this suspicion");
            self.broadcast(cx, update, from);
        } else {
            self.on_duplicate_update(peer);
        }
    }

    /// Like [`accuse`](Swim::accuse), but neither gossips nor sets the timer. Returns whether
    /// `peer` is suspect at `incarnation`.
    pub(crate) fn suspect_after_survey(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        incarnation: u64,
        accusers: &[PeerId],
    ) -> bool {
        if !self.ensure_suspicion(cx, peer, incarnation, self.id(), None) {
            return false;
        }
        self.add_accusers(cx.now, peer, accusers);
        if let Some(suspicion) = self.active.suspicions.by_peer.get_mut(&peer) {
            suspicion.is_surveyed = true;
        }
        true
    }

    /// Starts a suspicion of `peer` at `incarnation`, unless there is one. Returns `false` if the
    /// accusation is outdated.
    fn ensure_suspicion(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        incarnation: u64,
        by: PeerId,
        from: Option<PeerId>,
    ) -> bool {
        let Some(held) = self.members.get(peer) else { return false };
        let begins = supersedes((incarnation, Status::Suspect), (held.incarnation, held.status));
        if !begins && (held.status, held.incarnation) != (Status::Suspect, incarnation) {
            return false;
        }
        if begins {
            // A dead or left member that is suspected at a higher incarnation has returned,
            // although an accuser cannot reach it.
            let returned = (!held.is_live()).then(|| held.record.clone());
            self.members.update(peer, |m| {
                m.status = Status::Suspect;
                m.incarnation = incarnation;
                m.since = cx.now;
                m.pruned = false;
            });
            if let Some(record) = returned {
                cx.set_peer_record(peer, Some(&record));
                self.record_return(peer, cx.now);
                cx.notify(Event::Peer { peer, change: Change::Up });
            }
            let suspicion = Suspicion {
                peer,
                incarnation,
                accusers: vec![],
                since: cx.now,
                pinged: None,
                verdict: None,
                last_calls: 0,
                host: Host::Unknown,
                pause_checks: 0,
                is_surveyed: false,
                is_dead_elsewhere: false,
                is_checking_report: false,
                review_at: Time::ZERO,
            };
            self.active.suspicions.by_peer.insert(peer, suspicion);
            self.active.suspicions.log.open(peer, incarnation, cx.now, from, self.health.score());
            self.active.counters.suspicions += 1;
            cx.notify(Event::Suspected { peer, by });
            self.check_port(cx, peer, incarnation);
        }
        true
    }

    /// Adds the new accusers, ignoring the suspect itself. Returns whether any was added.
    pub(crate) fn add_accusers(&mut self, now: Time, peer: PeerId, accusers: &[PeerId]) -> bool {
        let before = self.accusers(peer).len();
        for accuser in accusers {
            let was_in_contact = self.was_in_contact(*accuser, now);
            let Suspicions { by_peer, log, .. } = &mut self.active.suspicions;
            let Some(suspicion) = by_peer.get_mut(&peer) else { return false };
            let known = suspicion.accusers.contains(accuser)
                && !mutant("counter of confirmations counts one accuser twice");
            if suspicion.accusers.len() < MAX_ACCUSERS && *accuser != peer && !known {
                suspicion.accusers.push(*accuser);
                suspicion.review_at = Time::ZERO;
                log.accused(peer, *accuser, now);
                if was_in_contact {
                    log.witnessed(peer, *accuser);
                }
            }
        }
        self.accusers(peer).len() > before
    }

    /// Collects what decides how long `peer` stays suspect, or would if it were suspected now.
    pub(crate) fn evidence(&self, peer: PeerId) -> Evidence {
        let confirmations = self.accusers(peer).len().saturating_sub(1) as u32;
        let lifeguard = suspicion_timeout(&self.config, self.members.count(), confirmations);
        let member = self.members.get(peer);
        let suspicion = self.active.suspicions.get(peer);
        let age_at = |time: Time| suspicion.map_or(Duration::ZERO, |it| time.since(it.since));
        Evidence {
            lifeguard: self.paced(lifeguard),
            outage_tolerance: self.active.outage_tolerance,
            round_trip: member.and_then(Member::rtt).map(|(round_trip, _)| round_trip),
            is_sending: member.is_some_and(|it| !age_at(it.heard).is_zero()),
            is_any_link_full: self.late_round_trip() > self.config.probe_every,
            verdict: suspicion.and_then(|it| it.verdict).map(|verdict| age_at(verdict.at)),
            paused_until: match suspicion.map(|it| it.host) {
                Some(Host::Accepting(until)) => age_at(until),
                _ => Duration::ZERO,
            },
        }
    }

    pub(crate) fn last_call(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let seq = self.next_seq();
        self.send_ping(cx, peer, seq);
        self.last_call_over_tcp(cx, peer);
    }

    /// Declares a member dead. `has_witness` is whether another member has failed to reach it too.
    pub(crate) fn declare_dead(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        incarnation: u64,
        has_witness: bool,
    ) {
        let incarnation = if mutant("suspicion fires although refuted") {
            self.members.get(peer).map_or(incarnation, |m| m.incarnation)
        } else {
            incarnation
        };
        self.active.counters.declared_dead += 1;
        self.unconfirmed_deaths = self.unconfirmed_deaths.saturating_add(1);
        self.mark_gone(cx, peer, incarnation, Status::Dead, None);
        self.note_recent_change(peer);
        let by = self.id();
        // Without a witness this node may be the one that is cut off, and not every member checks
        // a verdict.
        let update = if has_witness || !self.checks_verdicts() {
            Update::Dead { peer, incarnation, by }
        } else {
            Update::Suspect { peer, incarnation, accusers: vec![by] }
        };
        self.broadcast(cx, update, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Profile;

    fn ms(config: &Config, n: u32) -> [u128; 4] {
        [0, 1, 2, 3].map(|c| suspicion_timeout(config, n, c).as_millis())
    }

    /// Lifeguard section IV-B with memberlist's values: 8 to 48 s for n = 100, 12 to 72 s for n =
    /// 1000, exactly 4 s for n = 3.
    #[test]
    fn timeouts_match_memberlist() {
        let config = Config::memberlist(Profile::Lan);
        assert_eq!(ms(&config, 3)[0], 4000);
        assert_eq!((ms(&config, 100)[0], ms(&config, 100)[2]), (48_000, 8000));
        assert_eq!((ms(&config, 1000)[0], ms(&config, 1000)[2]), (72_000, 12_000));
    }

    /// memberlist's own table for min = 2 s, max = 30 s and k = 3: 30, 16, 7.81 and 2 s.
    #[test]
    fn timeouts_match_memberlists_table() {
        let mut config = Config::memberlist(Profile::Lan);
        (config.suspicion_tenths, config.suspicion_max, config.probe_every) =
            (50, 15, Duration::from_millis(400));
        assert_eq!(ms(&config, 10), [30_000, 16_000, 7_810, 2_000]);
    }

    #[test]
    fn native_timeout_is_short_with_four_accusers() {
        let config = Config::of(Profile::Lan);
        assert_eq!(ms(&config, 8), [4800, 2800, 1630, 800]);
        assert_eq!(ms(&config, 64)[3], 1444);
        assert_eq!(ms(&config, 1000)[3], 2400);
    }
}
