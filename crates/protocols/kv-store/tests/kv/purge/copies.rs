//! Purges that meet a mirror's copies with timestamps below the horizon.

use super::*;
use crate::mirror::{copy, offer};
use bruit_data_structures::Hlc;

/// Returns three protected replicas with the keys `a` and `b`, and a tombstone of day 3. Also
/// returns a timestamp between the two.
fn protected_replicas() -> (Cluster, Hlc) {
    let mut cluster = boot(&[&with_tombstones(1); 3], 5);
    cluster.h.run(MINUTE * 11);
    let written = cluster.h.site(1).table().row("b").unwrap().version().at;
    (cluster, Hlc(written.0 + 1))
}

fn isolate_third(cluster: &mut Cluster) {
    for i in [1, 2] {
        cluster.h.cut(i, 3);
        cluster.h.cut(3, i);
    }
}

#[test]
fn a_protected_replica_drops_a_copy_that_has_missed_the_checks() {
    let (mut cluster, at) = protected_replicas();
    start(&mut cluster, 1, options());
    cluster.h.run(millis(200));
    isolate_third(&mut cluster);
    // The new process does not know that a purge is under way.
    cluster.restart(3);
    copy(&mut cluster, 3, "late", offer(at, Some("old"))).unwrap();
    cluster.h.run(millis(2000));
    cluster.h.heal();
    assert_settles_with(&mut cluster, 3, &["a", "b"]);
    assert_eq!(lost(&cluster, 3), ["late"]);
    copy(&mut cluster, 3, "late", offer(at, Some("old"))).unwrap();
    assert_settles_with(&mut cluster, 3, &["a", "b", "late"]);
}

/// Returns a purged disk, and that of a protected replica which also has these old entries.
fn purger_and_holder(own: &[Mutation], copies: usize) -> (Disk, Disk) {
    let base = database(&["job"], 1);
    let mut cluster = boot(&[&changed(&base, own, 2); 2], 8);
    let at = cluster.h.site(1).table().row("job").unwrap().version().at;
    for i in 0..copies {
        copy(&mut cluster, 1, &format!("copy/{i}"), offer(at, Some(""))).unwrap();
        cluster.h.run(millis(1));
    }
    cluster.h.run(MINUTE * 11);
    (purged(&base, "job", 4), cluster.h.disk(1).clone())
}

#[test]
fn copies_stay_protected_against_a_purger_that_was_alone() {
    let (purger, holder) = purger_and_holder(&[], 1);
    let mut cluster = boot(&[&holder, &purger], 9);
    cluster.h.run(MINUTE);
    assert_eq!(keys(&cluster, 1), ["copy/0", "job"]);
    assert_eq!(cluster.h.site(1).diverged_peers().count(), 1);
}

#[test]
fn a_replica_that_diverges_keeps_its_copies() {
    // The copies take several steps of the scan, and the own key can be in any of them.
    for own in ["x", "y", "z"] {
        let (purger, holder) = purger_and_holder(&[put(own, "")], 4000);
        let mut side = boot(&[&purger; 2], 8);
        side.h.run(MINUTE * 11);
        let mut cluster = boot(&[&holder, side.h.disk(1)], 9);
        cluster.h.run(MINUTE);
        assert_eq!(keys(&cluster, 1).len(), 4002);
        assert_eq!(cluster.h.site(1).diverged_peers().count(), 1);
    }
}

#[test]
fn a_copied_delete_is_not_purged_before_all_replicas_have_it() {
    let (mut cluster, at) = protected_replicas();
    cluster.h.cut(2, 3);
    cluster.h.cut(3, 2);
    // The survey is on its way. The third replica matches, and then misses the delete.
    start(&mut cluster, 1, options());
    copy(&mut cluster, 2, "b", offer(at, None)).unwrap();
    cluster.h.run(millis(50));
    isolate_third(&mut cluster);
    assert_eq!(keys(&cluster, 3), ["a", "b"]);
    cluster.h.run(millis(2000));
    cluster.h.heal();
    assert_eq!(outcome(&mut cluster, 1), PurgeStage::Done);
    assert_settles_with(&mut cluster, 3, &["a"]);
    assert_eq!(lost(&cluster, 3), [""; 0]);
}
