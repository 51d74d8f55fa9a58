//! Removes departed members at an operator's request, on every node.
//!
//! Gossip alone would not reach every node: it sends each update of a long backlog only once, and
//! nodes compare only their live members. The history does reach them, so each node also applies
//! the removals that it learns from there.

use crate::Event;
use crate::stack::{Cx, Protocols, Stack};
use bruit_history::{self as history, Entry, Operation};
use bruit_proto::{Change, Duration, PeerId, Wall};
use bruit_swim::{Member, MissingMember, Refused, Status};
use std::collections::{BTreeMap, BTreeSet};

/// Applies the force-leaves and prunes that other nodes have recorded, and the leaves that this
/// node has missed.
#[derive(Default)]
pub(crate) struct RecordedRemovals {
    /// The members that this node still lists as live, although the history says that they are
    /// gone. A live member can refute that, so an entry takes effect only when its member is
    /// declared dead. The member table bounds the map.
    pending: BTreeMap<PeerId, PendingRemoval>,
}

struct PendingRemoval {
    /// The member's incarnation when the entry arrived. A restart or a refutation raises it.
    incarnation: u64,
    prune: bool,
}

impl RecordedRemovals {
    pub(crate) fn on_event(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>, event: &Event) {
        match event {
            Event::History(history::Event::Learned(entry)) if is_removal(entry) => {
                self.on_entry(protocols, cx, entry);
            }
            Event::Member { peer, change: Change::Down | Change::Left } => {
                if let Some(PendingRemoval { incarnation, prune }) = self.pending.remove(peer)
                    && protocols
                        .swim()
                        .member(*peer)
                        .is_some_and(|member| member.incarnation == incarnation)
                {
                    mark_left_locally(protocols, cx, *peer, prune);
                }
            }
            _ => {}
        }
    }

    fn on_entry(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>, entry: &Entry) {
        let peer = PeerId::named(&entry.node);
        if entry.what == Operation::Prune {
            protocols.change_state(cx, |state, cx| state.drop_if_retired(cx, peer));
        }
        // Membership shows a stopped member and a removed one alike as left.
        if entry.what != Operation::Leave && protocols.has_diverged_from(peer) {
            protocols.change_kv(cx, |kv, cx| kv.on_member_removed(cx, peer));
        }
        let Some(member) =
            protocols.swim().member(peer).or_else(|| protocols.swim().missing().get(peer))
        else {
            return;
        };
        if protocols.last_entry_about(&entry.node).is_none_or(|last| last.id != entry.id) {
            return;
        }
        // A restart adds no entry, so the entry applies only if it is newer than what this node
        // knows of the member.
        let age = entry_age(entry, cx.wall);
        let silence = if member.is_restored() {
            member.status_age(cx.now)
        } else {
            cx.now.since(member.heard)
        };
        // Only a leave shows that a silent member has stopped. An operator may remove one that runs
        // behind a partition.
        let is_newer = (entry.what == Operation::Leave && silence > age)
            || protocols.swim().diagnostics().predates_long_pause(member);
        let prune = entry.what == Operation::Prune;
        let is_removed = match member.status {
            Status::Left => prune,
            Status::Dead => entry.what != Operation::Leave && member.status_age(cx.now) > age,
            Status::Alive | Status::Suspect => false,
        };
        if is_removed {
            // This is refused only while the node leaves. Endpoint state replicates its own
            // removals.
            _ = protocols.call_swim(cx, |swim, cx| swim.force_leave(cx, &entry.node, prune));
            protocols.request_pass();
        } else if is_newer && member.is_live() {
            self.pending.insert(peer, PendingRemoval { incarnation: member.incarnation, prune });
        } else if is_newer {
            mark_left_locally(protocols, cx, peer, prune);
        } else if member.is_restored() {
            // The entry is newer than the data directory, and the members that saw the leave may
            // all be gone.
            protocols.swim.note_stored_member_left(peer);
        }
    }
}

fn mark_left_locally(protocols: &mut Protocols, cx: Cx<'_, '_>, peer: PeerId, prune: bool) {
    protocols.call_swim(cx, |swim, cx| swim.note_missing_member_left(cx, peer, prune));
    protocols.request_pass();
}

fn is_leave(entry: &Entry) -> bool {
    matches!(entry.what, Operation::Leave | Operation::ForceLeave)
}

