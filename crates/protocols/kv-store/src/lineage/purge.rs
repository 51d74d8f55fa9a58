//! Starts the operator's purge, and carries out the actions of the [purger](super::purger).

use super::purger::{Action, Evidence, Plan, Purger, ROUND_INTERVAL};
use super::{Lineage, Request, Step};
use crate::compare::RangeChecksums;
use crate::generation::Source;
use crate::message::{MAX_KEPT, Report};
use crate::replicas::{Role, choose};
use crate::{
    Cx, Generation, KeyHash, Links, Message, PurgeError, PurgeOptions, PurgeStage, PurgeStatus,
    Store, SyncState,
};
use bruit_data_structures::Hlc;
use bruit_proto::{Duration, PeerId, Time, Wall, mutant};

/// The number of replicas that are asked in a round. Their answers fit in a socket buffer.
const PEERS_PER_ROUND: usize = 128;
/// For how long after its last survey a purge may still start. Its checks give up far sooner.
const SURVEY_VALIDITY: Duration = Duration::from_secs(600);

/// A peer's request for a report on the generation `id`.
pub(crate) struct SurveyRequest {
    pub(crate) peer: PeerId,
    pub(crate) id: u64,
    pub(crate) horizon: Hlc,
}

/// The contents of a report that take a scan of the table. Followers that ask together share them.
#[derive(Clone, Debug)]
pub(super) struct Scan {
    at: Time,
    subject: (Source, Hlc),
    checksums: RangeChecksums,
    kept: Option<Vec<u64>>,
}

/// The horizon of the purges that are being checked. A purge relies on the replicas gaining no
/// older entry after they have been surveyed.
#[derive(Debug, Default)]
pub(super) struct SurveyedHorizon {
    horizon: Hlc,
    until: Time,
}

impl SurveyedHorizon {
    pub(super) fn on_survey(&mut self, horizon: Hlc, now: Time) {
        self.horizon = self.get(now).max(horizon);
        self.until = now + SURVEY_VALIDITY;
    }

    fn get(&self, now: Time) -> Hlc {
        let is_valid = now < self.until && !mutant("copy ignores a purge under way");
        if is_valid { self.horizon } else { Hlc::default() }
    }
}

impl Lineage {
    /// Checks that this node may start a purge.
    pub(crate) fn check_purge(
        &self,
        store: &Store,
        links: &Links,
        is_leaving: bool,
        options: PurgeOptions,
    ) -> Result<(), PurgeError> {
        if options.older_than < options.min_age {
            return Err(PurgeError::TooRecent);
        }
        // A dry run gives way to a real purge.
        let running = self.purge_status().filter(|status| !status.is_finished());
        if running.is_some_and(|status| options.dry_run || !status.options.dry_run) {
            return Err(PurgeError::Running);
        }
        check_can_purge(store, links, is_leaving)?;
        if links.diverged_peers(store).next().is_some() {
            return Err(PurgeError::Differing(links.diverged_peers(store).collect()));
        }
        Ok(())
    }

