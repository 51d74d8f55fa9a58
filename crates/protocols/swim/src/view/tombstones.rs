//! The change of a member's status to `Left`, and the life of a *tombstone*: the entry of a member
//! that is dead or has left, which keeps older updates from reviving it.

use super::View;
use super::deadline::suspicion_timeout;
use super::missing::{Cause, MissingMember};
use super::suspicion_log::{SuspicionEnd, SuspicionOutcome};
use crate::member::{Member, Status, is_far_ahead, supersedes};
use crate::{Cx, Event, Message, Refused, Update};
use bruit_proto::{Change, Origin, PeerId, Time, mutant};
use std::sync::Arc;

/// The maximum number of dead and left members retained, with their addresses.
const MAX_TOMBSTONES: usize = 4096;
/// The maximum number of recent leaves that one node sends to a returning member: 256 updates of 30
/// bytes fill seven packets.
pub(crate) const MAX_RESENT_LEAVES: usize = 256;

/// The content of an [`Update::Left`].
#[derive(Clone, Copy)]
pub(crate) struct Left {
    pub(crate) peer: PeerId,
    pub(crate) incarnation: u64,
    pub(crate) clock: u64,
    pub(crate) prune: bool,
}

impl View {
    /// Applies the claim that a member has left. Returns whether it is news.
    pub(crate) fn on_left(&mut self, cx: Cx, from: Origin, left: Left) -> bool {
        let Left { peer, incarnation, clock, prune } = left;
        if self.active.clock.witness(clock).is_err() {
            cx.reject(from, "clock far ahead");
            return false;
        }
        if self.missing().removable(peer, prune).is_some_and(|it| it.incarnation <= incarnation) {
            self.promote_absent(peer, prune);
        }
        let Some(held) = self.members.get(peer) else { return false };
        if is_far_ahead(incarnation, held.incarnation) {
            cx.reject(from, "incarnation far ahead");
            return false;
        }
        let prunes =
            prune && !held.pruned && held.status == Status::Left && incarnation >= held.incarnation;
        let is_news = supersedes((incarnation, Status::Left), held.rank()) || prunes;
        if is_news {
            self.mark_left(cx, from.peer, left);
        } else if (incarnation, Status::Left) == held.rank() {
            self.on_duplicate_update(peer);
        }
        is_news
    }

    /// Marks another member as left on its behalf, and gossips that.
    pub(crate) fn force_leave(&mut self, cx: Cx, name: &str, prune: bool) -> Result<(), Refused> {
        if self.is_leaving() {
            return Err(Refused::Leaving);
        }
        let peer = PeerId::named(name);
        let known = self.listed(peer).or_else(|| self.missing().removable(peer, prune));
        let known = known.filter(|m| m.record.name() == name && peer != self.id());
        let incarnation = known.ok_or_else(|| Refused::Unknown(name.into()))?.incarnation;
        self.promote_absent(peer, prune);
        let clock = self.active.clock.tick();
        let has_left_itself =
            self.members.get(peer).is_some_and(|m| m.status == Status::Left && !m.is_removed_here);
        self.mark_left(cx, None, Left { peer, incarnation, clock, prune });
        self.members.update(peer, |m| m.is_removed_here = !has_left_itself);
        self.note_recent_change(peer);
        self.broadcast(cx, Update::Left { peer, incarnation, clock, prune }, None);
        Ok(())
    }

    /// Lists a missing member as left, without gossip. Returns whether it was missing.
    pub(crate) fn mark_missing_left(&mut self, cx: Cx, peer: PeerId, prune: bool) -> bool {
        let Some(member) = self.missing().get(peer) else { return false };
        let left = Left { peer, incarnation: member.incarnation, clock: self.clock(), prune };
        self.promote_absent(peer, prune);
        self.mark_left(cx, None, left);
        true
    }

    /// Marks a member as left. `from` is the peer that reported the leave, or `None` for a local
    /// force-leave.
    fn mark_left(&mut self, cx: Cx, from: Option<PeerId>, left: Left) {
        let Left { peer, incarnation, clock, prune } = left;
        self.mark_gone(cx, peer, incarnation, Status::Left, from);
        self.members.update(peer, |m| {
            m.intent = clock;
            m.is_removed_here = false;
            m.pruned |= prune;
        });
        if prune {
            cx.set_peer_record(peer, None);
        }
    }

    /// Sets a member's status to dead or left, ends its suspicion, and emits the event.
    pub(super) fn mark_gone(
        &mut self,
        cx: Cx,
        peer: PeerId,
        incarnation: u64,
        status: Status,
        from: Option<PeerId>,
    ) {
        let was = self.members.get(peer).map(|m| m.status);
        self.members.update(peer, |m| {
            m.incarnation = incarnation;
            m.status = status;
            m.since = cx.now;
        });
        self.active.suspicions.end(peer);

        let (change, how) = if status == Status::Left {
            (Change::Left, SuspicionOutcome::Left)
        } else {
            (Change::Down, SuspicionOutcome::Dead)
        };
        if was != Some(status) {
            let end = SuspicionEnd { at: cx.now, how, from };
            self.active.log.close(peer, incarnation, end, self.health.score());
            if status == Status::Dead {
                let active = &mut *self.active;
                active.deaths.record(&self.members, &active.log, peer, cx.now);
            }
            cx.notify(Event::Peer { peer, change });
        }
        self.evict_excess_tombstones(cx);
        if mutant("tombstone dropped at once") {
            self.members.remove(peer);
        }
    }

