//! Leaves and removals reach every node, however many there are and however long a node was away.

use crate::effort;
use crate::fixtures::{agents, servers};
use crate::harness::stateful;
use bruit_cluster::{Cluster, MS, Process, SECOND, id, lossy_udp, name};
use bruit_proto::{Duration, Peers};
use bruit_stacks::history::Operation;
use bruit_stacks::lifecycle::Departure;
use bruit_stacks::state;
use bruit_stacks::swim::Status;
use std::sync::Arc;

const SERVERS: u32 = 5;

/// Removes members at node 0, in batches as the library does.
fn remove(cluster: &mut Cluster, operation: Operation, names: &[String]) {
    for batch in names.chunks(32) {
        cluster.command(0, |stack, cx| {
            for name in batch {
                stack.force_leave(cx, name, operation == Operation::Prune).unwrap();
                stack.record(cx, operation, name, "operator").unwrap();
            }
        });
        cluster.poll(10 * MS, SECOND, |cluster| cluster.protocol(0).history().is_quiet());
    }
}

fn status(cluster: &Cluster, at: u32, of: u32) -> Option<Status> {
    cluster.protocol(at).swim().member(id(of)).map(|member| member.status)
}

#[test]
fn many_prunes_reach_every_member_despite_loss_and_a_partition() {
    // Every tenth job has endpoint state.
    let mut cluster = servers(SERVERS, 1, |i| (i < SERVERS || i % 10 == 0).then(Vec::new));
    let jobs = effort::sample_or(200, 1_000);
    for _ in 0..jobs {
        let job = cluster.add();
        cluster.start(job);
        cluster.run(200 * MS);
        cluster
            .poll(10 * MS, 30 * SECOND, |cluster| cluster.protocol(job).swim().len() >= SERVERS)
            .expect("the job joins");
        cluster.command(job, |stack, cx| stack.leave(cx));
        cluster
            .poll(10 * MS, 10 * SECOND, |cluster| status(cluster, 0, job) == Some(Status::Left))
            .expect("the leave arrives");
        cluster.kill(job);
    }
    cluster.run(10 * SECOND);
    let left = cluster.protocol(0).left_members();
    assert_eq!(left.len(), jobs);

    cluster.set_links(lossy_udp(10));
    cluster.partition(&[4]);
    remove(&mut cluster, Operation::Prune, &left);
    cluster.run(20 * SECOND);
    cluster.heal();
    cluster.run(30 * SECOND);
    for i in 0..SERVERS {
        let stack = cluster.protocol(i);
        assert_eq!(stack.swim().members().count(), SERVERS as usize, "node {i}");
        assert_eq!(stack.left_members(), [""; 0], "node {i}");
        let endpoints =
            (SERVERS..cluster.len()).filter_map(|job| stack.state().unwrap().endpoint(id(job)));
        assert_eq!(
            endpoints.filter(|it| it.status != state::Status::Removed && !it.is_blank()).count(),
            0,
            "node {i}"
        );
    }
}

#[test]
fn force_leaves_of_many_dead_members_reach_every_member() {
    let mut cluster = servers(60, 1, |_| Some(Vec::new()));
    let dead = 12..60;
    for i in dead.clone() {
        cluster.kill(i);
    }
    let all_are = |cluster: &Cluster, wanted| {
        (0..12).all(|at| dead.clone().all(|of| status(cluster, at, of) == Some(wanted)))
    };
    cluster
        .poll(10 * MS, 600 * SECOND, |cluster| all_are(cluster, Status::Dead))
        .expect("the failures are detected");
    cluster.run(SECOND);
    cluster.set_links(lossy_udp(10));
    remove(&mut cluster, Operation::ForceLeave, &dead.clone().map(name).collect::<Vec<_>>());
    cluster.run(10 * SECOND);
    assert!(all_are(&cluster, Status::Left));
}

#[test]
fn a_late_entry_does_not_remove_a_member_that_has_failed_since() {
    let mut cluster = servers(SERVERS, 1, |_| Some(Vec::new()));
    cluster.partition(&[0]);
    cluster
        .command(0, |stack, cx| stack.record(cx, Operation::Prune, &name(4), "operator"))
        .unwrap();
    cluster.run(SECOND);
    cluster.kill(4);
    cluster.run(30 * SECOND);
    cluster.heal();
    cluster.run(30 * SECOND);
    assert!(cluster.protocol(1).history().log().iter().any(|it| it.what == Operation::Prune));
    assert_eq!(status(&cluster, 1, 4), Some(Status::Dead));
}

/// How long the nodes of [`forgetful_cluster`] list a member that is gone.
const TOMBSTONE: Duration = Duration::from_secs(120);

