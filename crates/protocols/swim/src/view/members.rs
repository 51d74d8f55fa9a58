use crate::member::{Member, Status};
use crate::{Message, Update};
use bruit_data_structures::Roster;
use bruit_proto::{Duration, PeerId, Peers, Record, Rng, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// An initial member table, with every member alive, that many nodes can share.
///
/// It is empty in production. Without it, a simulated cluster of N nodes would hold N x N entries.
#[derive(Default)]
pub struct SharedView {
    roster: Arc<Roster>,
    /// The members, in the order of `roster`.
    members: Vec<Member>,
    digest: u64,
}

impl SharedView {
    /// Creates a view with every member alive at incarnation 1. Of two records with the same name,
    /// the first is used.
    pub fn new(records: impl IntoIterator<Item = Arc<Record>>) -> SharedView {
        let mut members: Vec<Member> =
            records.into_iter().map(|r| Member::new(r, 1, Status::Alive, Time::ZERO)).collect();
        members.sort_by_key(Member::id);
        members.dedup_by_key(|m| m.id);
        let digest = members.iter().fold(0, |sum: u64, m| sum.wrapping_add(m.hash()));
        SharedView {
            roster: Arc::new(Roster::new(members.iter().map(Member::id))),
            members,
            digest,
        }
    }

    /// Returns the ids of the members.
    pub fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }
}

/// The member table: a shared base view plus the local node's differences from it.
pub(crate) struct Members {
    base: Arc<SharedView>,
    /// The local node's index in the base, or [`NO_INDEX`].
    my_index: u32,
    /// `None` as long as the table equals the base, including the local node's entry.
    overrides: Option<Box<Overrides>>,
}

/// Members that differ from the base, or are not in it.
struct Overrides {
    me: Member,
    /// The sum of the hashes of all live members, including the local node and the base.
    digest: u64,
    slots: Vec<Option<Member>>,
    free: Vec<u32>,
    slot_by_id: BTreeMap<PeerId, u32>,
    /// The live members in `slots`, unordered, for random selection.
    live: Vec<PeerId>,
    /// The slots of dead and left members, by id.
    tombstones: BTreeMap<PeerId, u32>,
    /// The sorted indexes of base members that are overridden or removed.
    hidden: Vec<u32>,
    /// The round trips of the last two acknowledged pings, to any member.
    round_trips: [Duration; 2],
}

const NO_INDEX: u32 = u32::MAX;

impl Members {
    /// Creates a table that contains the base and the local node.
    pub(crate) fn new(base: Arc<SharedView>, record: Arc<Record>) -> Members {
        if let Some(index) = base.roster.index_of(record.id()) {
            return Members { base, my_index: index as u32, overrides: None };
        }
        let me = Member::new(record, 0, Status::Alive, Time::ZERO);
        let digest = base.digest.wrapping_add(me.hash());
        Members {
            base,
            my_index: NO_INDEX,
            overrides: Some(Box::new(Overrides::new(me, digest, Vec::new()))),
        }
    }

    fn overrides_mut(&mut self) -> &mut Overrides {
        let base = &self.base;
        let index = self.my_index;
        self.overrides.get_or_insert_with(|| {
            Box::new(Overrides::new(base.members[index as usize].clone(), base.digest, vec![index]))
        })
    }

    /// Returns whether the table started from a shared view.
    pub(crate) fn has_base(&self) -> bool {
        !self.base.members.is_empty()
    }

    pub(crate) fn me(&self) -> &Member {
        self.overrides
            .as_ref()
            .map_or_else(|| &self.base.members[self.my_index as usize], |overrides| &overrides.me)
    }

    pub(crate) fn get(&self, id: PeerId) -> Option<&Member> {
        let overrides = self.overrides.as_ref().and_then(|overrides| overrides.get(id));
        overrides.or_else(|| Some(&self.base.members[self.base.roster.index_of(id)?]))
    }

