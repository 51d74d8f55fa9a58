//! Generates the workload and the disk faults for the key-value store.

use super::{FAULT_PHASE_MS, Generator, STARTUP_MS, WORKLOAD_TAIL_MS};
use crate::case::Act;

impl Generator {
    /// Adds puts, deletes, batches, TTLs and conditional writes. Some exceed a packet, and some
    /// wait for other nodes to persist them. There are few keys, so most are overwritten
    /// repeatedly.
    pub(super) fn database(&mut self) {
        let keys = 1 + self.rng.below(40);
        for _ in 0..10 + self.rng.below(80) {
            let at = self.between(0, FAULT_PHASE_MS + WORKLOAD_TAIL_MS);
            let node = self.node();
            let key = self.rng.below(keys);
            self.push(
                at,
                Act::Write { node, key, keys: 1, bytes: None, ttl_ms: 0, if_last: false, disks: 0 },
            );
            let Some(Act::Write { keys, bytes, ttl_ms, if_last, disks, .. }) =
                self.script.last_mut().map(|e| &mut e.act)
            else {
                continue;
            };
            let rng = &mut self.rng;
            let mut roll = |odds: u32| rng.below(odds) == 0;
            let deletes = roll(4);
            let batch = roll(4);
            let has_ttl = roll(6);
            let large = roll(12);
            let waits = roll(4);
            *if_last = roll(4);
            if !deletes {
                *bytes = Some(self.rng.below(if large { 20_000 } else { 200 }));
            }
            if batch {
                *keys = 2 + self.rng.below(8);
            }
            if has_ttl {
                *ttl_ms = 1 + u64::from(self.rng.below(120_000));
            }
            if waits {
                *disks = 2 + self.rng.below(self.nodes - 1);
            }
        }
        if self.coin() {
            self.disks();
        }
        if self.coin() {
            self.crashes_after_writes();
        }
    }

    /// Adds temporarily full disks and bit flips.
    fn disks(&mut self) {
        for _ in 0..1 + self.rng.below(4) {
            let at = self.random_time();
            let node = self.node();
            let span = self.log_uniform(100, 60_000);
            self.push(at, Act::Disk { node, full: true });
            self.push(at + span, Act::Disk { node, full: false });
        }
        for _ in 0..self.rng.below(4) {
            let at = self.random_time();
            let node = self.node();
            let bit = self.rng.below(u32::MAX);
            self.push(at, Act::Flip { node, bit });
        }
    }

    /// Sets the clock of a host back, kills its process right after a write, and makes the next
    /// process write immediately. The version of the first write may have reached other nodes but
    /// not the local disk.
    fn crashes_after_writes(&mut self) {
        for _ in 0..1 + self.rng.below(6) {
            let at = self.between(STARTUP_MS + 5_000, FAULT_PHASE_MS - 1_000);
            let node = self.node();
            let key = self.rng.below(40);
            let write = |bytes| Act::Write {
                node,
                key,
                keys: 1,
                bytes: Some(bytes),
                ttl_ms: 0,
                if_last: false,
                disks: 0,
            };
            let after = self.between(1, 40);
            let behind = -(self.log_uniform(1_000, 86_400_000) as i64);
            self.push(at - 1_000, Act::Clock { node, ppm: 0, jump_ms: behind });
            self.push(at, write(8));
            self.push(at + after, Act::Kill { node, unplug: false });
            self.push(at + 50, Act::Start { node, wipe: false, moved: false });
            self.push(at + 51, write(9));
        }
    }
}
