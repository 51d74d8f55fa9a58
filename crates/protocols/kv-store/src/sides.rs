//! Decides which side of [diverged](crate::divergence) replicas a node copies.

use crate::generation::Generation;
use crate::peer_generations::{PeerGeneration, PeerGenerations};
use bruit_proto::PeerId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Returns `true` if some live peer reports a divergence.
pub(crate) fn are_divided(peers: &PeerGenerations) -> bool {
    peers.values().any(PeerGeneration::is_divided)
}

/// Returns the id of the generation that most of the `readable` replicas have, among those that a
/// copy in the generation `own` can move to. A tie goes to the side that has purged less.
pub(crate) fn largest(
    own: &Generation,
    readable: impl Iterator<Item = PeerId>,
    peers: &PeerGenerations,
) -> Option<u64> {
    let mut sides = BTreeMap::<_, usize>::new();
    for peer in readable {
        let rank = peers.get(&peer).map(|it| it.progress.generation.rank()).unwrap_or_default();
        if rank >= own.rank() {
            *sides.entry(rank).or_default() += 1;
        }
    }
    let largest = sides.into_iter().max_by_key(|(rank, count)| (*count, Reverse(*rank)));
    largest.map(|((_, id), _)| id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer_generations::fixtures::{peer, purged};

    /// Returns the generation with this id, which is zero before the first purge.
    fn generation(id: u64) -> Generation {
        if id == 0 { Generation::default() } else { purged(&Generation::default(), id) }
    }

    #[test]
    fn which_side_is_the_largest() {
        for (own, theirs, expected) in [
            (0, &[][..], None),
            (0, &[0, 5, 5], Some(5)),
            (0, &[0, 0, 5], Some(0)),
            (0, &[7, 5], Some(5)),
            (5, &[0, 0, 5], Some(5)),
            (5, &[0], None),
        ] {
            let reports = theirs.iter().map(|id| peer(&generation(*id)));
            let peers: PeerGenerations = (1..).map(PeerId).zip(reports).collect();
            let actual = largest(&generation(own), peers.keys().copied(), &peers);
            assert_eq!(actual, expected, "{own} among {theirs:?}");
        }
    }
}