fn is_removal(entry: &Entry) -> bool {
    is_leave(entry) || entry.what == Operation::Prune
}

/// An entry that seems to lie in the future shows that the clocks differ by at least that much, and
/// counts as that old.
fn entry_age(entry: &Entry, now: Wall) -> Duration {
    Duration::from_millis(now.0.abs_diff(entry.at.0))
}

impl Protocols {
    /// Takes over the missing members of another node, except those that have left or were removed
    /// since it lost them.
    pub(crate) fn learn_missing(&mut self, cx: Cx<'_, '_>, mut list: Vec<MissingMember>) {
        let mut last_entries: BTreeMap<PeerId, Option<&Entry>> =
            list.iter().map(|missing| (missing.record.id(), None)).collect();
        for entry in self.history().log().iter() {
            if let Some(last) = last_entries.get_mut(&PeerId::named(&entry.node)) {
                *last = Some(entry);
            }
        }
        list.retain(|missing| {
            let last = last_entries[&missing.record.id()];
            !last.is_some_and(|entry| is_removal(entry) && missing.age > entry_age(entry, cx.wall))
        });
        self.call_swim(cx, |swim, cx| swim.learn_missing(cx, list));
        self.request_pass();
    }

    /// Returns the sorted names of all members that [have left](Protocols::has_left).
    pub fn left_members(&self) -> Vec<String> {
        let mut last_entries = BTreeMap::new();
        for entry in self.history().log().iter() {
            last_entries.insert(&*entry.node, entry);
        }
        last_entries.retain(|name, entry| {
            is_leave(entry) && self.swim().member(PeerId::named(name)).is_none()
        });
        let listed = self
            .swim()
            .members()
            .skip(1)
            .filter(|member| member.status == Status::Left)
            .map(Member::name);
        let names: BTreeSet<&str> = listed.chain(last_entries.into_keys()).collect();
        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns whether another member has left and has not been pruned. A node that has joined or
    /// restarted since then does not list the member, and goes by the history.
    pub fn has_left(&self, name: &str) -> bool {
        match self.swim().member(PeerId::named(name)) {
            Some(member) => member.status == Status::Left && member.id() != self.swim().me().id(),
            None => self.last_entry_about(name).is_some_and(is_leave),
        }
    }

    /// Returns whether the store has diverged from `peer`.
    fn has_diverged_from(&self, peer: PeerId) -> bool {
        self.kv().is_some_and(|kv| kv.store().diverged_members().contains(&peer))
    }

    fn last_entry_about(&self, name: &str) -> Option<&Entry> {
        self.history().log().iter().rfind(|entry| &*entry.node == name).map(|entry| &**entry)
    }
}

impl Stack {
    /// Marks the member `name` as left; `prune` also removes it from the member list and from
    /// endpoint state. A member that [has left](Protocols::has_left) can be pruned even if it is
    /// not listed.
    ///
    /// # Errors
    /// Fails if no member has this name, or if this node is leaving.
    pub fn force_leave(&mut self, cx: Cx<'_, '_>, name: &str, prune: bool) -> Result<(), Refused> {
        let result = self.protocols.call_swim(cx, |swim, cx| swim.force_leave(cx, name, prune));
        self.drain(cx);
        let peer = PeerId::named(name);
        match result {
            Err(Refused::Unknown(_)) if prune && self.has_left(name) => {}
            Err(Refused::Unknown(_)) if self.has_diverged_from(peer) => {}
            result => result?,
        }
        self.give_up_silent_seeds(cx);
        if self.has_diverged_from(peer) {
            self.in_kv(cx, |kv, cx| kv.on_member_removed(cx, peer));
        }
        if prune {
            self.in_state(cx, |state, cx| state.prune(cx, peer));
        }
        Ok(())
    }

    /// Completes the removal of all dead members. Force-leaves those that are too old to be listed,
    /// and ends the wait of a returning node whose seeds are silent. Returns the names of the
    /// members.
    pub fn give_up_missing(&mut self, cx: Cx<'_, '_>, prune: bool) -> Vec<String> {
        let unlisted =
            self.swim().missing().iter().filter(|member| self.swim().member(member.id()).is_none());
        let mut names: Vec<String> = unlisted.map(|member| member.name().to_owned()).collect();
        names.retain(|name| self.force_leave(cx, name, prune).is_ok());
        self.give_up_silent_seeds(cx);
        names
    }
}
