//! Cassandra's gossip round. Once a second, and without any coordination, a node contacts:
//!
//! 1. a random live peer, which spreads updates;
//! 2. sometimes an unreachable peer, to notice its return;
//! 3. sometimes a seed. All nodes share the seeds, so no group gossips only among itself.
//!
//! [`Round::pick`] draws these peers, and states the probabilities. `Heartbeats::end_step` in
//! `heartbeats.rs` calls it, and sends each peer the SYN that begins the exchange in `exchange.rs`.

use bruit_proto::{PeerId, Rng};

/// The peers from which a round selects. None of the lists contains the local node.
#[derive(Clone, Copy, Debug)]
pub struct Candidates<'a> {
    /// The L live peers.
    pub live: &'a [PeerId],
    /// The U peers that are not alive, excluding those that left or were removed.
    pub unreachable: &'a [PeerId],
    /// The S seeds.
    pub seeds: &'a [PeerId],
}

/// The rule for selecting the peers of a gossip round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Round {
    /// The number of live peers per round: 1, 2 or 3. [`Round::pick`] draws one, and is called this
    /// many times at even intervals, with `others` off after the first. An update received in
    /// mid-round is thus passed on sooner: with three peers, it reaches 64 nodes in 1.4 s, against
    /// 2.0 s if all three were contacted at the start.
    pub live: u32,
    /// Whether a round may also contact an unreachable peer and a seed, as in Cassandra but not in
    /// Dynamo.
    pub others: bool,
}

impl Round {
    /// Cassandra's rule: one live peer, possibly an unreachable peer, and possibly a seed.
    pub const CASSANDRA: Round = Round { live: 1, others: true };
    /// Dynamo's rule: one live peer (DeCandia et al. 2007, section 4.8.1), or a seed if no peer is
    /// live.
    pub const DYNAMO: Round = Round { live: 1, others: false };

    /// Replaces the contents of `out` with the distinct peers to contact at the start of a round:
    ///
    /// 1. a random live peer;
    /// 2. with probability U / (L + 1), a random unreachable peer;
    /// 3. a random seed, if the live peer is not a seed or L < S: always if no peer is live, and
    ///    otherwise with probability S / (L + U).
    pub fn pick(self, rng: &mut Rng, candidates: Candidates<'_>, out: &mut Vec<PeerId>) {
        let [l, u, s] =
            [candidates.live.len(), candidates.unreachable.len(), candidates.seeds.len()]
                .map(|n| n as u32);
        out.clear();
        if l > 0 {
            push_random(rng, candidates.live, out);
        }
        let picked_seed = out.iter().any(|peer| candidates.seeds.contains(peer));

        // L + 1 live nodes, including this one, each make this draw. Together they try each
        // unreachable peer about once per round, whatever the size of the cluster.
        if self.others && u > 0 && happens(rng, u, l + 1) {
            push_random(rng, candidates.unreachable, out);
        }

        if s == 0 {
            return;
        }
        // A node without live peers can find the cluster only through a seed.
        let is_alone = l == 0;
        // With fewer live peers than seeds, some seed is not among them. This node may then be in a
        // separate group with a seed of its own, so having picked that seed is not enough.
        let misses_a_seed = l < s;
        let needs_seed = self.others && (!picked_seed || misses_a_seed);
        // About L + U nodes make this draw, so it adds about one contact per seed and round.
        if is_alone || (needs_seed && happens(rng, s, l + u)) {
            push_random(rng, candidates.seeds, out);
        }
    }
}

/// Returns `true` with probability `n` / `of`.
fn happens(rng: &mut Rng, n: u32, of: u32) -> bool {
    rng.below(of) < n
}