    /// Starts a purge that keeps the tombstones of `keys`, and returns its id.
    pub(crate) fn begin_purge(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &Links,
        options: PurgeOptions,
        keys: &[String],
    ) -> u32 {
        let age = u64::try_from(options.older_than.as_millis()).unwrap_or(u64::MAX);
        let cutoff = Hlc::at(Wall(cx.wall.0.saturating_sub(age)));
        let spared = keys.iter().map(|key| KeyHash::of(key)).collect();
        let mut old = store.table().old_tombstones(cutoff, &spared);
        let mut generation = store.generation().clone();
        let mut stage = PurgeStage::Checking;
        if let Some(newest) = old.newest {
            generation = generation.next(cx.rng.bits(), newest);
            if generation.horizon() != newest {
                old = store.table().old_tombstones(generation.horizon(), &spared);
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
            replicas: links.replicas().all().len(),
            waiting_for: if stage == PurgeStage::Done {
                Vec::new()
            } else {
                links.replicas().all().to_vec()
            },
            stage,
        };
        let plan = Plan { source: store.source(), generation, spared };
        self.purger = Some(Box::new(Purger::new(status, plan, cx.now)));
        id
    }

    /// Returns the progress of the last purge that this process has started.
    pub fn purge_status(&self) -> Option<&PurgeStatus> {
        self.purger.as_deref().map(Purger::status)
    }

    pub(crate) fn on_peer_failed(&mut self, peer: PeerId) {
        if let Some(purger) = &mut self.purger {
            purger.on_peer_failed(peer);
        }
    }

    /// Returns the timestamp that a mirror's copy must exceed, also during the checks of a purge.
    pub(crate) fn floor_for_copies(&self, store: &Store, now: Time) -> Hlc {
        store.version_floor().max(self.surveyed.get(now))
    }

    pub(crate) fn on_survey(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &Links,
        SurveyRequest { peer, id, horizon }: SurveyRequest,
        is_leaving: bool,
    ) {
        self.surveyed.on_survey(horizon, cx.now);
        let can_follow = check_can_purge(store, links, is_leaving).is_ok();
        let subject = (store.source(), horizon);
        self.last_scan.take_if(|scan| cx.now >= scan.at + ROUND_INTERVAL / 2);
        let table = store.table();
        // A donor that is leaving reports too, or its followers would need a whole copy.
        let (checksums, kept) = if check_is_current(store, links).is_ok() {
            let scan = self.last_scan.get_or_insert_with(|| Scan {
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
            Report { id, source: store.source(), wall: cx.wall, can_follow, checksums, kept };
        links.send(cx, peer, Message::Report(Box::new(report)));
    }

    /// Handles the answer to a survey of the purger or of the follower.
    pub(crate) fn on_report(&mut self, cx: Cx, store: &mut Store, peer: PeerId, report: &Report) {
        if let Some(purger) = &mut self.purger {
            purger.on_report(peer, report, cx.now, cx.wall);
        }
        self.on_donor_report(store, cx.now, report);
    }

    /// Runs the next round of a purge, if one is due.
    pub(crate) fn advance_purge(
        &mut self,
        cx: Cx,
        store: &mut Store,
        links: &mut Links,
        is_leaving: bool,
    ) -> Step {
        let deadline = self.purger.as_ref().and_then(|purger| purger.next_round());
        let is_due = deadline.is_some_and(|due| due <= cx.now);
        let Some(mut purger) = self.purger.take_if(|_| is_due) else {
            return Step { request: None, deadline };
        };
        if store.table_mut().horizon.take_old_arrival(purger.plan().generation.horizon()) {
            purger.restart_checks(cx.now);
        }
        let evidence = self.purge_evidence(cx, store, links, is_leaving, &purger.plan().generation);
        let action = purger.run_round(cx.now, evidence);
        let Plan { generation, spared, .. } = purger.plan();
        let awaited = &purger.status().waiting_for;
        let request = match action {
            Some(Action::Survey) => {
                let horizon = generation.horizon();
                self.surveyed.on_survey(horizon, cx.now);
                for peer in choose(cx.rng, awaited, PEERS_PER_ROUND, |_| false) {
                    // A handshake reveals another database, and opens a tunnel if one is needed.
                    links.send_handshake(cx, store, peer);
                    let survey = Message::Survey { id: generation.id(), horizon };
                    links.send(cx, peer, survey);
                }
                purger.on_surveyed(store.table().old_value_checksums(horizon));
                Some(Request::ResumeRepair)
            }
            Some(Action::Commit) => {
                self.begin_own_generation(store, generation.clone(), spared);
                Some(Request::EndTransfers)
            }
            Some(Action::AskFollowers) => {
                for peer in choose(cx.rng, awaited, PEERS_PER_ROUND, |_| false) {
                    links.send_handshake(cx, store, peer);
                }
                None
            }
            None => None,
        };
        self.purger = Some(purger);
        Step { request, deadline: Some(cx.now + ROUND_INTERVAL) }
    }

    fn purge_evidence(
        &self,
        cx: Cx,
        store: &Store,
        links: &Links,
        is_leaving: bool,
        generation: &Generation,
    ) -> Evidence {
        let role = |peer: &PeerId| links.replicas().role(*peer);
        let peers = (0..cx.peers.len()).map(|i| cx.peers.get(i));
        let replicas = peers.filter(|peer| !matches!(role(peer), Some(Role::Conflicting { .. })));
        let is_behind = |peer: &PeerId| {
            links.generations().get(peer).is_none_or(|known| {
                !known.progress.is_settled || known.progress.generation.rank() < generation.rank()
            })
        };
        let is_sweeping =
            store.is_following() && store.table().horizon.target_generation() == generation;
        let outlook = links.replicas().outlook();
        Evidence {
            source: check_can_purge(store, links, is_leaving).map(|()| store.source()),
            swept: is_sweeping.then(|| self.follower.swept_permille()),
            knows_members: !outlook.unknown_members && !outlook.joining,
            behind: replicas.clone().filter(is_behind).collect(),
            replicas: replicas.collect(),
        }
    }
}

fn check_can_purge(store: &Store, links: &Links, is_leaving: bool) -> Result<(), PurgeError> {
    check_is_current(store, links)?;
    if is_leaving { Err(PurgeError::NotSynced) } else { Ok(()) }
}

/// Checks that the local copy is complete, stored and of the latest generation.
fn check_is_current(store: &Store, links: &Links) -> Result<(), PurgeError> {
    if store.saver().is_failing() {
        Err(PurgeError::Disk)
    } else if store.state().is_readable() && (store.is_following() || links.is_behind(store)) {
        Err(PurgeError::Running)
    } else if store.state() != SyncState::Synced || !store.is_settled() || store.awaits_admission()
    {
        Err(PurgeError::NotSynced)
    } else {
        Ok(())
    }
}
