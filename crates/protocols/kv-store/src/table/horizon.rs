//! The rules for *old* entries, which are those up to the horizon of a [`Generation`].
//!
//! An old item may have been superseded by a purged tombstone, so the table accepts it only from a
//! replica of the same generation. Newer items flow between generations as usual.

use super::Entry;
use crate::generation::{Generation, StoredGeneration};
use crate::item::{Item, KeyVersion};
use crate::key_hash::KeyHash;
use crate::mirror::CopyOrigin;
use bruit_data_structures::Hlc;
use bruit_proto::mutant;
use std::collections::{BTreeMap, BTreeSet};

/// The generation of a table, and its move to another.
#[derive(Debug, Default)]
pub(crate) struct Horizon {
    generation: Generation,
    /// Whether the old entries may differ from those of the generation, because the log was damaged
    /// or some did not fit.
    is_partial: bool,
    /// Whether the generation is stored while tombstones remain to be removed.
    is_sweeping: bool,
    transition: Option<Transition>,
    /// Whether the message that is being handled belongs to the transfer of the transition.
    is_receiving_copy: bool,
    /// The lowest timestamp of the mirror's copies that have arrived since a purger last asked.
    oldest_arrival: Option<Hlc>,
}

/// A move to another generation.
#[derive(Debug, Default)]
struct Transition {
    target: Generation,
    /// The keys whose old entries stay, or `None` if all do.
    retained: Option<BTreeSet<KeyHash>>,
    /// Whether the target may have keys that the current generation has purged.
    is_fork: bool,
    /// Such a key, once the copy has had one.
    revived: Option<KeyHash>,
    /// The keys whose values must give way to this tombstone.
    superseded: BTreeMap<KeyHash, Entry>,
}

impl Horizon {
    /// Restores a stored generation. A sweep that resumes spares the `retained` keys.
    pub(super) fn restore(
        stored: StoredGeneration,
        retained: impl Iterator<Item = KeyHash>,
    ) -> Horizon {
        let StoredGeneration { generation, is_sweeping, is_partial, .. } = stored;
        let transition = is_sweeping.then(|| Transition {
            target: generation.clone(),
            retained: Some(retained.collect()),
            ..Transition::default()
        });
        Horizon { generation, is_partial, is_sweeping, transition, ..Horizon::default() }
    }

    pub(super) fn generation(&self) -> &Generation {
        &self.generation
    }

    /// Starts a move to `target`. If it `may_drop` old entries, only the retained ones stay.
    pub(super) fn begin_transition(&mut self, target: Generation, may_drop: bool) {
        // A partial copy cannot tell the keys that it has purged from those that it has lost.
        let is_fork = !target.descends_from(&self.generation)
            && !self.is_partial
            && !mutant("forked purge is forgotten");
        let retained = may_drop.then(BTreeSet::new);
        self.transition = Some(Transition { target, retained, is_fork, ..Transition::default() });
    }

    /// Returns `true` if the current generation may have purged a delete of a version in the
    /// target's copy.
    pub(super) fn may_have_deleted(&self, timestamp: Hlc) -> bool {
        self.transition.as_ref().is_some_and(|it| it.is_fork) && self.generation.covers(timestamp)
    }

    pub(super) fn retain(&mut self, hash: KeyHash) {
        if let Some(Transition { retained: Some(retained), .. }) = &mut self.transition {
            retained.insert(hash);
        }
    }

    pub(super) fn on_revived(&mut self, hash: KeyHash) {
        if let Some(transition) = &mut self.transition {
            transition.revived = Some(hash);
        }
    }

    pub(super) fn supersede(&mut self, hash: KeyHash, tombstone: Entry) {
        if let Some(transition) = &mut self.transition {
            transition.superseded.insert(hash, tombstone);
        }
    }

    /// Returns the generation that the table is moving to, or else the current one.
    pub(crate) fn target_generation(&self) -> &Generation {
        self.transition.as_ref().map_or(&self.generation, |transition| &transition.target)
    }

    pub(crate) fn is_partial(&self) -> bool {
        self.is_partial
    }

    pub(crate) fn set_partial(&mut self, is_partial: bool) {
        self.is_partial = is_partial;
    }

    pub(crate) fn is_in_transition(&self) -> bool {
        self.transition.is_some()
    }

    pub(crate) fn is_sweeping(&self) -> bool {
        self.is_sweeping
    }

    /// Records that a peer's item has been stored.
    pub(super) fn on_arrival(&mut self, version: KeyVersion) {
        if CopyOrigin::of_writer(version.by).is_some() {
            let oldest = self.oldest_arrival.get_or_insert(version.at);
            *oldest = version.at.min(*oldest);
        }
    }

    /// Returns whether a mirror's copy up to `horizon` has arrived since the last call.
    pub(crate) fn take_old_arrival(&mut self, horizon: Hlc) -> bool {
        self.oldest_arrival.take().is_some_and(|at| at <= horizon)
    }

    /// Adds the id of the generation to an outgoing item, if it is old.
    pub(super) fn with_generation(&self, item: Item, timestamp: Hlc) -> Item {
        if self.generation.covers(timestamp) && !self.is_partial {
            item.with_generation(self.generation.id())
        } else {
            item
        }
    }

    /// Returns `true` if a received item cannot undo a purged delete, or disturb a transition.
    pub(super) fn passes_horizon(&self, item: &Item) -> bool {
        let timestamp = match item {
            Item::Value(row) => row.version().at,
            Item::Gone(_, tombstone) => tombstone.stamp.at,
        };
        !self.target_generation().covers(timestamp)
            || (self.transition.is_none() && item.generation() == self.generation.id())
            || mutant("late item passes the horizon")
    }

    pub(crate) fn set_receiving_copy(&mut self, is_receiving: bool) {
        self.is_receiving_copy = is_receiving;
    }

    pub(super) fn is_receiving_copy(&self) -> bool {
        self.is_receiving_copy
    }

    pub(super) fn superseding(&self, hash: KeyHash) -> Option<&Entry> {
        self.transition.as_ref()?.superseded.get(&hash)
    }

    /// Returns a key of the donor's copy that the current generation counts as deleted.
    pub(crate) fn revived_key(&self) -> Option<KeyHash> {
        self.transition.as_ref()?.revived
    }

    pub(super) fn retained(&self) -> Option<&BTreeSet<KeyHash>> {
        self.transition.as_ref()?.retained.as_ref()
    }

    /// Makes the target the current generation.
    pub(crate) fn commit_transition(&mut self) {
        self.generation = self.target_generation().clone();
        self.is_sweeping = true;
    }

    pub(crate) fn end_sweep(&mut self) {
        self.is_sweeping = false;
    }

    pub(crate) fn end_transition(&mut self) {
        self.transition = None;
    }

    /// Returns the generation in its on-disk form, unless the database has never been purged.
    pub(crate) fn stored_generation(&self, database: u64) -> Option<StoredGeneration> {
        self.generation.is_purged().then(|| StoredGeneration {
            database,
            generation: self.generation.clone(),
            is_sweeping: self.is_sweeping && self.retained().is_some(),
            is_partial: self.is_partial,
        })
    }
}
