//! Encodes sets of members as bitmaps over the sorted member list.

use bruit_proto::{PeerId, Peers, mix};
use std::collections::BTreeSet;

/// Returns all members, including the local node, sorted by id. Bit `i` of a bitmap refers to entry
/// `i`.
pub(crate) fn view(peers: &dyn Peers, me: PeerId) -> Vec<PeerId> {
    let mut all: Vec<PeerId> = (0..peers.len()).map(|i| peers.get(i)).chain([me]).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// Returns a digest of the member list. Two nodes can decode each other's bitmaps only if their
/// digests match.
pub(crate) fn view_digest(view: &[PeerId]) -> u32 {
    (view.iter().fold(view.len() as u64, |sum, id| mix(sum ^ id.0)) >> 32) as u32
}

/// Encodes `ids` as a bitmap, omitting those that are not in `view`.
pub(crate) fn to_bits(view: &[PeerId], ids: &BTreeSet<PeerId>) -> Vec<u8> {
    let mut bits = vec![0; view.len().div_ceil(8)];
    for (rank, _) in view.iter().enumerate().filter(|(_, id)| ids.contains(id)) {
        bits[rank / 8] |= 1 << (rank % 8);
    }
    bits
}

/// Decodes a bitmap. Returns `None` if its length does not match `view`.
pub(crate) fn from_bits(view: &[PeerId], bits: &[u8]) -> Option<BTreeSet<PeerId>> {
    let is_set = |rank: usize| bits[rank / 8] & 1 << (rank % 8) != 0;
    (bits.len() == view.len().div_ceil(8)).then(|| {
        view.iter().enumerate().filter(|(rank, _)| is_set(*rank)).map(|(_, id)| *id).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::PeerRange;

    #[test]
    fn bitmap_decodes_only_with_the_same_view() {
        let all = view(&PeerRange { n: 20, me: PeerId(7) }, PeerId(7));
        let some: BTreeSet<PeerId> = [1, 7, 8, 20].map(PeerId).into();
        assert_eq!(from_bits(&all, &to_bits(&all, &some)), Some(some.clone()));
        assert_eq!(from_bits(&all[..9], &to_bits(&all, &some)), None);
        assert_ne!(view_digest(&all), view_digest(&all[1..]));
    }
}
