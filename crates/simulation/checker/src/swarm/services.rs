//! Generates the workload for services and queries.

use super::{FAULT_PHASE_MS, Generator, WORKLOAD_TAIL_MS};
use crate::case::Act;

impl Generator {
    /// Adds instances, each with a few changes. Some descriptions take several packets.
    pub(super) fn services(&mut self) {
        for _ in 0..1 + self.rng.below(12) {
            let mut at = self.time_near_action();
            let node = self.node();
            let instance = self.rng.below(2);
            for _ in 0..1 + self.rng.below(4) {
                let size = [0, 100, 700, 3_000][self.rng.below(4) as usize];
                let bytes = (self.rng.below(5) > 0).then_some(size);
                let failing = self.rng.below(4) == 0;
                self.push(at, Act::Register { node, instance, bytes, failing });
                at = (at + self.log_uniform(10, 60_000)).min(FAULT_PHASE_MS + WORKLOAD_TAIL_MS);
            }
        }
    }

    pub(super) fn member_queries(&mut self) {
        for _ in 0..1 + self.rng.below(10) {
            let at = self.time_near_action();
            let node = self.node();
            let bytes = [8, 200, 2_000][self.rng.below(3) as usize];
            let ms = self.log_uniform(1_000, 32_000);
            self.push(at, Act::Query { node, bytes, ms });
        }
    }

    /// Returns a time just before another action, so that faults interrupt operations.
    fn time_near_action(&mut self) -> u64 {
        let at = self.script[self.rng.below(self.script.len() as u32) as usize].at_ms;
        at.min(FAULT_PHASE_MS + WORKLOAD_TAIL_MS).saturating_sub(self.log_uniform(2, 500))
    }
}
