//! A member's keys, and how rotations and the key file change them.

use super::status::{Proposal, Status};
use crate::{KeyId, KeyRing};
use std::collections::BTreeSet;

/// The maximum number of ids of replaced keys that a member remembers: 21 years of monthly
/// rotations, in 2.3 KB. The oldest id is forgotten first, but never one that the key file lists.
pub const MAX_REPLACED: usize = 256;

/// A step of a rotation at one member.
#[derive(Clone, Debug)]
pub enum Change {
    /// Accept a key.
    Install {
        /// The number of the rotation.
        epoch: u32,
        /// The key, as a ring of one.
        key: KeyRing,
        /// Whether a member already uses the key.
        is_decided: bool,
    },
    /// Make room in the ring. All members have this proposal.
    Prune {
        /// The proposal.
        proposal: Proposal,
        /// The primary keys of all members.
        keep: Vec<KeyId>,
    },
    /// Encrypt with a key that all members have installed.
    Use {
        /// The proposal.
        proposal: Proposal,
        /// Whether a member already uses the key.
        is_decided: bool,
    },
    /// Drop all other keys. All members use this one.
    Retire(Proposal),
}

/// The keys of a member, and all that it must remember about rotations.
#[derive(Clone, Debug)]
pub struct Keys {
    /// Rings of one key each, primary key first. A proposal that finds the ring full waits in one
    /// further place.
    pub(super) held: Vec<KeyRing>,
    pub(super) epoch: u32,
    pub(super) proposal: Option<Proposal>,
    /// The keys of the key file, when it was last merged.
    pub(super) file: Vec<KeyId>,
    /// The held keys that came from a rotation, and not from the key file.
    pub(super) received: Vec<KeyId>,
    /// The keys that a rotation has retired or is about to retire, oldest first.
    pub(super) replaced: Vec<KeyId>,
}

impl Keys {
    /// Returns the keys of a member that has not taken part in a rotation.
    pub fn new(file: &KeyRing) -> Keys {
        let held = file.split().collect();
        let file = file.ids().collect();
        Keys { held, epoch: 0, proposal: None, file, received: Vec::new(), replaced: Vec::new() }
    }

    /// Returns the keys to encrypt and decrypt with.
    pub fn ring(&self) -> KeyRing {
        KeyRing::join(self.held.iter().take(KeyRing::MAX))
            .expect("the keys are distinct, and there is at least one")
    }

    /// Returns the status of a member that stores these keys and requires encryption.
    pub fn status(&self) -> Status {
        let keys: Vec<KeyId> = self.ids().take(KeyRing::MAX).collect();
        // Each side must accept the key with which the other encrypts.
        let is_file_outdated = !(self.file.contains(&keys[0])
            && self.file.first().is_some_and(|id| keys.contains(id)));
        Status {
            keys,
            epoch: self.epoch,
            proposal: self.proposal,
            is_volatile: false,
            is_permissive: false,
            is_file_outdated,
        }
    }

    /// Returns whether a rotation has changed these keys. Until then they are those of the key
    /// file, and need not be stored.
    pub fn has_rotated(&self) -> bool {
        self.epoch > 0 || self.proposal.is_some() || !self.replaced.is_empty()
    }

    /// Returns the keys that the key file lists although a rotation has retired them.
    pub fn retired_in_file(&self) -> Vec<KeyId> {
        self.file
            .iter()
            .copied()
            .filter(|id| self.replaced.contains(id) && self.find(*id).is_none())
            .collect()
    }

    /// Returns the ids of the keys that the member knows to be retired, oldest first.
    pub fn retired(&self) -> Vec<KeyId> {
        self.replaced.iter().copied().filter(|id| self.find(*id).is_none()).collect()
    }

    /// Records the ids that other members have [retired](Keys::retired), possibly before this one
    /// joined. They count as older than its own. A key that the member holds is not affected.
    pub fn learn_retired(&mut self, ids: &[KeyId]) {
        let mut known: BTreeSet<KeyId> = self.ids().chain(self.replaced.iter().copied()).collect();
        self.replaced =
            ids.iter().filter(|id| known.insert(**id)).chain(&self.replaced).copied().collect();
        self.limit_replaced();
    }

    /// Returns a key that came from a rotation. A key from the key file is never given out: it may
    /// be the replacement for a leaked key, whose holder could ask for it.
    pub fn export(&self, id: KeyId) -> Option<KeyRing> {
        if self.received.contains(&id) { self.find(id).cloned() } else { None }
    }

    /// Applies a step. Returns `false`, and changes nothing, if the step is outdated or has been
    /// applied before.
    pub fn apply(&mut self, change: &Change) -> bool {
        let is_applied = match change {
            Change::Install { epoch, key, is_decided } => self.install(*epoch, key, *is_decided),
            Change::Prune { proposal, keep } => self.prune(*proposal, keep),
            Change::Use { proposal, is_decided } => self.promote(*proposal, *is_decided),
            Change::Retire(proposal) => self.retire(*proposal),
        };
        self.forget_dropped();
        is_applied
    }

