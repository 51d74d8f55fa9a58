use bruit_proto::{PeerId, Peers, Rng};

/// Appends to `out` the peers to push an update to: both ring neighbours and `random` other
/// distinct peers. `skip`, the peer that sent the update, is excluded.
///
/// Random push alone needs ln n + c copies per node to reach all n nodes with probability e^-e^-c
/// (Kermarrec, Massoulié, Ganesh 2003, "Probabilistic reliable dissemination"). With 64 nodes and
/// no loss, seven copies per node miss a node in 6% of trials.
///
/// The ring of ids alone reaches every node in n / 2 steps, and random links reduce that to a few
/// (Watts, Strogatz 1998, "small worlds"; Lin, Marzullo, Masini 2000, "Gossip versus deterministic
/// flooding", for ring-like Harary graphs). Four copies per node therefore reach all nodes without
/// loss. With a loss rate p, a node is missed only if the copies from both neighbours *and* all
/// random copies are lost, which has probability p^2 e^(-r(1-p)) for r random copies.
pub fn targets(
    peers: &dyn Peers,
    rng: &mut Rng,
    me: PeerId,
    random: u32,
    skip: Option<PeerId>,
    out: &mut Vec<PeerId>,
) {
    let old = out.len();
    for peer in [peers.next(me), peers.previous(me)].into_iter().flatten() {
        if Some(peer) != skip && peer != me && !out[old..].contains(&peer) {
            out.push(peer);
        }
    }
    let k = out.len() as u32 + random;
    peers.pick(rng, k, &|peer| Some(peer) == skip || peer == me, out);
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{NoPeers, PeerRange};

    fn targets_among(n: u32, skip: Option<u64>) -> Vec<u64> {
        let mut out = Vec::new();
        let me = PeerId(2.min(u64::from(n)));
        targets(&PeerRange { n, me }, &mut Rng::seeded(1), me, 2, skip.map(PeerId), &mut out);
        out.iter().map(|p| p.0).collect()
    }

    #[test]
    fn picks_both_neighbours_and_random_peers() {
        let all = targets_among(64, None);
        assert_eq!((all.len(), &all[..2]), (4, &[3, 1][..]));
        assert!(all[2..].iter().all(|p| !all[..2].contains(p) && *p != 2));
    }

    #[test]
    fn excludes_the_sender() {
        let all = targets_among(64, Some(3));
        assert_eq!((all.len(), all[0]), (3, 1));
        assert!(!all.contains(&3));
    }

    #[test]
    fn small_clusters() {
        assert_eq!(targets_among(1, None), []);
        assert_eq!(targets_among(2, None), [1]);
        assert_eq!(targets_among(2, Some(1)), []);
        let mut out = Vec::new();
        targets(&NoPeers, &mut Rng::seeded(1), PeerId(1), 2, None, &mut out);
        assert!(out.is_empty());
    }
}
