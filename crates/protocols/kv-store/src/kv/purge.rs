//! Runs the operator's purge: checks the live replicas, starts a generation, and waits until they
//! have [followed](super::follow).
//!
//! No guarantee depends on the checks. They spare the replicas from having to drop and save values
//! that this node merely has not received yet.

use super::{Cx, Kv};
use crate::compare::{RangeChecksums, Ranges};
use crate::extension::{Extension, Report};
use crate::generation::{Generation, Source};
use crate::key_hash::KeyHash;
use crate::purge::{PurgeError, PurgeOptions, PurgeStage, PurgeStatus};
use crate::replicas::{Role, choose};
use crate::sync::SyncState;
use bruit_kit::Hlc;
use bruit_proto::{Context, Duration, PeerId, Time, Wall};
use std::collections::{BTreeMap, BTreeSet};

/// No release with a lower wire revision can follow a purge.
const REVISION: u8 = 5;
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// The number of replicas that are asked in a round. Their answers fit in a socket buffer.
const PEERS_PER_ROUND: usize = 128;
/// The checks fail when no further key range has matched for this long.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The difference between two clocks, in milliseconds, above which one is known to be wrong.
const MAX_SKEW_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct Purges {
    last: Option<Purge>,
    /// No survey is answered before this time, because each answer scans the table.
    next_report: Time,
}

#[derive(Debug)]
struct Purge {
    status: PurgeStatus,
    /// The copy that is being checked.
    source: Source,
    /// The generation that the purge starts. Its id also identifies the survey.
    generation: Generation,
    /// The keys whose tombstones stay.
    spared: BTreeSet<KeyHash>,
    /// The local checksums in the last round; `None` before the first.
    checksums: Option<RangeChecksums>,
    /// The ranges that have matched, for each replica that has answered.
    matched: BTreeMap<PeerId, Ranges>,
    wrong_clocks: BTreeSet<PeerId>,
    deadline: Time,
    next_round: Time,
}

impl Purges {
    fn checking(&mut self) -> Option<&mut Purge> {
        self.last.as_mut().filter(|purge| purge.status.stage == PurgeStage::Checking)
    }

    pub(super) fn on_peer_failed(&mut self, peer: PeerId) {
        if let Some(purge) = self.checking().filter(|purge| !purge.status.options.force) {
            purge.status.stage = PurgeStage::Refused(PurgeError::LostMembers(vec![peer]));
        }
    }

    pub(super) fn on_report(&mut self, cx: Cx<'_, '_>, peer: PeerId, report: &Report) {
        let Some(purge) = self.checking().filter(|purge| purge.generation.id() == report.id) else {
            return;
        };
        let Some(checksums) = &purge.checksums else { return };
        let matched = purge.matched.entry(peer).or_default();
        let matching = Ranges::matching(checksums, &report.checksums);
        if report.wall.0.abs_diff(cx.wall.0) > MAX_SKEW_MS {
            purge.wrong_clocks.insert(peer);
        } else if report.can_follow && report.source == purge.source && !matched.contains(matching)
        {
            matched.add(matching);
            purge.deadline = cx.now + CHECK_TIMEOUT;
        }
    }
}

impl Kv {
    /// Starts removing old tombstones from all replicas, and returns the id of the purge.
    /// [`Event::Changed`](crate::Event::Changed) is emitted when the stage in
    /// [`purge_status`](Kv::purge_status) changes.
    ///
    /// A replica knows only its live peers, so the caller must check that no member is lost.
    ///
    /// # Errors
    /// Returns a [`PurgeError`] if this node cannot purge. The status reports the refusals that
    /// other replicas cause.
    pub fn purge(
        &mut self,
        cx: &mut Context<'_, Self>,
        options: PurgeOptions,
    ) -> Result<u32, PurgeError> {
        self.purge_except(cx, options, &[])
    }

