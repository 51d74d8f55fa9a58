//! A replica that has been cut off or frozen takes the path of a restart, and no other does.

use crate::effort;
use crate::fixtures::agents;
use bruit_cluster::{Cluster, MS, SECOND};
use bruit_proto::{Duration, plant};
use bruit_stacks::kv::SyncState;
use bruit_stacks::lifecycle::Phase;
use std::ops::Range;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY_MS: i64 = 86_400_000;
const AWAY: u32 = 1;

/// Runs for `span`, and returns whether `holds` was true every 10 ms.
fn always(cluster: &mut Cluster, span: Duration, holds: impl Fn(&Cluster) -> bool) -> bool {
    (0..span.as_millis() / 10).all(|_| {
        cluster.run(10 * MS);
        holds(cluster)
    })
}

fn are_synced(cluster: &Cluster, mut nodes: impl Iterator<Item = u32>) -> bool {
    nodes.all(|i| cluster.kv(i).state() == SyncState::Synced)
}

/// Returns whether node `i` would answer a consistent read.
fn claims_to_be_current(cluster: &Cluster, i: u32) -> bool {
    cluster.phase(i) == Phase::Member && are_synced(cluster, i..=i)
}

/// Cuts the `cut` nodes off from everyone while node 0 writes. Returns whether node [`AWAY`] then
/// has that write whenever it claims to be current. All must soon be current.
fn returns_honestly(size: u32, cut: Range<u32>, seed: u64) -> bool {
    let mut cluster = agents(size, seed);
    cluster.put(0, "old", "v").run(SECOND);
    for i in cut.clone() {
        cluster.partition(&[i]);
    }
    cluster.run(90 * SECOND);
    cluster.put(0, "new", "v").run(SECOND);
    cluster.run(10 * SECOND);
    cluster.heal();
    let is_honest = always(&mut cluster, 30 * SECOND, |cluster| {
        assert!((0..size).all(|i| cluster.finds(i, "old") && cluster.kv(i).is_ready()));
        !claims_to_be_current(cluster, AWAY) || cluster.finds(AWAY, "new")
    });
    cluster.run(20 * SECOND);
    assert!(
        (0..size).all(|i| claims_to_be_current(&cluster, i) && cluster.finds(i, "new")),
        "{seed}"
    );
    is_honest
}

#[test]
fn a_node_that_was_cut_off_is_not_synced_before_it_has_caught_up() {
    for seed in effort::sample(1..=8) {
        assert!([3, 5, 12].iter().all(|size| returns_honestly(*size, 1..2, seed)), "seed {seed}");
    }
    plant("returning replica stays synced");
    assert!(!(1..=20).all(|seed| returns_honestly(3, 1..2, seed)));
}

#[test]
fn a_cut_of_all_nodes_ends_like_a_restart_of_all() {
    for seed in effort::sample(1..=8) {
        for size in [2, 3, 5, 12] {
            returns_honestly(size, 0..size, seed);
        }
    }
}

#[test]
fn a_member_that_returns_leaves_the_others_synced() {
    let mut cluster = agents(4, 1);
    for _ in 0..3 {
        cluster.partition(&[3]);
        assert!(always(&mut cluster, MINUTE, |cluster| are_synced(cluster, 0..3)));
        cluster.heal();
        assert!(always(&mut cluster, 20 * SECOND, |cluster| are_synced(cluster, 0..3)));
    }
}

/// Freezes a node for long enough that the others collect the tombstone of a key that they revoke.
fn frozen(size: u32, seed: u64) -> Cluster {
    let mut cluster = agents(size, seed);
    cluster.put_with_ttl(0, "revoked", 5 * MINUTE).run(SECOND);
    cluster.put_with_ttl(0, "lease", HOUR).run(SECOND);
    cluster.run(5 * SECOND);
    cluster.suspend(AWAY);
    cluster.delete(0, "revoked").run(SECOND);
    cluster.run(20 * MINUTE);
    cluster
}

