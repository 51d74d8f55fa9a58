//! Generates a mirror's offers, most of which are timed to hit a purge.

use super::{FAULT_FREE_MS, Generator};
use crate::case::{Act, Case, Offer};
use bruit_proto::{PeerId, Rng};
use bruit_sim::{Links, sort_by_key};

const HOUR_MS: u64 = 3_600_000;
/// The number of writes at the sources.
const WRITES: u64 = 64;
/// The time of the purge in [`generate_mirrored`]. Replicas are protected after ten minutes.
const PURGE_MS: u64 = 680_000;

/// Generates a case in which three to five protected replicas purge once, while a mirror offers
/// copies. In three cases out of five, a replica restarts, is stopped or is cut off meanwhile.
pub fn generate_mirrored(seed: u64) -> Case {
    let mut rng = Rng::named(seed, PeerId::NONE, "mirrored");
    let nodes = 3 + rng.below(3);
    let extra_rng = Rng::named(seed, PeerId::NONE, "storms");
    let mut generator =
        Generator { rng, extra_rng, has_extra_faults: false, nodes, script: Vec::new() };
    let links = if generator.coin() { generator.links() } else { Links::default() };
    generator.starts();
    generator.protected_purge();
    let calm_ms = PURGE_MS + 60_000;
    generator.copies(PURGE_MS - 100_000, calm_ms);
    let mut script = generator.script;
    sort_by_key(&mut script, |entry| entry.at_ms);
    let end_ms = calm_ms + FAULT_FREE_MS;
    Case {
        seed,
        nodes,
        seeds: vec![0, 1, 2],
        links,
        kv: true,
        calm_ms,
        end_ms,
        script,
        ..Case::default()
    }
}

impl Generator {
    /// Adds a purge whose horizon precedes the first comparison that protects a replica.
    fn protected_purge(&mut self) {
        self.push(30_000, Act::put(0, 0..16));
        self.push(500_000, Act::delete(0, 0..4));
        let purger = self.node();
        let node = (purger + 1 + self.rng.below(self.nodes - 1)) % self.nodes;
        let fault = self.rng.below(5);
        self.push(PURGE_MS, Act::Purge { node: purger, older_than_ms: 100_000, force: fault < 3 });
        match fault {
            0 => {
                let at = PURGE_MS + self.between(0, 1_000);
                let downtime_ms = self.log_uniform(10, 2_000);
                self.restart(at, node, downtime_ms);
            }
            1 => self.restart(PURGE_MS - 40_000, node, 60_000),
            2 => {
                self.push(PURGE_MS - 40_000, Act::Cut { side: vec![node] });
                self.push(PURGE_MS + 20_000, Act::Heal);
            }
            _ => {}
        }
    }

    /// Offers the writes of two sources to random nodes, in any order and repeatedly. There are
    /// bursts around each purge, and at the nodes that start or are cut off.
    pub(super) fn copies(&mut self, from_ms: u64, until_ms: u64) {
        let writes: Vec<Offer> = (0..WRITES).map(|i| self.source_write(i, until_ms)).collect();
        let mut offers = Vec::new();
        for _ in 0..20 {
            offers.push((self.between(from_ms, until_ms), self.node()));
        }
        for entry in self.script.clone().into_iter().filter(|entry| entry.at_ms >= from_ms) {
            match entry.act {
                Act::Purge { .. } => {
                    for _ in 0..10 {
                        // Just before a round of the checks, which may be the one that commits.
                        let round = u64::from(self.rng.below(3));
                        offers.push((entry.at_ms + 500 * round - 1, self.node()));
                    }
                    for _ in 0..20 {
                        offers.push((entry.at_ms - 50 + self.log_uniform(40, 4_000), self.node()));
                    }
                }
                Act::Start { node, .. } => {
                    for _ in 0..3 {
                        offers.push((entry.at_ms + self.log_uniform(1, 1_000), node));
                    }
                }
                Act::Cut { side } => {
                    for node in side.into_iter().cycle().take(8) {
                        offers.push((entry.at_ms + self.between(0, 20_000), node));
                    }
                }
                _ => {}
            }
        }
        for (at, node) in offers.into_iter().filter(|(at, _)| *at < until_ms) {
            let write = writes[self.rng.below(WRITES as u32) as usize];
            self.push(at, Act::Copy(Offer { node, ..write }));
        }
    }

    /// Returns the write of a source with this `index`, which makes its timestamp unique.
    fn source_write(&mut self, index: u64, until_ms: u64) -> Offer {
        let written_ms = match self.rng.below(8) {
            0 => self.log_uniform(until_ms, 19 * HOUR_MS),
            1 => self.between(21 * HOUR_MS, 1_000 * HOUR_MS),
            _ => self.between(0, until_ms),
        };
        // Clients write the first keys too. The last ones always have a TTL, so their tombstones
        // may expire.
        let key = [0, 500, 600][self.rng.below(3) as usize] + self.rng.below(12);
        let bytes = (self.rng.below(3) > 0).then(|| self.rng.below(200));
        let has_ttl = bytes.is_some() && (key >= 600 || self.rng.below(6) == 0);
        Offer {
            node: 0,
            key,
            cluster: u64::from(self.rng.below(8) == 0),
            written_ms: written_ms - written_ms % WRITES + index,
            bytes,
            expires_ms: has_ttl.then(|| self.between(until_ms / 2, until_ms)),
            kept_until_ms: (key >= 600).then_some(until_ms),
        }
    }
}
