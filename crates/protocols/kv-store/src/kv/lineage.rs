//! The operator's commands to the [lineage](crate::lineage), and what it requests of the other
//! parts.

use super::{Cx, Kv};
use crate::compare::Repair;
use crate::lineage::{Joined, Request, Search, Transfer};
use crate::repairer::Inbound;
use crate::sync::Input;
use crate::{Awaiting, MergeEffect, PurgeError, PurgeOptions, Version};
use bruit_proto::{Origin, PeerId, Time};

// Finding a database.
impl Kv {
    /// Searches for a database. Returns the next deadline.
    pub(super) fn discover(&mut self, cx: Cx) -> Option<Time> {
        let witnesses = match self.lineage.discover(cx, &mut self.store, &mut self.links) {
            Search::Wait(deadline) => return deadline,
            Search::Settled { witnesses } => witnesses,
        };
        for (peer, role) in witnesses {
            self.set_role(cx, peer, role);
        }
        self.apply(cx, Input::NoDataExists);
        self.links.announce_first_database();
        None
    }

    /// Reports that the node has joined a cluster. A database that it created while alone is no
    /// longer considered up to date.
    pub fn on_joined(&mut self, cx: Cx) {
        match self.lineage.on_joined(&mut self.store) {
            None => return,
            Some(Joined::Vacant) => self.set_database_aside(cx),
            Some(Joined::Provisional) => {
                self.apply(cx, Input::FellBehind);
                self.repair.gate_readiness();
            }
            Some(Joined::Alone) => {}
        }
        self.flush(cx);
    }

    /// Stops serving a vacant database, and searches for that of the cluster.
    pub(super) fn set_database_aside(&mut self, cx: Cx) {
        self.store.set_aside();
        self.links.forget_roles(&self.store);
        self.apply(cx, Input::JoinedCluster);
        // The log remains a complete copy of the vacant database.
        self.store.saver_mut().set_complete_at(Some(0));
    }

    /// Leaves the creation of a database to [`found`](Kv::found). If the node has chosen a
    /// `cluster`, it takes no other database.
    pub fn set_manual(&mut self, cluster: Option<u64>) {
        self.lineage.set_manual(cluster);
    }

    /// Creates the database of a new cluster, which is an [identity](crate::Store::identity) from
    /// the start. It survives a crash once it [is stored](crate::Store::is_identity_stored).
    pub fn found(&mut self, cx: Cx) {
        self.lineage.found(cx, &mut self.store, &mut self.links);
        self.apply(cx, Input::OperatorAccepted);
        self.flush(cx);
    }
}

// Merging databases.
impl Kv {
    /// Returns what [`merge`](Kv::merge) would do now.
    pub fn merge_effect(&self, now: Time) -> MergeEffect {
        let is_copying = self.sync_status(now).awaiting == Some(Awaiting::Transfer);
        self.lineage.merge_effect(&self.store, &self.links, is_copying)
    }

    /// Applies the operator's override, whose [effect](Kv::merge_effect) depends on the state of the
    /// replica.
    pub fn merge(&mut self, cx: Cx) {
        match self.merge_effect(cx.now) {
            MergeEffect::Merge | MergeEffect::MergeLater => {
                self.lineage.request_merge(cx, &self.store, &mut self.links);
            }
            MergeEffect::AcceptCopy | MergeEffect::CreateDatabase => {
                if self.lineage.is_copy_interrupted(&self.store, &self.links) {
                    self.carry_out(cx, Some(Request::Abandon));
                }
                self.lineage.create_if_missing(cx, &mut self.store, &mut self.links);
                self.store.table_mut().horizon.set_partial(false);
                self.apply(cx, Input::OperatorAccepted);
                self.flush(cx);
            }
            MergeEffect::RefusedWhileCopying
            | MergeEffect::RefusedWhileManual
            | MergeEffect::RefusedWhileDiverged => {}
        }
    }

    /// Reports that the operator has removed a member, which then no longer counts as
    /// [diverged](crate::Store::diverged_members).
    pub fn on_member_removed(&mut self, cx: Cx, peer: PeerId) {
        if self.diverged_peers().all(|live| live != peer) {
            self.links.change_rivals(&mut self.store, |rivals| rivals.remove(peer));
        }
        self.poll(cx);
    }

    /// Removes [lost](crate::Table::lost) writes, given by key and version, once the application
    /// has saved them.
    pub fn forget_lost(&mut self, cx: Cx, writes: &[(String, Version)]) {
        for (key, version) in writes {
            self.store.forget_lost(key, *version);
        }
        self.poll(cx);
    }
}

