//! A node whose UDP is blocked catches up over TCP, and its peers name it.

use crate::effort;
use crate::fixtures::{servers, services, web};
use bruit_cluster::{Cluster, MS, Process, SECOND, id, lossy_udp};
use bruit_proto::{Peers, plant};
use bruit_sim::Direction;
use bruit_stacks::Event;
use bruit_stacks::events::Filter;
use bruit_stacks::history::Operation;
use bruit_stacks::lifecycle::{Bootstrap, Phase};
use bruit_stacks::service::Status;

const BLOCKED: u32 = 3;
const DIRECTIONS: [Direction; 2] = [Direction::Inbound, Direction::Both];

fn blocked(n: u32, seed: u64, direction: Direction) -> Cluster {
    let mut cluster = servers(n, seed, |_| Some(services(1)));
    cluster.block_udp(BLOCKED, direction);
    cluster
}

/// Drains an instance on each side of the firewall. Returns whether all nodes list exactly the
/// others within four seconds.
fn drains_get_through(cluster: &mut Cluster) -> bool {
    let drained = [1, BLOCKED];
    for i in drained {
        cluster
            .command(i, |stack, cx| {
                stack.register_service(cx, &web().with_status(Status::Draining))
            })
            .unwrap();
    }
    let n = cluster.len();
    cluster
        .poll(10 * MS, 4 * SECOND, |cluster| {
            (0..n).all(|i| (0..n).all(|of| cluster.lists(i, "web", of) != drained.contains(&of)))
        })
        .is_some()
}

#[test]
fn changes_cross_the_firewall_in_both_directions() {
    for (seed, n) in (0..9).zip([4, 8, 24].into_iter().cycle()) {
        for direction in DIRECTIONS {
            assert!(
                drains_get_through(&mut blocked(n, seed, direction)),
                "seed {seed}, {direction:?}"
            );
        }
    }
}

#[test]
fn frozen_catalog_is_detected() {
    plant("no catch-up over TCP");
    assert!(!drains_get_through(&mut blocked(4, 0, Direction::Both)));
}

#[test]
fn node_that_starts_behind_the_firewall_exchanges_a_large_state() {
    for seed in effort::sample(0..4) {
        for direction in DIRECTIONS {
            let mut cluster = servers(6, seed, |_| Some(services(64)));
            let joiner = cluster.add();
            cluster.block_udp(joiner, direction);
            cluster.start(joiner);
            let is_complete = |cluster: &Cluster, i| {
                cluster.protocol(i).catalog().is_ok_and(|catalog| catalog.len() == 7 * 64)
            };
            let elapsed = cluster
                .poll(10 * MS, 5 * SECOND, |cluster| (0..7).all(|i| is_complete(cluster, i)));
            assert!(elapsed.is_some(), "seed {seed}, {direction:?}");
            cluster.run(20 * SECOND);
            assert!((0..7).all(|i| cluster.streams(i) <= 6), "sessions end");
        }
    }
}

#[test]
fn blocked_node_follows_joins_leaves_and_crashes() {
    for seed in effort::sample(0..6) {
        for direction in DIRECTIONS {
            let mut cluster = blocked(6, seed, direction);
            let joiner = cluster.add();
            cluster.start(joiner);
            cluster.command(1, |stack, cx| stack.leave(cx));
            cluster.run(SECOND);
            cluster.kill(1);
            cluster.run(4 * SECOND);
            assert!(
                cluster.lists(BLOCKED, "web", joiner) && !cluster.lists(BLOCKED, "web", 1),
                "seed {seed}, {direction:?}"
            );
            cluster.kill(2);
            let is_current = |cluster: &mut Cluster| {
                cluster.lists(BLOCKED, "web", 0) && !cluster.lists(BLOCKED, "web", 2)
            };
            assert!(
                cluster.poll(10 * MS, 12 * SECOND, is_current).is_some(),
                "seed {seed}, {direction:?}"
            );
        }
    }
}

#[test]
fn suspicions_are_refuted_across_the_firewall() {
    for seed in effort::sample(0..8) {
        for (direction, paused) in
            DIRECTIONS.into_iter().flat_map(|direction| [(direction, BLOCKED), (direction, 1)])
        {
            let mut cluster = blocked(5, seed, direction);
            cluster.run(10 * SECOND);
            cluster.take_events();
            cluster.pause(paused, SECOND);
            cluster.run(15 * SECOND);
            assert_eq!(cluster.take_deaths(), 0, "seed {seed}, {direction:?}, {paused}");
            cluster.pause(paused, 20 * SECOND);
            cluster.run(35 * SECOND);
            assert!(
                (0..5).all(|i| cluster.protocol(i).swim().len() == 4),
                "seed {seed}, {direction:?}, {paused}"
            );
        }
    }
}