    /// Returns a member's status. Base members are always alive, so their entries need not be read.
    pub(crate) fn status(&self, id: PeerId) -> Option<Status> {
        let overrides = self.overrides.as_ref().and_then(|overrides| overrides.get(id));
        overrides.map(|m| m.status).or_else(|| self.base.roster.index_of(id).map(|_| Status::Alive))
    }

    /// Returns whether `id` is a live member other than the local node.
    pub(crate) fn is_live_peer(&self, id: PeerId) -> bool {
        id != self.me().id && self.status(id).is_some_and(Status::is_live)
    }

    pub(crate) fn zone(&self, id: PeerId) -> Option<&str> {
        self.get(id)?.record.tags().get("zone")
    }

    /// Returns the `Left` or `Dead` update for a member that is no longer live.
    pub(crate) fn tombstone(&self, member: &Member) -> Update {
        let peer = member.id();
        let incarnation = member.incarnation;
        match member.status {
            Status::Left => {
                Update::Left { peer, incarnation, clock: member.intent, prune: member.pruned }
            }
            _ => Update::Dead { peer, incarnation, by: self.me().id },
        }
    }

    /// Returns a ping with the digest of all live members.
    pub(crate) fn ping_message(&self, seq: u32) -> Message {
        Message::Ping { seq, digest: self.digest() }
    }

    /// Picks up to `k` distinct live peers at random, excluding those for which `skip` returns
    /// `true`.
    pub(crate) fn pick_live(
        &self,
        rng: &mut Rng,
        k: u32,
        skip: impl Fn(PeerId) -> bool,
    ) -> Vec<PeerId> {
        let mut out = Vec::new();
        LivePeers(self).pick(rng, k, &skip, &mut out);
        out
    }

    /// Returns the live peers, in arbitrary order.
    pub(crate) fn live_peers(&self) -> impl Iterator<Item = PeerId> {
        (0..self.live_count()).map(|i| self.live_at(i))
    }

    /// Returns the number of members of any status, including the local node.
    pub(crate) fn len(&self) -> usize {
        let base = self.base.roster.len();
        self.overrides.as_ref().map_or(base, |overrides| {
            1 + overrides.slot_by_id.len() + base - overrides.hidden.len()
        })
    }

    /// Returns the live peer `k` positions after the local node's successor on the ring of ids.
    /// Each `k` below [`live_count`](Members::live_count) yields a different peer.
    ///
    /// With a shared base, the base members come first, and one that is no longer live is replaced
    /// by its successor.
    pub(crate) fn nth_after_me(&self, k: u32) -> PeerId {
        let base = self.base.roster.len() as u32;
        if base == 0 {
            let overrides =
                self.overrides.as_ref().expect("without a base, live peers are overrides");
            return overrides
                .ring_from(overrides.me.id)
                .filter(|p| !overrides.tombstones.contains_key(p))
                .nth(k as usize)
                .expect("k is below the live count");
        }
        let others = base - u32::from(self.my_index != NO_INDEX);
        if k >= others {
            let overrides = self.overrides.iter().flat_map(|overrides| &overrides.live);
            let new = overrides
                .filter(|p| self.base.roster.index_of(**p).is_none())
                .nth((k - others) as usize);
            return *new.expect("the remaining live peers are outside the base");
        }
        let start = if self.my_index == NO_INDEX { 0 } else { self.my_index + 1 };
        let index = (start + k) % base;
        let id = self.base.roster.id(index as usize);
        let overrides = self.overrides.as_ref().and_then(|overrides| overrides.get(id));
        let is_gone = self.is_hidden(index) && !overrides.is_some_and(Member::is_live);
        if is_gone { self.next(id).unwrap_or(id) } else { id }
    }

