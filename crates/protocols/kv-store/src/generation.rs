//! The generations of a database, which purges separate.
//!
//! In a generation, a key without an entry counts as deleted at the *horizon*. That one timestamp
//! stands for all the tombstones that have been purged.

use crate::key_hash::KeyHash;
use crate::origin::Origin;
use bruit_data_structures::Hlc;
use bruit_proto::{Malformed, PeerId, Reader, Wire, mix};

/// The writer of the tombstones that spell out what a horizon implies. It wins every tie.
pub const PURGE_WRITER: PeerId = PeerId(u64::MAX);

/// The number of ancestors that a handshake has room for. An earlier one is treated as a fork,
/// which has the same result, because a descendant has no old key that its ancestor lacks.
const MAX_ANCESTORS: usize = 16;
/// The number of merged parts that it has room for. A replica of any other part drops and saves its
/// unreplicated old values, as if it had missed a purge.
const MAX_PARTS: usize = 16;
/// The number of refusals that it has room for. Forgetting one costs another copy.
pub(crate) const MAX_REFUSALS: usize = 4;

/// The state of a database between two purges. The default is that before the first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Generation {
    id: u64,
    horizon: Hlc,
    /// The ids of the latest generations that this one derives from, newest first.
    ancestors: Vec<u64>,
    /// The [ids](Part::ids) of the parts that have been merged since the last purge, newest first.
    parts: Vec<u64>,
}

/// One side of a merge.
#[derive(Clone, Copy)]
pub(crate) struct Part<'a> {
    pub(crate) origin: &'a Origin,
    pub(crate) generation: &'a Generation,
}

impl Part<'_> {
    pub(crate) fn source(self) -> Source {
        Source { database: self.origin.id, generation: self.generation.id() }
    }

    /// Returns the id of the generation or, before the first purge, those of all the databases
    /// that the data comes from.
    fn ids(self) -> Vec<u64> {
        if self.generation.is_purged() {
            vec![self.generation.id]
        } else {
            [&[self.origin.id][..], &self.origin.merged].concat()
        }
    }
}

/// Alternates between two lists, with the same result for either order.
fn interleave(lists: [Vec<u64>; 2], limit: usize) -> Vec<u64> {
    let mut ids: Vec<_> = lists.into_iter().flat_map(|ids| ids.into_iter().enumerate()).collect();
    ids.sort_unstable();
    ids.into_iter().map(|(_, id)| id).take(limit).collect()
}

impl Generation {
    /// Returns the random id of the generation, or zero before the first purge.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Returns the timestamp up to which tombstones have been purged, inclusively.
    pub fn horizon(&self) -> Hlc {
        self.horizon
    }

    /// Returns `true` if the database has been purged.
    pub fn is_purged(&self) -> bool {
        self.id != 0
    }

    /// Returns `true` if this generation is `other`, or is known to derive from it.
    pub fn descends_from(&self, other: &Generation) -> bool {
        !other.is_purged() || self.id == other.id || self.ancestors.contains(&other.id)
    }

    /// Returns `true` if a purged tombstone may have superseded a version with this timestamp.
    pub(crate) fn covers(&self, timestamp: Hlc) -> bool {
        self.is_purged() && timestamp <= self.horizon
    }

    /// Returns the position in the total order in which replicas move through generations.
    pub(crate) fn rank(&self) -> (Hlc, u64) {
        (self.horizon, self.id)
    }

    /// Returns the generation that results from purging the tombstones up to `newest`.
    pub(crate) fn next(&self, random: u64, newest: Hlc) -> Generation {
        Generation {
            id: random.max(1),
            horizon: newest.max(Hlc(self.horizon.0.saturating_add(1))),
            ancestors: self.lineage().take(MAX_ANCESTORS).collect(),
            parts: Vec::new(),
        }
    }

    /// Gives a planned generation another id.
    pub(crate) fn renew_id(&mut self) {
        self.id = mix(self.id).max(1);
    }

