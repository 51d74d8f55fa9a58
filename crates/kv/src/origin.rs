//! Database identity, which keeps independently created databases from being merged when their nodes are connected by accident.

use bruit_proto::{Malformed, Reader, Wire, put_varint, varint_size};

/// The maximum number of merged database ids that are recorded; more than operators merge in practice.
const MAX_MERGED: usize = 16;
/// The age in milliseconds below which a database merges automatically: it was created while its nodes were still joining.
const AUTO_MERGE_AGE_MS: u64 = 60_000;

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
    /// The ids of the databases that were merged into this one.
    pub merged: Vec<u64>,
}

/// The result of comparing the local database with a peer's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Both nodes have the same database.
    Same,
    /// The local node adopts the peer's database.
    Adopt,
    /// The peer adopts the local database.
    Wait,
    /// The databases were created independently, and only the operator can merge them.
    Conflict,
}

impl Origin {
    /// Decides which side adopts the other's database. The two sides reach matching verdicts, at the latest in the next
    /// handshake.
    pub(crate) fn compare(&self, other: &Origin) -> Verdict {
        let is_young = |origin: &Origin| !origin.filled || origin.age < AUTO_MERGE_AGE_MS;
        let (was_merged, has_merged) = (other.merged.contains(&self.id), self.merged.contains(&other.id));
        if self.id == other.id {
            Verdict::Same
        } else if was_merged || has_merged {
            // If both sides were merged at once, the ids break the tie. Otherwise each would follow the other forever.
            if was_merged && (!has_merged || self.id > other.id) { Verdict::Adopt } else { Verdict::Wait }
        } else {
            // A database with data wins, then an established one, then the one with the lower id.
            let priority = |origin: &Origin| (origin.filled, !is_young(origin), !origin.id);
            match (is_young(self), is_young(other)) {
                (false, false) => Verdict::Conflict,
                _ if priority(self) < priority(other) => Verdict::Adopt,
                _ => Verdict::Wait,
            }
        }
    }

    /// Adopts the identity of `other`, and records this database and those merged into it as merged.
    pub(crate) fn adopt(&mut self, other: &Origin) {
        let mut merged = other.merged.clone();
        if self.filled {
            merged.push(self.id);
            merged.append(&mut self.merged);
        }
        merged.sort_unstable();
        merged.dedup();
        merged.retain(|id| *id != other.id);
        merged.truncate(MAX_MERGED);
        *self = Origin { id: other.id, age: other.age, merged, ..*self };
    }
}

impl Wire for Origin {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_be_bytes());
        put_varint(out, self.age);
        out.push(u8::from(self.filled) | (u8::from(self.whole) << 1));
        out.push(self.merged.len() as u8);
        self.merged.iter().for_each(|id| out.extend_from_slice(&id.to_be_bytes()));
    }

    fn decode(input: &mut Reader<'_>) -> Result<Origin, Malformed> {
        let (id, age) = (input.u64()?, input.varint()?);
        let flags = input.u8()?;
        if flags > 3 {
            return Err(Malformed("a database of unknown form"));
        }
        let count = usize::from(input.u8()?);
        if count > MAX_MERGED {
            return Err(Malformed("too many databases in one"));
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
    fn at_most_one_side_adopts_the_other() {
        let all: Vec<Origin> = [(0, false), (AUTO_MERGE_AGE_MS, false), (0, true), (AUTO_MERGE_AGE_MS, true)]
            .iter()
            .flat_map(|(age, filled)| [1, 2].map(|id| origin(id, *age, *filled)))
            .collect();
        for a in &all {
            for b in all.iter().filter(|b| b.id != a.id) {
                let expected = match a.compare(b) {
                    Verdict::Adopt => Verdict::Wait,
                    Verdict::Wait => Verdict::Adopt,
                    same => same,
                };
                assert_eq!(b.compare(a), expected, "{a:?} {b:?}");
            }
        }
        assert_eq!(origin(1, AUTO_MERGE_AGE_MS, true).compare(&origin(2, AUTO_MERGE_AGE_MS, true)), Verdict::Conflict);
        assert_eq!(
            origin(1, AUTO_MERGE_AGE_MS, false).compare(&origin(2, 0, true)),
            Verdict::Adopt,
            "an empty database yields at any age"
        );
    }

    #[test]
    fn remaining_nodes_follow_a_merge() {
        let (mut a, b) = (origin(1, AUTO_MERGE_AGE_MS, true), origin(2, AUTO_MERGE_AGE_MS, true));
        a.adopt(&b);
        assert_eq!((a.id, a.merged.as_slice()), (2, &[1][..]));
        assert_eq!(origin(1, AUTO_MERGE_AGE_MS, true).compare(&a), Verdict::Adopt);
        assert_eq!(a.compare(&origin(1, AUTO_MERGE_AGE_MS, true)), Verdict::Wait);
        let mut other = origin(2, AUTO_MERGE_AGE_MS, true);
        other.adopt(&origin(1, AUTO_MERGE_AGE_MS, true));
        assert_eq!((a.compare(&other), other.compare(&a)), (Verdict::Adopt, Verdict::Wait), "both sides merged at once");
    }
}