    /// Returns all members, the local node first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Member> {
        let base = self
            .base
            .members
            .iter()
            .zip(0..)
            .filter(|(_, index)| !self.is_hidden(*index))
            .map(|x| x.0);
        let overrides =
            self.overrides.iter().flat_map(|overrides| overrides.slots.iter().flatten());
        std::iter::once(self.me()).chain(base).chain(overrides)
    }

    /// Returns the local node and the members that are not only in the base.
    pub(crate) fn iter_overrides(&self) -> impl Iterator<Item = &Member> {
        std::iter::once(self.me())
            .chain(self.overrides.iter().flat_map(|overrides| overrides.slots.iter().flatten()))
    }

    /// Returns the number of live members, excluding the local node.
    pub(crate) fn live_count(&self) -> u32 {
        let base = self.base.roster.len();
        let others = match &self.overrides {
            Some(overrides) => base - overrides.hidden.len() + overrides.live.len(),
            None => base - 1,
        };
        others as u32
    }

    /// Returns the `i`-th live peer, in arbitrary order.
    pub(crate) fn live_at(&self, i: u32) -> PeerId {
        let Some(overrides) = &self.overrides else {
            return self.base.roster.id(i as usize + usize::from(i >= self.my_index));
        };
        let visible = (self.base.roster.len() - overrides.hidden.len()) as u32;
        if i >= visible {
            return overrides.live[(i - visible) as usize];
        }
        // Binary search for the index with `i` visible entries before it. `hidden[k] - k` visible
        // entries precede `hidden[k]`.
        let mut low = 0;
        let mut high = overrides.hidden.len();
        while low < high {
            let k = (low + high) / 2;
            if overrides.hidden[k] - k as u32 <= i { low = k + 1 } else { high = k }
        }
        self.base.roster.id(i as usize + low)
    }

    /// Returns the number of live members, including the local node unless it has left. This is the
    /// n in all formulas.
    pub(crate) fn count(&self) -> u32 {
        self.live_count() + u32::from(self.me().is_live())
    }

    /// Returns the dead and left peers, including pruned ones, ordered by id.
    pub(crate) fn tombstones(&self) -> impl Iterator<Item = &Member> {
        self.overrides.iter().flat_map(|overrides| {
            overrides
                .tombstones
                .values()
                .filter_map(|slot| overrides.slots[*slot as usize].as_ref())
        })
    }

    /// Returns the number of dead and left peers.
    pub(crate) fn tombstone_count(&self) -> usize {
        self.overrides.as_ref().map_or(0, |overrides| overrides.tombstones.len())
    }

    /// Returns the digest of the live members. Equal views have the same digest on every node.
    pub(crate) fn digest(&self) -> u32 {
        self.digest_without(std::iter::empty())
    }

    /// Returns the digest that the table would have without the distinct members `omitted`.
    pub(crate) fn digest_without(&self, omitted: impl Iterator<Item = PeerId>) -> u32 {
        let all = self.overrides.as_ref().map_or(self.base.digest, |overrides| overrides.digest);
        let digest =
            omitted.filter_map(|id| self.get(id)).map(Member::hash).fold(all, u64::wrapping_sub);
        (digest ^ digest >> 32) as u32
    }

    /// Adds a member. Panics if it is already in the table.
    pub(super) fn insert(
        &mut self,
        record: Arc<Record>,
        incarnation: u64,
        status: Status,
        now: Time,
    ) {
        assert!(self.get(record.id()).is_none(), "{record:?} is in the table already");
        self.overrides_mut().insert_member(Member::new(record, incarnation, status, now));
    }

    /// Applies `change` to a member, and updates the digest and the list of live peers.
    pub(super) fn update(&mut self, id: PeerId, change: impl FnOnce(&mut Member)) {
        let overrides = self.overrides_mut();
        if id == overrides.me.id {
            overrides.digest = overrides.digest.wrapping_sub(overrides.me.hash());
            change(&mut overrides.me);
            overrides.digest = overrides.digest.wrapping_add(overrides.me.hash());
        } else if let Some(mut member) = self.take_member(id) {
            change(&mut member);
            self.overrides_mut().insert_member(member);
        }
    }

    /// Sets the time at which a member was last seen. Does nothing for members that are only in the
    /// base.
    pub(super) fn touch(&mut self, id: PeerId, now: Time) {
        if let Some(member) = self.overridden_mut(id) {
            member.heard = now;
        }
    }

    /// Records the round trip of a direct ping. Does nothing for members that are only in the base.
    pub(super) fn set_rtt(&mut self, id: PeerId, sent: Time, now: Time) {
        if let Some(member) = self.overridden_mut(id) {
            member.set_rtt(sent, now);
            let round_trips = &mut self.overrides_mut().round_trips;
            let sample = now.since(sent);
            *round_trips = [sample, if round_trips[0].is_zero() { sample } else { round_trips[0] }];
        }
    }

    /// Returns the shorter of the last two round trips, which one paused member cannot raise. Zero
    /// if there was none.
    pub(crate) fn round_trip(&self) -> Duration {
        self.overrides.as_ref().map_or(Duration::ZERO, |overrides| {
            overrides.round_trips[0].min(overrides.round_trips[1])
        })
    }

    /// Returns another member for a change that affects neither the digest nor the list of live
    /// peers.
    fn overridden_mut(&mut self, id: PeerId) -> Option<&mut Member> {
        let overrides = self.overrides.as_mut()?;
        overrides.slots[*overrides.slot_by_id.get(&id)? as usize].as_mut()
    }

    /// Removes a member and frees its slot for reuse.
    pub(super) fn remove(&mut self, id: PeerId) {
        self.take_member(id);
    }

    /// Removes a member from its slot or hides it in the base, updates the digest, and returns the
    /// member.
    fn take_member(&mut self, id: PeerId) -> Option<Member> {
        let overrides = self.overrides_mut();
        if let Some(slot) = overrides.slot_by_id.get(&id).copied() {
            return Some(overrides.take_member(slot));
        }
        let index = self.base.roster.index_of(id)?;
        let member = self.base.members[index].clone();
        self.overrides_mut().hide(index as u32, member.hash()).then_some(member)
    }

    /// Returns the first live peer after `id` on the ring of ids.
    pub(crate) fn next(&self, id: PeerId) -> Option<PeerId> {
        let split = self.base.roster.count_up_to(id);
        let around = (split..self.base.roster.len()).chain(0..split);
        let base =
            around.filter(|p| !self.is_hidden(*p as u32)).map(|p| self.base.roster.id(p)).next();
        let overrides = self.overrides.as_ref().and_then(|overrides| overrides.next(id));
        // Compare by the wrapping distance upwards from `id + 1`.
        [base, overrides]
            .into_iter()
            .flatten()
            .min_by_key(|p| p.0.wrapping_sub(id.0).wrapping_sub(1))
    }

    /// Returns the last live peer before `id` on the ring of ids.
    pub(crate) fn previous(&self, id: PeerId) -> Option<PeerId> {
        let split = self.base.roster.count_below(id);
        let around = (0..split).rev().chain((split..self.base.roster.len()).rev());
        let base =
            around.filter(|p| !self.is_hidden(*p as u32)).map(|p| self.base.roster.id(p)).next();
        let overrides = self.overrides.as_ref().and_then(|overrides| overrides.previous(id));
        [base, overrides]
            .into_iter()
            .flatten()
            .min_by_key(|p| id.0.wrapping_sub(p.0).wrapping_sub(1))
    }

    /// Recomputes the digest and the indexes from the members.
    pub(crate) fn check_invariants(&self) {
        let Some(overrides) = &self.overrides else { return };
        let digest = self.iter().map(Member::hash).fold(0, u64::wrapping_add);
        assert_eq!(overrides.digest, digest, "the digest is that of the members");
        for (slot, member) in (0..).zip(&overrides.slots) {
            let Some(member) = member else { continue };
            let is_listed = if member.is_live() {
                overrides.live.get(member.live_index as usize) == Some(&member.id)
            } else {
                overrides.tombstones.get(&member.id) == Some(&slot)
            };
            assert!(is_listed, "a member is listed as live or as a tombstone");
        }
        let listed = overrides.live.len() + overrides.tombstones.len();
        let occupied = overrides.slots.len() - overrides.free.len();
        assert_eq!([listed, overrides.slot_by_id.len()], [occupied; 2], "no index has a leftover");
    }

    fn is_hidden(&self, index: u32) -> bool {
        match &self.overrides {
            Some(overrides) => overrides.hidden.binary_search(&index).is_ok(),
            None => index == self.my_index,
        }
    }
}

