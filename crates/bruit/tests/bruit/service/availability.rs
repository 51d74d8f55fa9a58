//! When a node's list is current, stale or unavailable.

use super::simulated::{
    Answer, STALE_FOR, answer, current, large_services, lossy, observe, secs, settle, web_cluster,
};
use super::web;
use crate::effort;
use bruit::stacks::Stack;
use bruit::stacks::lifecycle::Seed;
use bruit::stacks::parts::{Parts, ServicesPart};
use bruit::testkit::{Cluster, converged};
use bruit::{CoreConfig, Local};
use std::sync::Arc;

#[test]
fn rolling_restart_never_empties_a_service() {
    for (seed, n) in (0..12).zip([2, 3, 5].into_iter().cycle()) {
        let mut cluster = web_cluster(n, seed);
        cluster.world().set_links(lossy(2));
        for restarted in 0..n {
            let check = |cluster: &mut Cluster| {
                for i in 0..n {
                    match answer(cluster, i) {
                        Answer::Current(nodes) => assert!(
                            (0..n).all(|j| j == restarted || nodes.contains(&j)),
                            "seed {seed}"
                        ),
                        other => {
                            assert_eq!((i, other), (restarted, Answer::Unavailable), "seed {seed}")
                        }
                    }
                }
            };
            cluster.leave(restarted);
            observe(&mut cluster, secs(1), 5, check);
            cluster.restart(restarted);
            assert_eq!(answer(&mut cluster, restarted), Answer::Unavailable);
            observe(&mut cluster, secs(3), 5, check);
            settle(&mut cluster, 0..n, &current(0..n));
        }
    }
}

#[test]
fn first_answer_of_a_restarted_node_is_complete() {
    for seed in effort::sample(0..4) {
        let mut cluster = Cluster::new(4).seed(seed).links(lossy(5)).services();
        (1..4).for_each(|i| cluster.set_initial_services(i, large_services(64)));
        settle(&mut cluster, 0..4, &current(1..4));
        cluster.restart(0);
        observe(&mut cluster, secs(10), 2, |cluster| {
            assert!(
                cluster
                    .node(0)
                    .services()
                    .catalog()
                    .ok()
                    .is_none_or(|catalog| catalog.len() == 192),
                "seed {seed}"
            );
        });
        settle(&mut cluster, [0], &current(1..4));
    }
}

#[test]
fn node_with_remembered_peers_is_unavailable_until_they_return_or_are_removed() {
    let mut cluster = web_cluster(2, 1);
    cluster.kill(1);
    cluster.restart(0);
    observe(&mut cluster, secs(60), 100, |cluster| {
        assert_eq!(answer(cluster, 0), Answer::Unavailable)
    });
    cluster.command(0, |stack, cx| stack.force_leave(cx, "node-001", false)).unwrap();
    assert_eq!(answer(&mut cluster, 0), current([0]));
}

fn bare_stack(local: &Local) -> Stack {
    Stack::new(
        local.seed,
        CoreConfig::default(),
        Default::default(),
        Arc::clone(&local.record),
        &local.restored,
    )
}

fn with_web(local: &Local, has_seeds: bool) -> Stack {
    let mut parts = Parts::default();
    parts.lifecycle.has_seeds = has_seeds;
    parts.state = Some(Arc::default());
    parts.services = Some(ServicesPart { stale_for: STALE_FOR, ..ServicesPart::new(vec![web()]) });
    bare_stack(local).with_parts(parts, &local.restored)
}

/// Returns nodes that have no seeds and have not joined each other. Those in `stateless` lack
/// endpoint state.
fn separate_nodes(n: u32, stateless: &'static [&str]) -> Cluster {
    let make = move |local: &Local| {
        if stateless.contains(&local.record.name()) {
            bare_stack(local)
        } else {
            with_web(local, false)
        }
    };
    Cluster::with_protocol(n, make, |_, _, _| {})
}

fn join(cluster: &mut Cluster, i: u32, through: u32) {
    let contact = cluster.world().contact(i, through);
    cluster.command(i, |stack, cx| stack.join(cx, &[contact]));
}

/// Asserts that node `i` is unavailable or lists the instance of each of its live members.
fn assert_complete(cluster: &mut Cluster, i: u32) {
    let live = cluster.members(i).iter().filter(|member| member.is_live()).count();
    assert!(cluster.node(i).services().catalog().ok().is_none_or(|catalog| catalog.len() == live));
}

#[test]
fn joining_node_waits_for_state_and_its_peers_stay_available() {
    let mut cluster = separate_nodes(5, &[]);
    for joiner in 1..5 {
        assert_eq!(answer(&mut cluster, joiner), current([joiner]));
        join(&mut cluster, joiner, 0);
        observe(&mut cluster, secs(4), 1, |cluster| {
            assert_complete(cluster, joiner);
            assert!((0..joiner).all(|i| matches!(answer(cluster, i), Answer::Current(_))));
        });
        settle(&mut cluster, 0..=joiner, &current(0..=joiner));
    }
}