/// Adds a random element of `all` to `out`, unless it is already there.
fn push_random(rng: &mut Rng, all: &[PeerId], out: &mut Vec<PeerId>) {
    let drawn = all[rng.below(all.len() as u32) as usize];
    if !out.contains(&drawn) {
        out.push(drawn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUNDS: u32 = 100_000;

    fn ids(range: std::ops::Range<u64>) -> Vec<PeerId> {
        range.map(PeerId).collect()
    }

    /// Asserts that the count `seen` is within four standard errors of its expected value for the
    /// probability `p`.
    fn assert_frequency(label: &str, seen: u32, p: f64) {
        let n = f64::from(ROUNDS);
        let error = (n * p * (1.0 - p)).sqrt();
        let off = (f64::from(seen) - n * p).abs();
        assert!(
            off <= 4.0 * error,
            "{label}: {seen} of {ROUNDS}, expected {:.0} +- {error:.1}",
            n * p
        );
    }

    /// Checks the selection frequencies for `l` live peers, `u` unreachable peers and `s` seeds, of
    /// which `seeds_live` are live.
    fn check(l: u64, u: u64, s: u64, seeds_live: u64) {
        let live = ids(1..l + 1);
        let unreachable = ids(1000..1000 + u);
        let seeds: Vec<PeerId> =
            ids(1..seeds_live + 1).into_iter().chain(ids(2000..2000 + s - seeds_live)).collect();
        let candidates = Candidates { live: &live, unreachable: &unreachable, seeds: &seeds };
        let mut rng = Rng::seeded(l * 31 + u);
        let (mut out, mut each) = (Vec::new(), vec![0; l as usize]);
        let (mut lives, mut unreachables, mut eligible, mut seeded) = (0, 0, 0, 0);
        for _ in 0..ROUNDS {
            Round::CASSANDRA.pick(&mut rng, candidates, &mut out);
            let first = out.first().filter(|peer| live.contains(peer));
            lives += u32::from(first.is_some());
            first.iter().for_each(|peer| each[peer.0 as usize - 1] += 1);
            unreachables += u32::from(out.iter().any(|peer| unreachable.contains(peer)));
            let picked_seed = first.is_some_and(|peer| seeds.contains(peer));
            if (!picked_seed || l < s) && l > 0 {
                // A seed that was selected as the live peer is not added again, so only the other
                // seeds are counted.
                eligible += 1;
                seeded += u32::from(out.iter().skip(1).any(|peer| seeds.contains(peer)));
            }
            assert!(
                l > 0 || out.last().is_some_and(|peer| seeds.contains(peer)),
                "without live peers, a seed is selected"
            );
        }
        assert_eq!(lives, if l > 0 { ROUNDS } else { 0 });
        each.iter().for_each(|n| assert_frequency("a live peer", *n, 1.0 / l as f64));
        assert_frequency("unreachable", unreachables, (u as f64 / (l + 1) as f64).min(1.0));
        if l > 0 && seeds_live < s && l >= s {
            let (n, p) = (f64::from(eligible), (s as f64 / (l + u) as f64).min(1.0));
            let off = (f64::from(seeded) - n * p).abs();
            assert!(off <= 4.0 * (n * p * (1.0 - p)).sqrt(), "seed: {seeded} of {eligible}, p {p}");
            assert_frequency(
                "rounds eligible for a seed",
                eligible,
                1.0 - seeds_live as f64 / l as f64,
            );
        }
    }

    /// Covers a healthy cluster, one with a third of its nodes down, and one that has just started.
    #[test]
    fn selection_frequencies_match_the_formulas() {
        check(63, 0, 3, 2);
        check(20, 10, 4, 3);
        check(2, 9, 2, 1);
        check(0, 5, 3, 0);
    }

    #[test]
    fn dynamo_selects_one_live_peer_or_else_a_seed() {
        let (live, unreachable, seeds) = (ids(1..9), ids(20..29), ids(1..3));
        let candidates = Candidates { live: &live, unreachable: &unreachable, seeds: &seeds };
        let (mut rng, mut out) = (Rng::seeded(4), Vec::new());
        let mut each = [0u32; 8];
        for _ in 0..ROUNDS {
            Round::DYNAMO.pick(&mut rng, candidates, &mut out);
            assert!(out.len() == 1 && live.contains(&out[0]));
            each[out[0].0 as usize - 1] += 1;
        }
        each.iter().for_each(|n| assert_frequency("one of eight", *n, 1.0 / 8.0));
        Round::DYNAMO.pick(&mut rng, Candidates { live: &[], ..candidates }, &mut out);
        assert!(out.len() == 1 && seeds.contains(&out[0]));
    }
}