/// Returns whether the revoked key stays away from the `others`, and leaves the resumed node.
fn stays_revoked(cluster: &mut Cluster, others: &[u32]) -> bool {
    let is_absent = |cluster: &Cluster| others.iter().all(|i| !cluster.finds(*i, "revoked"));
    let stays_revoked = always(cluster, 90 * SECOND, is_absent) && !cluster.finds(AWAY, "revoked");
    for i in others.iter().copied().chain([AWAY]).filter(|_| stays_revoked) {
        let table = cluster.kv(i).table();
        let left = table.remaining_ttl(table.row("lease").unwrap()).unwrap();
        assert!(
            left < 40 * 60_000 && cluster.is_ready(i) && are_synced(cluster, i..=i),
            "node {i}"
        );
    }
    stays_revoked
}

#[test]
fn a_frozen_machine_revives_no_key() {
    for seed in effort::sample(1..=6) {
        for (size, offline) in [(2, 0), (3, 0), (3, 60), (12, 0)] {
            let mut cluster = frozen(size, seed);
            cluster.partition(&[AWAY]);
            cluster.thaw(AWAY);
            // Its wall clock may not have been corrected either.
            cluster.step(AWAY, if seed % 2 == 0 { -20 * 60_000 } else { 0 });
            if offline > 0 {
                cluster.run(offline * SECOND);
            }
            cluster.heal();
            let others = Vec::from_iter((0..size).filter(|i| *i != AWAY));
            assert!(stays_revoked(&mut cluster, &others), "seed {seed}, {size} nodes, {offline} s");
        }
    }
}

#[test]
fn mutant_that_ignores_a_freeze_revives_a_key() {
    plant("freeze is ignored");
    let mut cluster = frozen(3, 1);
    cluster.thaw(AWAY);
    assert!(!stays_revoked(&mut cluster, &[0, 2]));
}

#[test]
fn a_freeze_is_noticed_after_all_peers_have_restarted_or_been_replaced() {
    for seed in effort::sample(1..=6) {
        let mut cluster = frozen(3, seed);
        for i in [0, 2] {
            cluster.stop(i);
            cluster.start(i);
            cluster.run(MINUTE);
        }
        cluster.thaw(AWAY);
        assert!(stays_revoked(&mut cluster, &[0, 2]), "seed {seed}");

        let mut cluster = frozen(3, seed);
        cluster.start(3);
        cluster.start(4);
        cluster.run(MINUTE);
        cluster.unplug(0);
        cluster.unplug(2);
        cluster.run(MINUTE);
        cluster.thaw(AWAY);
        assert!(stays_revoked(&mut cluster, &[3, 4]), "seed {seed}");
    }
}

/// Restarts the last node a day ahead. Returns whether the others stay synced, and keep their keys,
/// including one that a node has written while it was cut off.
fn survives_a_fast_clock(size: u32, seed: u64) -> bool {
    let mut cluster = agents(size, seed);
    let fast = size - 1;
    cluster.put_with_ttl(0, "session", HOUR).run(SECOND);
    cluster.run(MINUTE);
    let apart = u32::from(size > 2);
    cluster.partition(&Vec::from_iter(0..apart));
    cluster.put_with_ttl(0, "unreplicated", HOUR).run(SECOND);
    cluster.stop(fast);
    cluster.run(MINUTE);
    cluster.step(fast, DAY_MS);
    cluster.start(fast);
    let is_calm = |cluster: &Cluster| {
        are_synced(cluster, apart..fast) && (0..fast).all(|i| cluster.finds(i, "session"))
    };
    let was_calm = always(&mut cluster, 2 * MINUTE, is_calm);
    cluster.heal();
    was_calm
        && always(&mut cluster, MINUTE, is_calm)
        && (0..size).all(|i| cluster.finds(i, "session") && cluster.finds(i, "unreplicated"))
}

#[test]
fn a_restart_with_a_fast_clock_is_no_absence_of_the_others() {
    for seed in effort::sample(1..=6) {
        assert!([2, 5].iter().all(|size| survives_a_fast_clock(*size, seed)), "seed {seed}");
    }
    plant("greater age proves an absence");
    assert!(!survives_a_fast_clock(5, 1));
}
