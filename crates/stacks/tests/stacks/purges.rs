//! Purges that leave a replica out, and the empty agents that join after it has diverged.

use crate::fixtures::agents;
use bruit_cluster::{Cluster, Leave, MS, Process, SECOND, id, name};
use bruit_proto::{Duration, plant};
use bruit_stacks::kv::{Awaiting, MergeEffect, PurgeOptions, PurgeStage};
use bruit_stacks::lifecycle::Bootstrap;

/// Moves all wall clocks ahead, so that the tombstones are old enough for a purge.
fn skip_two_hours(cluster: &mut Cluster) {
    for i in 0..cluster.len() {
        cluster.step(i, 7_200_000);
    }
}

fn start_purge(cluster: &mut Cluster, force: bool) {
    let options = PurgeOptions::default().older_than(PurgeOptions::MIN_AGE).force(force);
    cluster.command(0, |stack, cx| stack.purge_kv(cx, options)).unwrap().unwrap();
}

fn finish_purge(cluster: &mut Cluster) {
    cluster.run(30 * SECOND);
    assert_eq!(cluster.kv(0).lineage().purge_status().unwrap().stage, PurgeStage::Done);
}

/// Returns whether a key that only node 2 has deleted returns there, after a purge without it.
fn key_returns(begin_purge: impl Fn(&mut Cluster)) -> bool {
    let mut cluster = agents(3, 1);
    cluster.put(0, "key", "v").run(SECOND);
    cluster.partition(&[2]);
    cluster.run(30 * SECOND);
    cluster.delete(2, "key").run(SECOND);
    // This tombstone puts the horizon after that delete.
    cluster.put(0, "job", "v").run(SECOND);
    cluster.delete(0, "job").run(SECOND);
    cluster.run(30 * SECOND);
    skip_two_hours(&mut cluster);

    // The link returns for too short a time to replicate the delete.
    cluster.heal();
    cluster.poll(MS, 30 * SECOND, |cluster| cluster.kv(0).replicas().contains(&id(2))).unwrap();
    cluster.cut(2, 0);
    cluster.cut(2, 1);
    begin_purge(&mut cluster);
    finish_purge(&mut cluster);
    assert!(cluster.finds(1, "key") && !cluster.finds(2, "key"));

    // Node 1 misses an overwrite, after which nodes 0 and 2 have the same old values.
    cluster.partition(&[0]);
    cluster.put(0, "key", "v").run(SECOND);
    cluster.run(30 * SECOND);
    cluster.heal();
    cluster.partition(&[1]);
    let has_followed = |cluster: &mut Cluster| cluster.kv(2).generation().is_purged();
    cluster.poll(MS, 60 * SECOND, has_followed).unwrap();

    // Node 1 is the only peer left, and still has the deleted version.
    let version = |cluster: &Cluster, i| cluster.kv(i).get("key").unwrap().map(|it| it.version());
    let deleted = version(&cluster, 1).unwrap();
    cluster.unplug(0);
    cluster.heal();
    cluster.run(60 * SECOND);
    let has_returned = version(&cluster, 2) == Some(deleted);

    cluster.start_with(0, [1]);
    cluster.run(30 * SECOND);
    assert!(version(&cluster, 2) > Some(deleted), "the overwrite arrives");
    has_returned
}

/// Node 2 has received the purger's survey, but differs. If it followed without a copy, it would
/// remove a tombstone that no other replica ever had.
#[test]
fn forced_purge_keeps_a_key_deleted() {
    let without_survey = |cluster: &mut Cluster| {
        cluster.partition(&[2]);
        start_purge(cluster, true);
    };
    assert!(!key_returns(without_survey));
    assert!(!key_returns(|cluster| start_purge(cluster, true)));
}

