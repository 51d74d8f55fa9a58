//! Members that are gone without having left. They may only be unreachable, so time alone does not
//! make a node give them up.
//!
//! A dead member stays in the member table for the tombstone time. The *absent* members of this
//! module are kept outside the table, so they are never gossiped. They come from the disk, from the
//! list of another node, and from expired tombstones. An absent member is listed as dead until the
//! tombstone time has passed since its death, and whenever the node has no live peer. It is called
//! until it answers, is removed, or makes way for members that are more likely to return.

use super::members::Members;
use crate::{Config, Cx, Member, Status};
use bruit_proto::{Duration, PeerId, Record, Time, mix};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The maximum number of absent members that died within the tombstone time: as many as a node
/// stores.
const MAX_RECENT: usize = 256;
/// The maximum number of absent members that died earlier. Reaching one member of the other side
/// heals a partition.
const MAX_EXPIRED: usize = 64;
/// The maximum length of [`Missing::list`].
pub const MAX_MISSING_LIST: usize = MAX_RECENT + MAX_EXPIRED;
/// The lifetime by which a member is ranked if it is known only from the disk. It is a guess
/// between a job and a server.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(3600);
/// Added to a member's age for its rank, so that a short job does not outrank all others in the
/// seconds after its death.
const AGE_OFFSET: Duration = Duration::from_secs(10);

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
pub(super) struct AbsentMembers {
    by_id: BTreeMap<PeerId, Absent>,

    /// The last missing member that turned out to be running.
    last_reunited: Option<PeerId>,
}

bruit_data_structures::idle!(AbsentMembers { by_id: BTreeMap::new(), last_reunited: None });

impl AbsentMembers {
    pub(super) fn beside<'a>(&'a self, members: &'a Members, config: &'a Config) -> Missing<'a> {
        Missing { members, config, absent: self }
    }

    /// Adds a member that is not in the table, or completes what is known about it.
    pub(super) fn add(&mut self, cx: Cx, config: &Config, missing: MissingMember, cause: Cause) {
        let peer = missing.record.id();
        let is_better_known = self.by_id.get(&peer).is_some_and(|held| {
            (held.member.incarnation, held.lifetime.is_some())
                >= (missing.incarnation, missing.lifetime.is_some())
        });
        if is_better_known {
            return;
        }
        cx.set_peer_record(peer, Some(&missing.record));
        let is_expired = missing.age > config.tombstone;
        let absent = Absent {
            member: Member::absent(&missing, cx.now),
            cause,
            lifetime: missing.lifetime,
            is_expired,
        };
        self.by_id.insert(peer, absent);
    }

    pub(super) fn remove(&mut self, peer: PeerId) {
        self.by_id.remove(&peer);
    }

    /// Notes that the missing process of `peer` has been announced as alive.
    pub(super) fn note_reunion(&mut self, peer: PeerId) {
        self.last_reunited = Some(peer);
    }

    pub(super) fn note_stored_member_left(&mut self, peer: PeerId) {
        let absent = self.by_id.get_mut(&peer);
        if let Some(absent) =
            absent.filter(|absent| absent.lifetime.is_none() && !absent.member.has_died_earlier())
        {
            absent.cause = Cause::Left;
        }
    }

    /// Ages the absent members, and drops those that are in the table, have left, or exceed the
    /// limits. Unless the node `keeps_missing` members, none outlasts the tombstone time.
    pub(super) fn trim(&mut self, cx: Cx, members: &Members, config: &Config, keeps_missing: bool) {
        let is_alone = members.live_count() == 0;
        self.by_id.retain(|peer, absent| {
            if members.get(*peer).is_some() {
                return false;
            }
            absent.is_expired = absent.member.status_age(cx.now) > config.tombstone;
            let is_kept =
                !absent.is_expired || (keeps_missing && (is_alone || absent.cause != Cause::Left));
            if !is_kept {
                cx.set_peer_record(*peer, None);
            }
            is_kept
        });
        if self.by_id.len() <= MAX_EXPIRED {
            return;
        }
        let missing = self.beside(members, config);
        let mut fits = missing.within_limits(cx.now);
        let ranked = missing.ranked(missing.absent().map(|absent| &absent.member), cx.now);
        let excess: Vec<PeerId> =
            ranked.into_iter().filter(|member| !fits(member)).map(Member::id).collect();
        for peer in excess {
            self.by_id.remove(&peer);
            cx.set_peer_record(peer, None);
        }
    }
}

/// The members that have failed and were not removed, however long ago: the dead ones in the
/// member table, and those that have dropped out of it.
#[derive(Clone, Copy)]
pub struct Missing<'a> {
    members: &'a Members,
    config: &'a Config,
    absent: &'a AbsentMembers,
}

