//! Database identity, which keeps independently created databases from being merged when their
//! nodes are connected by accident.
//!
//! This module also encodes and decodes the special values of the handshake: the id that stands for
//! no database, and the marks of automatic merges.

use bruit_proto::{Malformed, Reader, Rng, Wire, mix, mutant, put_varint, varint_size};

/// The id in the handshake of a node that has no database, or declines to donate it.
const NO_DATABASE_ID: u64 = 0;
/// The bits that are set in a new id, which therefore is never [`NO_DATABASE_ID`].
const DATABASE_ID_PREFIX: u64 = 0xfff << 52;
/// After an automatic merge, a handshake lists the merged id a second time, with this bit inverted.
const AUTOMATIC_MERGE_BIT: u64 = 1;
/// The maximum number of merged database ids that are recorded; more than operators merge in
/// practice.
const MAX_MERGED: usize = 16;
/// The age in milliseconds below which a database merges automatically: it was created while its
/// nodes were still joining.
const AUTO_MERGE_AGE_MS: u64 = 60_000;

/// Returns the id for a new database.
pub(crate) fn new_id(rng: &mut Rng) -> u64 {
    rng.bits() | DATABASE_ID_PREFIX
}

/// Returns the entry that accompanies `id` in [`Origin::merged`] if that database was merged
/// automatically. An id and its mark cannot be told apart, so the list can only be searched for a
/// known id.
fn automatic_mark(id: u64) -> u64 {
    id ^ AUTOMATIC_MERGE_BIT
}

/// Returns `true` unless the mutant is enabled that merges all databases by last write wins.
pub(crate) fn protects_established() -> bool {
    !mutant("younger database overwrites the established one")
}

/// The identity and state of a database, as exchanged in the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The randomly chosen id of the database, or zero if the node has none.
    pub id: u64,
    /// The time since the database was created, in milliseconds.
    pub age: u64,
    /// Whether the database contains data.
    pub filled: bool,
    /// Whether the sender has a complete copy.
    pub whole: bool,
    /// The ids of the databases that were merged into this one. After an automatic merge, the id is
    /// listed a second time with its lowest bit inverted.
    pub merged: Vec<u64>,
}

/// What a handshake reports about its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Claim {
    /// The sender has the database that its [`Origin`] describes.
    Database,
    /// The sender names no database, which gives the fields of its [`Origin`] other meanings.
    NoDatabase {
        /// In a request, the milliseconds for which the sender has searched, or zero if it accepts
        /// any donor.
        searched_ms: u64,
        /// Whether the sender has a complete copy, but declines to donate it for now.
        is_declining: bool,
        /// Whether the sender or a failed member has data.
        data_exists: bool,
    },
}

impl Origin {
    /// The origin of a node without a database.
    pub(crate) const NONE: Origin =
        Origin { id: NO_DATABASE_ID, age: 0, filled: false, whole: false, merged: Vec::new() };

    pub(crate) fn has_database(&self) -> bool {
        self.id != NO_DATABASE_ID
    }

    /// Removes and returns the id, after which the origin names no database.
    pub(crate) fn take_id(&mut self) -> u64 {
        std::mem::replace(&mut self.id, NO_DATABASE_ID)
    }

    /// Returns the on-disk form, which has the id of a database that is `set_aside`, and the node
    /// time of its creation in place of the age.
    pub(crate) fn to_stored(&self, set_aside: Option<u64>, created_at: u64) -> Origin {
        Origin { id: set_aside.unwrap_or(self.id), age: created_at, ..self.clone() }
    }

    /// Turns the answer to a handshake into a refusal to donate the database.
    pub(crate) fn decline(&mut self) {
        self.id = NO_DATABASE_ID;
    }

    /// Decodes the origin in a peer's handshake.
    pub(crate) fn claim(&self) -> Claim {
        if self.has_database() {
            return Claim::Database;
        }
        Claim::NoDatabase {
            searched_ms: self.age,
            is_declining: self.whole,
            data_exists: self.filled,
        }
    }

    /// Reduces the age by up to `millis`, without making an established database young.
    pub(crate) fn discount_age(&mut self, millis: u64) {
        self.age = self.age.saturating_sub(millis).max(self.age.min(AUTO_MERGE_AGE_MS));
    }

    /// Raises the age to that of an established database.
    pub(crate) fn establish(&mut self) {
        self.age = self.age.max(AUTO_MERGE_AGE_MS);
    }

    /// Returns `true` if some database is part of both.
    pub(crate) fn is_related_to(&self, other: &Origin) -> bool {
        self.merged.iter().chain([&self.id]).any(|id| *id == other.id || other.merged.contains(id))
    }

    /// Returns the database into which both have been merged. Either side derives the same id,
    /// which is new unless they share one.
    pub(crate) fn union(&self, other: &Origin) -> Origin {
        let id = if self.id == other.id {
            self.id
        } else {
            mix(self.id ^ other.id) | DATABASE_ID_PREFIX
        };
        let mut union = Origin { id, age: self.age.max(other.age), ..self.clone() };
        union.add_merged(&[&[self.id, other.id][..], &other.merged].concat());
        union
    }

    pub(crate) fn is_young(&self) -> bool {
        !self.filled || self.age < AUTO_MERGE_AGE_MS
    }

    /// Returns `true` if this database has data that gives way to that of `other` when it adopts
    /// it. Otherwise the operator has merged the two, and the last write wins.
    pub(crate) fn yields_to(&self, other: &Origin) -> bool {
        let is_automatic = self.is_young() || other.has_merged_automatically(self.id);
        self.has_database() && self.filled && is_automatic && protects_established()
    }

