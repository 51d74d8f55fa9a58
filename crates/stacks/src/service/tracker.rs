//! Keeps the catalog in step with membership and endpoint state. Only the members and keys that
//! have changed are read.
//!
//! The limits of endpoint state bound all tables here. [`MAX_INSTANCES`](super::MAX_INSTANCES) is
//! not applied to received instances, because nodes would then disagree about which ones to leave
//! out.

use super::availability::{Availability, Phase};
use super::encoding::{self, Content, Header};
use super::{Catalog, Instance, Service, is_from_other_process, node_checks};
use crate::Event;
use crate::arrival::{Arrivals, STATE_TIMEOUT};
use crate::lifecycle::Lifecycle;
use bruit_proto::{Duration, PeerId, Record, Time, mutant};
use bruit_state::{self as state, HeartBeat, State};
use bruit_swim::{Member, Status, Swim};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// How long the instances of a dead member stay listed as unhealthy, so that operators can see what
/// is missing.
const DEAD_RETENTION: Duration = Duration::from_secs(3600);
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// What the catalog is derived from.
#[derive(Clone, Copy)]
pub(super) struct Sources<'a> {
    pub(super) swim: &'a Swim,
    pub(super) state: &'a State,
    pub(super) lifecycle: &'a Lifecycle,
    pub(super) arrivals: &'a Arrivals,
    pub(super) now: Time,
}

/// What endpoint state shows about one instance.
enum Evidence<'a> {
    Present(Service),
    /// The member has the instance, but only some of its latest change has arrived.
    Partial(Header<'a>),
    Absent,
    /// The member has restarted, and its record or some of its state has not arrived yet.
    Pending,
}

impl<'a> Sources<'a> {
    fn evidence(self, member: &Member, id: &str) -> Evidence<'a> {
        match encoding::find(self.state, member.id(), id) {
            Some(published) if published.is_from(member.record.session()) => {
                match published.content {
                    Content::Complete(service) => Evidence::Present(service),
                    Content::Partial(header) => Evidence::Partial(header),
                }
            }
            Some(_) => Evidence::Pending,
            None if self.is_arriving(member.id()) => Evidence::Pending,
            None if is_from_other_process(self.state, member) => Evidence::Pending,
            None => Evidence::Absent,
        }
    }

    /// Returns whether only some of the values with which a member started have arrived.
    fn is_arriving(self, peer: PeerId) -> bool {
        peer != self.swim.me().id()
            && self.state.endpoint(peer).is_some_and(|endpoint| {
                !endpoint.is_complete() && endpoint.status != state::Status::Removed
            })
    }

    /// Returns the heartbeat of a member's state, if that is complete.
    fn heartbeat(self, peer: PeerId) -> Option<HeartBeat> {
        let endpoint = self.state.endpoint(peer)?;
        endpoint.is_complete().then_some(endpoint.heart_beat)
    }
}

/// A restarted member whose previous instances and checks stay listed until its new ones are known.
struct Restart {
    until: Time,
    /// The heartbeat at the last check. It changes when the new state is complete, which no event
    /// reports.
    heartbeat: Option<HeartBeat>,
}

pub(super) struct Tracker {
    catalog: Catalog,
    availability: Availability,
    /// The members that the catalog lists as up.
    members: BTreeMap<PeerId, Arc<Record>>,
    /// The members that it lists as dead.
    dead: BTreeMap<PeerId, Arc<Record>>,
    /// The listed instances, by member and id.
    instances: BTreeMap<PeerId, BTreeMap<Arc<str>, Instance>>,
    /// The number of listed instances whose member is up.
    count_up: usize,
    restarts: BTreeMap<PeerId, Restart>,
    /// When dead members and their instances are next checked for expiry.
    next_sweep: Option<Time>,
    changed_members: Vec<PeerId>,
    changed_keys: BTreeSet<(PeerId, Arc<str>)>,
    /// The digest of the local record and whether the node is leaving, whose changes no event
    /// reports.
    local: Option<(u64, bool)>,
    has_changed: bool,
}

impl Tracker {
    pub(super) fn new(stale_for: Duration) -> Tracker {
        Tracker {
            catalog: Catalog::empty(),
            availability: Availability::new(stale_for),
            members: BTreeMap::new(),
            dead: BTreeMap::new(),
            instances: BTreeMap::new(),
            count_up: 0,
            restarts: BTreeMap::new(),
            next_sweep: None,
            changed_members: Vec::new(),
            changed_keys: BTreeSet::new(),
            local: None,
            has_changed: false,
        }
    }

    /// Returns the catalog, or `None` if the node is not synced.
    pub(super) fn catalog(&self) -> Option<Catalog> {
        (self.availability.phase() != Phase::Syncing).then(|| self.catalog.clone())
    }

