//! The protocol's own type, which passes messages, timers and results between the parts.

mod commands;
mod inputs;
mod partial;
mod upkeep;

use crate::calls::Calls;
use crate::detector::Detector;
use crate::leave::Leave;
use crate::overlay::Overlay;
use crate::pings::Pings;
use crate::sessions::Sessions;
use crate::user_pings::UserPings;
use crate::view::{Departure, View};
use crate::{
    Config, Counters, Death, Diagnostics, Member, Missing, Persistence, SharedView, Status,
};
use bruit_data_structures::Lazy;
use bruit_proto::{Duration, PeerId, Peers, Record, Restored};
use std::collections::BTreeMap;
use std::sync::Arc;
use upkeep::Schedule;

/// The SWIM state machine of one node.
pub struct Swim {
    view: View,
    pings: Pings,
    detector: Detector,
    schedule: Schedule,
    /// `None` if SWIM alone determines the membership.
    overlay: Option<Box<Overlay>>,
    active: Lazy<Active>,
}

/// The parts that are allocated on first use, so that idle nodes in a large simulation stay small.
struct Active {
    sessions: Sessions,
    persistence: Option<Box<Persistence>>,
    leave: Option<Box<Leave>>,
    calls: Calls,
    user_pings: UserPings,
    /// The members that are [checked](Swim::check_own_record), and whether each has the local
    /// node's record. The caller limits their number.
    record_checks: BTreeMap<PeerId, bool>,
    merged_with: Option<PeerId>,
}

bruit_data_structures::idle!(Active {
    sessions: Sessions::FRESH,
    persistence: None,
    leave: None,
    calls: Calls::FRESH,
    user_pings: UserPings::FRESH,
    record_checks: BTreeMap::new(),
    merged_with: None,
});

impl Active {
    fn persistence(&mut self) -> Option<&mut Persistence> {
        self.persistence.as_deref_mut()
    }
}

impl Swim {
    /// Creates a node with its own `record`. All nodes of a process can share one `config`.
    pub fn new(config: Arc<Config>, record: Arc<Record>) -> Swim {
        Swim::with_base(config, Arc::default(), record)
    }

    /// Creates a node that starts with all members of `base` alive in its table. Many nodes can
    /// share one `base`.
    pub fn with_base(config: Arc<Config>, base: Arc<SharedView>, record: Arc<Record>) -> Swim {
        Swim {
            view: View::new(config, base, record),
            pings: Pings::default(),
            detector: Detector::default(),
            schedule: Schedule::default(),
            overlay: None,
            active: Lazy::default(),
        }
    }

    /// Enables persistence and loads the state that an earlier process with the same name stored.
    ///
    /// The node starts above the stored incarnation and rejoins through the stored members.
    pub fn with_persistence(mut self, restored: &Restored) -> Swim {
        self.active.persistence = Some(Box::new(Persistence::load(restored, &mut self.view)));
        self
    }

    /// Returns the settings.
    pub fn config(&self) -> &Config {
        self.view.config()
    }

