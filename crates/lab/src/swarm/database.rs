//! Generates the workload and the disk faults for the key-value store.

use super::{BEGIN, DOINGS, FAULTS, Swarm};
use crate::case::Act;

impl Swarm {
    /// Adds puts, deletes, batches, TTLs and conditional writes. Some exceed a packet, and some wait for other nodes to persist
    /// them. There are few keys, so most are overwritten repeatedly.
    pub(super) fn database(&mut self) {
        let keys = 1 + self.dice.below(40);
        for _ in 0..10 + self.dice.below(80) {
            let (at, node, key) = (self.between(0, FAULTS + DOINGS), self.node(), self.dice.below(keys));
            self.push(at, Act::Write { node, key, keys: 1, bytes: None, ttl_ms: 0, if_last: false, disks: 0 });
            let Some(Act::Write { keys, bytes, ttl_ms, if_last, disks, .. }) = self.script.last_mut().map(|e| &mut e.act) else {
                continue;
            };
            let dice = &mut self.dice;
            let mut rolled = |of: u32| dice.below(of) == 0;
            let (deletes, batch, mortal, large, waits) = (rolled(4), rolled(4), rolled(6), rolled(12), rolled(4));
            *if_last = rolled(4);
            if !deletes {
                *bytes = Some(self.dice.below(if large { 20_000 } else { 200 }));
            }
            if batch {
                *keys = 2 + self.dice.below(8);
            }
            if mortal {
                *ttl_ms = 1 + u64::from(self.dice.below(120_000));
            }
            if waits {
                *disks = 2 + self.dice.below(self.nodes - 1);
            }
        }
        if self.coin() {
            self.disks();
        }
        if self.coin() {
            self.heels();
        }
    }

    /// Adds temporarily full disks and bit flips.
    fn disks(&mut self) {
        for _ in 0..1 + self.dice.below(4) {
            let (at, node, span) = (self.moment(), self.node(), self.skewed(100, 60_000));
            self.push(at, Act::Disk { node, full: true });
            self.push(at + span, Act::Disk { node, full: false });
        }
        for _ in 0..self.dice.below(4) {
            let (at, node, bit) = (self.moment(), self.node(), self.dice.below(u32::MAX));
            self.push(at, Act::Flip { node, bit });
        }
    }

    /// Sets the clock of a host back, kills its process right after a write, and makes the next process write immediately. The
    /// version of the first write may have reached other nodes but not the local disk.
    fn heels(&mut self) {
        for _ in 0..1 + self.dice.below(6) {
            let (at, node, key) = (self.between(BEGIN + 5_000, FAULTS - 1_000), self.node(), self.dice.below(40));
            let write = |bytes| Act::Write { node, key, keys: 1, bytes: Some(bytes), ttl_ms: 0, if_last: false, disks: 0 };
            let (after, behind) = (self.between(1, 40), -(self.skewed(1_000, 86_400_000) as i64));
            self.push(at - 1_000, Act::Clock { node, ppm: 0, jump_ms: behind });
            self.push(at, write(8));
            self.push(at + after, Act::Kill { node, unplug: false });
            self.push(at + 50, Act::Start { node, wipe: false, moved: false });
            self.push(at + 51, write(9));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::case::Act;
    use crate::swarm::draw;

    #[test]
    fn half_of_the_cases_have_a_database_and_all_else_is_as_without() {
        let cases: Vec<_> = (0..200).map(draw).collect();
        let with = cases.iter().filter(|case| case.kv).count();
        assert!((70..130).contains(&with), "{with}");
        let writes = |e: &crate::case::Entry| matches!(e.act, Act::Write { .. });
        assert!(cases.iter().all(|case| case.kv == case.script.iter().any(writes)));
        let full = |e: &crate::case::Entry| matches!(e.act, Act::Disk { full: true, .. });
        assert!((20..90).contains(&cases.iter().filter(|case| case.script.iter().any(full)).count()));
    }
}
