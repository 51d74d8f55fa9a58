//! Chooses the next step of a rotation from the members' statuses.

use super::keys::Change;
use super::status::{Proposal, Status};
use crate::{KeyId, KeyRing};

/// What a coordinator does next. Members are identified by their index among the statuses.
#[derive(Clone, Debug)]
pub enum Step {
    /// Generate a key, and install it on all members.
    Propose {
        /// The number of the rotation.
        epoch: u32,
    },
    /// Get a key from one of its holders, and install it.
    Install {
        /// The key and its rotation.
        proposal: Proposal,
        /// Whether a member already uses the key.
        is_decided: bool,
        /// The members that have the key.
        holders: Vec<usize>,
        /// The members that need it.
        members: Vec<usize>,
    },
    /// Send a change, which carries no key, to these members.
    Apply(Change, Vec<usize>),
    /// [`Coordinator::key`] is now known. This precedes every step that retires keys, so that the
    /// key can be saved first.
    Decided,
    /// The rotation is complete.
    Done,
    /// [`Coordinator::key`] was given at the start, but is not the key of an unfinished rotation.
    WrongKey,
}

/// One run of a rotation. It remembers only which rotation that is, and a new one continues
/// whatever is unfinished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Coordinator {
    /// The number of the rotation, from the first step on.
    pub epoch: Option<u32>,
    /// The key of the rotation, once it is decided. If it is set at the start, only the rotation to
    /// this key is continued.
    pub key: Option<KeyId>,
}

impl Coordinator {
    /// Returns the next step, given the statuses of all members. The first is that of the
    /// coordinator's own member.
    ///
    /// # Panics
    /// If there is no status.
    pub fn next(&mut self, members: &[Status]) -> Step {
        let newest = members
            .iter()
            .max_by_key(|member| (member.epoch, member.proposal.is_some(), member.primary()));
        let decided = newest
            .map(|member| Proposal { epoch: member.epoch, key: member.primary() })
            .expect("there is a member");
        let highest = members.iter().filter_map(|member| member.proposal).max();
        let undecided = highest.filter(|proposal| proposal.epoch > decided.epoch);
        let is_unfinished = highest.is_some() && undecided.is_none();
        match (self.epoch, self.key) {
            (None, Some(key)) if !is_unfinished || key != decided.key => return Step::WrongKey,
            // A later rotation begins only when this one is complete.
            (Some(epoch), Some(_)) if undecided.unwrap_or(decided).epoch > epoch => {
                return Step::Done;
            }
            _ => {}
        }
        let first = if is_unfinished { decided.epoch } else { decided.epoch.saturating_add(1) };
        let epoch = self.epoch.unwrap_or(first).max(undecided.unwrap_or(decided).epoch);
        self.epoch = Some(epoch);
        match undecided {
            Some(proposal) => install(members, proposal, false).unwrap_or_else(|| {
                Step::Apply(
                    Change::Use { proposal, is_decided: false },
                    others_first(select(members, |_| true)),
                )
            }),
            None if epoch > decided.epoch => Step::Propose { epoch },
            None => self.finish(members, decided),
        }
    }

    fn finish(&mut self, members: &[Status], proposal: Proposal) -> Step {
        if let Some(step) = install(members, proposal, true) {
            return step;
        }
        if self.key.replace(proposal.key) != Some(proposal.key) {
            return Step::Decided;
        }
        let behind = select(members, |member| {
            (member.epoch, member.primary()) != (proposal.epoch, proposal.key)
        });
        if !behind.is_empty() {
            return Step::Apply(Change::Use { proposal, is_decided: true }, others_first(behind));
        }
        let unfinished = select(members, |member| member.proposal.is_some());
        if unfinished.is_empty() {
            Step::Done
        } else {
            Step::Apply(Change::Retire(proposal), others_first(unfinished))
        }
    }
}

/// Returns the step that brings all members closer to accepting a key, or `None` if they all do.
fn install(members: &[Status], proposal: Proposal, is_decided: bool) -> Option<Step> {
    let accepts = |member: &Status| member.keys.contains(&proposal.key);
    let has_key =
        |member: &Status| member.proposal == Some(proposal) || (is_decided && accepts(member));
    let lacking = select(members, |member| !has_key(member));
    if !lacking.is_empty() {
        return Some(Step::Install {
            proposal,
            is_decided,
            holders: select(members, has_key),
            members: lacking,
        });
    }
    let mut keep: Vec<KeyId> = members.iter().map(Status::primary).collect();
    keep.sort_unstable();
    keep.dedup();
    // With more primary keys than fit in a ring, the members cannot decrypt each other anyway.
    keep.truncate(KeyRing::MAX);
    let full = select(members, |member| !accepts(member));
    (!full.is_empty()).then_some(Step::Apply(Change::Prune { proposal, keep }, full))
}

fn select(members: &[Status], is_selected: impl Fn(&Status) -> bool) -> Vec<usize> {
    (0..members.len()).filter(|index| is_selected(&members[*index])).collect()
}

/// Leaves the coordinator's own member for a later step. Until then it can still talk to a member
/// that joins with the old key.
fn others_first(mut members: Vec<usize>) -> Vec<usize> {
    if members.len() > 1 {
        members.retain(|index| *index != 0);
    }
    members
}
