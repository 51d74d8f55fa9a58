//! Turns what membership, the seeds and the peers report into inputs of the [`Link`].

use super::decision::Evidence;
use super::link::{Input, Link, MembershipView, Witness};
use super::listening::Reason;
use super::message::ClusterStatus;
use super::{Cx, Lifecycle, Phase, Request, Seed, Wait, earliest};
use bruit_proto::{Change, PeerId, Peers, Time, mutant};
use bruit_swim::{Member, Persistence, Status, Swim};
use std::collections::BTreeSet;

/// Returns whether another member has reported or confirmed the failure of `peer`.
fn has_witness(swim: &Swim, peer: PeerId) -> bool {
    swim.diagnostics().last_suspicion(peer).is_none_or(|record| {
        record.end.is_some_and(|end| end.from.is_some())
            || record.accusers.iter().any(|(by, _)| *by != swim.me().id())
    })
}

impl Lifecycle {
    pub(super) fn start_link(&mut self, cx: Cx<'_, '_>) {
        if self.link.knows_cluster() {
            return self.listening.start_as_returning(cx.now);
        }
        let expects_calls =
            self.config.may_be_seed && !mutant("new node does not listen for its cluster");
        self.listening.start_as_new(cx.now, expects_calls);
        if self.config.has_seeds || self.config.bootstrap_expect > 1 {
            self.marker.set(cx, Some(&[1]));
        }
    }

    /// Takes the members that an earlier process stored as lost, once membership has restored them.
    /// With manual bootstrap, a node that `has_database` resumes even without any.
    pub(super) fn restore_members(&mut self, swim: &Swim, has_database: bool, now: Time) {
        if self.link.knows_cluster() || (self.is_manual() && has_database) {
            self.listening.start_as_returning(now);
            self.link = Link::returning(swim.missing().iter().map(Member::id).collect());
            for member in swim.missing().iter().filter(|member| member.has_died_earlier()) {
                self.link.apply(Input::DiedEarlier(member.id()));
            }
        }
    }

    pub(super) fn on_member(&mut self, swim: &Swim, peer: PeerId, change: Change, now: Time) {
        // A node that searches is offered the list anyway.
        if change == Change::Up
            && swim.missing().last_reunited() == Some(peer)
            && !self.is_searching()
        {
            self.missing.start_refresh(Some(peer), now);
        }
        match change {
            Change::Up => self.on_member_up(peer, now),
            Change::Down if swim.is_partial() || has_witness(swim, peer) => {
                self.link.apply(Input::Died(peer))
            }
            Change::Down => self.link.apply(Input::Vanished(peer)),
            Change::Left => self.link.apply(Input::Left(peer)),
            Change::Changed | Change::Suspected => {}
        }
        self.seeds.on_member(swim, peer, change);
    }

    fn on_member_up(&mut self, peer: PeerId, now: Time) {
        let is_first = !std::mem::replace(&mut self.has_met_peer, true);
        self.listening.on_member_up(peer, now);
        match self.link {
            Link::CutOff(..) if self.link.has_lost(peer) => {
                self.listening.await_other_lost_members(now);
                self.probes.ask_now();
            }
            // The network or DNS may have been down until now, for the rest of its cluster too.
            Link::Stranded(..)
                if is_first && !mutant("stranded node resumes with its first peer") =>
            {
                self.listening.restart_as_returning(now)
            }
            Link::Returning(..) | Link::Stranded(..) if self.link.has_lost(peer) => {
                self.listening.restart(now)
            }
            Link::Founder { is_joining: true, .. } => self.listening.restart(now),
            Link::New(_) if is_first => self.listening.on_first_peer(now),
            _ => {}
        }
        self.link.apply(Input::Up(peer));
    }

    /// Keeps an answer that counts, unless the last one has this node's member list and this one
    /// does not.
    pub(super) fn on_witness(&mut self, witness: Witness, swim: &Swim) {
        if witness.digest == swim.digest() || self.confirmation(swim).is_none() {
            self.link.apply(Input::Answered(witness));
        }
    }

    pub(super) fn set_seeds(&mut self, seeds: &[Seed], swim: &Swim, now: Time) {
        let was_resolved = self.seeds.is_resolved();
        self.seeds.replace(seeds, swim);
        if !self.is_searching() {
            return;
        }
        let is_resolved_now = !was_resolved && self.seeds.is_resolved();
        if self.config.may_be_seed && self.seeds.may_name_this_node() {
            self.listening
                .await_lookups((is_resolved_now && !self.link.knows_cluster()).then_some(now));
        }
        if is_resolved_now && self.seeds.has_missing() {
            self.listening.await_one_call(now);
        }
    }

    /// Returns this node's cluster status, as its answers report it.
    pub(super) fn cluster_status(&self) -> ClusterStatus {
        match self.link.phase() {
            Phase::Member => ClusterStatus::Member,
            _ if self.link.knows_cluster() => ClusterStatus::Unconfirmed,
            _ if self.probes.is_clear => ClusterStatus::New { clearance: self.seeds.clearance() },
            _ => ClusterStatus::New { clearance: 0 },
        }
    }

