//! Automatic merges: the established database keeps its entries, and what the younger one loses is
//! recorded.

use crate::common::{Cluster, del, millis, put};
use crate::effort;
use bruit_kv::{Config, HandoverState, Kv, Message, Origin, SyncState};
use bruit_proto::{Path, PeerId, Protocol, Restored};

/// The sites of the established and of the younger database.
const OLD: [u32; 2] = [1, 2];
const YOUNG: [u32; 2] = [3, 4];

/// Returns two partitioned databases, the first of which is older by `lead_ms`. The younger one has
/// the later writes.
fn partitioned(seed: u64, lead_ms: u64) -> Cluster {
    let mut cluster = Cluster::starting(4, seed, 0, Config::default());
    for (a, b) in OLD.into_iter().flat_map(|a| YOUNG.map(|b| (a, b))) {
        cluster.h.cut(a, b);
        cluster.h.cut(b, a);
    }
    cluster.h.turn(1, |kv, cx| kv.merge(cx));
    cluster.write(1, &["config", "kept", "deleted", "same"].map(|key| put(key, "old"))).unwrap();
    cluster.write(1, &[del("deleted")]).unwrap();
    cluster.h.run(millis(lead_ms));
    for i in YOUNG {
        cluster.restart_with(i, Restored::default());
    }
    cluster.h.turn(3, |kv, cx| kv.merge(cx));
    cluster.write(3, &["config", "kept", "deleted", "extra"].map(|key| put(key, "young"))).unwrap();
    cluster.write(3, &[del("kept"), put("same", "old")]).unwrap();
    cluster.h.run(millis(5000));
    assert_eq!(
        (cluster.get(2, "config").unwrap(), cluster.get(4, "config").unwrap()),
        ("old".into(), "young".into())
    );
    cluster
}

fn lost(kv: &Kv) -> Vec<String> {
    let mut lost: Vec<String> = kv
        .table()
        .lost()
        .map(|write| format!("{}={:?}", write.key, write.value.map(|value| value.len())))
        .collect();
    lost.sort_unstable();
    lost
}

#[track_caller]
fn assert_merged(cluster: &mut Cluster) {
    assert!(cluster.until_converged(millis(60_000)).is_some());
    for i in (1..=4).filter(|i| cluster.h.is_up(*i)) {
        let values = ["config", "kept", "deleted", "same", "extra"]
            .map(|key| cluster.get(i, key).unwrap_or_default());
        assert_eq!(values, ["old", "old", "", "old", "young"], "site {i}");
        let expected = if YOUNG.contains(&i) {
            &["config=Some(5)", "deleted=Some(5)", "kept=None"][..]
        } else {
            &[]
        };
        assert_eq!(lost(cluster.h.site(i)), expected, "site {i}");
    }
}

#[test]
fn the_older_database_keeps_its_entries_whatever_its_age_and_id() {
    for seed in effort::sample(0..12) {
        let mut cluster = partitioned(seed, [100, 10_000, 120_000][seed as usize % 3]);
        // Wall clocks have no influence.
        cluster.h.set_clock(seed as u32 % 4 + 1, millis(3_600_000));
        let (id, cursor) = (cluster.h.site(1).id(), cluster.h.site(3).table().cursor());
        cluster.h.heal();
        assert_merged(&mut cluster);
        assert_eq!(cluster.h.site(3).id(), id);
        assert!(
            cluster.h.site(3).table().changes(cursor, "", 10).gap,
            "a watch reads all keys again"
        );
    }
}

#[test]
fn a_node_that_was_down_yields_when_it_returns() {
    for is_first_gone in [false, true] {
        let mut cluster = partitioned(1, 10_000);
        cluster.h.kill(4);
        cluster.h.heal();
        assert_merged(&mut cluster);
        cluster.h.run(millis(600_000));
        if is_first_gone {
            cluster.h.kill(3);
        }
        cluster.restart(4);
        assert_merged(&mut cluster);
    }
}

