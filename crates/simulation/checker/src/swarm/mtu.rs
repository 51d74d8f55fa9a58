//! Generates paths that silently drop large packets.

use super::{FAULT_PHASE_MS, Generator, STARTUP_MS};
use crate::case::{Act, TUNNEL_MTU};
use bruit_sim::Links;

/// A time in which earlier faults wear off and the deadlines of invariants T1 and T3 pass.
const LASTING_MS: u64 = 180_000;
/// The first of the keys that no other write uses.
pub(super) const SPARE_KEY: u32 = 100;

impl Generator {
    /// Adds wrong MTUs of up to two minutes among the other faults. Half of them also drop large
    /// datagrams.
    pub(super) fn wrong_mtus(&mut self) {
        for _ in 0..1 + self.rng.below(3) {
            let at = self.between(0, FAULT_PHASE_MS - 1_000);
            let span = self.log_uniform(5_000, 120_000);
            let bytes = [576, 1_000, 1_280, TUNNEL_MTU][self.rng.below(4) as usize];
            for node in self.random_nodes(self.nodes / 4) {
                self.push(at, Act::Mtu { node, bytes });
            }
            self.push(at + span, Act::Heal);
        }
    }

    /// Adds a wrong MTU that keeps large values from a node for minutes.
    pub(super) fn lasting_wrong_mtu(&mut self, links: &Links) {
        let at = self.reserve_for_lasting_fault(links);
        let node = self.node();
        self.push(at, Act::Mtu { node, bytes: TUNNEL_MTU });
        for key in SPARE_KEY..SPARE_KEY + 3 {
            let at = self.between(at, at + 30_000);
            let node = self.node();
            let bytes = Some(2_000 + self.rng.below(18_000));
            self.push(at, Act::plain_write(node, key..key + 1, bytes));
        }
    }

    /// Removes the severe faults from a few minutes, because they would excuse a node that lacks
    /// data. Returns their start. At their end, the network heals and returns to `links`.
    pub(super) fn reserve_for_lasting_fault(&mut self, links: &Links) -> u64 {
        let at = self.between(STARTUP_MS, FAULT_PHASE_MS - LASTING_MS);
        let end = at + LASTING_MS;
        let interferes =
            |act: &Act| act.can_cause_false_death() || matches!(act, Act::Heal | Act::Links { .. });
        self.script.retain(|entry| !((at..end).contains(&entry.at_ms) && interferes(&entry.act)));

        self.push(at, Act::Heal);
        self.push(at, Act::Bottleneck { link: None });
        self.push(at, Act::Links { links: Links::default() });
        self.push(end, Act::Heal);
        self.push(end, Act::Links { links: links.clone() });
        at
    }
}