    /// Answers an accusation of a member that has left with its tombstone, so that the accuser does
    /// not list it as dead permanently. Returns whether it did.
    pub(crate) fn reply_if_left(
        &self,
        cx: Cx,
        from: Origin,
        peer: PeerId,
        incarnation: u64,
    ) -> bool {
        let Some(held) = self.members.get(peer) else { return false };
        if !self.config.is_native() || held.status != Status::Left || held.incarnation < incarnation
        {
            return false;
        }
        cx.reply(from.path, Message::Update(self.members.tombstone(held)));
        true
    }

    /// Sends `peer`, which was declared dead at `dead_since` and has returned, the leaves that it
    /// may have missed.
    ///
    /// Digests cover only live members, so a sync would not reveal them. The updates are also
    /// broadcast again, for members that return later.
    pub(super) fn resend_leaves_since(&mut self, cx: Cx, peer: PeerId, dead_since: Time) {
        if !self.config.is_native() {
            return;
        }
        // The outage began earlier, by up to one probe period at the worst health plus the longest
        // suspicion timeout.
        let max_suspicion = self
            .timing()
            .paced(suspicion_timeout(&self.config, self.members.count(), 0))
            .max(self.evidence(peer).floor());
        let since = dead_since
            - (self.config.probe_every * u32::from(self.config.health_limit) + max_suspicion);
        let mut left: Vec<_> = self
            .members
            .tombstones()
            .filter(|m| m.status == Status::Left && m.since >= since)
            .collect();
        left.sort_unstable_by_key(|m| (std::cmp::Reverse(m.since), m.id()));
        let tombstones: Vec<Update> =
            left.into_iter().take(MAX_RESENT_LEAVES).map(|m| self.members.tombstone(m)).collect();
        for tombstone in tombstones {
            cx.send(peer, Message::Update(tombstone.clone()));
            if !self.broadcasts().contains(tombstone.about()) {
                self.broadcast(cx, tombstone, Some(peer));
            }
        }
    }

    /// Removes expired tombstones. This is safe because syncs pass on only members confirmed within
    /// half the tombstone time.
    ///
    /// A node without live peers keeps its dead members, since it may be the one that is cut off.
    pub(crate) fn expire_tombstones(&mut self, cx: Cx) {
        let keeps_dead = self.members.live_count() == 0 && self.keeps_missing_members();
        let is_expired = |m: &&Member| {
            cx.now.since(m.since) > self.config.tombstone
                && !(keeps_dead && m.status == Status::Dead)
        };
        let expired: Vec<PeerId> =
            self.members.tombstones().filter(is_expired).map(Member::id).collect();
        for peer in expired {
            self.retire_tombstone(cx, peer);
        }
        self.trim_absent(cx);
    }

    /// Evicts the oldest tombstone if there are more than [`MAX_TOMBSTONES`].
    fn evict_excess_tombstones(&mut self, cx: Cx) {
        if self.members.tombstone_count() > MAX_TOMBSTONES {
            let oldest =
                self.members.tombstones().min_by_key(|m| (m.since, m.id())).map(Member::id);
            if let Some(peer) = oldest {
                self.retire_tombstone(cx, peer);
                self.trim_absent(cx);
            }
        }
    }

    /// Takes a tombstone out of the table, and keeps the member as absent if it may still run.
    fn retire_tombstone(&mut self, cx: Cx, peer: PeerId) {
        let Some(member) = self.members.get(peer) else { return };
        let may_return = member.may_return() && self.keeps_missing_members();
        let cause = if member.status == Status::Dead { Cause::Failed } else { Cause::Removed };
        let missing = self.missing().describe(member, cx.now);
        self.members.remove(peer);
        self.active.absent.remove(peer);
        self.active.broadcasts.cancel(peer);
        if may_return {
            self.active.absent.add(cx, &self.config, missing, cause);
        } else {
            cx.set_peer_record(peer, None);
        }
    }

    /// Returns whether missing members outlast the tombstone time. Under partial membership, the
    /// overlay protocol heals.
    fn keeps_missing_members(&self) -> bool {
        self.config.is_native()
            && !self.is_partial()
            && !mutant("time ends the wait for missing members")
    }

    /// Moves an absent member into the table as dead, so that a leave can be applied to it. One
    /// that has left already can only be pruned.
    fn promote_absent(&mut self, peer: PeerId, prune: bool) {
        if let Some(member) = self.missing().removable(peer, prune).cloned() {
            self.members.insert(member.record, 0, Status::Dead, member.since);
        }
    }

    /// Lists a member that has left as dead if `missing` is a later process of that name. The
    /// tombstone stays in the table for at least as long as it would have, since it rejects late
    /// updates about both processes.
    fn supersede_leave(&mut self, cx: Cx, missing: &MissingMember) {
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
        self.active.broadcasts.cancel(peer);
    }

    /// Takes over members that the disk or another node lists as gone. Members in the table keep
    /// their status, unless they have left and `list` has a later process of that name.
    pub(crate) fn add_absent(
        &mut self,
        cx: Cx,
        list: impl IntoIterator<Item = (MissingMember, Cause)>,
    ) {
        for (missing, cause) in list {
            if self.members.get(missing.record.id()).is_some() {
                self.supersede_leave(cx, &missing);
            } else {
                self.active.absent.add(cx, &self.config, missing, cause);
            }
        }
        self.trim_absent(cx);
    }

    fn trim_absent(&mut self, cx: Cx) {
        let keeps_missing = self.keeps_missing_members();
        if let Some(active) = self.active.get_mut() {
            active.absent.trim(cx, &self.members, &self.config, keeps_missing);
        }
    }

    /// Stops missing a member that an earlier process stored as live.
    pub(crate) fn note_stored_member_left(&mut self, peer: PeerId) {
        if let Some(active) = self.active.get_mut() {
            active.absent.note_stored_member_left(peer);
        }
    }
}
