//! Generates purges of the key-value store, with faults that are timed to hit them.

use super::{FAULT_PHASE_MS, Generator, WORKLOAD_TAIL_MS};
use crate::case::Act;
use bruit_sim::Links;

/// The earliest episode. A database is not purged in its first minute.
const FIRST_EPISODE_MS: u64 = 80_000;
/// The maximum length of an episode.
const EPISODE_MS: u64 = 130_000;
/// The number of keys that episodes write. The other workload uses them too.
const KEYS: u32 = 16;

impl Generator {
    /// Adds two to five episodes with purges, which may overlap. `links` are the usual conditions.
    pub(super) fn purges(&mut self, links: &Links) {
        // A wrong clock refuses all purges for as long as it lasts.
        if self.rng.below(4) > 0 {
            self.correct_clocks();
        }
        self.push(15_000, Act::put(0, 0..KEYS));
        for _ in 0..2 + self.rng.below(4) {
            let at = self.between(FIRST_EPISODE_MS, FAULT_PHASE_MS - EPISODE_MS);
            let purger = self.node();
            let other = (purger + 1 + self.rng.below(self.nodes - 1)) % self.nodes;
            let key = self.rng.below(KEYS);
            self.push(at - 2_000, Act::put(purger, key..KEYS));
            match self.rng.below(6) {
                0 => self.purge_without(at, purger, other),
                1 => self.purge_after_backup(at, purger, other),
                2 => self.purge_before_late_packets(at, purger, links),
                3 => self.simultaneous_purges(at, purger, other),
                _ => self.partitioned_purges(at, purger, other),
            }
        }
        if self.coin() {
            let at = FAULT_PHASE_MS + self.between(0, WORKLOAD_TAIL_MS);
            let node = self.node();
            self.push(at, Act::Purge { node, older_than_ms: 0, force: true });
        }
    }

    /// Undoes each step of a wall clock within a minute.
    fn correct_clocks(&mut self) {
        for entry in self.script.clone() {
            if let Act::Clock { node, ppm, jump_ms } = entry.act {
                let at = (entry.at_ms + self.log_uniform(2_000, 60_000)).min(FAULT_PHASE_MS - 1);
                self.push(at, Act::Clock { node, ppm, jump_ms: -jump_ms });
            }
        }
    }

    /// Purges deletes that `absent` has missed, because it was down or paused.
    fn purge_without(&mut self, at: u64, purger: u32, absent: u32) {
        let ms = self.between(45_000, 100_000);
        if self.coin() {
            self.push(at, Act::Pause { node: absent, ms });
        } else {
            self.restart(at, absent, ms);
        }
        self.churn(at, purger, 10_000);
        self.purge(at + 35_000, purger);
        self.churn(at + ms, absent, 500);
    }

    /// Returns `node` to a copy of its disk from before a purge.
    fn purge_after_backup(&mut self, at: u64, purger: u32, node: u32) {
        self.push(at, Act::Backup { node });
        self.churn(at, purger, 10_000);
        self.purge(at + 15_000, purger);
        let at = at + self.between(15_000, 100_000);
        self.restart(at, node, 1_000);
        self.push(at + 500, Act::Restore { node });
    }

    /// Delays a put by seconds, in which its keys are deleted and purged.
    fn purge_before_late_packets(&mut self, at: u64, purger: u32, links: &Links) {
        let late = Links { reorder_ppm: 500_000, reorder_us: 8_000_000, ..links.clone() };
        let writer = self.node();
        self.push(at, Act::Links { links: late });
        self.push(at + 1, Act::put(writer, 0..KEYS / 2));
        self.push(at + 200, Act::Links { links: links.clone() });
        self.push(at + 300, Act::delete(writer, 0..KEYS / 2));
        self.purge(at + 2_000, purger);
    }

    fn simultaneous_purges(&mut self, at: u64, first: u32, second: u32) {
        self.churn(at, first, 10_000);
        let after = self.log_uniform(1, 1_000);
        self.purge(at + 15_000, first);
        self.purge(at + 15_000 + after, second);
    }

    /// Writes on both sides of a partition, each of which purges up to twice.
    fn partitioned_purges(&mut self, at: u64, inside: u32, outside: u32) {
        let mut side = self.random_nodes(self.nodes / 2);
        side.retain(|node| ![inside, outside].contains(node));
        side.push(inside);
        self.push(at, Act::Cut { side });
        let rounds = 1 + u64::from(self.coin());
        let end = at + 20_000 + 25_000 * rounds;
        for node in [inside, outside] {
            for round in 0..rounds {
                let start = at + 25_000 * round;
                self.churn(start, node, 25_000);
                if self.rng.below(6) > 0 {
                    let at = start + self.between(30_000, 40_000);
                    self.purge(at, node);
                }
            }
            self.churn(end, node, 5_000);
        }
        self.push(end, Act::Heal);
    }

    /// Adds a purge with concurrent writes. Crashes, a full disk or a clock step may interrupt it.
    fn purge(&mut self, at: u64, purger: u32) {
        let older_than_ms = if self.coin() { 0 } else { self.log_uniform(100, 60_000) };
        let force = self.rng.below(8) > 0;
        self.push(at, Act::Purge { node: purger, older_than_ms, force });
        let writer = self.node();
        self.churn(at, writer, 1_000);
        for _ in 0..self.rng.below(3) {
            let node = if self.coin() { purger } else { self.node() };
            let at = at + self.log_uniform(4, 4_000);
            let span = self.log_uniform(100, 30_000);
            match self.rng.below(4) {
                0 => {
                    self.push(at, Act::Disk { node, full: true });
                    self.push(at + span, Act::Disk { node, full: false });
                }
                1 => {
                    let jump_ms = self.between(10_000, 600_000) as i64;
                    self.push(at, Act::Clock { node, ppm: 0, jump_ms: -jump_ms });
                    self.churn(at, node, span);
                    self.push(at + span, Act::Clock { node, ppm: 0, jump_ms });
                }
                _ => self.restart(at, node, span),
            }
        }
    }

    pub(super) fn restart(&mut self, at: u64, node: u32, downtime_ms: u64) {
        let unplug = self.coin();
        self.push(at, Act::Kill { node, unplug });
        self.push(at + downtime_ms, Act::Start { node, wipe: false, moved: false });
    }

    /// Adds a few writes within `span_ms`. Every other one is a delete.
    fn churn(&mut self, from: u64, node: u32, span_ms: u64) {
        for i in 0..2 + self.rng.below(4) {
            let at = self.between(from, from + span_ms);
            let key = self.rng.below(KEYS);
            let keys = 1 + self.rng.below(3);
            let bytes = (i % 2 == 1).then(|| self.rng.below(200));
            let ttl_ms = if self.rng.below(6) == 0 { self.log_uniform(500, 240_000) } else { 0 };
            let disks = self.rng.below(3);
            self.push(at, Act::Write { node, key, keys, bytes, ttl_ms, if_last: false, disks });
        }
    }
}
