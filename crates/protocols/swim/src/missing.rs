//! Members that are gone without having left. They may only be unreachable, so time alone does not
//! make a node give them up.
//!
//! A dead member stays in the member table for the tombstone time. The *absent* members of this
//! module are kept outside the table, so they are never gossiped. They come from the disk, from the
//! list of another node, and from expired tombstones. An absent member is listed as dead until the
//! tombstone time has passed since its death, and whenever the node has no live peer. It is called
//! until it answers, is removed, or makes way for members that are more likely to return.
//!
//! A call is addressed to the member's id, so another node that has taken over its address drops
//! it.

use crate::member::is_far_ahead;
use crate::{Member, Message, Status, Swim, Unreachable};
use bruit_proto::{Context, Duration, PeerId, Record, Time, mix, mutant};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of absent members that died within the tombstone time: as many as a node
/// stores.
const MAX_RECENT: usize = 256;
/// The maximum number of absent members that died earlier. Reaching one member of the other side
/// heals a partition.
const MAX_EXPIRED: usize = 64;
/// The maximum length of [`Swim::missing_list`].
pub const MAX_MISSING_LIST: usize = MAX_RECENT + MAX_EXPIRED;
/// The lifetime by which a member is ranked if it is known only from the disk. It is a guess
/// between a job and a server.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(3600);
/// Added to a member's age for its rank, so that a short job does not outrank all others in the
/// seconds after its death.
const AGE_OFFSET: Duration = Duration::from_secs(10);
/// The number of members with the best rank that get half of all calls, and the number that share
/// another quarter.
const FIRST_TIER: usize = 8;
const SECOND_TIER: usize = 64;
/// The nodes of a small cluster together make up to this many calls in one interval. In a larger
/// one, each node makes one at most, and a dead member receives about this many at most.
const CALLS_PER_CLUSTER: usize = 16;
/// The maximum number of calls by one node in one interval. It then calls its first tier within
/// four intervals.
const MAX_CALLS: usize = 4;

/// A dead member, as one node describes it to another.
#[derive(Clone, Debug, PartialEq)]
pub struct MissingMember {
    /// Its last record.
    pub record: Arc<Record>,
    /// Its last incarnation, or zero if that is unknown.
    pub incarnation: u64,
    /// The time since it was declared dead.
    pub age: Duration,
    /// How long it is known to have been a member.
    pub lifetime: Option<Duration>,
}

/// Why a member is absent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// It was declared dead, or has not appeared since this node started.
    Failed,
    /// An operator has removed it on this node without pruning it. It is only called.
    Removed,
    /// It left before this node started. It is only a join contact.
    Left,
}

struct Absent {
    member: Member,
    cause: Cause,
    lifetime: Option<Duration>,
    /// Whether its age exceeds the tombstone time.
    is_expired: bool,
}

/// The members outside the member table. An entry in the table hides one here.
pub(crate) struct AbsentMembers {
    by_id: BTreeMap<PeerId, Absent>,
    /// The number of calls so far, which selects the next member.
    calls: u64,
    /// The last missing member that turned out to be running.
    last_reunited: Option<PeerId>,
}

bruit_data_structures::idle!(AbsentMembers {
    by_id: BTreeMap::new(),
    calls: 0,
    last_reunited: None
});

/// Returns which of `len` members, the most likely to return first, gets the call with the number
/// `turn`. Every member has its turn, but the first ones have theirs soon however many follow.
/// `len` must not be zero.
pub fn call_index(turn: u64, len: usize) -> usize {
    let (turn, tier) = call_tier(turn, len);
    (turn % tier as u64) as usize
}

/// Returns the number of a call within its tier, and the number of members in that tier.
fn call_tier(turn: u64, len: usize) -> (u64, usize) {
    match turn % 4 {
        _ if len <= 2 * FIRST_TIER => (turn, len),
        1 => (turn / 4, len.min(SECOND_TIER)),
        3 => (turn / 4, len),
        _ => (turn / 2, FIRST_TIER),
    }
}

impl Swim {
    /// Returns the members that have failed and were not removed, however long ago.
    /// [`members`](Swim::members) lists only the recent ones, unless the node has no live peer.
    pub fn missing_members(&self) -> impl Iterator<Item = &Member> {
        let dead = self
            .members
            .tombstones()
            .filter(|member| member.status == Status::Dead && !member.pruned);
        dead.chain(self.absent_members(Cause::Failed))
    }

    /// Returns whether `peer` is one of the [missing members](Swim::missing_members).
    pub fn is_missing(&self, peer: PeerId) -> bool {
        self.missing_member(peer).is_some()
    }

