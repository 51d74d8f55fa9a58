//! The rules for creating, joining, resuming and merging clusters, each with its mutant.

use crate::effort;
use bruit_cluster::{Cluster, Leave, Process, SECOND, id, name};
use bruit_sim::Direction;
use bruit_stacks::Stack;
use bruit_stacks::kv::{MergeEffect, SyncState};
use bruit_stacks::lifecycle::{Bootstrap, InitRefusal, Wait};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

const SEEDS: u64 = 8;
/// The resolution at which a test waits for a step of a protocol.
const STEP: Duration = Duration::from_micros(250);

type Outcome = Result<(), InitRefusal>;

fn agent(bootstrap: Bootstrap) -> impl Fn(Process) -> Stack {
    move |mut process| {
        process.lifecycle.bootstrap = bootstrap;
        process.agent(|_| {})
    }
}

/// Starts or restarts these agents.
fn start(cluster: &mut Cluster, nodes: &[u32], seeds: &[u32]) {
    for &node in nodes {
        if cluster.is_up(node) {
            cluster.kill(node);
        }
        cluster.start_with(node, seeds.iter().copied());
    }
}

fn begin_init(cluster: &mut Cluster, node: u32, force: bool) -> Receiver<Outcome> {
    let (sender, outcome) = channel();
    let listener = Box::new(move |outcome| _ = sender.send(outcome));
    cluster.command(node, |stack, cx| stack.init(cx, force, listener));
    outcome
}

fn init(cluster: &mut Cluster, node: u32, force: bool) -> Outcome {
    let outcome = begin_init(cluster, node, force);
    cluster.run(10 * SECOND);
    outcome.try_recv().expect("init ends")
}

/// Creates a cluster of these agents. Those that start later have the same mode.
#[track_caller]
fn found(cluster: &mut Cluster, nodes: &[u32], bootstrap: Bootstrap) {
    cluster.set_nodes(agent(bootstrap));
    start(cluster, nodes, nodes);
    if bootstrap == Bootstrap::Manual {
        assert_eq!(init(cluster, nodes[0], false), Ok(()));
    }
    cluster.until_ready(nodes.iter().copied());
}

fn merge(cluster: &mut Cluster, node: u32) {
    cluster.command(node, |stack, cx| stack.merge_kv(cx));
}

fn wait(cluster: &Cluster, node: u32) -> Option<Wait> {
    cluster.protocol(node).lifecycle().status().wait
}

fn cluster_id(cluster: &Cluster, node: u32) -> Option<u64> {
    cluster.protocol(node).lifecycle().cluster_id()
}

fn knows(cluster: &Cluster, node: u32, other: u32) -> bool {
    cluster.protocol(node).swim().member(id(other)).is_some()
}

/// Merges two established databases, while agent 2 is down.
fn merge_two_clusters(cluster: &mut Cluster, seed: u64) {
    found(cluster, &[0, 1, 2], Bootstrap::Auto);
    cluster.put(0, "key", "real");
    found(cluster, &[3, 4], Bootstrap::Auto);
    cluster.put(3, "key", "default").run(70 * SECOND);
    cluster.kill(2);
    cluster.report_seeds(0, &[3]);
    cluster.run(10 * SECOND);
    merge(cluster, if seed < SEEDS / 2 { 0 } else { 3 });
    cluster.run(10 * SECOND);
}

/// Checks that a rule holds with every seed, and that its mutant breaks it with some.
fn check(mutant: &'static str, rule: fn(&mut Cluster, u64)) {
    let holds = |seed: u64| {
        let hosts = || Cluster::builder(6).seed(seed).encrypted(seed.is_multiple_of(2));
        let run = || rule(&mut hosts().nodes(agent(Bootstrap::Manual)).build(), seed);
        std::panic::catch_unwind(run).is_ok()
    };
    for seed in effort::sample(0..SEEDS) {
        assert!(holds(seed), "seed {seed} breaks the rule of the mutant {mutant:?}");
    }
    bruit_proto::plant(mutant);
    let survives = (0..SEEDS).all(holds);
    bruit_proto::plant("");
    assert!(!survives, "the mutant {mutant:?} survives");
}