    /// Updates the link at the end of a turn. Returns when it can next change without input.
    pub(super) fn decide(
        &mut self,
        cx: Cx<'_, '_>,
        swim: &Swim,
        has_overlay: bool,
    ) -> Option<Time> {
        self.marker.retry(cx);
        let is_settled = matches!(self.link, Link::Member { is_isolation_outdated: false });
        if is_settled && !swim.is_isolated() && !swim.is_empty() {
            return None;
        }
        self.forget_evicted_members(swim);
        let is_overridden = self.link.search().is_some_and(|search| search.is_overridden);
        let wait = if is_overridden || (has_overlay && !self.needs_init()) {
            None
        } else {
            self.wait(cx.now, swim)
        };
        match wait {
            Some(wait) => self.link.apply(Input::Waits(wait)),
            None => self.confirm(cx, swim),
        }
        self.link.search()?;
        earliest(self.listening.next_deadline(cx.now), self.missing.awaited_until(cx.now))
    }

    /// Membership drops missing members without an event if it has too many.
    fn forget_evicted_members(&mut self, swim: &Swim) {
        let evicted: Vec<PeerId> = self
            .link
            .lost()
            .take_while(|peer| !swim.missing().contains(*peer) && !swim.contains(*peer))
            .collect();
        for peer in evicted {
            self.link.apply(Input::Left(peer));
        }
    }

    fn wait(&mut self, now: Time, swim: &Swim) -> Option<Wait> {
        let evidence = self.evidence(now, swim);
        if swim.is_partial() {
            return self.wait_without_member_list(&evidence, swim);
        }
        if !self.link.knows_cluster() && evidence.confirmation.is_none() {
            let was_clear = std::mem::replace(
                &mut self.probes.is_clear,
                evidence.obstacle_to_founding().is_none(),
            );
            if self.probes.is_clear && !was_clear && self.seeds.consulted().nth(1).is_some() {
                self.probes.ask_now();
            }
        }
        let awaits_list = self.is_searching() && self.missing.awaited_until(now).is_some();
        evidence.wait(&self.link).or(awaits_list.then_some(Wait::Listening))
    }

    /// A node with partial membership runs no feature that needs the whole cluster, so any
    /// neighbour confirms it.
    fn wait_without_member_list(&self, evidence: &Evidence, swim: &Swim) -> Option<Wait> {
        if !swim.is_empty() {
            None
        } else if self.has_met_peer {
            swim.members().any(|member| member.status == Status::Dead).then_some(Wait::Members)
        } else {
            evidence.wait_for_first_neighbour()
        }
    }

    fn evidence(&self, now: Time, swim: &Swim) -> Evidence {
        Evidence {
            confirmation: self.confirmation(swim).map(|witness| witness.status),
            listening: self.listening.reasons(now),
            seeds: self.seeds.evidence(),
            peers: swim.len(),
            met: self.count_nodes(swim),
            expected: self.config.bootstrap_expect,
            is_isolated: swim.is_isolated(),
            is_manual: self.is_manual(),
            needs_init: self.needs_init(),
        }
    }

    /// Counts the nodes that are alive, up to `bootstrap_expect`. Members with the same address are
    /// successive processes of one node.
    pub(super) fn count_nodes(&self, swim: &Swim) -> u32 {
        let limit = self.config.bootstrap_expect.min(swim.len() + 1);
        if limit <= 1 {
            return 1;
        }
        let mut addresses = BTreeSet::new();
        for member in swim.members().filter(|member| member.status == Status::Alive) {
            addresses.insert(member.record.addresses().first());
            if addresses.len() >= limit as usize {
                break;
            }
        }
        addresses.len() as u32
    }

    /// Returns the witness, if it is live and has this node's member list.
    fn confirmation(&self, swim: &Swim) -> Option<Witness> {
        self.link
            .search()?
            .witness
            .filter(|witness| witness.digest == swim.digest() && swim.contains(witness.peer))
    }

    fn confirm(&mut self, cx: Cx<'_, '_>, swim: &Swim) {
        self.marker.set(cx, None);
        if self.is_searching() {
            let peer = self
                .confirmation(swim)
                .map(|witness| witness.peer)
                .or_else(|| swim.next(swim.me().id()));
            // Without its members on disk, a node that crashed now would come back as the first of
            // a new cluster.
            if peer.is_some_and(|peer| !self.is_on_disk(cx, swim, peer)) {
                return;
            }
        }
        self.listening.stop(Reason::Callers);
        self.link.apply(Input::Confirmed(MembershipView {
            // A founder would give its cluster up for that of its first peer.
            has_met_peer: self.has_met_peer || self.has_founded || self.is_manual(),
            is_alone: swim.is_empty(),
            is_joining: swim.is_joining(),
            is_isolated: swim.is_isolated(),
        }));
    }

    /// Returns whether a restart would find the cluster of `peer` again. If not, asks for the
    /// members to be written.
    pub(super) fn is_on_disk(&mut self, cx: Cx<'_, '_>, swim: &Swim, peer: PeerId) -> bool {
        let is_stored = swim.persistence().is_none_or(|it| it.is_stored(peer, cx.now));
        if !is_stored && !swim.persistence().is_some_and(Persistence::is_storing) {
            cx.notify(Request::StoreMembers);
        }
        is_stored && self.marker.is_settled(cx.now)
    }
}
