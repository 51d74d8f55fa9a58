//! Removes departed members at an operator's request, on every node.
//!
//! Gossip alone would not reach every node: it sends each update of a long backlog only once, and nodes compare only their live
//! members. The history does reach them, so each node also applies the removals that it learns from there.

use crate::beside::Host;
use crate::{Full, FullEvent};
use bruit_history::{self as history, Entry, Operation};
use bruit_proto::{Context, Duration, PeerId};
use bruit_swim::{Member, Refused, Status};
use std::collections::{BTreeMap, BTreeSet};

/// Applies the force-leaves and prunes that other nodes have recorded, and the leaves that this node missed while it was down.
pub(crate) struct RecordedRemovals;

impl Host<Full> for RecordedRemovals {
    fn on_event(&mut self, full: &mut Full, cx: &mut Context<'_, Full>, event: &FullEvent) {
        let FullEvent::Own(history::Event::Learned(entry)) = event else { return };
        if !is_leave(entry) && entry.what != Operation::Prune {
            return;
        }
        let peer = PeerId::named(&entry.node);
        let Some(member) = full.swim().member(peer).or_else(|| full.swim().missing_member(peer)) else { return };
        let is_removed = match (entry.what, member.status) {
            (Operation::Prune, Status::Left) => true,
            (Operation::Prune | Operation::ForceLeave, Status::Dead) => has_died_before(member, entry, cx),
            _ => false,
        };
        let is_last = || full.last_entry_about(&entry.node).is_some_and(|last| last.id == entry.id);
        if is_removed && is_last() {
            // This is refused only while the node leaves. Endpoint state replicates its own removals.
            _ = full.in_core(cx, |core, cx| core.force_leave(cx, &entry.node, entry.what == Operation::Prune));
        } else if member.is_restored() && is_last() {
            // The entry is newer than the data directory, and the members that saw the leave may all be gone.
            full.core.swim.note_stored_member_left(peer);
        }
    }
}

/// Returns whether `member` has been dead since before the request. Otherwise the member may have restarted,
/// which adds no entry, and failed again.
fn has_died_before(member: &Member, request: &Entry, cx: &Context<'_, Full>) -> bool {
    // A request that seems to lie in the future shows that the clocks differ by at least that much.
    let age = Duration::from_millis(cx.wall.0.abs_diff(request.at.0));
    member.status_age(cx.now) > age
}

fn is_leave(entry: &Entry) -> bool {
    matches!(entry.what, Operation::Leave | Operation::ForceLeave)
}

impl Full {
    /// Returns the sorted names of all members that [have left](Full::has_left).
    pub fn left_members(&self) -> Vec<String> {
        let mut last_entries = BTreeMap::new();
        for entry in self.history().log().iter() {
            last_entries.insert(&*entry.node, entry);
        }
        last_entries.retain(|name, entry| is_leave(entry) && self.swim().member(PeerId::named(name)).is_none());
        let listed = self.swim().members().skip(1).filter(|member| member.status == Status::Left).map(Member::name);
        let names: BTreeSet<&str> = listed.chain(last_entries.into_keys()).collect();
        names.into_iter().map(str::to_owned).collect()
    }

    /// Returns whether another member has left and has not been pruned. A node that has joined or restarted since then does not
    /// list the member, and goes by the history.
    pub fn has_left(&self, name: &str) -> bool {
        match self.swim().member(PeerId::named(name)) {
            Some(member) => member.status == Status::Left && member.id() != self.swim().me().id(),
            None => self.last_entry_about(name).is_some_and(is_leave),
        }
    }

    /// Marks the member `name` as left; `prune` also removes it from the member list and from endpoint state. A member that
    /// [has left](Full::has_left) can be pruned even if it is not listed.
    ///
    /// # Errors
    /// Fails if no member has this name, or if this node is leaving.
    pub fn force_leave(&mut self, cx: &mut Context<'_, Self>, name: &str, prune: bool) -> Result<(), Refused> {
        match self.in_core(cx, |core, cx| core.force_leave(cx, name, prune)) {
            Err(Refused::Unknown(_)) if prune && self.has_left(name) => {}
            result => result?,
        }
        self.give_up_silent_seeds(cx);
        #[cfg(feature = "state")]
        if prune {
            self.in_also(cx, |state, cx| state.prune(cx, PeerId::named(name)));
        }
        Ok(())
    }

    /// Completes the removal of all dead members. Marks those as left that are too old to be listed, and ends the wait of a
    /// returning node whose seeds are silent. Returns the names of the members.
    pub fn give_up_missing(&mut self, cx: &mut Context<'_, Self>) -> Vec<String> {
        let unlisted = self.swim().missing_members().filter(|member| self.swim().member(member.id()).is_none());
        let mut names: Vec<String> = unlisted.map(|member| member.name().to_owned()).collect();
        names.retain(|name| self.force_leave(cx, name, false).is_ok());
        self.give_up_silent_seeds(cx);
        names
    }

    fn last_entry_about(&self, name: &str) -> Option<&Entry> {
        self.history().log().iter().rfind(|entry| &*entry.node == name).map(|entry| &**entry)
    }
}