#[test]
fn a_crash_or_disk_failure_at_any_moment_changes_nothing() {
    for step in 0..30 {
        let mut cluster = partitioned(step, 10_000);
        // These take several batches to hold back.
        for i in 0..8 {
            cluster.put(3, &format!("large/{i}"), &"x".repeat(300_000));
        }
        cluster.h.run(millis(1000));
        let id = cluster.h.site(3).id();
        cluster.h.heal();
        assert!(cluster.h.run_until(millis(30_000), |h| h.site(3).id() != id).is_some());
        cluster.h.run(millis(step / 2));
        cluster.h.break_disk(3, step % 2 == 1);
        cluster.h.run(millis(step % 2));
        cluster.h.break_disk(3, false);
        cluster.h.run(millis(step % 2 * 3));
        cluster.restart(3);
        assert_merged(&mut cluster);
        assert_eq!(cluster.h.site(1).table().scan("large/", None).count(), 8);
    }
}

#[test]
fn lost_writes_survive_restarts_until_they_are_forgotten() {
    let mut cluster = partitioned(2, 10_000);
    cluster.h.heal();
    assert_merged(&mut cluster);
    cluster.h.run(millis(100));
    cluster.restart(3);
    assert_merged(&mut cluster);
    let writes: Vec<_> =
        cluster.h.site(3).table().lost().map(|write| (write.key, write.version)).collect();
    cluster.h.turn(3, |kv, cx| kv.forget_lost(cx, &writes));
    cluster.h.run(millis(100));
    cluster.restart(3);
    assert_eq!(cluster.h.site(3).table().lost().len(), 0);
    assert!(cluster.h.disk(3).keys().all(|key| !b"hlm".contains(&key[0])));
}

#[test]
fn a_node_that_loses_its_donor_neither_leaves_nor_drops_its_entries() {
    let mut cluster = partitioned(3, 10_000);
    cluster.h.kill(4);
    cluster.h.heal();
    assert!(
        cluster
            .h
            .run_until(millis(30_000), |h| h.site(3).state() == SyncState::Bootstrapping)
            .is_some()
    );
    for i in [1, 2, 4] {
        cluster.h.kill(i);
        cluster.h.declare_down(i);
    }
    cluster.h.turn(3, |kv, cx| kv.hand_over(cx, millis(1000)));
    cluster.h.run(millis(2000));
    assert_eq!(cluster.h.site(3).handover().state(), Some(HandoverState::Failed));
    cluster.h.turn(3, |kv, cx| kv.merge(cx));
    assert_eq!(cluster.get(3, "config").as_deref(), Some("young"));
}

#[test]
fn an_operators_merge_keeps_the_last_write() {
    for merging in [1, 3] {
        let mut cluster = partitioned(4, 10_000);
        cluster.h.run(millis(60_000));
        cluster.h.kill(4);
        cluster.h.heal();
        cluster.h.run(millis(20_000));
        cluster.h.turn(merging, |kv, cx| kv.merge(cx));
        cluster.h.run(millis(20_000));
        cluster.restart(4);
        assert!(cluster.until_converged(millis(20_000)).is_some());
        assert_eq!(
            (cluster.get(1, "config").as_deref(), cluster.get(1, "kept")),
            (Some("young"), None)
        );
        assert!((1..=4).all(|i| cluster.h.site(i).table().lost().len() == 0));
    }
}

/// The newcomer brings all its entries, as if its donor had lacked their keys.
#[test]
fn values_that_a_newcomer_overwrites_are_recorded() {
    let mut cluster = partitioned(5, 10_000);
    cluster.h.kill(2);
    cluster.h.kill(4);
    let young = Origin {
        id: cluster.h.site(3).id(),
        age: 5000,
        filled: true,
        whole: true,
        merged: Vec::new(),
    };
    let from = bruit_proto::Origin { peer: Some(PeerId(3)), path: Path::new(3, None) };
    cluster.h.turn(1, |kv, cx| {
        kv.on_message(
            cx,
            from,
            Message::Handshake { origin: young, is_request: true, progress: None },
        )
    });
    let mut rows = cluster.h.disk(3).clone();
    rows.insert(b"o".to_vec(), cluster.h.disk(1)[&b"o"[..]].clone());
    cluster.h.heal();
    cluster.restart_with(3, Restored::new(rows));
    assert!(cluster.until_converged(millis(20_000)).is_some());
    cluster.put(3, "same", "a later write");
    cluster.h.run(millis(1000));
    assert_eq!(lost(cluster.h.site(1)), ["config=Some(3)", "deleted=None", "kept=Some(3)"]);
}