#[test]
fn only_init_creates_a_cluster() {
    check("manual node founds a cluster", |cluster, _| {
        start(cluster, &[0, 1, 2], &[0, 1, 2]);
        merge(cluster, 0);
        cluster.run(60 * SECOND);
        assert_eq!([0, 1, 2].map(|node| wait(cluster, node)), [Some(Wait::Init); 3]);
        assert_eq!(init(cluster, 1, false), Ok(()));
        assert!((0..3).all(|node| cluster.is_ready(node) && knows(cluster, node, 1)));
    });
}

#[test]
fn init_needs_an_answer_of_every_seed_unless_it_is_forced() {
    check("init ignores a silent seed", |cluster, seed| {
        cluster.set_nodes(agent([Bootstrap::Manual, Bootstrap::Auto][seed as usize / 4]));
        start(cluster, &[0, 1], &[0, 1, 2]);
        cluster.block_udp(1, Direction::Both);
        let silent = InitRefusal::SilentSeeds(vec![cluster.address(2)]);
        assert_eq!((init(cluster, 0, false), cluster_id(cluster, 0)), (Err(silent), None));
        assert_eq!(init(cluster, 0, true), Ok(()));
        cluster.until_ready([0, 1]);
    });
}

#[test]
fn force_does_not_override_an_existing_cluster() {
    check("init ignores an existing cluster", |cluster, _| {
        found(cluster, &[0], Bootstrap::Manual);
        assert_eq!(init(cluster, 0, true), Err(InitRefusal::HasCluster));
        start(cluster, &[1], &[0, 2]);
        assert!(init(cluster, 1, true).is_err());
        assert_eq!(cluster_id(cluster, 1), cluster_id(cluster, 0));
    });
}

#[test]
fn of_two_inits_with_a_common_seed_one_succeeds() {
    check("seed agrees to every init", |cluster, seed| {
        start(cluster, &[0, 1, 2], &[2]);
        cluster.run(seed as u32 * SECOND);
        let outcomes = [0, 1].map(|node| begin_init(cluster, node, true));
        cluster.run(15 * SECOND);
        assert_eq!(outcomes.iter().filter(|it| it.try_recv().unwrap().is_ok()).count(), 1);
        assert!((0..3).all(|node| cluster.is_ready(node) && knows(cluster, node, 0)));
    });
}

#[test]
fn init_survives_a_power_cut_at_any_step() {
    check("init ends before its write", |cluster, seed| {
        start(cluster, &[0, 1], &[0, 1]);
        let outcome = begin_init(cluster, 0, false);
        cluster.poll(STEP, 120 * SECOND, |cluster| cluster.kv(0).id() != 0).unwrap();
        cluster.run(Duration::from_micros(7_u64.pow(seed as u32)));
        cluster.unplug(0);
        start(cluster, &[0], &[0, 1]);
        let has_succeeded = outcome.try_recv() == Ok(Ok(()));
        assert!(init(cluster, 0, false).is_err() || !has_succeeded);
        cluster.until_ready([0, 1]);
        assert_eq!(cluster.kv(0).id(), cluster.kv(1).id());
    });
}

#[test]
fn joiners_that_reach_two_empty_clusters_are_no_bridge() {
    check("input of another cluster is accepted", |cluster, seed| {
        found(cluster, &[0, 1], [Bootstrap::Manual, Bootstrap::Auto][seed as usize / 4]);
        found(cluster, &[2, 3], Bootstrap::Manual);
        start(cluster, &[4], &[0, 1, 2, 5]);
        start(cluster, &[5], &[1, 2, 3, 4]);
        cluster.report_seeds(0, &[3]);
        cluster.run(90 * SECOND);
        assert_ne!(cluster_id(cluster, 0), cluster_id(cluster, 2));
        assert!(cluster.protocol(3).lifecycle().foreign_cluster().is_some());
        for (a, b) in (0..6).flat_map(|a| (0..6).map(move |b| (a, b))) {
            assert!(cluster.is_ready(a));
            assert_eq!(
                knows(cluster, a, b),
                cluster_id(cluster, a) == cluster_id(cluster, b),
                "{a} and {b}"
            );
        }
    });
}

#[test]
fn joiner_prefers_its_seeds_to_a_cluster_that_calls_its_address() {
    check("joiner follows its first caller", |cluster, _| {
        found(cluster, &[0], Bootstrap::Manual);
        found(cluster, &[1], Bootstrap::Manual);
        cluster.report_seeds(1, &[2]);
        cluster.spawn(2, true);
        cluster.run(SECOND);
        cluster.report_seeds(2, &[0]);
        cluster.until_ready([2]);
        assert_eq!(cluster_id(cluster, 2), cluster_id(cluster, 0));
    });
}