/// The live members other than the local node.
pub(super) struct LivePeers<'a>(pub(super) &'a Members);

impl Peers for LivePeers<'_> {
    fn len(&self) -> u32 {
        self.0.live_count()
    }
    fn get(&self, i: u32) -> PeerId {
        self.0.live_at(i)
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.0.is_live_peer(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.0.next(peer)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        self.0.previous(peer)
    }
}

impl Overrides {
    fn new(me: Member, digest: u64, hidden: Vec<u32>) -> Overrides {
        Overrides {
            me,
            digest,
            slots: Vec::new(),
            free: Vec::new(),
            slot_by_id: BTreeMap::new(),
            live: Vec::new(),
            tombstones: BTreeMap::new(),
            hidden,
            round_trips: [Duration::ZERO; 2],
        }
    }

    fn get(&self, id: PeerId) -> Option<&Member> {
        if id == self.me.id {
            Some(&self.me)
        } else {
            self.slots[*self.slot_by_id.get(&id)? as usize].as_ref()
        }
    }

    /// Stores a member in a free slot and updates the digest.
    fn insert_member(&mut self, mut member: Member) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() as u32 - 1
        });
        let id = member.id;
        self.digest = self.digest.wrapping_add(member.hash());
        if member.is_live() {
            member.live_index = self.live.len() as u32;
            self.live.push(id);
        } else {
            self.tombstones.insert(id, slot);
        }
        self.slot_by_id.insert(id, slot);
        self.slots[slot as usize] = Some(member);
    }

    fn take_member(&mut self, slot: u32) -> Member {
        let mut member = self.slots[slot as usize].take().expect("the slot is occupied");
        self.free.push(slot);
        self.digest = self.digest.wrapping_sub(member.hash());
        self.slot_by_id.remove(&member.id);
        self.tombstones.remove(&member.id);
        let index = std::mem::replace(&mut member.live_index, NO_INDEX);
        if index != NO_INDEX {
            self.live.swap_remove(index as usize);
            if let Some(moved) = self.live.get(index as usize) {
                let slot = self.slot_by_id[moved];
                self.slots[slot as usize]
                    .as_mut()
                    .expect("indexed slots are occupied")
                    .live_index = index;
            }
        }
        member
    }

    /// Hides a base member and subtracts its `hash` from the digest. Returns `false` if it was
    /// already hidden.
    fn hide(&mut self, index: u32, hash: u64) -> bool {
        let Err(at) = self.hidden.binary_search(&index) else { return false };
        self.hidden.insert(at, index);
        self.digest = self.digest.wrapping_sub(hash);
        true
    }

    /// Returns the ids of all overrides in ring order, starting after `id`.
    fn ring_from(&self, id: PeerId) -> impl Iterator<Item = PeerId> {
        use std::ops::Bound::{Excluded, Unbounded};
        self.slot_by_id
            .range((Excluded(id), Unbounded))
            .chain(self.slot_by_id.range(..=id))
            .map(|x| *x.0)
    }

    fn next(&self, id: PeerId) -> Option<PeerId> {
        self.ring_from(id).find(|p| !self.tombstones.contains_key(p))
    }

    fn previous(&self, id: PeerId) -> Option<PeerId> {
        let ring = self.slot_by_id.range(..id).rev().chain(self.slot_by_id.range(id..).rev());
        ring.map(|x| *x.0).find(|p| !self.tombstones.contains_key(p))
    }
}

#[cfg(test)]
mod tests;
