//! Connects the [identity](super::identity) and [`init`](super::init) to the store, to membership
//! and to the network.

use super::init::{Action, Evidence, InitRefusal, Vote};
use super::link::Input;
use super::listening::Reason;
use super::probes::{MAX_CALLS, STREAM_TIMEOUT};
use super::{Bootstrap, Cx, ForeignCluster, Lifecycle, Message, Request};
use crate::stack::{self, Protocols};
use bruit_kv::Kv;
use bruit_proto::{Class, Duration, Origin, PeerId, Time, mutant};

impl Lifecycle {
    /// Returns the id of the node's cluster. With automatic bootstrap, a sole replica without values
    /// has none, and neither has a node without the key-value store.
    pub fn cluster_id(&self) -> Option<u64> {
        self.identity.cluster()
    }

    /// Returns the last contact with another cluster.
    pub fn foreign_cluster(&self) -> Option<ForeignCluster> {
        self.foreign
    }

    /// Returns whether only the operator creates a cluster.
    pub fn is_manual(&self) -> bool {
        self.config.bootstrap == Bootstrap::Manual && !mutant("manual node founds a cluster")
    }

    /// Returns whether the node waits for the operator, unless it finds a cluster.
    pub(super) fn needs_init(&self) -> bool {
        self.is_manual() && !self.identity.knows_of_cluster() && !self.is_offered_database
    }

    fn knows_of_cluster(&self, now: Time) -> bool {
        let is_called = self.listening.reasons(now).has(Reason::Confirmation);
        // Members without a store are no cluster that a node with manual bootstrap could join.
        let has_members = !self.is_manual() && (self.link.knows_cluster() || is_called);
        (self.identity.knows_of_cluster() || self.is_offered_database || has_members)
            && !mutant("init ignores an existing cluster")
    }

    pub(crate) fn introduction(&mut self, is_reply: bool) -> Message {
        self.identity.on_outsider();
        Message::Introduction { ids: self.identity.ids().to_vec(), is_reply }
    }

    pub(crate) fn on_introduction(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        ids: &[u64],
        is_reply: bool,
    ) {
        if !is_reply {
            cx.notify(Request::Introduce { path: from.path, is_reply: true });
        }
        let Some((peer, &id)) = from.peer.zip(ids.first()) else { return };
        if self.cluster_id().is_some() {
            if !self.identity.recognise(ids) {
                // Its name may also be that of a local member.
                cx.reject(Origin { peer: None, ..from }, "sender belongs to another cluster");
                let earlier = self.foreign.filter(|earlier| earlier.id == id);
                let contact = from.path.contact().or(earlier.and_then(|earlier| earlier.contact));
                self.foreign = Some(ForeignCluster { id, peer, contact, at: cx.now });
            }
        } else if self.is_manual() && !self.init.is_storing() {
            if is_reply {
                self.identity.on_caller(id);
            } else {
                self.identity.on_offer(peer, id, cx.now);
            }
        }
    }

    /// Chooses among the clusters that have turned a join away. Returns whether there was one.
    pub(crate) fn choose_cluster(&mut self) -> bool {
        self.identity.choose_offer()
    }

    pub(crate) fn vote(&mut self, asker: PeerId, me: PeerId, now: Time) -> Vote {
        self.identity.on_outsider();
        if self.knows_of_cluster(now) {
            Vote::HasCluster
        } else {
            self.init.vote(asker, asker < me, now)
        }
    }

    pub(crate) fn on_vote(&mut self, token: u16, sent_ms: u64, vote: Vote, now: Time) {
        if self.seeds.contact(token).is_some() && sent_ms <= millis(now) {
            self.init.on_vote(token, vote, Time::ZERO + Duration::from_millis(sent_ms));
        }
    }