fn forgetful_cluster(n: u32, seed: u64) -> Cluster {
    let node = |mut process: Process| {
        Arc::make_mut(&mut process.config.swim).tombstone = TOMBSTONE;
        stateful(process)
    };
    Cluster::builder(n).seed(seed).nodes(node).settled()
}

fn leave(cluster: &mut Cluster, i: u32) {
    cluster.command(i, |stack, cx| {
        stack.depart(
            cx,
            Departure { handover: None, stays_on_failure: false, requester: "operator".into() },
        )
    });
    cluster.run(5 * SECOND);
    cluster.unplug(i);
}

fn missing(cluster: &Cluster, at: u32) -> Vec<&str> {
    let mut names: Vec<&str> =
        cluster.protocol(at).swim().missing().iter().map(|member| member.name()).collect();
    names.sort_unstable();
    names
}

#[test]
fn a_node_that_wakes_soon_learns_which_forgotten_members_have_left_and_which_have_failed() {
    for seed in effort::sample(0..3) {
        let mut cluster = forgetful_cluster(30, seed);
        cluster.suspend(1);
        cluster.run(30 * SECOND);
        leave(&mut cluster, 2);
        cluster.unplug(3);
        cluster.unplug(4);
        cluster.run(30 * SECOND);
        remove(&mut cluster, Operation::ForceLeave, &[name(3)]);
        cluster.run(2 * TOMBSTONE);
        cluster.wake(1);
        cluster.run(15 * SECOND);
        assert_eq!(cluster.protocol(1).swim().len(), 26, "seed {seed}");
        assert_eq!(missing(&cluster, 1), [name(4)], "seed {seed}");
    }
}

#[test]
fn a_member_that_left_behind_a_long_partition_is_not_missing() {
    let mut cluster = forgetful_cluster(6, 1);
    cluster.partition(&[4, 5]);
    cluster.run(30 * SECOND);
    leave(&mut cluster, 2);
    cluster.unplug(3);
    cluster.run(2 * TOMBSTONE);
    cluster.heal();
    cluster.run(30 * SECOND);
    for at in [0, 1, 4, 5] {
        assert_eq!(missing(&cluster, at), [name(3)], "node {at}");
    }
}

#[test]
fn a_member_that_fails_after_a_restart_is_missing_although_its_last_entry_is_a_leave() {
    let mut cluster = forgetful_cluster(5, 1);
    cluster.suspend(1);
    cluster.run(30 * SECOND);
    leave(&mut cluster, 2);
    cluster.start(2);
    cluster.run(2 * TOMBSTONE);
    cluster.wake(1);
    cluster.run(15 * SECOND);
    cluster.unplug(2);
    cluster.run(30 * SECOND);
    for at in [0, 1, 3, 4] {
        assert_eq!(missing(&cluster, at), [name(2)], "node {at}");
    }
}

#[test]
fn a_node_that_was_away_learns_of_members_that_restarted_and_failed_meanwhile() {
    for (is_suspend, absence) in
        [(true, 20 * SECOND), (true, 2 * TOMBSTONE), (false, 20 * SECOND), (false, 2 * TOMBSTONE)]
    {
        let mut cluster = forgetful_cluster(7, 1);
        leave(&mut cluster, 2);
        if is_suspend {
            cluster.suspend(1);
        } else {
            cluster.partition(&[1, 6]);
        }
        cluster.run(20 * SECOND);
        leave(&mut cluster, 3);
        for node in [2, 3] {
            cluster.start(node);
            cluster.run(5 * SECOND);
            cluster.unplug(node);
        }
        cluster.run(absence);
        if is_suspend {
            cluster.wake(1);
        }
        cluster.heal();
        cluster.run(30 * SECOND);
        for at in [0, 1, 4, 5, 6] {
            assert_eq!(
                missing(&cluster, at),
                [name(2), name(3)],
                "node {at}, suspend: {is_suspend}, for {absence:?}"
            );
        }
    }
}

#[test]
fn a_leave_is_recorded_although_most_peers_have_just_failed() {
    for seed in effort::sample(0..5) {
        let mut cluster = agents(7, seed);
        // The lowest id is the root of the tree through which entries travel.
        let mut nodes: Vec<u32> = (0..7).collect();
        nodes.sort_by_key(|node| id(*node));
        let [ref failed @ .., survivor, leaver] = nodes[..] else { unreachable!() };
        for node in failed {
            cluster.unplug(*node);
        }
        leave(&mut cluster, leaver);
        let log = cluster.protocol(survivor).history().log();
        assert!(log.iter().any(|entry| entry.what == Operation::Leave), "seed {seed}");
    }
}