    /// Starts a [purge](Kv::purge) that keeps the tombstones of `keys`.
    ///
    /// # Errors
    /// Fails in the same cases as [`purge`](Kv::purge).
    pub fn purge_except(
        &mut self,
        cx: &mut Context<'_, Self>,
        options: PurgeOptions,
        keys: &[String],
    ) -> Result<u32, PurgeError> {
        if options.older_than < options.min_age {
            return Err(PurgeError::TooRecent);
        }
        // A dry run gives way to a real purge.
        let running = self.purge_status().filter(|status| !status.is_finished());
        if running.is_some_and(|status| options.dry_run || !status.options.dry_run) {
            return Err(PurgeError::Running);
        }
        self.check_can_purge()?;
        self.expire(cx);
        let age = u64::try_from(options.older_than.as_millis()).unwrap_or(u64::MAX);
        let cutoff = Hlc::at(Wall(cx.wall.0.saturating_sub(age)));
        let spared = keys.iter().map(|key| KeyHash::of(key)).collect();
        let mut old = self.table().old_tombstones(cutoff, &spared);
        let mut generation = self.generation().clone();
        let mut stage = PurgeStage::Checking;
        if let Some(newest) = old.newest {
            generation = generation.next(cx.rng.bits(), newest);
            if generation.horizon() != newest {
                old = self.table().old_tombstones(generation.horizon(), &spared);
            }
        } else if generation.is_purged() && !options.dry_run {
            // The previous purge may have been interrupted.
            stage = PurgeStage::Replicating;
        } else {
            stage = PurgeStage::Done;
        }
        let id = self.purge_status().map_or(1, |status| status.id.wrapping_add(1));
        let status = PurgeStatus {
            id,
            options,
            tombstones: old.count,
            bytes: old.bytes,
            horizon: old.newest.map(Hlc::wall),
            progress: 0,
            replicas: self.replicas().len(),
            waiting_for: if stage == PurgeStage::Done {
                Vec::new()
            } else {
                self.replicas().to_vec()
            },
            stage,
        };
        self.purges.last = Some(Purge {
            status,
            source: self.source(),
            generation,
            spared,
            checksums: None,
            matched: BTreeMap::new(),
            wrong_clocks: BTreeSet::new(),
            deadline: cx.now + CHECK_TIMEOUT,
            next_round: cx.now,
        });
        self.flush(cx);
        Ok(id)
    }

    /// Returns the progress of the last purge that this process has started.
    pub fn purge_status(&self) -> Option<&PurgeStatus> {
        self.purges.last.as_ref().map(|purge| &purge.status)
    }

    fn check_can_purge(&self) -> Result<(), PurgeError> {
        if self.saver.is_failing() {
            Err(PurgeError::Disk)
        } else if self.state().is_readable() && (self.is_following() || self.is_behind()) {
            Err(PurgeError::Running)
        } else if self.state() != SyncState::Synced
            || !self.is_settled()
            || self.awaits_admission()
            || self.is_leaving()
        {
            Err(PurgeError::NotSynced)
        } else {
            Ok(())
        }
    }

    pub(super) fn on_survey(&mut self, cx: Cx<'_, '_>, peer: PeerId, id: u64, horizon: Hlc) {
        if cx.now < self.purges.next_report {
            return;
        }
        self.purges.next_report = cx.now + ROUND_INTERVAL / 2;
        let can_follow = self.check_can_purge().is_ok();
        let checksums = if can_follow {
            self.table().old_value_checksums(horizon)
        } else {
            RangeChecksums::default()
        };
        let report = Report { id, source: self.source(), wall: cx.wall, can_follow, checksums };
        self.tunnels.send(cx, peer, Extension::Report(report).into_message());
    }

    /// Runs the next round of a purge, if one is due. Returns the next deadline.
    pub(super) fn advance_purge(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let running = self.purges.last.as_ref().filter(|purge| !purge.status.is_finished())?;
        if cx.now < running.next_round {
            return Some(running.next_round);
        }
        let mut purge = self.purges.last.take()?;
        purge.next_round = cx.now + ROUND_INTERVAL;
        let is_removing =
            self.is_following() && self.table().target_generation() == &purge.generation;
        purge.status.stage = match purge.status.stage {
            PurgeStage::Checking => {
                self.check_replicas(cx, &mut purge).unwrap_or_else(PurgeStage::Refused)
            }
            PurgeStage::Removing if is_removing => {
                purge.status.progress = self.follower.swept_permille();
                PurgeStage::Removing
            }
            _ => self.await_followers(cx, &mut purge),
        };
        Some(self.purges.last.insert(purge).next_round)
    }