    /// Returns the [missing member](Swim::missing_members) with this id, whether it is listed or
    /// not.
    pub fn missing_member(&self, peer: PeerId) -> Option<&Member> {
        let member = self.members.get(peer).or_else(|| self.removable_absent(peer, false))?;
        (member.status == Status::Dead && !member.pruned).then_some(member)
    }

    /// Returns a digest of the missing members, or `None` if there are none.
    pub fn missing_digest(&self) -> Option<u32> {
        self.missing_members()
            .map(|member| mix(member.id().0 ^ mix(member.incarnation)) as u32)
            .reduce(u32::wrapping_add)
    }

    /// Describes up to [`MAX_MISSING_LIST`] missing members, the most likely to return first.
    pub fn missing_list(&self, now: Time) -> Vec<MissingMember> {
        let ranked = self.ranked(self.missing_members(), now);
        ranked
            .into_iter()
            .filter(self.within_limits(now))
            .map(|member| self.describe(member, now))
            .collect()
    }

    /// Returns the members of the [list](Swim::missing_list) whose address no live member has taken
    /// over.
    pub fn missing_to_call(&self, now: Time) -> Vec<PeerId> {
        let live = self.members.iter_overrides().filter(|member| member.is_live());
        let reused: BTreeSet<_> = live.map(|member| member.record.addresses()).collect();
        let list = self.missing_list(now).into_iter();
        list.filter(|member| !reused.contains(member.record.addresses()))
            .map(|member| member.record.id())
            .collect()
    }

    /// Takes over the [list](Swim::missing_list) of another node. Members in the local table keep
    /// their status, unless they have left and the list has a later process of that name.
    pub fn learn_missing(&mut self, cx: &mut Context<'_, Self>, list: Vec<MissingMember>) {
        for missing in list {
            self.supersede_leave(cx, &missing);
            self.add_absent(cx, missing, Cause::Failed);
        }
        self.trim_absent(cx);
        self.flush(cx);
    }

    /// Lists a member that has left as dead if `missing` is a later process of that name. The
    /// tombstone stays in the table for at least as long as it would have, since it rejects late
    /// updates about both processes.
    fn supersede_leave(&mut self, cx: &mut Context<'_, Self>, missing: &MissingMember) {
        let peer = missing.record.id();
        let Some(held) = self.members.get(peer) else { return };
        let is_later_process = held.record.session() != missing.record.session()
            && held.incarnation < missing.incarnation
            && !is_far_ahead(missing.incarnation, held.incarnation);
        if held.status != Status::Left || !is_later_process || peer == self.id() {
            return;
        }
        let died = cx.now - missing.age.min(cx.now.since(held.since));
        self.members.update(peer, |member| {
            member.record = Arc::clone(&missing.record);
            member.incarnation = missing.incarnation;
            member.status = Status::Dead;
            member.since = died;
            member.pruned = false;
            member.is_removed_here = false;
        });
        cx.set_peer_record(peer, Some(&missing.record));
        self.cancel_broadcast(peer);
    }

    /// Returns the last member that was missing and has returned without a restart. It may know of
    /// failures that this node has not seen.
    pub fn last_reunited(&self) -> Option<PeerId> {
        self.active.absent.last_reunited
    }

    /// Notes a reunion if `record`, which has just been announced as alive, is that of a missing
    /// process.
    pub(crate) fn detect_reunion(&mut self, record: &Record) {
        if self
            .missing_member(record.id())
            .is_some_and(|missing| missing.record.session() == record.session())
        {
            self.active.absent.last_reunited = Some(record.id());
        }
    }

    /// Stops missing a member that an earlier process stored as live, because it has left since. No
    /// other node is told: the member may have returned and failed after that, which their lists
    /// then show.
    pub fn note_stored_member_left(&mut self, peer: PeerId) {
        let absent = self.active.get_mut().and_then(|active| active.absent.by_id.get_mut(&peer));
        if let Some(absent) =
            absent.filter(|absent| absent.lifetime.is_none() && !absent.member.has_died_earlier())
        {
            absent.cause = Cause::Left;
        }
    }

    /// Lists a missing member as left, because the process that this node knew has left. This is
    /// not gossiped: other nodes may be missing a later process of that name.
    pub fn note_missing_member_left(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        prune: bool,
    ) {
        let Some(incarnation) = self.missing_member(peer).map(|member| member.incarnation) else {
            return;
        };
        self.promote_absent(peer, prune);
        self.mark_left(cx, None, peer, incarnation, (self.active.clock.now(), prune));
    }