#[test]
fn merge_never_takes_a_list_away() {
    let mut cluster = separate_nodes(6, &[]);
    [(1, 0), (3, 2), (4, 2), (5, 2)]
        .into_iter()
        .for_each(|(i, through)| join(&mut cluster, i, through));
    cluster.run(secs(10));
    join(&mut cluster, 0, 2);
    observe(&mut cluster, secs(5), 1, |cluster| {
        for (i, own) in [(0, 0..2), (1, 0..2), (2, 2..6), (5, 2..6)] {
            assert!(matches!(
                answer(cluster, i),
                Answer::Current(nodes) if own.clone().all(|node| nodes.contains(&node))
            ));
        }
    });
    settle(&mut cluster, 0..6, &current(0..6));
}

#[test]
fn many_joiners_without_state_do_not_take_a_list_away() {
    let mut cluster = separate_nodes(6, &["node-002", "node-003", "node-004", "node-005"]);
    join(&mut cluster, 1, 0);
    settle(&mut cluster, 0..2, &current(0..2));
    for joiner in 2..6 {
        join(&mut cluster, joiner, 0);
    }
    observe(&mut cluster, secs(15), 2, |cluster| {
        assert!((0..2).all(|i| answer(cluster, i) == current(0..2)))
    });
}

#[test]
fn member_without_endpoint_state_does_not_delay_a_joining_node() {
    let mut cluster = separate_nodes(4, &["node-002", "node-003"]);
    for stateless in [2, 3] {
        join(&mut cluster, stateless, 0);
        observe(&mut cluster, secs(2), 10, |cluster| assert_eq!(answer(cluster, 0), current([0])));
    }
    join(&mut cluster, 1, 0);
    assert!(settle(&mut cluster, 0..2, &current(0..2)) < secs(2));
}

#[test]
fn node_that_receives_no_datagrams_is_unavailable_until_it_has_caught_up() {
    let mut cluster = Cluster::new(3).links(lossy(100)).services();
    cluster.set_initial_services(0, [web()]);
    observe(&mut cluster, secs(10), 10, |cluster| {
        assert!([Answer::Unavailable, current([0])].contains(&answer(cluster, 1)))
    });
    assert_eq!(answer(&mut cluster, 1), current([0]));
}

#[test]
fn isolated_node_keeps_its_list_for_the_stale_time() {
    for (seed, n) in effort::sample(0..9).zip([3, 5, 24].into_iter().cycle()) {
        let mut cluster = web_cluster(n, seed);
        cluster.partition(&[1]);
        let stale = Answer::Stale((0..n).collect());
        cluster
            .wait_for(|cluster| answer(cluster, 1) != current(0..n))
            .expect("the node declares a peer dead");
        observe(&mut cluster, STALE_FOR - secs(1), 200, |cluster| {
            assert_eq!(answer(cluster, 1), stale, "seed {seed}")
        });
        assert!(cluster.node(1).services().catalog().unwrap().node_address("node-000").is_some());
        assert_eq!(answer(&mut cluster, 0), current((0..n).filter(|i| *i != 1)));
        assert!(settle(&mut cluster, [1], &Answer::Unavailable) <= secs(3));
        observe(&mut cluster, secs(30), 200, |cluster| {
            assert_eq!(answer(cluster, 1), Answer::Unavailable, "seed {seed}")
        });
        cluster.heal();
        settle(&mut cluster, 0..n, &current(0..n));
    }
}

#[test]
fn stale_list_does_not_shrink_while_the_node_reconnects() {
    for seed in effort::sample(0..8) {
        let mut cluster = web_cluster(6, seed);
        cluster.partition(&[1]);
        cluster.run(secs(90));
        cluster.kill(5);
        cluster.run(secs(10));
        cluster.heal();
        observe(&mut cluster, secs(15), 10, |cluster| match answer(cluster, 1) {
            Answer::Current(nodes) | Answer::Stale(nodes) => {
                assert!(nodes.starts_with(&[0, 1, 2, 3, 4]), "seed {seed}: {nodes:?}")
            }
            Answer::Unavailable => panic!("seed {seed}: unavailable"),
        });
        assert_eq!(answer(&mut cluster, 1), current(0..5), "seed {seed}");
    }
}

#[test]
fn node_that_can_only_receive_is_stale() {
    let mut cluster = web_cluster(4, 1);
    (1..4).for_each(|peer| cluster.world().cut(0, peer));
    cluster.run(secs(100));
    assert_eq!(answer(&mut cluster, 0), Answer::Stale((0..4).collect()));
}