#[test]
fn cluster_switches_to_manual_and_admits_a_copy_from_before_a_merge() {
    check("merged id counts as another cluster", |cluster, seed| {
        merge_two_clusters(cluster, seed);
        cluster.set_nodes(agent(Bootstrap::Manual));
        for node in [0, 1, 3, 4, 2] {
            start(cluster, &[node], &[0, 3]);
            cluster.until_ready([node]);
        }
        cluster.run(5 * SECOND);
        assert!((0..5).all(|node| cluster_id(cluster, node) == cluster_id(cluster, 0)));
    });
}

#[test]
fn explicit_merge_keeps_the_values_that_it_overwrites() {
    check("explicit merge saves nothing", |cluster, seed| {
        merge_two_clusters(cluster, seed);
        start(cluster, &[0, 1, 2], &[3]);
        cluster.run(10 * SECOND);
        for node in 0..3 {
            let saved: Vec<_> =
                cluster.kv(node).store().overwritten().map(|write| write.value).collect();
            assert_eq!(
                (saved, cluster.kv(node).store().lost_total()),
                (vec![Some(b"real".to_vec())], 0)
            );
        }
    });
}

#[test]
fn merge_does_not_accept_a_copy_that_is_still_arriving() {
    check("merge accepts half a copy", |cluster, _| {
        found(cluster, &[0], Bootstrap::Manual);
        for key in 0..100 {
            cluster.put(0, &key.to_string(), "v".repeat(5_000));
        }
        start(cluster, &[1], &[0]);
        cluster
            .poll(STEP, 120 * SECOND, |cluster| cluster.kv(1).state() == SyncState::Bootstrapping)
            .unwrap();
        merge(cluster, 1);
        let effect = cluster.kv(1).merge_effect(cluster.monotonic(1));
        assert_eq!(effect, MergeEffect::RefusedWhileCopying);
        cluster.until_ready([1]);
        assert_eq!(cluster.kv(1).table().len(), 100);
    });
}

#[test]
fn witnessed_death_does_not_delay_a_start() {
    check("witnessed death delays a start", |cluster, _| {
        found(cluster, &[0, 1, 2], Bootstrap::Manual);
        cluster.unplug(2);
        cluster
            .poll(STEP, 120 * SECOND, |cluster| {
                [0, 1].iter().all(|it| cluster.protocol(*it).swim().missing().contains(id(2)))
            })
            .unwrap();
        assert!(cluster.leave([1], Leave::Signal));
        cluster.run(3 * SECOND);
        start(cluster, &[0], &[0]);
        cluster.until_ready([0]);
        assert_eq!(cluster.protocol(0).lost_members(), [name(2)]);
    });
}

#[test]
fn death_without_a_witness_still_does() {
    check("death without a witness is stored", |cluster, _| {
        found(cluster, &[0, 1, 2], Bootstrap::Manual);
        cluster.run(5 * SECOND);
        cluster.partition(&[0]);
        cluster.run(60 * SECOND);
        let last = cluster.protocol(0).swim().missing().iter().max_by_key(|member| member.since);
        let last = last.unwrap().name().to_owned();
        cluster.command(0, |stack, cx| stack.force_leave(cx, &last, true)).unwrap();
        cluster.run(3 * SECOND);
        start(cluster, &[0], &[0]);
        cluster.run(20 * SECOND);
        assert_eq!(wait(cluster, 0), Some(Wait::Members));
    });
}

#[test]
fn agents_that_stop_together_do_not_miss_each_other() {
    check("stopping peer is stored as live", |cluster, _| {
        found(cluster, &[0, 1, 2, 3, 4], Bootstrap::Manual);
        cluster.put(0, "key", "value");
        assert!(cluster.leave([4], Leave::Signal));
        cluster.run(3 * SECOND);
        assert!(cluster.leave([0, 1, 2, 3], Leave::Signal));
        for node in 0..5 {
            start(cluster, &[node], &[node]);
            cluster.run(10 * SECOND);
            assert_eq!(wait(cluster, node), (node == 4).then_some(Wait::Members), "agent {node}");
            cluster.kill(node);
        }
    });
}
