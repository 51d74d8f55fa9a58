//! Starts the operator's purge, and carries out the actions of the [purger](super::purger).

use super::purger::{Action, Evidence, Plan, Purger, ROUND_INTERVAL};
use super::{Cx, Kv};
use crate::compare::RangeChecksums;
use crate::generation::{Generation, Source};
use crate::key_hash::KeyHash;
use crate::message::{MAX_KEPT, Message, Report};
use crate::purge::{PurgeError, PurgeOptions, PurgeStage, PurgeStatus};
use crate::replicas::{Role, choose};
use crate::sync::SyncState;
use bruit_data_structures::Hlc;
use bruit_proto::{Context, PeerId, Time, Wall};

/// The number of replicas that are asked in a round. Their answers fit in a socket buffer.
const PEERS_PER_ROUND: usize = 128;

/// The contents of a report that take a scan of the table. Followers that ask together share them.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    at: Time,
    subject: (Source, Hlc),
    checksums: RangeChecksums,
    kept: Option<Vec<u64>>,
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
        if self.diverged_peers().next().is_some() {
            return Err(PurgeError::Differing(self.diverged_peers().collect()));
        }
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
        let plan = Plan { source: self.source(), generation, spared };
        self.purger = Some(Purger::new(status, plan, cx.now));
        self.flush(cx);
        Ok(id)
    }

    /// Returns the progress of the last purge that this process has started.
    pub fn purge_status(&self) -> Option<&PurgeStatus> {
        self.purger.as_ref().map(Purger::status)
    }

    fn check_can_purge(&self) -> Result<(), PurgeError> {
        self.check_is_current()?;
        if self.is_leaving() { Err(PurgeError::NotSynced) } else { Ok(()) }
    }

    /// Checks that the local copy is complete, stored and of the latest generation.
    fn check_is_current(&self) -> Result<(), PurgeError> {
        if self.saver.is_failing() {
            Err(PurgeError::Disk)
        } else if self.state().is_readable() && (self.is_following() || self.is_behind()) {
            Err(PurgeError::Running)
        } else if self.state() != SyncState::Synced || !self.is_settled() || self.awaits_admission()
        {
            Err(PurgeError::NotSynced)
        } else {
            Ok(())
        }
    }

    pub(super) fn on_survey(&mut self, cx: Cx<'_, '_>, peer: PeerId, id: u64, horizon: Hlc) {
        self.surveyed.on_survey(horizon, cx.now);
        let can_follow = self.check_can_purge().is_ok();
        let subject = (self.source(), horizon);
        self.schedule.last_scan.take_if(|scan| cx.now >= scan.at + ROUND_INTERVAL / 2);
        let table = self.repair.ledger();
        // A donor that is leaving reports too, or its followers would need a whole copy.
        let (checksums, kept) = if self.check_is_current().is_ok() {
            let scan = self.schedule.last_scan.get_or_insert_with(|| Scan {
                at: cx.now,
                subject,
                checksums: table.old_value_checksums(horizon),
                kept: table.kept_tombstones(MAX_KEPT),
            });
            if scan.subject != subject {
                return;
            }
            (scan.checksums, scan.kept.clone())
        } else {
            (RangeChecksums::default(), None)
        };
        if can_follow {
            self.checked.insert(id);
        }
        let report =
            Report { id, source: self.source(), wall: cx.wall, can_follow, checksums, kept };
        self.tunnels.send(cx, peer, Message::Report(Box::new(report)));
    }

    /// Runs the next round of a purge, if one is due. Returns the next deadline.
    pub(super) fn advance_purge(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let due = self.purger.as_ref()?.next_round()?;
        if cx.now < due {
            return Some(due);
        }
        let mut purger = self.purger.take()?;
        if self.table_mut().horizon.take_old_arrival(purger.plan().generation.horizon()) {
            purger.restart_checks(cx.now);
        }
        let action = purger.run_round(cx.now, self.purge_evidence(cx, &purger.plan().generation));
        let Plan { generation, spared, .. } = purger.plan();
        let awaited = &purger.status().waiting_for;
        match action {
            Some(Action::Survey) => {
                let horizon = generation.horizon();
                self.surveyed.on_survey(horizon, cx.now);
                for peer in choose(cx.rng, awaited, PEERS_PER_ROUND, |_| false) {
                    // A handshake reveals another database, and opens a tunnel if one is needed.
                    self.send_handshake(cx, peer);
                    let survey = Message::Survey { id: generation.id(), horizon };
                    self.tunnels.send(cx, peer, survey);
                }
                purger.on_surveyed(self.table().old_value_checksums(horizon));
                self.repair.resume_full_rate();
            }
            Some(Action::Commit) => self.begin_own_generation(cx, generation.clone(), spared),
            Some(Action::AskFollowers) => {
                for peer in choose(cx.rng, awaited, PEERS_PER_ROUND, |_| false) {
                    self.send_handshake(cx, peer);
                }
            }
            None => {}
        }
        self.purger = Some(purger);
        Some(cx.now + ROUND_INTERVAL)
    }

    fn purge_evidence(&self, cx: &Context<'_, Kv>, generation: &Generation) -> Evidence {
        let role = |peer: &PeerId| self.replicas.role(*peer);
        let peers = (0..cx.peers.len()).map(|i| cx.peers.get(i));
        let replicas = peers.filter(|peer| !matches!(role(peer), Some(Role::Conflicting { .. })));
        let is_behind = |peer: &PeerId| {
            self.generations.get(peer).is_none_or(|known| {
                !known.progress.is_settled || known.progress.generation.rank() < generation.rank()
            })
        };
        let is_sweeping =
            self.is_following() && self.table().horizon.target_generation() == generation;
        let outlook = self.replicas.outlook();
        Evidence {
            source: self.check_can_purge().map(|()| self.source()),
            swept: is_sweeping.then(|| self.follower.swept_permille()),
            knows_members: !outlook.unknown_members && !outlook.joining,
            behind: replicas.clone().filter(is_behind).collect(),
            replicas: replicas.collect(),
        }
    }
}