    /// Returns all known members except pruned ones: the local node first, and
    /// [restored](Member::is_restored) members last.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.view.all_listed()
    }

    /// Returns how many of the [members](Swim::members) have `status`, without reading the live
    /// ones.
    pub fn member_count(&self, status: Status) -> usize {
        self.view.count_listed(status)
    }

    /// Returns the member with this id, unless it is unknown or pruned.
    pub fn member(&self, peer: PeerId) -> Option<&Member> {
        self.view.listed(peer)
    }

    /// Returns the member that an event refers to. Unlike [`member`](Swim::member), also finds
    /// recently removed neighbours.
    pub fn last_known(&self, peer: PeerId) -> Option<&Member> {
        self.member(peer).or_else(|| self.overlay.as_ref()?.removed(peer))
    }

    /// Returns the local node's entry.
    pub fn me(&self) -> &Member {
        self.view.me()
    }

    /// Returns the members that have failed and were not removed, however long ago.
    pub fn missing(&self) -> Missing<'_> {
        self.view.missing()
    }

    /// Returns the digest of the live members. Equal views have equal digests.
    pub fn digest(&self) -> u32 {
        self.view.members().digest()
    }

    /// Returns the local health score (Lifeguard section IV-A), from 0 (healthy) to
    /// `health_limit - 1`.
    pub fn health(&self) -> u8 {
        self.view.health()
    }

    /// Returns whether the node appears to be cut off: no peer has answered for several periods, or
    /// all peers have failed.
    pub fn is_isolated(&self) -> bool {
        self.detector.isolation().is_isolated()
    }

    /// Returns whether the node has no live peers and is in its first join rounds, through contacts
    /// or restored members.
    pub fn is_joining(&self) -> bool {
        self.is_empty() && self.active.sessions.joiner().is_in_first_rounds()
    }

    /// Returns whether the list of live members has matched that of another node, both since the
    /// start and since this node last declared a member dead. Until then, live members may be
    /// missing from the list, or this node may be the one that is cut off. The death of the only
    /// remaining peer needs no match, because no other node could provide one.
    pub fn has_synced(&self) -> bool {
        self.view.has_synced()
    }

    /// Returns whether `peer` has shown, since it was first checked, that it lists this process as
    /// live.
    pub fn has_own_record(&self, peer: PeerId) -> bool {
        self.active.record_checks.get(&peer) == Some(&true)
    }

    /// Returns the last unknown node that answered a periodic seed ping while this node had live
    /// peers. Such an answer merges two clusters: the sides of a long partition, or unrelated ones
    /// if the seed's address has been reused.
    pub fn merged_with(&self) -> Option<PeerId> {
        self.active.merged_with
    }

    /// Returns whether the node has begun or completed a leave.
    pub fn is_leaving(&self) -> bool {
        self.view.is_leaving()
    }

    /// Returns whether the node has stopped because another process has its name.
    pub fn has_lost_name(&self) -> bool {
        self.view.departure() == Some(Departure::NameTaken)
    }

    /// Returns whether the node has announced its leave, and no member has acknowledged that
    /// although some have not left.
    pub fn is_leave_unconfirmed(&self) -> bool {
        self.active.leave.as_deref().is_some_and(Leave::is_unacknowledged)
            && !self.is_partial()
            && self.members().any(|member| member.status != Status::Left)
    }

    /// Returns the stored state, if [persistence](Swim::with_persistence) is enabled.
    pub fn persistence(&self) -> Option<&Persistence> {
        self.active.persistence.as_deref()
    }

    /// Returns the evidence behind the member list.
    pub fn diagnostics(&self) -> Diagnostics<'_> {
        Diagnostics::new(&self.view, &self.pings, &self.detector)
    }

    /// Returns a snapshot of the counters.
    pub fn counters(&self) -> Counters {
        let mut counters = self.view.counters();
        self.detector.count(&mut counters);
        self.active.sessions.count(&mut counters);
        if let Some(persistence) = self.persistence() {
            persistence.count(&mut counters);
        }
        counters
    }

    /// Panics if the state is inconsistent. Only the simulator calls this, between turns.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        self.view.check_invariants();
        self.detector.check_invariants(&self.pings);
    }
}

/// The peer table for the other protocols of a stack: the live members, excluding the local node.
impl Peers for Swim {
    fn len(&self) -> u32 {
        self.view.members().live_count()
    }
    fn get(&self, i: u32) -> PeerId {
        self.view.members().live_at(i)
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.view.members().is_live_peer(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.view.members().next(peer)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        self.view.members().previous(peer)
    }
    fn cluster_size(&self) -> u32 {
        match &self.overlay {
            Some(overlay) if self.is_partial() => overlay.peer_estimate().max(self.len()),
            _ => self.len(),
        }
    }
    fn is_member(&self, peer: PeerId) -> bool {
        // Under partial membership any node may be a member. The cluster label and the encryption
        // keys exclude outsiders.
        let may_be_member = self.is_partial()
            && peer != self.view.id()
            && peer != PeerId::NONE
            && !peer.is_contact();
        may_be_member
            || self.contains(peer)
            || self.overlay.as_ref().is_some_and(|overlay| overlay.has_neighbour(peer))
    }
    fn round_trip(&self, peer: PeerId) -> Duration {
        self.view.timing().round_trip(peer)
    }
    fn zone(&self, peer: PeerId) -> Option<&str> {
        self.view.members().zone(peer)
    }
}

impl Death {
    /// Returns the names of the members that suspected it, the initiator first.
    pub fn accusers<'a>(&self, swim: &'a Swim) -> Vec<&'a str> {
        names(swim, &self.accusers)
    }

    /// Words the likely cause, from the evidence at the time. `name` is that of the member.
    pub fn diagnosis(&self, swim: &Swim, name: &str) -> String {
        let others = names(swim, &self.others).join(", ");
        self.silence.describe(name, (!others.is_empty()).then_some(&others))
    }
}

fn names<'a>(swim: &'a Swim, peers: &[PeerId]) -> Vec<&'a str> {
    peers.iter().filter_map(|peer| swim.last_known(*peer)).map(Member::name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A simulation has up to 100,000 nodes, most of which are idle.
    #[test]
    fn idle_node_is_small() {
        assert!(size_of::<Swim>() <= 136, "{}", size_of::<Swim>());
    }
}