    /// Returns `true` if this lists an operator's merge that `other` does not.
    pub(crate) fn has_explicit_merge_unknown_to(&self, other: &Origin) -> bool {
        self.merged
            .iter()
            .any(|id| !other.merged.contains(id) && !self.has_merged_automatically(*id))
    }

    /// Returns `true` if this is the database `id`, or that was merged into it.
    pub(crate) fn includes(&self, id: u64) -> bool {
        self.id == id || self.merged.contains(&id)
    }

    fn has_merged_automatically(&self, id: u64) -> bool {
        self.merged.contains(&automatic_mark(id))
    }

    /// Lists `other` as merged automatically, which makes its nodes adopt this database.
    pub(crate) fn absorb(&mut self, other: &Origin) {
        self.add_merged(&[other.id, automatic_mark(other.id)]);
    }

    /// Adds to the merged ids. Those that were there give way if the list is full.
    pub(crate) fn add_merged(&mut self, ids: &[u64]) {
        let mut merged = Vec::new();
        for id in ids.iter().chain(&self.merged) {
            let pair = [*id, automatic_mark(*id)]
                .into_iter()
                .filter(|id| ids.contains(id) || self.merged.contains(id));
            let new: Vec<u64> = pair.filter(|id| !merged.contains(id)).collect();
            if !new.contains(&self.id) && merged.len() + new.len() <= MAX_MERGED {
                merged.extend(new);
            }
        }
        merged.sort_unstable();
        self.merged = merged;
    }

    /// Adopts the identity of `other`, and records this database and those merged into it as
    /// merged.
    pub(crate) fn adopt(&mut self, other: &Origin) {
        let old = std::mem::replace(
            self,
            Origin { filled: self.filled, whole: self.whole, ..other.clone() },
        );
        if old.filled {
            let mark = old.yields_to(other).then(|| automatic_mark(old.id));
            let ids: Vec<u64> = [old.id].into_iter().chain(mark).chain(old.merged).collect();
            self.add_merged(&ids);
        }
    }
}

impl Wire for Origin {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_be_bytes());
        put_varint(out, self.age);
        out.push(u8::from(self.filled) | (u8::from(self.whole) << 1));
        out.push(self.merged.len() as u8);
        for id in self.merged.iter() {
            out.extend_from_slice(&id.to_be_bytes());
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Origin, Malformed> {
        let id = input.u64()?;
        let age = input.varint()?;
        let flags = input.u8()?;
        if flags > 3 {
            return Err(Malformed("unknown database id format"));
        }
        let count = usize::from(input.u8()?);
        if count > MAX_MERGED {
            return Err(Malformed("too many merged databases"));
        }
        let merged = (0..count).map(|_| input.u64()).collect::<Result<_, _>>()?;
        Ok(Origin { id, age, filled: flags & 1 != 0, whole: flags & 2 != 0, merged })
    }

    fn size(&self) -> usize {
        10 + varint_size(self.age) + 8 * self.merged.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(id: u64, age: u64, filled: bool) -> Origin {
        Origin { id, age, filled, whole: true, merged: vec![] }
    }

    #[test]
    fn id_zero_stands_for_a_missing_or_declined_database() {
        let request = Origin { age: 5, ..Origin::NONE };
        let claim = Claim::NoDatabase { searched_ms: 5, is_declining: false, data_exists: false };
        assert_eq!((request.id, request.claim()), (0, claim));

        let mut answer = origin(10, 0, false);
        assert_eq!(answer.claim(), Claim::Database);
        answer.decline();
        let claim = Claim::NoDatabase { searched_ms: 0, is_declining: true, data_exists: false };
        assert_eq!((answer.id, answer.claim()), (0, claim));
    }

    #[test]
    fn new_ids_have_their_highest_twelve_bits_set() {
        assert_eq!(new_id(&mut Rng::seeded(1)) >> 52, 0xfff);
    }

    #[test]
    fn automatic_merge_lists_the_id_again_with_its_lowest_bit_inverted() {
        let mut established = origin(10, 0, true);
        established.add_merged(&[30]);
        established.absorb(&origin(21, 0, true));
        assert_eq!(established.merged, [20, 21, 30]);
        assert!(established.has_merged_automatically(21));
        assert!(!established.has_merged_automatically(30));
    }

    #[test]
    fn late_node_yields_only_after_an_automatic_merge() {
        let established = origin(10, 2 * AUTO_MERGE_AGE_MS, true);
        for (age, is_automatic) in [(0, true), (AUTO_MERGE_AGE_MS, false)] {
            let mut first = origin(20, age, true);
            first.adopt(&established);
            assert_eq!(origin(20, AUTO_MERGE_AGE_MS, true).yields_to(&first), is_automatic);
        }
    }

    #[test]
    fn full_list_keeps_the_latest_id_and_splits_no_pair() {
        let mut established = Origin { merged: vec![100], ..origin(1000, 0, true) };
        for id in (2..50).step_by(2) {
            established.absorb(&origin(id, 0, true));
            assert!(established.merged.len() <= MAX_MERGED && established.merged.contains(&id));
            assert!(
                established
                    .merged
                    .iter()
                    .all(|id| *id == 100 || established.merged.contains(&automatic_mark(*id)))
            );
        }
    }

    #[test]
    fn adopting_lists_the_former_database() {
        let (mut a, b) = (origin(1, AUTO_MERGE_AGE_MS, true), origin(2, AUTO_MERGE_AGE_MS, true));
        a.adopt(&b);
        assert_eq!((a.id, a.merged.as_slice()), (2, &[1][..]));
    }
}
