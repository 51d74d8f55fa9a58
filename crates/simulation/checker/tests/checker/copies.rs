//! A mirror's copies do not harm a purge among protected replicas.

use crate::effort;
use bruit_checker::check::{marks, verify};
use bruit_checker::swarm::generate_mirrored;

#[test]
fn purges_with_copies_satisfy_the_invariants() {
    let mut purged = 0;
    let seeds = effort::sample_or(0..8, 0..100);
    for seed in seeds.clone() {
        let verdict = verify(&generate_mirrored(seed));
        assert_eq!(verdict.violation, None, "seed {seed}");
        purged += u64::from(verdict.marks.contains(marks::PURGED));
    }
    assert!(purged > seeds.end / 2, "only {purged} cases have purged");
}