#[test]
fn force_leave_during_a_purge_keeps_a_key_deleted() {
    assert!(!key_returns(|cluster| {
        start_purge(cluster, false);
        cluster.run(2 * SECOND);
        cluster.command(0, |stack, cx| stack.force_leave(cx, &name(2), false)).unwrap();
    }));
}

/// The nodes that [`with_resumed_machines`] suspends.
const STALE: [u32; 2] = [2, 3];

/// Returns four nodes. The [`STALE`] ones were suspended for a minute, in which the others' wall clocks
/// skipped two hours, and the key `deleted` was purged. They are therefore still protected.
fn with_resumed_machines(bootstrap: Bootstrap, restarts_agents: bool) -> Cluster {
    let mut cluster = with_suspended_machines(bootstrap, 30 * SECOND);
    for i in STALE {
        cluster.wake(i);
        if restarts_agents {
            cluster.stop(i);
            cluster.start(i);
        }
    }
    cluster.run(60 * SECOND);
    cluster.put(0, "new", "v").run(SECOND);
    cluster
}

/// Returns those nodes before they resume. The others have run for `span` without them.
fn with_suspended_machines(bootstrap: Bootstrap, span: Duration) -> Cluster {
    let agent = move |mut process: Process| {
        process.lifecycle.bootstrap = bootstrap;
        process.agent(|_| {})
    };
    let mut cluster = Cluster::builder(5).nodes(agent).build();
    cluster.start(0);
    if bootstrap == Bootstrap::Manual {
        cluster.command(0, |stack, cx| stack.init(cx, false, Box::new(Result::unwrap)));
    }
    cluster.settle(1..4);
    cluster.put(0, "deleted", "v").run(SECOND);
    // Replicas are protected after ten minutes.
    cluster.run(620 * SECOND);
    for i in STALE {
        cluster.suspend(i);
    }
    cluster.run(span);
    cluster.delete(0, "deleted").run(SECOND);
    skip_two_hours(&mut cluster);
    start_purge(&mut cluster, true);
    finish_purge(&mut cluster);
    cluster
}

fn rebuild(cluster: &mut Cluster, i: u32) {
    cluster.stop(i);
    cluster.wipe(i);
    cluster.start(i);
}

/// Returns diverged replicas with manual bootstrap, of which node 1 has been rebuilt.
fn with_waiting_agent() -> Cluster {
    let mut cluster = with_resumed_machines(Bootstrap::Manual, false);
    rebuild(&mut cluster, 1);
    assert_waits(&mut cluster, 1);
    cluster
}

#[track_caller]
fn assert_waits(cluster: &mut Cluster, i: u32) {
    cluster.run(60 * SECOND);
    let status = cluster.kv(i).sync_status(cluster.monotonic(i));
    assert_eq!(status.awaiting, Some(Awaiting::EndOfDivergence));
    assert!(!cluster.is_ready(i) && cluster.kv(i).table().is_empty());
}

/// Asserts that these nodes become ready with exactly these keys.
#[track_caller]
fn assert_serve(cluster: &mut Cluster, nodes: &[u32], keys: &[&str]) {
    cluster.run(30 * SECOND);
    for &i in nodes {
        assert!(cluster.is_ready(i), "node {i}");
        let rows = cluster.kv(i).table().scan("", None);
        assert_eq!(rows.map(|row| row.key()).collect::<Vec<_>>(), keys, "node {i}");
    }
}

#[test]
fn frozen_machines_follow_the_purge_that_they_have_missed() {
    for (mutant, keys) in [("", &[][..]), ("freeze is ignored", &["deleted"])] {
        plant(mutant);
        let mut cluster = with_suspended_machines(Bootstrap::Manual, 600 * SECOND);
        for i in STALE {
            cluster.thaw(i);
        }
        assert_serve(&mut cluster, &STALE, keys);
    }
}

#[test]
fn protected_machines_stay_ready_with_a_deleted_key_unless_their_agents_restart() {
    assert_serve(&mut with_resumed_machines(Bootstrap::Manual, true), &STALE, &["new"]);
    assert_serve(&mut with_resumed_machines(Bootstrap::Manual, false), &STALE, &["deleted"]);
}