impl<'a> Missing<'a> {
    /// Returns all missing members. [`Swim::members`](crate::Swim::members) lists only the recent
    /// ones, unless the node has no live peer.
    pub fn iter(self) -> impl Iterator<Item = &'a Member> {
        let dead = self.members.tombstones().filter(|it| it.status == Status::Dead && !it.pruned);
        dead.chain(self.absent_members(Cause::Failed))
    }

    /// Returns whether `peer` is missing.
    pub fn contains(self, peer: PeerId) -> bool {
        self.get(peer).is_some()
    }

    /// Returns the missing member with this id, whether it is listed or not.
    pub fn get(self, peer: PeerId) -> Option<&'a Member> {
        let member = self.members.get(peer).or_else(|| self.removable(peer, false))?;
        (member.status == Status::Dead && !member.pruned).then_some(member)
    }

    /// Returns a digest of the missing members, or `None` if there are none.
    pub fn digest(self) -> Option<u32> {
        self.iter()
            .map(|member| mix(member.id().0 ^ mix(member.incarnation)) as u32)
            .reduce(u32::wrapping_add)
    }

    /// Describes up to [`MAX_MISSING_LIST`] missing members, the most likely to return first.
    pub fn list(self, now: Time) -> Vec<MissingMember> {
        let ranked = self.ranked(self.iter(), now);
        ranked
            .into_iter()
            .filter(self.within_limits(now))
            .map(|member| self.describe(member, now))
            .collect()
    }

    /// Returns the members of the [list](Missing::list) whose address no live member has taken
    /// over.
    pub fn to_call(self, now: Time) -> Vec<PeerId> {
        let live = self.members.iter_overrides().filter(|member| member.is_live());
        let reused: BTreeSet<_> = live.map(|member| member.record.addresses()).collect();
        let list = self.list(now).into_iter();
        list.filter(|member| !reused.contains(member.record.addresses()))
            .map(|member| member.record.id())
            .collect()
    }

    /// Returns the last member that was missing and has returned without a restart. It may know of
    /// failures that this node has not seen.
    pub fn last_reunited(self) -> Option<PeerId> {
        self.absent.last_reunited
    }

    /// Returns a filter that passes the first [`MAX_RECENT`] recent members and the first
    /// [`MAX_EXPIRED`] others.
    fn within_limits(self, now: Time) -> impl FnMut(&&Member) -> bool + use<> {
        let tombstone = self.config.tombstone;
        let mut recent = 0..MAX_RECENT;
        let mut expired = 0..MAX_EXPIRED;
        move |member| {
            let places =
                if member.status_age(now) > tombstone { &mut expired } else { &mut recent };
            places.next().is_some()
        }
    }

    /// Returns an absent member to which a leave can be applied.
    pub(super) fn removable(self, peer: PeerId, prune: bool) -> Option<&'a Member> {
        let absent = self.absent.by_id.get(&peer)?;
        (self.members.get(peer).is_none() && (prune || absent.cause == Cause::Failed))
            .then_some(&absent.member)
    }

    fn absent(self) -> impl Iterator<Item = &'a Absent> {
        self.absent
            .by_id
            .values()
            .filter(move |absent| self.members.get(absent.member.id()).is_none())
    }

    pub(crate) fn absent_members(self, cause: Cause) -> impl Iterator<Item = &'a Member> {
        self.absent().filter(move |absent| absent.cause == cause).map(|absent| &absent.member)
    }

    fn is_listed(self, absent: &Absent) -> bool {
        absent.cause == Cause::Failed && (!absent.is_expired || self.members.live_count() == 0)
    }

    /// Returns the absent members that are listed as dead.
    pub(crate) fn listed(self) -> impl Iterator<Item = &'a Member> {
        self.absent().filter(move |absent| self.is_listed(absent)).map(|absent| &absent.member)
    }

    pub(crate) fn find_listed(self, peer: PeerId) -> Option<&'a Member> {
        self.absent
            .by_id
            .get(&peer)
            .filter(|absent| self.is_listed(absent))
            .map(|absent| &absent.member)
    }

    fn lifetime(self, member: &Member) -> Option<Duration> {
        if member.is_restored() {
            self.absent.by_id.get(&member.id())?.lifetime
        } else {
            Some(member.time_known())
        }
    }

    pub(super) fn describe(self, member: &Member, now: Time) -> MissingMember {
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
    pub(crate) fn ranked(
        self,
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

    /// Returns the members that are missing or were removed on this node, and so may still run.
    pub(crate) fn that_may_return(self) -> impl Iterator<Item = &'a Member> {
        let absent = self.absent().filter(|it| it.cause != Cause::Left).map(|it| &it.member);
        self.members.tombstones().filter(|member| member.may_return()).chain(absent)
    }
}
