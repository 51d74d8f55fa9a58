//! How the failure detector tells a paused process from a killed one and from a lost host.

use crate::effort;
use bruit_cluster::{Cluster, MS, Process, SECOND, id};
use bruit_proto::{Duration, Peers};
use bruit_sim::{Links, World};
use bruit_stacks::swim::{DEFAULT_PAUSE_TOLERANCE, Status};

fn tolerating(n: u32, seed: u64, tolerance: Duration) -> Cluster {
    let node = move |process: Process| {
        process.library(|parts| {
            parts.pause_tolerance = Some(tolerance);
            parts.outage_tolerance = Some(Duration::ZERO);
        })
    };
    let mut cluster = Cluster::builder(n).seed(seed).nodes(node).settled();
    assert!((0..n).all(|i| cluster.protocol(i).swim().len() == n - 1));
    cluster.take_events();
    cluster
}

/// Returns the time until all other nodes have declared node 0 dead.
fn time_to_death(cluster: &mut Cluster) -> Duration {
    let is_dead = |cluster: &mut Cluster| {
        (1..cluster.len()).all(|i| !cluster.protocol(i).swim().contains(id(0)))
    };
    cluster.poll(10 * MS, 60 * SECOND, is_dead).expect("the node is declared dead")
}

#[test]
fn members_survive_a_pause_of_nine_seconds() {
    for (n, paused, loss_ppm) in
        [(2, 1, 0), (3, 1, 0), (5, 2, 0), (32, 1, 0), (32, 8, 0), (16, 1, 10_000)]
    {
        for seed in effort::sample(1..=3) {
            let mut cluster = tolerating(n, seed, DEFAULT_PAUSE_TOLERANCE);
            cluster.set_links(Links { loss_ppm, ..Links::default() });
            for i in 0..paused {
                cluster.pause(i, 9 * SECOND);
            }
            cluster.run(25 * SECOND);
            assert_eq!(cluster.take_deaths(), 0, "{paused} of {n} nodes paused, seed {seed}");
            assert!((0..n).all(|i| {
                cluster.protocol(i).swim().members().all(|member| member.status == Status::Alive)
            }));
        }
    }
}

#[test]
fn longer_pause_ends_in_death_after_the_tolerance() {
    for (seconds, expected) in [(0, 1..4), (10, 10..13), (30, 30..33)] {
        let mut cluster = tolerating(8, 1, seconds * SECOND);
        cluster.pause(0, 100 * SECOND);
        let took = time_to_death(&mut cluster);
        assert!(expected.contains(&took.as_secs()), "{took:?} with a tolerance of {seconds} s");
        assert_eq!(
            cluster.protocol(1).swim().diagnostics().pause_evidence(id(0)).is_some(),
            seconds > 0
        );
    }
}

#[test]
fn killed_process_and_lost_host_are_detected_as_soon_as_without_the_tolerance() {
    for end in [World::kill, World::unplug] {
        for seed in effort::sample(1..=5) {
            let [without, with] = [Duration::ZERO, DEFAULT_PAUSE_TOLERANCE].map(|tolerance| {
                let mut cluster = tolerating(16, seed, tolerance);
                end(&mut cluster, 0);
                let took = time_to_death(&mut cluster);
                assert_eq!(cluster.protocol(1).swim().diagnostics().pause_evidence(id(0)), None);
                took
            });
            assert!(with <= without + 10 * MS, "{with:?} instead of {without:?}, seed {seed}");
        }
    }
}

#[test]
fn process_that_is_killed_during_its_pause_is_declared_dead_at_once() {
    let mut cluster = tolerating(8, 1, DEFAULT_PAUSE_TOLERANCE);
    cluster.pause(0, 100 * SECOND);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.take_deaths(), 0);
    cluster.kill(0);
    let took = time_to_death(&mut cluster);
    assert!(took < SECOND / 2, "{took:?}");
}

/// A host that reboots does not close the connections of the process that was paused.
#[test]
fn refused_connection_ends_the_tolerance() {
    let mut cluster = tolerating(4, 1, 600 * SECOND);
    cluster.pause(0, 1000 * SECOND);
    cluster.run(5 * SECOND);
    cluster.unplug(0);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.take_deaths(), 0);
    cluster.kill(0);
    let took = time_to_death(&mut cluster);
    assert!(took < 20 * SECOND, "{took:?}");
}