// Purging, and following a purge.
impl Kv {
    /// Starts removing old tombstones from all replicas, except those of the keys in `except`.
    /// Returns the id of the purge. [`Event::Changed`](crate::Event::Changed) is emitted when the
    /// stage in its [status](crate::Lineage::purge_status) changes.
    ///
    /// A replica knows only its live peers, so the caller must check that no member is lost.
    ///
    /// # Errors
    /// Returns a [`PurgeError`] if this node cannot purge. The status reports the refusals that
    /// other replicas cause.
    pub fn purge(
        &mut self,
        cx: Cx,
        options: PurgeOptions,
        except: &[String],
    ) -> Result<u32, PurgeError> {
        self.lineage.check_purge(&self.store, &self.links, self.handover.is_leaving(), options)?;
        self.store.expire(cx);
        let id = self.lineage.begin_purge(cx, &self.store, &self.links, options, except);
        self.flush(cx);
        Ok(id)
    }

    /// Takes the next step towards a later generation. Returns the next deadline.
    pub(super) fn advance_following(&mut self, cx: Cx) -> Option<Time> {
        let transfer = Transfer {
            may_start: self.repair.may_start_transfer(&self.store, cx.now),
            has_overflowed: self.repair.copier().has_overflowed(),
        };
        let step = self.lineage.advance_following(cx, &mut self.store, &mut self.links, transfer);
        self.carry_out(cx, step.request);
        if self.store.is_following() { step.deadline } else { None }
    }

    pub(super) fn carry_out(&mut self, cx: Cx, request: Option<Request>) {
        match request {
            Some(Request::EndTransfers) => {
                self.repair.abort_transfer();
                self.repair.end_sessions(cx, &self.links);
                self.lineage.on_transfers_ended();
            }
            Some(Request::Abandon) => {
                self.carry_out(cx, Some(Request::EndTransfers));
                self.repair.resume_full_rate();
                self.lineage.abandon_following(cx, &mut self.store, &mut self.links);
            }
            Some(Request::ReviewDonors) => self.review_donors(cx),
            Some(Request::Committed { has_whole_copy }) => {
                if has_whole_copy && self.repair.accept_copy(&self.store, cx.now) {
                    self.apply(cx, Input::TransferVerified);
                }
                self.handover.restart();
                self.store.save_generation();
            }
            Some(Request::ResumeRepair) => self.repair.resume_full_rate(),
            None => {}
        }
    }

    /// Keeps the transfer running from a peer that offers its generation, or gives up if none does.
    /// A readable replica that misses a purge therefore starts its copy again after an outage.
    fn review_donors(&mut self, cx: Cx) {
        let donors = self.lineage.donors(&self.store, &self.links);
        if donors.is_empty() && !self.lineage.is_copy_interrupted(&self.store, &self.links) {
            return self.carry_out(cx, Some(Request::Abandon));
        }
        let Some(donor) =
            self.repair.choose_donor(cx, &self.store, &mut self.links, donors.clone())
        else {
            return;
        };
        match self.repair.reconciler().donor() {
            Some(current) if !donors.contains(&current) => {
                self.repair.switch_donor(cx, &self.links, donor)
            }
            None if self.repair.may_start_transfer(&self.store, cx.now) => {
                self.apply(cx, Input::FellBehind);
                self.repair.send_own_writes(cx, &self.store, &self.links, donor);
                self.repair.start_transfer(cx, &self.links, donor);
            }
            _ => {}
        }
    }

    /// Ends a transfer whose donor has changed its generation since its last handshake.
    pub(super) fn reject_donor(&mut self, cx: Cx, peer: Option<PeerId>) {
        self.carry_out(cx, Some(Request::EndTransfers));
        if let Some(peer) = peer {
            self.links.send_handshake(cx, &self.store, peer);
        }
    }

    /// Returns `true` if the generations allow anti-entropy to handle a message.
    pub(super) fn admit_repair(&mut self, cx: Cx, inbound: Inbound) -> bool {
        let Inbound { from: Origin { path, .. }, peer, message, .. } = inbound;
        let is_purged = self.table().horizon.target_generation().is_purged();
        if self.links.generations().is_empty() && !is_purged {
            return true;
        }
        match message {
            Repair::TransferProgress { .. } => {
                let is_open = self.repair.is_session(path);
                let is_verified = self.lineage.follower().is_verified(path) || !is_purged;
                if !is_verified
                    && path.stream().is_some_and(|it| self.repair.reconciler().is_fetching_on(it))
                {
                    self.reject_donor(cx, peer);
                }
                is_open && is_verified
            }
            // The table checks each item itself.
            Repair::Item(_)
            | Repair::ItemRequest { .. }
            | Repair::Items(_)
            | Repair::Piece { .. } => true,
            Repair::TransferRequest { .. } | Repair::EndOfTurn | Repair::EndOfStream => true,
            _ => peer.is_some_and(|peer| self.links.shares_generation(&self.store, peer)),
        }
    }
}