    /// Returns the first generation of the `database` that results from merging two others. It is
    /// the same on whichever node the operator starts the merge.
    pub(crate) fn union(parts: [Part<'_>; 2], database: u64) -> Generation {
        let [a, b] = parts.map(|part| part.generation);
        let part_ids = parts.map(|part| [part.ids(), part.generation.parts.clone()].concat());
        Generation {
            id: mix(a.id ^ b.id ^ database).max(1),
            horizon: Hlc(a.horizon.max(b.horizon).0.saturating_add(1)),
            ancestors: interleave([a.lineage().collect(), b.lineage().collect()], MAX_ANCESTORS),
            parts: interleave(part_ids, MAX_PARTS),
        }
    }

    /// Returns `true` if this generation results from `part` by merges alone. A merge removes no
    /// tombstone, so a replica of that part can keep all its entries.
    pub(crate) fn is_merged_from(&self, part: Part<'_>) -> bool {
        part.ids().iter().all(|id| self.parts.contains(id))
    }

    /// Returns the ids of this generation and its known ancestors.
    pub(crate) fn lineage(&self) -> impl Iterator<Item = u64> {
        self.is_purged().then_some(self.id).into_iter().chain(self.ancestors.iter().copied())
    }
}

impl Wire for Generation {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.id.to_be_bytes());
        out.extend_from_slice(&self.horizon.0.to_be_bytes());
        for ids in [&self.ancestors, &self.parts] {
            out.push(ids.len() as u8);
            for id in ids {
                out.extend_from_slice(&id.to_be_bytes());
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Generation, Malformed> {
        let id = input.u64()?;
        let horizon = Hlc(input.u64()?);
        let ancestors = decode_ids(input, MAX_ANCESTORS)?;
        let parts = decode_ids(input, MAX_PARTS)?;
        let generation = Generation { id, horizon, ancestors, parts };
        if !generation.is_purged() && generation != Generation::default() {
            return Err(Malformed("invalid generation"));
        }
        Ok(generation)
    }

    fn size(&self) -> usize {
        18 + 8 * (self.ancestors.len() + self.parts.len())
    }
}

fn decode_ids(input: &mut Reader<'_>, limit: usize) -> Result<Vec<u64>, Malformed> {
    let count = usize::from(input.u8()?);
    if count > limit {
        return Err(Malformed("too many ids in a generation"));
    }
    (0..count).map(|_| input.u64()).collect()
}

/// Identifies one generation of one database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    pub(crate) database: u64,
    pub(crate) generation: u64,
}

impl Wire for Source {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.database.to_be_bytes());
        out.extend_from_slice(&self.generation.to_be_bytes());
    }

    fn decode(input: &mut Reader<'_>) -> Result<Source, Malformed> {
        Ok(Source { database: input.u64()?, generation: input.u64()? })
    }

    fn size(&self) -> usize {
        16
    }
}

/// A later generation that a replica does not follow, and the key that is the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub(crate) source: Source,
    pub(crate) horizon: Hlc,
    pub(crate) key: KeyHash,
    /// The timestamp of the local value that the generation lacks, or `None` if the generation has
    /// a value that is purged here.
    pub(crate) held: Option<Hlc>,
}

impl Wire for Refusal {
    fn encode(&self, out: &mut Vec<u8>) {
        self.source.encode(out);
        out.extend_from_slice(&self.horizon.0.to_be_bytes());
        self.key.encode(out);
        out.extend_from_slice(&self.held.unwrap_or_default().0.to_be_bytes());
    }

    fn decode(input: &mut Reader<'_>) -> Result<Refusal, Malformed> {
        Ok(Refusal {
            source: Source::decode(input)?,
            horizon: Hlc(input.u64()?),
            key: KeyHash::decode(input)?,
            held: Some(Hlc(input.u64()?)).filter(|at| at.0 > 0),
        })
    }

    fn size(&self) -> usize {
        self.source.size() + self.key.size() + 16
    }
}

/// The row of the log that holds the generation.
#[derive(Debug)]
pub(crate) struct StoredGeneration {
    pub(crate) database: u64,
    pub(crate) generation: Generation,
    /// Whether the log still has tombstones to remove.
    pub(crate) is_sweeping: bool,
    /// Whether the entries up to the horizon may differ from those of the generation.
    pub(crate) is_partial: bool,
}

impl Wire for StoredGeneration {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.database.to_be_bytes());
        self.generation.encode(out);
        out.push(u8::from(self.is_sweeping) | u8::from(self.is_partial) << 1);
    }

    fn decode(input: &mut Reader<'_>) -> Result<StoredGeneration, Malformed> {
        let database = input.u64()?;
        let generation = Generation::decode(input)?;
        let flags = input.u8()?;
        Ok(StoredGeneration {
            database,
            generation,
            is_sweeping: flags & 1 != 0,
            is_partial: flags & 2 != 0,
        })
    }

    fn size(&self) -> usize {
        9 + self.generation.size()
    }
}
