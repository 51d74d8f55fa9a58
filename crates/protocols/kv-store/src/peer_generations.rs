//! What the peers have reported of their generations.

use crate::generation::{Generation, Refusal, Source};
use crate::meeting::Join;
use crate::origin::Origin;
use bruit_proto::{PeerId, Time, Wall};
use std::collections::BTreeMap;

/// How far a replica has followed the purges of its database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GenerationProgress {
    pub(crate) generation: Generation,
    /// Whether the generation is complete and on disk, and the replica is not moving to another.
    pub(crate) is_settled: bool,
    /// Whether the replica is readable. The origin denies that while its database is withheld.
    pub(crate) is_readable: bool,
    /// Whether its copy of a later generation is stalled.
    pub(crate) is_stalled: bool,
    pub(crate) stance: Stance,
}

/// Which generations a replica does not follow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stance {
    /// It drops no value for an earlier horizon.
    pub(crate) protected_until: Wall,
    /// Whether it has diverged from any member, even a stopped one.
    pub(crate) is_divided: bool,
    pub(crate) refusals: Vec<Refusal>,
}

/// The last handshake of each live peer that has reported a generation. It is empty in a cluster
/// that has never purged.
pub(crate) type PeerGenerations = BTreeMap<PeerId, PeerGeneration>;

#[derive(Clone, Debug)]
pub(crate) struct PeerGeneration {
    pub(crate) origin: Origin,
    pub(crate) received_at: Time,
    pub(crate) progress: GenerationProgress,
    /// How this node is to join the peer's database, if that is another one.
    pub(crate) join: Option<Join>,
}

impl PeerGeneration {
    pub(crate) fn source(&self) -> Source {
        Source { database: self.origin.id, generation: self.progress.generation.id() }
    }

    pub(crate) fn can_donate(&self) -> bool {
        let is_merging = self.join == Some(Join::Unite) && self.progress.is_readable;
        self.progress.is_settled && (self.origin.whole || is_merging)
    }

    pub(crate) fn refusals(&self) -> &[Refusal] {
        &self.progress.stance.refusals
    }

    /// Returns `true` if the peer has diverged from some member.
    pub(crate) fn is_divided(&self) -> bool {
        self.progress.stance.is_divided
    }
}

#[cfg(test)]
pub(crate) mod fixtures {
    use super::*;
    use crate::key_hash::KeyHash;
    use bruit_data_structures::Hlc;

    pub(crate) const DATABASE: u64 = 10;

    /// Returns the result of a purge. Its horizon, in milliseconds, is also its id.
    pub(crate) fn purged(generation: &Generation, horizon: u64) -> Generation {
        generation.next(horizon, Hlc::at(Wall(horizon)))
    }

    /// Returns the refusal of a replica that holds a value which `generation` lacks.
    pub(crate) fn refusal_of(generation: &Generation) -> Refusal {
        Refusal {
            source: Source { database: DATABASE, generation: generation.id() },
            horizon: generation.horizon(),
            key: KeyHash::of("key"),
            held: Some(Hlc(1)),
        }
    }

    /// Returns the handshake of a complete replica that is neither protected nor diverged.
    pub(crate) fn peer(generation: &Generation) -> PeerGeneration {
        let stance = Stance { protected_until: Wall(0), is_divided: false, refusals: Vec::new() };
        PeerGeneration {
            origin: Origin { id: DATABASE, filled: true, whole: true, ..Origin::NONE },
            received_at: Time::ZERO,
            progress: GenerationProgress {
                generation: generation.clone(),
                is_settled: true,
                is_readable: true,
                is_stalled: false,
                stance,
            },
            join: None,
        }
    }
}