    fn check_replicas(
        &mut self,
        cx: Cx<'_, '_>,
        purge: &mut Purge,
    ) -> Result<PurgeStage, PurgeError> {
        self.check_can_purge()?;
        if self.source() != purge.source {
            return Err(PurgeError::Running);
        }
        if !purge.wrong_clocks.is_empty() {
            return Err(PurgeError::Clocks(purge.wrong_clocks.iter().copied().collect()));
        }
        let peers = (0..cx.peers.len()).map(|i| cx.peers.get(i));
        let replicas: Vec<PeerId> = peers.filter(|peer| self.may_be_replica(cx, *peer)).collect();
        let is_pending =
            |peer: &PeerId| purge.matched.get(peer).is_none_or(|ranges| !ranges.is_all());
        purge.status.replicas = replicas.len();
        purge.status.waiting_for = replicas.iter().copied().filter(is_pending).collect();
        // The outlook is current from the second round.
        let outlook = self.replicas.outlook();
        let knows_members =
            purge.checksums.is_some() && !outlook.unknown_members && !outlook.joining;
        if knows_members && purge.status.waiting_for.is_empty() {
            if purge.status.options.dry_run {
                return Ok(PurgeStage::Done);
            }
            purge.status.waiting_for = replicas;
            self.begin_own_generation(cx, purge.generation.clone(), &purge.spared);
            return Ok(PurgeStage::Removing);
        }
        if cx.now >= purge.deadline {
            return Err(self.explain_timeout(cx, purge));
        }
        let horizon = purge.generation.horizon();
        purge.checksums = Some(self.table().old_value_checksums(horizon));
        for peer in choose(cx.rng, &purge.status.waiting_for, PEERS_PER_ROUND, |_| false) {
            // A handshake reveals another database, and opens a tunnel if one is needed.
            self.send_handshake(cx, peer);
            let survey = Extension::Survey { id: purge.generation.id(), horizon };
            self.tunnels.send(cx, peer, survey.into_message());
        }
        self.repair.resume_full_rate();
        Ok(PurgeStage::Checking)
    }

    fn may_be_replica(&self, cx: &Context<'_, Kv>, peer: PeerId) -> bool {
        cx.peers.is_member(peer)
            && !matches!(self.replicas.role(peer), Some(Role::Conflicting { .. }))
    }

    fn explain_timeout(&self, cx: Cx<'_, '_>, purge: &Purge) -> PurgeError {
        let (differing, silent): (Vec<PeerId>, Vec<PeerId>) =
            purge.status.waiting_for.iter().partition(|peer| purge.matched.contains_key(peer));
        let is_too_old = |peer: &PeerId| {
            !cx.peers.supports(*peer, REVISION) || self.replicas.role(*peer) == Some(Role::Outdated)
        };
        if silent.iter().any(is_too_old) {
            PurgeError::TooOld(silent.into_iter().filter(is_too_old).collect())
        } else if !silent.is_empty() {
            PurgeError::Unanswered(silent)
        } else if !differing.is_empty() {
            PurgeError::Differing(differing)
        } else {
            PurgeError::NotSynced
        }
    }

    fn await_followers(&mut self, cx: Cx<'_, '_>, purge: &mut Purge) -> PurgeStage {
        purge.status.progress = 1000;
        purge.status.waiting_for.retain(|peer| {
            let has_followed = self.generations.get(peer).is_some_and(|known| {
                known.progress.is_settled
                    && known.progress.generation.rank() >= purge.generation.rank()
            });
            !has_followed && self.may_be_replica(cx, *peer)
        });
        for peer in choose(cx.rng, &purge.status.waiting_for, PEERS_PER_ROUND, |_| false) {
            self.send_handshake(cx, peer);
        }
        if purge.status.waiting_for.is_empty() { PurgeStage::Done } else { PurgeStage::Replicating }
    }
}