    /// Adds a member that is not in the table, or completes what is known about it.
    pub(crate) fn add_absent(
        &mut self,
        cx: &mut Context<'_, Self>,
        missing: MissingMember,
        cause: Cause,
    ) {
        let peer = missing.record.id();
        let is_better_known = self.active.absent.by_id.get(&peer).is_some_and(|held| {
            (held.member.incarnation, held.lifetime.is_some())
                >= (missing.incarnation, missing.lifetime.is_some())
        });
        if is_better_known || self.members.get(peer).is_some() {
            return;
        }
        cx.set_peer_record(peer, Some(&missing.record));
        let is_expired = missing.age > self.config.tombstone;
        let absent = Absent {
            member: Member::absent(&missing, cx.now),
            cause,
            lifetime: missing.lifetime,
            is_expired,
        };
        self.active.absent.by_id.insert(peer, absent);
    }

    /// Takes a tombstone out of the table, and keeps the member as absent if it may still run.
    pub(crate) fn retire_tombstone(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let Some(member) = self.members.get(peer) else { return };
        let may_return = member.may_return() && self.keeps_missing_members();
        let cause = if member.status == Status::Dead { Cause::Failed } else { Cause::Removed };
        let missing = self.describe(member, cx.now);
        self.members.remove(peer);
        self.active.absent.by_id.remove(&peer);
        if may_return {
            self.add_absent(cx, missing, cause);
        } else {
            cx.set_peer_record(peer, None);
        }
    }

    /// Returns whether missing members outlast the tombstone time. Under partial membership, the
    /// overlay protocol heals.
    pub(crate) fn keeps_missing_members(&self) -> bool {
        self.native() && !self.is_partial() && !mutant("time ends the wait for missing members")
    }

    /// Ages the absent members, and drops those that are in the table, have left, or exceed the
    /// limits.
    pub(crate) fn trim_absent(&mut self, cx: &mut Context<'_, Self>) {
        if self.active.absent.by_id.is_empty() {
            return;
        }
        let keeps_missing = self.keeps_missing_members();
        let is_alone = self.members.live_count() == 0;
        self.active.absent.by_id.retain(|peer, absent| {
            if self.members.get(*peer).is_some() {
                return false;
            }
            absent.is_expired = absent.member.status_age(cx.now) > self.config.tombstone;
            let is_kept =
                !absent.is_expired || (keeps_missing && (is_alone || absent.cause != Cause::Left));
            if !is_kept {
                cx.set_peer_record(*peer, None);
            }
            is_kept
        });
        if self.active.absent.by_id.len() <= MAX_EXPIRED {
            return;
        }
        let mut fits = self.within_limits(cx.now);
        let ranked = self.ranked(self.absent().map(|absent| &absent.member), cx.now);
        let excess: Vec<PeerId> =
            ranked.into_iter().filter(|member| !fits(member)).map(Member::id).collect();
        for peer in excess {
            self.active.absent.by_id.remove(&peer);
            cx.set_peer_record(peer, None);
        }
    }

    /// Returns a filter that passes the first [`MAX_RECENT`] recent members and the first
    /// [`MAX_EXPIRED`] others.
    fn within_limits(&self, now: Time) -> impl FnMut(&&Member) -> bool + use<> {
        let tombstone = self.config.tombstone;
        let mut recent = 0..MAX_RECENT;
        let mut expired = 0..MAX_EXPIRED;
        move |member| {
            let places =
                if member.status_age(now) > tombstone { &mut expired } else { &mut recent };
            places.next().is_some()
        }
    }

    /// Moves an absent member into the table as dead, so that a leave can be applied to it. One
    /// that has left already can only be pruned.
    pub(crate) fn promote_absent(&mut self, peer: PeerId, prune: bool) {
        if let Some(member) = self.removable_absent(peer, prune).cloned() {
            self.members.insert(member.record, 0, Status::Dead, member.since);
        }
    }

    pub(crate) fn removable_absent(&self, peer: PeerId, prune: bool) -> Option<&Member> {
        let absent = self.active.absent.by_id.get(&peer)?;
        (self.members.get(peer).is_none() && (prune || absent.cause == Cause::Failed))
            .then_some(&absent.member)
    }

    fn absent(&self) -> impl Iterator<Item = &Absent> {
        self.active
            .absent
            .by_id
            .values()
            .filter(|absent| self.members.get(absent.member.id()).is_none())
    }

    pub(crate) fn absent_members(&self, cause: Cause) -> impl Iterator<Item = &Member> {
        self.absent().filter(move |absent| absent.cause == cause).map(|absent| &absent.member)
    }

    fn is_listed(&self, absent: &Absent) -> bool {
        absent.cause == Cause::Failed && (!absent.is_expired || self.members.live_count() == 0)
    }