#[test]
fn with_auto_an_empty_agent_waits_too() {
    let mut cluster = with_resumed_machines(Bootstrap::Auto, false);
    rebuild(&mut cluster, 1);
    assert_waits(&mut cluster, 1);
    for i in STALE {
        rebuild(&mut cluster, i);
    }
    assert_serve(&mut cluster, &[0, 1, 2, 3], &["new"]);
}

#[test]
fn an_empty_agent_refuses_a_merge_and_relays_no_write() {
    let mut cluster = with_waiting_agent();
    let mut sides = cluster.kv(1).links().diverged_sides();
    sides.sort_by_key(Vec::len);
    assert!(sides[0] == [id(0)] && sides[1].len() == 2, "{sides:?}");
    assert_eq!(cluster.kv(1).merge_effect(cluster.monotonic(1)), MergeEffect::RefusedWhileDiverged);
    cluster.command(1, |stack, cx| stack.merge_kv(cx));
    cluster.put(0, "newer", "v").run(SECOND);
    cluster.put(2, "stale", "v").run(SECOND);
    assert_waits(&mut cluster, 1);
    assert_serve(&mut cluster, &[0], &["new", "newer"]);
    assert_serve(&mut cluster, &STALE, &["deleted", "stale"]);
}

#[test]
fn a_merge_ends_the_wait_although_a_member_is_stopped() {
    let mut cluster = with_waiting_agent();
    cluster.kill(3);
    cluster.command(0, |stack, cx| stack.merge_kv(cx));
    assert_serve(&mut cluster, &[0, 1, 2], &["deleted", "new"]);
}

#[test]
fn emptying_a_whole_side_ends_the_wait() {
    let mut cluster = with_waiting_agent();
    rebuild(&mut cluster, 2);
    assert_waits(&mut cluster, 2);
    assert!(cluster.leave([3], Leave::Signal));
    assert_waits(&mut cluster, 1);
    rebuild(&mut cluster, 3);
    assert_serve(&mut cluster, &[0, 1, 2, 3], &["new"]);
}

#[test]
fn removing_a_whole_side_on_any_agent_ends_the_wait() {
    for remover in [0, 1] {
        let mut cluster = with_waiting_agent();
        assert!(cluster.leave([2], Leave::Signal));
        cluster.kill(3);
        for member in STALE {
            assert_waits(&mut cluster, 1);
            cluster.force_leave(remover, member, false);
        }
        assert_serve(&mut cluster, &[0, 1], &["new"]);
    }
}

#[test]
fn stopping_the_current_side_does_not_end_the_wait() {
    let mut cluster = with_waiting_agent();
    assert!(cluster.leave([0], Leave::Signal));
    assert_waits(&mut cluster, 1);
}

#[test]
fn neither_a_restart_nor_a_new_agent_picks_the_side_that_still_runs() {
    let mut cluster = with_waiting_agent();
    assert!(cluster.leave([0], Leave::Signal));
    for i in [1, 2, 3] {
        cluster.kill(i);
    }
    for i in [1, 2, 3] {
        cluster.start(i);
    }
    cluster.start_with(4, [1]);
    assert_waits(&mut cluster, 1);
    assert_waits(&mut cluster, 4);
    assert_eq!(cluster.kv(2).store().diverged_members(), [id(0)]);
    cluster.force_leave(3, 0, false);
    assert_serve(&mut cluster, &[1, 2, 3, 4], &["deleted"]);
}

#[test]
fn mutant_that_forgets_a_stopped_side_gives_a_copy() {
    let mut cluster = with_waiting_agent();
    plant("divergence is not stored");
    assert!(cluster.leave([0], Leave::Signal));
    assert_serve(&mut cluster, &[1], &["deleted"]);
}