#[test]
fn crashed_hosts_leave_the_list_down_to_the_last_node() {
    for seed in effort::sample(0..8) {
        let mut cluster = web_cluster(4, seed);
        for crashed in (1..4).rev() {
            cluster.world().unplug(crashed);
            observe(&mut cluster, secs(10), 20, |cluster| {
                assert!(
                    (0..crashed).all(|i| matches!(answer(cluster, i), Answer::Current(_))),
                    "seed {seed}"
                );
            });
            assert!(
                (0..crashed).all(|i| answer(&mut cluster, i) == current(0..crashed)),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn graceful_leaves_are_never_stale() {
    let mut cluster = web_cluster(4, 1);
    (1..4).for_each(|i| cluster.leave(i));
    cluster.run(secs(1));
    (1..4).for_each(|i| cluster.kill(i));
    observe(&mut cluster, STALE_FOR * 2, 500, |cluster| {
        assert_eq!(answer(cluster, 0), current([0]))
    });
    assert_eq!(cluster.node(0).services().catalog().unwrap().len(), 1);
}

#[test]
fn each_side_of_a_partition_lists_its_own_instances() {
    for seed in effort::sample(0..4) {
        let mut cluster = web_cluster(7, seed);
        cluster.partition(&[0, 1]);
        assert!(settle(&mut cluster, 0..2, &current(0..2)) < secs(60));
        settle(&mut cluster, 2..7, &current(2..7));
        cluster.node(0).services().deregister("web").unwrap();
        cluster.heal();
        cluster.run_until(converged).expect("the partition heals");
        settle(&mut cluster, 0..7, &current(1..7));
    }
}

#[test]
fn packet_loss_does_not_affect_the_list() {
    let mut cluster = web_cluster(8, 1);
    cluster.world().set_links(lossy(20));
    observe(&mut cluster, secs(120), 200, |cluster| {
        assert!((0..8).all(|i| answer(cluster, i) == current(0..8)))
    });
    cluster.node(7).services().deregister("web").unwrap();
    assert!(settle(&mut cluster, 0..8, &current(0..7)) < secs(5));
}

#[test]
fn leaving_node_is_unavailable_at_once() {
    let mut cluster = web_cluster(1, 1);
    cluster.leave(0);
    assert_eq!(answer(&mut cluster, 0), Answer::Unavailable);
}

/// Returns nodes that expect seeds, but have not been given any yet. [`be_first`] gives one none.
fn nodes_awaiting_seeds(n: u32) -> Cluster {
    Cluster::with_protocol(n, |local: &Local| with_web(local, true), |_, _, _| {})
}

fn be_first(cluster: &mut Cluster, i: u32) {
    cluster.command(i, |stack, cx| stack.report_seeds(cx, &[]));
}

fn set_seed(cluster: &mut Cluster, i: u32, seed: u32) {
    let seed = Seed::at(cluster.world().contact(i, seed), cluster.world().address(seed));
    cluster.command(i, |stack, cx| stack.report_seeds(cx, &[seed]));
}

#[test]
fn joiner_does_not_make_a_node_available_whose_seed_is_unreachable() {
    for heals in [true, false] {
        let mut cluster = nodes_awaiting_seeds(4);
        cluster.partition(&[2, 3]);
        be_first(&mut cluster, 0);
        [(1, 0), (2, 0)].into_iter().for_each(|(i, seed)| set_seed(&mut cluster, i, seed));
        cluster.run(secs(5));
        set_seed(&mut cluster, 3, 2);
        observe(&mut cluster, secs(70), 100, |cluster| {
            assert_eq!(answer(cluster, 2), Answer::Unavailable)
        });
        if heals {
            cluster.heal();
            assert!(settle(&mut cluster, [2], &current(0..4)) < secs(15));
        } else {
            observe(&mut cluster, STALE_FOR, 1_000, |cluster| {
                assert!((2..4).all(|i| answer(cluster, i) == Answer::Unavailable))
            });
            cluster.command(2, Stack::bootstrap);
            assert!(settle(&mut cluster, 2..4, &current(2..4)) < secs(2));
        }
    }
}

#[test]
fn first_node_is_available_once_its_seed_has_joined_it() {
    let mut cluster = nodes_awaiting_seeds(2);
    cluster.kill(1);
    set_seed(&mut cluster, 0, 1);
    cluster.run(secs(30));
    cluster.restart(1);
    set_seed(&mut cluster, 1, 0);
    assert!(settle(&mut cluster, 0..2, &current(0..2)) < secs(5));
}

#[test]
fn dead_seed_does_not_delay_a_node_that_its_cluster_contacts() {
    for n in [3, 5] {
        let mut cluster = nodes_awaiting_seeds(n);
        let dead = n - 1;
        cluster.kill(dead);
        be_first(&mut cluster, 0);
        (1..dead).for_each(|i| set_seed(&mut cluster, i, 0));
        cluster.run(secs(10));
        cluster.kill(0);
        cluster.run(secs(30));
        cluster.wipe(0);
        cluster.restart(0);
        set_seed(&mut cluster, 0, dead);
        assert!(settle(&mut cluster, [0], &current(0..dead)) < secs(15), "{n} nodes");
    }
}