    /// Keeps the chosen cluster on disk from the first peer on, since a restart before the database
    /// has arrived must not take that peer to another cluster.
    pub(super) fn store_cluster(&mut self, cx: Cx<'_, '_>) {
        if self.has_met_peer || self.link.knows_cluster() || !self.is_manual() {
            let id = self.cluster_id().filter(|_| self.is_manual()).map(u64::to_be_bytes);
            self.stored_cluster.set(cx, id.as_ref().map(|id| &id[..]));
        }
        self.stored_cluster.retry(cx);
    }
}

fn millis(time: Time) -> u64 {
    time.since(Time::ZERO).as_millis() as u64
}

impl Protocols {
    /// Takes the identity from the database, or else chooses a cluster, and applies the result.
    pub(super) fn advance_identity(&mut self, cx: stack::Cx<'_, '_>) {
        let Some(kv) = self.kv.get_mut() else { return };
        let lifecycle = &mut self.lifecycle;
        let is_manual = lifecycle.is_manual();
        let database = kv.store().identity().filter(|_| !lifecycle.init.is_storing());
        if database.is_some() || !is_manual {
            lifecycle.identity.set(database);
        }
        lifecycle.is_offered_database = kv.links().has_offer();
        let has_chosen = is_manual
            && lifecycle.cluster_id().is_none()
            && lifecycle
                .identity
                .choose(cx.now, lifecycle.listening.reasons(cx.now).has(Reason::Callers));
        if lifecycle.identity.take_change() {
            cx.set_boundary(lifecycle.identity.boundary(is_manual));
            if is_manual {
                kv.set_manual(lifecycle.cluster_id());
            }
        }
        if has_chosen {
            self.call_swim(cx, |swim, cx| swim.retry_join(cx, None));
        }
    }

    /// Takes the next step of the operator's request. Returns its outcome, once.
    pub(super) fn advance_init(
        &mut self,
        cx: stack::Cx<'_, '_>,
    ) -> Option<Result<(), InitRefusal>> {
        let lifecycle = &mut self.lifecycle;
        if !lifecycle.init.is_running() {
            return None;
        }
        let kv = self.kv.get();
        let obstacle = if lifecycle.knows_of_cluster(cx.now) {
            Some(InitRefusal::HasCluster)
        } else if lifecycle.status.phase.is_departing() {
            Some(InitRefusal::Leaving)
        } else {
            kv.is_some_and(|kv| kv.store().unsaved().1).then_some(InitRefusal::Disk)
        };
        let evidence = Evidence {
            seeds: &lifecycle.seeds,
            obstacle,
            is_listening: lifecycle.listening.reasons(cx.now).has(Reason::Callers),
            is_stored: kv.is_none_or(|kv| kv.store().is_identity_stored()),
        };
        match lifecycle.init.next(cx.now, evidence)? {
            Action::AskSeeds => self.ask_seeds(cx),
            Action::CreateDatabase => _ = self.change_kv(cx, Kv::found),
            Action::Found => {
                lifecycle.link.apply(Input::Overridden);
                lifecycle.has_founded = true;
                return Some(Ok(()));
            }
            Action::Refuse(refusal) => return Some(Err(refusal)),
        }
        None
    }

    /// Asks every seed by datagram, and a few of those that have not agreed also over TCP.
    fn ask_seeds(&mut self, cx: stack::Cx<'_, '_>) {
        let now = cx.now;
        let request =
            |token| stack::Message::Lifecycle(Message::InitRequest { token, sent_ms: millis(now) });
        for seed in self.lifecycle().seeds.all() {
            cx.send(seed.contact, request(seed.token));
        }
        let mut streams = Vec::new();
        self.with_lifecycle(cx, |Lifecycle { seeds, init, .. }, cx, _| {
            for seed in
                seeds.all().filter(|seed| init.needs_vote_of(seed.token, now)).take(MAX_CALLS)
            {
                streams.push((cx.open(seed.contact, Class::Ask, STREAM_TIMEOUT), seed.token));
            }
        });
        for (stream, token) in streams {
            _ = cx.write(stream, request(token));
        }
    }
}
