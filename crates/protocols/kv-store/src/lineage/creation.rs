//! Creates the first database of a cluster, or adopts an empty one.

use super::Lineage;
use crate::admission::{Admission, Standing};
use crate::kv::TICK;
use crate::links::{ANNOUNCEMENT_GRACE, replica};
use crate::origin::{self};
use crate::replicas::{Role, WITNESSES};
use crate::{Awaiting, Cx, Links, Origin, Store};
use bruit_proto::{Duration, PeerId, Time, mutant};

/// The outcome of a turn of the search for a database.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Search {
    /// Nothing before this time, or else before the next input.
    Wait(Option<Time>),
    /// The node has an empty database. The `witnesses` have offered it, and become replicas without
    /// another handshake.
    Settled { witnesses: Vec<(PeerId, Role)> },
}

impl Lineage {
    /// Adopts an empty database or creates one, once the members have confirmed that there is no
    /// data to copy.
    pub(crate) fn discover(&mut self, cx: Cx, store: &mut Store, links: &mut Links) -> Search {
        let is_joining =
            links.replicas().outlook().joining && !mutant("new node ignores unreachable members");
        let search = match links.offer().cloned() {
            Some((offer, first)) => self.consider_offer(cx, store, links, offer, first, is_joining),
            None => self.consider_creation(cx, store, links, is_joining),
        };
        if let Search::Settled { .. } = search {
            self.clear_since = None;
        }
        search
    }

    /// Adopts the empty database on `offer`, once enough members agree. `first` is when the first
    /// offer came.
    fn consider_offer(
        &mut self,
        cx: Cx,
        store: &mut Store,
        links: &mut Links,
        offer: Origin,
        first: Time,
        is_joining: bool,
    ) -> Search {
        let replicas = links.replicas();
        let unanimous = replicas.all_replied()
            && replicas.having(|role| role == Role::Unsettled).next().is_none();
        let offers = || replicas.having(|role| matches!(role, Role::Empty { .. })).count();
        if is_joining || (!unanimous && offers() < WITNESSES) {
            return Search::Wait(None);
        }
        if replicas.outlook().unknown_members && cx.now < first + ANNOUNCEMENT_GRACE {
            return Search::Wait(Some(first + ANNOUNCEMENT_GRACE));
        }
        let mut witnesses = Vec::new();
        if links.is_large_cluster(cx) {
            let offered = Role::Empty { database: offer.id };
            witnesses.extend(
                replicas.having(|role| role == offered).map(|peer| (peer, replica(&offer))),
            );
        }
        self.set_origin(store, links, cx.now, offer);
        Search::Settled { witnesses }
    }

    fn consider_creation(
        &mut self,
        cx: Cx,
        store: &mut Store,
        links: &mut Links,
        is_joining: bool,
    ) -> Search {
        // The lowest id goes first, so that nodes that start together usually create one database
        // instead of merging many. Its wait runs while the node searches for its cluster, and that
        // of the others afterwards.
        let is_first =
            links.replicas().having(|_| true).next().is_none_or(|lowest| store.me() < lowest);
        if (self.obstacle(links).is_some() && !mutant("new node ignores unreachable members"))
            || (is_joining && !is_first)
        {
            self.clear_since = None;
            return Search::Wait(None);
        }
        let wait = match self.resumable_database(store) {
            _ if self.has_joined => store.config().alone.max(ANNOUNCEMENT_GRACE),
            Some(_) if cx.peers.is_empty() => Duration::ZERO,
            _ => store.config().alone,
        };
        let wait = if is_first { wait } else { wait.saturating_mul(2) };
        let since = *self.clear_since.get_or_insert(cx.now);
        if cx.now.since(since) < wait {
            return Search::Wait(Some(since + wait.min(cx.now.since(since) + TICK)));
        }
        if is_joining {
            return Search::Wait(None);
        }
        self.create_if_missing(cx, store, links);
        Search::Settled { witnesses: Vec::new() }
    }

    /// Returns the condition, if any, that keeps a new node from concluding that it is among the
    /// first of its cluster.
    pub(crate) fn obstacle(&self, links: &Links) -> Option<Awaiting> {
        if links.replicas().outlook().unreached_seeds {
            Some(Awaiting::Seeds)
        } else if links.replicas().outlook().failed_members {
            Some(Awaiting::FailedMembers)
        } else if links.replicas().outlook().unknown_members || !links.replicas().all_replied() {
            Some(Awaiting::Members)
        } else {
            let may_exist = links.replicas().having(|role| role != Role::New).next().is_some();
            (may_exist || self.is_manual).then_some(Awaiting::Donor)
        }
    }

    pub(crate) fn create_if_missing(&mut self, cx: Cx, store: &mut Store, links: &mut Links) {
        if store.has_database() {
            return;
        }
        let origin = match self.resumable_database(store) {
            Some(id) => Origin { id, age: store.database_age(cx.now), ..store.origin().clone() },
            None => {
                let id = self.cluster.unwrap_or_else(|| origin::new_id(cx.rng));
                Origin { id, age: 0, ..store.origin().clone() }
            }
        };
        self.set_origin(store, links, cx.now, origin);
        self.adopted_at = None;
        if self.is_manual {
            return;
        }
        self.provisional = cx.peers.is_empty();
        let standing = if cx.peers.is_empty() { Standing::Alone } else { Standing::Admitted };
        let admission = Admission { owner: store.me(), standing, is_replicated: false };
        store.saver_mut().set_admission(admission);
    }

    /// Returns the database that was set aside, unless it may be a copy: clusters from one image
    /// must not have the same id.
    fn resumable_database(&self, store: &Store) -> Option<u64> {
        let may_be_copy = store.admission().is_withheld() || self.is_manual;
        store.set_aside_id().filter(|_| !may_be_copy)
    }
}