    pub(super) fn count_up(&self) -> usize {
        self.count_up
    }

    /// Notes what an event has changed, for the next call of [`advance`](Tracker::advance).
    pub(super) fn observe(&mut self, event: &Event) {
        match event {
            Event::Member { peer, .. } => self.changed_members.push(*peer),
            Event::State(state::Event::Changed { node, key, .. })
                if !key.is_shared() && encoding::is_instance_key(&key.name) =>
            {
                self.changed_keys.insert((*node, encoding::head_key(&key.name).into()));
            }
            _ => {}
        }
    }

    /// Applies the changes of a turn. Returns whether the result of [`catalog`](Tracker::catalog)
    /// has changed.
    pub(super) fn advance(&mut self, sources: Sources<'_>) -> bool {
        let me = sources.swim.me();
        let before = self.availability.phase();
        let local = Some((me.record.digest(), sources.swim.is_leaving()));
        if std::mem::replace(&mut self.local, local) != local {
            self.catalog.set_local_record(&me.record);
            self.update_member(sources, me.id());
        }
        for peer in
            std::mem::take(&mut self.changed_members).into_iter().filter(|peer| *peer != me.id())
        {
            self.availability.on_member(sources, peer, self.members.contains_key(&peer));
            self.update_member(sources, peer);
        }
        for (peer, key) in std::mem::take(&mut self.changed_keys) {
            if &*key == node_checks::KEY {
                self.update_node_checks(sources, peer, None);
            } else if let Some(id) = self.id_in(sources, peer, &key) {
                self.update_instance(sources, peer, &id);
            }
        }
        let mut due = self.availability.advance(sources);
        self.add_due_members(sources, &mut due);
        for peer in due {
            self.update_member(sources, peer);
        }
        let phase = self.availability.phase();
        self.catalog.is_stale = matches!(phase, Phase::Stale { .. });
        let has_changed =
            (std::mem::take(&mut self.has_changed) && phase != Phase::Syncing) || phase != before;
        self.catalog.version += u64::from(has_changed);
        has_changed
    }

    /// Returns the id of the instance that a key holds, or else that of the listed one with this
    /// key.
    fn id_in(&self, sources: Sources<'_>, peer: PeerId, key: &str) -> Option<Arc<str>> {
        let current = || Some(Arc::clone(&encoding::read(sources.state, peer, key)?.service()?.id));
        let removed =
            || self.instances.get(&peer)?.keys().find(|id| encoding::id_key(id) == key).cloned();
        current().or_else(removed)
    }

    fn add_due_members(&mut self, sources: Sources<'_>, due: &mut BTreeSet<PeerId>) {
        for (peer, restart) in &self.restarts {
            if sources.now >= restart.until || sources.heartbeat(*peer) != restart.heartbeat {
                due.insert(*peer);
            }
        }
        if self.next_sweep.take_if(|at| *at <= sources.now).is_some() {
            due.extend(self.dead.keys());
            due.extend(self.instances.keys().filter(|peer| !self.members.contains_key(peer)));
        }
    }

    /// Updates the address of a member and all its instances.
    fn update_member(&mut self, sources: Sources<'_>, peer: PeerId) {
        let record = sources
            .swim
            .member(peer)
            .filter(|member| self.availability.is_up(member))
            .map(|member| &member.record);
        let old = match record {
            Some(record) => self.members.insert(peer, Arc::clone(record)),
            None => self.members.remove(&peer),
        };
        if record != old.as_ref()
            && let Some(named) = record.or(old.as_ref())
        {
            self.catalog.set_node(named.name(), record.cloned());
            self.has_changed = true;
        }
        let listed_before = old.or_else(|| self.dead.get(&peer).cloned());
        self.update_dead(sources, peer);
        let mut is_pending = self.update_node_checks(sources, peer, listed_before);
        let published = encoding::all(sources.state, peer)
            .filter_map(|published| Some(Arc::clone(&published.service()?.id)));
        let listed = self.instances.get(&peer).into_iter().flat_map(BTreeMap::keys).cloned();
        let ids: BTreeSet<Arc<str>> = published.chain(listed).collect();
        for id in ids {
            is_pending |= self.update_instance(sources, peer, &id);
        }
        match self.restarts.get_mut(&peer) {
            Some(restart) if is_pending => restart.heartbeat = sources.heartbeat(peer),
            _ => _ = self.restarts.remove(&peer),
        }
    }

