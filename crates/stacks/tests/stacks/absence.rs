//! A replica that has been cut off or frozen takes the path of a restart, and no other does.

use crate::agent_world::{cluster, delete, finds, hosts, is_ready, kv, put};
use crate::cluster::{MS, SECOND};
use crate::effort;
use crate::service_world::start;
use bruit_proto::{Duration, plant};
use bruit_sim::World;
use bruit_stacks::Stack;
use bruit_stacks::kv::SyncState;
use bruit_stacks::lifecycle::Phase;
use std::ops::Range;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY_MS: i64 = 86_400_000;
const AWAY: u32 = 1;

/// Runs for `span`, and returns whether `holds` was true every 10 ms.
fn always(world: &mut World<Stack>, span: Duration, holds: impl Fn(&World<Stack>) -> bool) -> bool {
    (0..span.as_millis() / 10).all(|_| {
        world.run(10 * MS);
        holds(world)
    })
}

fn are_synced(world: &World<Stack>, mut nodes: impl Iterator<Item = u32>) -> bool {
    nodes.all(|i| kv(world, i).state() == SyncState::Synced)
}

/// Returns whether node `i` would answer a consistent read.
fn claims_to_be_current(world: &World<Stack>, i: u32) -> bool {
    world.protocol(i).lifecycle().status().phase == Phase::Member && are_synced(world, i..=i)
}

/// Cuts the `cut` nodes off from everyone while node 0 writes. Returns whether node [`AWAY`] then
/// has that write whenever it claims to be current. All must soon be current.
fn returns_honestly(size: u32, cut: Range<u32>, seed: u64) -> bool {
    let mut world = cluster(size, seed);
    put(&mut world, 0, "old", None);
    for i in cut.clone() {
        world.partition(&[i]);
    }
    world.run(90 * SECOND);
    put(&mut world, 0, "new", None);
    world.run(10 * SECOND);
    world.heal();
    let is_honest = always(&mut world, 30 * SECOND, |world| {
        assert!((0..size).all(|i| finds(world, i, "old") && kv(world, i).is_ready()));
        !claims_to_be_current(world, AWAY) || finds(world, AWAY, "new")
    });
    world.run(20 * SECOND);
    assert!(
        (0..size).all(|i| claims_to_be_current(&world, i) && finds(&world, i, "new")),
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
    let mut world = cluster(4, 1);
    for _ in 0..3 {
        world.partition(&[3]);
        assert!(always(&mut world, MINUTE, |world| are_synced(world, 0..3)));
        world.heal();
        assert!(always(&mut world, 20 * SECOND, |world| are_synced(world, 0..3)));
    }
}

/// Freezes a node for long enough that the others collect the tombstone of a key that they revoke.
fn frozen(size: u32, seed: u64) -> World<Stack> {
    let mut world = hosts(size + 2, seed);
    for i in 0..size {
        start(&mut world, i);
    }
    world.run(15 * SECOND);
    put(&mut world, 0, "revoked", Some(5 * MINUTE));
    put(&mut world, 0, "lease", Some(HOUR));
    world.run(5 * SECOND);
    world.suspend(AWAY);
    delete(&mut world, 0, "revoked");
    world.run(20 * MINUTE);
    world
}

/// Returns whether the revoked key stays away from the `others`, and leaves the resumed node.
fn stays_revoked(world: &mut World<Stack>, others: &[u32]) -> bool {
    let is_absent = |world: &World<Stack>| others.iter().all(|i| !finds(world, *i, "revoked"));
    let stays_revoked = always(world, 90 * SECOND, is_absent) && !finds(world, AWAY, "revoked");
    for i in others.iter().copied().chain([AWAY]).filter(|_| stays_revoked) {
        let table = kv(world, i).table();
        let left = table.remaining_ttl(table.row("lease").unwrap()).unwrap();
        assert!(left < 40 * 60_000 && is_ready(world, i) && are_synced(world, i..=i), "node {i}");
    }
    stays_revoked
}

#[test]
fn a_frozen_machine_revives_no_key() {
    for seed in effort::sample(1..=6) {
        for (size, offline) in [(2, 0), (3, 0), (3, 60), (12, 0)] {
            let mut world = frozen(size, seed);
            world.partition(&[AWAY]);
            world.thaw(AWAY);
            // Its wall clock may not have been corrected either.
            world.step(AWAY, if seed % 2 == 0 { -20 * 60_000 } else { 0 });
            if offline > 0 {
                world.run(offline * SECOND);
            }
            world.heal();
            let others = Vec::from_iter((0..size).filter(|i| *i != AWAY));
            assert!(stays_revoked(&mut world, &others), "seed {seed}, {size} nodes, {offline} s");
        }
    }
}

#[test]
fn mutant_that_ignores_a_freeze_revives_a_key() {
    plant("freeze is ignored");
    let mut world = frozen(3, 1);
    world.thaw(AWAY);
    assert!(!stays_revoked(&mut world, &[0, 2]));
}

#[test]
fn a_freeze_is_noticed_after_all_peers_have_restarted_or_been_replaced() {
    for seed in effort::sample(1..=6) {
        let mut world = frozen(3, seed);
        for i in [0, 2] {
            world.stop(i);
            start(&mut world, i);
            world.run(MINUTE);
        }
        world.thaw(AWAY);
        assert!(stays_revoked(&mut world, &[0, 2]), "seed {seed}");

        let mut world = frozen(3, seed);
        start(&mut world, 3);
        start(&mut world, 4);
        world.run(MINUTE);
        world.unplug(0);
        world.unplug(2);
        world.run(MINUTE);
        world.thaw(AWAY);
        assert!(stays_revoked(&mut world, &[3, 4]), "seed {seed}");
    }
}

/// Restarts the last node a day ahead. Returns whether the others stay synced, and keep their keys,
/// including one that a node has written while it was cut off.
fn survives_a_fast_clock(size: u32, seed: u64) -> bool {
    let mut world = cluster(size, seed);
    let fast = size - 1;
    put(&mut world, 0, "session", Some(HOUR));
    world.run(MINUTE);
    let apart = u32::from(size > 2);
    world.partition(&Vec::from_iter(0..apart));
    put(&mut world, 0, "unreplicated", Some(HOUR));
    world.stop(fast);
    world.run(MINUTE);
    world.step(fast, DAY_MS);
    start(&mut world, fast);
    let is_calm = |world: &World<Stack>| {
        are_synced(world, apart..fast) && (0..fast).all(|i| finds(world, i, "session"))
    };
    let was_calm = always(&mut world, 2 * MINUTE, is_calm);
    world.heal();
    was_calm
        && always(&mut world, MINUTE, is_calm)
        && (0..size).all(|i| finds(&world, i, "session") && finds(&world, i, "unreplicated"))
}

#[test]
fn a_restart_with_a_fast_clock_is_no_absence_of_the_others() {
    for seed in effort::sample(1..=6) {
        assert!([2, 5].iter().all(|size| survives_a_fast_clock(*size, seed)), "seed {seed}");
    }
    plant("greater age proves an absence");
    assert!(!survives_a_fast_clock(5, 1));
}
