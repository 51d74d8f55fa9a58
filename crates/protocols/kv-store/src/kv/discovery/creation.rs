//! Creates the first database of a cluster, or adopts an empty one.

use super::{ANNOUNCEMENT_GRACE, Announcement, replica};
use crate::admission::{Admission, Standing};
use crate::kv::{Cx, Kv, TICK};
use crate::origin::{self, Origin};
use crate::replicas::Role;
use crate::replicas::WITNESSES;
use crate::sync::{Awaiting, Input};
use bruit_proto::{Duration, PeerId, Time, mutant};

impl Kv {
    /// Returns the database that was set aside, unless it may be a copy: clusters from one image
    /// must not have the same id.
    fn resumable_database(&self) -> Option<u64> {
        let may_be_copy = self.admission().is_withheld() || self.discovery.is_manual;
        self.discovery.set_aside.filter(|_| !may_be_copy)
    }

    pub(super) fn create_if_missing(&mut self, cx: Cx<'_, '_>) {
        if self.discovery.has_database() {
            return;
        }
        let origin = match self.resumable_database() {
            Some(id) => {
                Origin { id, age: self.database_age(cx.now), ..self.discovery.origin.clone() }
            }
            None => {
                let id = self.discovery.cluster.unwrap_or_else(|| origin::new_id(cx.rng));
                Origin { id, age: 0, ..self.discovery.origin.clone() }
            }
        };
        self.set_origin(cx.now, origin);
        self.discovery.adopted_at = None;
        if self.discovery.is_manual {
            return;
        }
        self.discovery.provisional = cx.peers.is_empty();
        let standing = if cx.peers.is_empty() { Standing::Alone } else { Standing::Admitted };
        self.saver.set_admission(Admission { owner: self.me, standing, is_replicated: false });
    }

    /// Returns the condition, if any, that keeps a new node from concluding that it is among the
    /// first of its cluster.
    pub(in crate::kv) fn obstacle(&self) -> Option<Awaiting> {
        if self.replicas.outlook().unreached_seeds {
            Some(Awaiting::Seeds)
        } else if self.replicas.outlook().failed_members {
            Some(Awaiting::FailedMembers)
        } else if self.replicas.outlook().unknown_members || !self.replicas.all_replied() {
            Some(Awaiting::Members)
        } else {
            let may_exist = self.replicas.having(|role| role != Role::New).next().is_some();
            (may_exist || self.discovery.is_manual).then_some(Awaiting::Donor)
        }
    }

    /// Adopts an empty database or creates one, once the members have confirmed that there is no
    /// data to copy. Returns the next deadline.
    pub(in crate::kv) fn discover(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let is_joining =
            self.replicas.outlook().joining && !mutant("new node ignores unreachable members");
        if let Some((offer, first)) = self.discovery.offer.clone() {
            let unanimous = self.replicas.all_replied()
                && self.replicas.having(|role| role == Role::Unsettled).next().is_none();
            if is_joining
                || (!unanimous
                    && self.replicas.having(|role| matches!(role, Role::Empty { .. })).count()
                        < WITNESSES)
            {
                return None;
            }
            if self.replicas.outlook().unknown_members && cx.now < first + ANNOUNCEMENT_GRACE {
                return Some(first + ANNOUNCEMENT_GRACE);
            }
            self.accept_offer(cx, offer);
        } else {
            // The lowest id goes first, so that nodes that start together usually create one
            // database instead of merging many. Its wait runs while the node searches for its
            // cluster, and that of the others afterwards.
            let is_first =
                self.replicas.having(|_| true).next().is_none_or(|lowest| self.me < lowest);
            if (self.obstacle().is_some() && !mutant("new node ignores unreachable members"))
                || (is_joining && !is_first)
            {
                self.discovery.clear_since = None;
                return None;
            }
            let wait = match self.resumable_database() {
                _ if self.discovery.has_joined => self.config.alone.max(ANNOUNCEMENT_GRACE),
                Some(_) if cx.peers.is_empty() => Duration::ZERO,
                _ => self.config.alone,
            };
            let wait = if is_first { wait } else { wait.saturating_mul(2) };
            let since = *self.discovery.clear_since.get_or_insert(cx.now);
            if cx.now.since(since) < wait {
                return Some(since + wait.min(cx.now.since(since) + TICK));
            }
            if is_joining {
                return None;
            }
            self.create_if_missing(cx);
        }
        self.discovery.clear_since = None;
        self.apply(cx, Input::NoDataExists);
        self.discovery.announcement = Some(Announcement::FirstDatabase);
        None
    }

    /// Adopts an empty database. In a large cluster, the peers that have offered it become replicas
    /// without another handshake.
    fn accept_offer(&mut self, cx: Cx<'_, '_>, offer: Origin) {
        let offered = Role::Empty { database: offer.id };
        let role = replica(&offer);
        let mut witnesses: Vec<PeerId> = Vec::new();
        if self.is_large_cluster(cx) {
            witnesses.extend(self.replicas.having(|role| role == offered));
        }
        self.set_origin(cx.now, offer);
        for peer in witnesses {
            self.set_role(cx, peer, role);
        }
    }
}