#[test]
fn events_and_the_history_cross_the_firewall() {
    for direction in DIRECTIONS {
        let mut cluster = blocked(5, 1, direction);
        cluster.run(20 * SECOND);
        for i in [1, BLOCKED] {
            cluster
                .command(i, |stack, cx| stack.event(cx, "deploy", b"", Filter::default()))
                .unwrap();
            cluster
                .command(i, |stack, cx| stack.append(cx, Operation::Join, "other", "operator"))
                .unwrap();
        }
        cluster.run(4 * SECOND);
        let is_delivery = |event: &Event| matches!(event, Event::Delivered(_));
        assert_eq!(
            cluster.take_events().iter().filter(|emitted| is_delivery(&emitted.event)).count(),
            2 * 5,
            "{direction:?}"
        );
        assert!(
            (0..5).all(|i| cluster.protocol(i).history().log().digest()
                == cluster.protocol(0).history().log().digest()),
            "{direction:?}"
        );
    }
}

/// Such a member does not confirm that it exchanges state over streams.
#[test]
fn member_without_endpoint_state_gets_no_state_stream() {
    let mut cluster = servers(4, 1, |i| (i != BLOCKED).then(|| services(1)));
    cluster.block_udp(BLOCKED, Direction::Both);
    let before = cluster.node(BLOCKED).counters().rejected().to_vec();
    cluster.run(20 * SECOND);
    assert_eq!(cluster.node(BLOCKED).counters().rejected(), before);
}

#[test]
fn healthy_members_name_the_blocked_one_until_it_answers() {
    for (n, direction) in [5, 16].into_iter().zip(DIRECTIONS) {
        let mut cluster = blocked(n, 1, direction);
        cluster.run((20 + n) * SECOND);
        for i in (0..n).filter(|i| *i != BLOCKED) {
            assert_eq!(cluster.protocol(i).swim().diagnostics().tcp_only_members(), [id(BLOCKED)]);
            assert_eq!(cluster.protocol(i).swim().diagnostics().unreachable(), None);
        }
        cluster.heal();
        cluster.run(2 * SECOND);
        assert!(
            (0..n).all(|i| cluster.protocol(i).swim().diagnostics().tcp_only_members().is_empty())
        );
    }
}

#[test]
fn packet_loss_names_no_member_and_costs_little() {
    for n in [2, 5, 12] {
        let mut cluster = servers(n, 1, |_| Some(services(1)));
        cluster.set_links(lossy_udp(30));
        let before = cluster.total_traffic();
        let names_one = |cluster: &mut Cluster| {
            (0..n).any(|i| !cluster.protocol(i).swim().diagnostics().tcp_only_members().is_empty())
        };
        assert_eq!(cluster.poll(10 * MS, 600 * SECOND, names_one), None);
        let dials = (cluster.total_traffic() - before).dials;
        assert!(dials < u64::from(n) * 600, "{dials} connections");
    }
}

/// Leaves node 1 as the only survivor of three, without UDP. Its seed returns at once with an empty
/// disk, together with a joiner.
fn with_rebuilt_seed(seed: u64, bootstrap: Bootstrap) -> Cluster {
    let agent = move |mut process: Process| {
        process.lifecycle.bootstrap = bootstrap;
        process.agent(|_| {})
    };
    let mut cluster = Cluster::builder(4).seed(seed).nodes(agent).build();
    cluster.start_all(0..3, 0);
    if bootstrap == Bootstrap::Manual {
        cluster.command(0, |stack, cx| stack.init(cx, false, Box::new(Result::unwrap)));
    }
    cluster.until(1..2, 10 * SECOND, Cluster::is_ready);
    cluster.block_udp(1, Direction::Both);
    cluster.kill(0);
    cluster.kill(2);
    cluster.wipe(0);
    cluster.start(0);
    cluster.start(3);
    cluster
}

#[test]
fn survivor_reaches_a_rebuilt_seed_before_that_founds_a_cluster() {
    for seed in effort::sample(0..40) {
        let mut cluster = with_rebuilt_seed(seed, Bootstrap::Auto);
        cluster.poll(10 * MS, 60 * SECOND, |cluster| cluster.phase(0) == Phase::Member).unwrap();
        assert!(cluster.protocol(0).swim().contains(id(1)), "seed {seed}");
    }
}

#[test]
fn answers_of_another_joiner_do_not_hide_a_member_without_udp() {
    for seed in effort::sample(0..40) {
        let mut cluster = with_rebuilt_seed(seed, Bootstrap::Manual);
        let elapsed =
            cluster.poll(SECOND, 30 * SECOND, |cluster| cluster.phase(0) == Phase::Member);
        assert!(elapsed.is_some(), "seed {seed}");
    }
}