    /// Merges the key file, at startup or on a reload. Returns `false` and changes nothing if it
    /// lists the same keys as before.
    ///
    /// A changed file replaces the keys. A key in it that a rotation has replaced stands for all
    /// the current keys, so an outdated file neither revives that key nor loses its successor. Keys
    /// beyond [`KeyRing::MAX`] are left out.
    pub fn merge_file(&mut self, file: &KeyRing) -> bool {
        if file.ids().eq(self.file.iter().copied()) {
            return false;
        }
        let listed: Vec<KeyRing> =
            file.split().filter(|key| !self.replaced.contains(&key.primary_id())).collect();
        let find_listed = |id: KeyId| listed.iter().find(|key| key.primary_id() == id);
        let mut merged: Vec<KeyRing> = Vec::new();
        for line in file.ids() {
            let ids = if self.replaced.contains(&line) { self.ids().collect() } else { vec![line] };
            for id in ids {
                if merged.len() < KeyRing::MAX && merged.iter().all(|key| key.primary_id() != id) {
                    merged.extend(find_listed(id).or_else(|| self.find(id)).cloned());
                }
            }
        }
        self.received.retain(|id| find_listed(*id).is_none());
        self.held = merged;
        self.file = file.ids().collect();
        self.forget_dropped();
        true
    }

    fn install(&mut self, epoch: u32, key: &KeyRing, is_decided: bool) -> bool {
        let proposal = Proposal { epoch, key: key.primary_id() };
        let is_held = self.find(proposal.key).is_some();
        let is_acceptable = if is_decided {
            !is_held && !self.is_past(epoch)
        } else {
            self.epoch < epoch && self.proposal < Some(proposal)
        };
        if !is_acceptable {
            return false;
        }
        if !is_held {
            // A key that is still waiting was never reported as installed, so no member uses it.
            self.held.truncate(KeyRing::MAX);
            self.held.push(key.clone());
            self.received.push(proposal.key);
        }
        self.adopt(proposal);
        true
    }

    fn prune(&mut self, proposal: Proposal, keep: &[KeyId]) -> bool {
        if self.proposal != Some(proposal) {
            return false;
        }
        let before = self.held.len();
        let needed = [self.held[0].primary_id(), proposal.key];
        self.held
            .retain(|key| needed.contains(&key.primary_id()) || keep.contains(&key.primary_id()));
        self.held.len() < before
    }

    fn promote(&mut self, proposal: Proposal, is_decided: bool) -> bool {
        let Some(position) = self.ids().take(KeyRing::MAX).position(|id| id == proposal.key) else {
            return false;
        };
        let is_acceptable = if is_decided {
            !self.is_past(proposal.epoch)
        } else {
            self.proposal == Some(proposal)
        };
        if !is_acceptable || self.uses(proposal) {
            return false;
        }
        self.held[..=position].rotate_right(1);
        self.epoch = proposal.epoch;
        self.adopt(proposal);
        true
    }

    fn retire(&mut self, proposal: Proposal) -> bool {
        if !self.uses(proposal) || self.proposal.is_none_or(|own| own.epoch > proposal.epoch) {
            return false;
        }
        self.adopt(proposal);
        self.held.truncate(1);
        self.proposal = None;
        true
    }

    /// Makes `proposal` the member's own, and records all other keys as replaced.
    fn adopt(&mut self, proposal: Proposal) {
        let others: Vec<KeyId> = self.ids().filter(|id| !self.replaced.contains(id)).collect();
        self.replaced.extend(others);
        self.replaced.retain(|id| *id != proposal.key);
        self.limit_replaced();
        self.proposal = Some(proposal);
    }

    fn limit_replaced(&mut self) {
        let mut excess = self.replaced.len().saturating_sub(MAX_REPLACED);
        self.replaced.retain(|id| {
            let is_forgotten = excess > 0 && !self.file.contains(id);
            excess -= usize::from(is_forgotten);
            !is_forgotten
        });
    }

    /// Forgets what refers to keys that are no longer held.
    fn forget_dropped(&mut self) {
        let held: Vec<KeyId> = self.ids().collect();
        self.received.retain(|id| held.contains(id));
        self.proposal = self.proposal.filter(|proposal| held.contains(&proposal.key));
    }

    /// Returns whether the member has taken part in a later rotation than `epoch`.
    fn is_past(&self, epoch: u32) -> bool {
        self.epoch > epoch || self.proposal.is_some_and(|own| own.epoch > epoch)
    }

    fn uses(&self, proposal: Proposal) -> bool {
        self.epoch == proposal.epoch && self.held[0].primary_id() == proposal.key
    }

    fn ids(&self) -> impl Iterator<Item = KeyId> {
        self.held.iter().map(KeyRing::primary_id)
    }

    fn find(&self, id: KeyId) -> Option<&KeyRing> {
        self.held.iter().find(|key| key.primary_id() == id)
    }
}