    /// Returns the absent members that are listed as dead.
    pub(crate) fn listed_absent(&self) -> impl Iterator<Item = &Member> {
        self.absent().filter(|absent| self.is_listed(absent)).map(|absent| &absent.member)
    }

    pub(crate) fn find_listed_absent(&self, peer: PeerId) -> Option<&Member> {
        self.active
            .absent
            .by_id
            .get(&peer)
            .filter(|absent| self.is_listed(absent))
            .map(|absent| &absent.member)
    }

    fn lifetime(&self, member: &Member) -> Option<Duration> {
        if member.is_restored() {
            self.active.absent.by_id.get(&member.id())?.lifetime
        } else {
            Some(member.time_known())
        }
    }

    fn describe(&self, member: &Member, now: Time) -> MissingMember {
        MissingMember {
            record: Arc::clone(&member.record),
            incarnation: member.incarnation,
            age: member.status_age(now),
            lifetime: self.lifetime(member),
        }
    }

    /// Sorts members by their lifetime divided by the time since their death, the highest first. A
    /// server that was lost yesterday is more likely to be running than a job that ended an hour
    /// ago.
    pub(crate) fn ranked<'a>(
        &self,
        members: impl Iterator<Item = &'a Member>,
        now: Time,
    ) -> Vec<&'a Member> {
        let mut members: Vec<&Member> = members.collect();
        members.sort_by_cached_key(|member| {
            let lifetime =
                self.lifetime(member).unwrap_or(ASSUMED_LIFETIME).max(Duration::from_secs(1));
            Reverse(lifetime.as_nanos() / (member.status_age(now) + AGE_OFFSET).as_millis())
        });
        members
    }

    /// Pings members that are missing or were removed on this node, so that the sides of a healed
    /// partition reconnect. Each node starts with another one.
    pub(crate) fn call_missing(&mut self, cx: &mut Context<'_, Self>) {
        let absent =
            self.absent().filter(|absent| absent.cause != Cause::Left).map(|absent| &absent.member);
        let mut members: Vec<&Member> =
            self.members.tombstones().filter(|member| member.may_return()).chain(absent).collect();
        if members.is_empty() {
            return;
        }
        if members.len() > 2 * FIRST_TIER {
            members = self.ranked(members.into_iter(), cx.now);
        }
        let lacks_datagrams = matches!(self.unreachable(), Some(Unreachable::Datagrams { .. }));
        let limit = if self.native() && !lacks_datagrams {
            members.len().div_ceil(MAX_CALLS).min(MAX_CALLS)
        } else {
            1
        };
        let callers = self.members.live_count() as usize + 1;
        let count = (CALLS_PER_CLUSTER / callers).clamp(1, limit) as u64;
        let first = mix(self.id().0).wrapping_add(self.active.absent.calls);
        // The smaller side of a partition makes all its calls.
        let may_share = !lacks_datagrams && callers > members.len();
        let mut peers = Vec::new();
        for turn in (0..count).map(|call| first.wrapping_add(call)) {
            let member = members[call_index(turn, members.len())];
            // Every member calls a dead one, but only this node calls one that it has removed.
            let wanted = CALLS_PER_CLUSTER * call_tier(turn, members.len()).1;
            let is_left_to_others = may_share
                && member.status == Status::Dead
                && callers > wanted
                && cx.rng.below(callers as u32) as usize >= wanted;
            if !is_left_to_others && !self.is_address_reused(member) {
                peers.push(member.id());
            }
        }
        self.active.absent.calls += count;
        for peer in peers {
            if lacks_datagrams {
                self.reconcile(cx, peer);
            } else {
                let seq = self.next_seq();
                cx.send(peer, Message::Ping { seq, digest: self.members.digest() });
            }
        }
    }

    /// Returns whether a live member has the addresses of `missing`. It would count each call as a
    /// damaged packet.
    fn is_address_reused(&self, missing: &Member) -> bool {
        let has_addresses = |member: &Member| {
            member.is_live() && member.record.addresses() == missing.record.addresses()
        };
        self.members.iter_overrides().any(has_addresses)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_members_are_called_soon_and_all_eventually() {
        for len in [1, 5, 16, 17, 64, 4096] {
            let called = |turns: usize| {
                (77..77 + turns as u64).map(|turn| call_index(turn, len)).collect::<BTreeSet<_>>()
            };
            assert!(
                called(2 * FIRST_TIER).is_superset(&(0..len.min(FIRST_TIER)).collect()),
                "{len} members"
            );
            assert_eq!(called(4 * len), (0..len).collect(), "{len} members");
        }
    }
}