    /// Updates the checks of a member, or removes those of one that was only `listed_before`.
    /// Returns whether those of an earlier process stay listed for now.
    fn update_node_checks(
        &mut self,
        sources: Sources<'_>,
        peer: PeerId,
        listed_before: Option<Arc<Record>>,
    ) -> bool {
        let listed = self.members.get(&peer).or(self.dead.get(&peer)).cloned();
        let Some(name) = listed.as_ref().or(listed_before.as_ref()).map(|record| record.name())
        else {
            return false;
        };
        let checks = match listed.as_ref().map(|record| node_checks::read(sources.state, record)) {
            // The value is that of another process, or may be yet to arrive.
            Some(None)
                if !self.catalog.node_checks(name).is_empty()
                    && (sources.state.get(peer, node_checks::KEY).is_some()
                        || sources.is_arriving(peer))
                    && self.await_restart(sources, peer) =>
            {
                return true;
            }
            checks => checks.flatten().unwrap_or_default(),
        };
        if self.catalog.node_checks(name) != checks {
            self.catalog.set_node_checks(name, checks);
            // Listings of these services show the checks, so their versions change.
            for instance in self.instances.get(&peer).into_iter().flat_map(BTreeMap::values) {
                self.catalog.set_instance(instance, true);
            }
            self.has_changed = true;
        }
        false
    }

    fn update_dead(&mut self, sources: Sources<'_>, peer: PeerId) {
        let is_dead =
            |member: &&Member| member.status == Status::Dead && !self.availability.is_up(member);
        let record = sources.swim.member(peer).filter(is_dead).map(|member| &member.record);
        let old = match record {
            Some(record) => {
                self.next_sweep.get_or_insert(sources.now + SWEEP_INTERVAL);
                self.dead.insert(peer, Arc::clone(record))
            }
            None => self.dead.remove(&peer),
        };
        if record != old.as_ref()
            && let Some(named) = record.or(old.as_ref())
        {
            self.catalog.set_dead_node(named.name(), record.cloned());
            self.has_changed = true;
        }
    }

    /// Updates one instance. Returns whether that of an earlier process stays listed for now.
    fn update_instance(&mut self, sources: Sources<'_>, peer: PeerId, id: &str) -> bool {
        let old = self.instances.get(&peer).and_then(|instances| instances.get(id)).cloned();
        let is_retained = |member: &Member| {
            member.status == Status::Dead && sources.now.since(member.since) < DEAD_RETENTION
        };
        let Some(member) = sources
            .swim
            .member(peer)
            .filter(|member| self.availability.is_up(member) || is_retained(member))
        else {
            self.replace(peer, old, None);
            return false;
        };
        let is_up = self.availability.is_up(member);
        let (new, is_pending) = match (sources.evidence(member, id), &old) {
            (Evidence::Present(service), _) => {
                (Some(Instance::new(&member.record, service, is_up)), false)
            }
            (Evidence::Partial(header), Some(old))
                if !mutant("changing instance is not listed") =>
            {
                // A failure applies at once. A recovery may be due to the new description.
                let mut service = old.definition().clone();
                if !header.is_serving() {
                    service = header.apply(service);
                }
                (Some(Instance::new(&member.record, service, is_up)), false)
            }
            (Evidence::Pending, Some(old)) if self.await_restart(sources, peer) => {
                (Some(if is_up { old.clone() } else { old.with_member_down() }), true)
            }
            (Evidence::Partial(_) | Evidence::Pending | Evidence::Absent, _) => (None, false),
        };
        if new.is_some() && !is_up {
            self.next_sweep.get_or_insert(sources.now + SWEEP_INTERVAL);
        }
        self.replace(peer, old, new);
        is_pending
    }

    /// Begins or continues to wait for the state of a restarted member. Returns `false` once the
    /// wait has timed out.
    fn await_restart(&mut self, sources: Sources<'_>, peer: PeerId) -> bool {
        let restart =
            Restart { until: sources.now + STATE_TIMEOUT, heartbeat: sources.heartbeat(peer) };
        sources.now < self.restarts.entry(peer).or_insert(restart).until
    }

    fn replace(&mut self, peer: PeerId, old: Option<Instance>, new: Option<Instance>) {
        match (&old, &new) {
            (None, None) => return,
            (Some(_), None) if mutant("removed instance stays listed") => return,
            (Some(old), Some(new)) if old.is_identical(new) => return,
            _ => {}
        }
        let listed = self.instances.entry(peer).or_default();
        if let Some(old) = old {
            self.count_up -= usize::from(old.is_member_up());
            listed.remove(old.id());
            if new.as_ref().is_none_or(|new| new.service() != old.service()) {
                self.catalog.set_instance(&old, false);
            }
        }
        if let Some(new) = new {
            self.count_up += usize::from(new.is_member_up());
            self.catalog.set_instance(&new, true);
            listed.insert(new.shared_id(), new);
        }
        if listed.is_empty() {
            self.instances.remove(&peer);
        }
        self.has_changed = true;
    }
}
