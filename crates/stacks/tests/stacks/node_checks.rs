//! The checks of a restarting node stay listed for as long as its instances.

use crate::cluster::world::{Hosts, lossy_udp, until};
use crate::cluster::{MS, SECOND};
use crate::effort;
use crate::service_world::{lists, services, settled, start};
use bruit_sim::{World, name};
use bruit_stacks::parts::{Parts, ServicesPart};
use bruit_stacks::service::{NodeCheck, Status};
use bruit_stacks::{Stack, lifecycle};
use std::cell::Cell;

const RESTARTED: u32 = 1;
const PEERS: [u32; 3] = [0, 2, 3];

/// Crashes and starts a node with `count` instances and a check. `adjust` changes its new process.
fn restarted(seed: u64, count: usize, adjust: fn(&mut Parts)) -> World<Stack> {
    let has_run = Cell::new(false);
    let mut world = settled(Hosts::plaintext(4, seed).build(move |process| {
        let mut config = lifecycle::Config::default();
        config.has_seeds = process.index != 0;
        let is_subject = process.index == RESTARTED;
        process.agent(config, |parts| {
            parts.kv = None;
            if is_subject {
                parts.services = Some(ServicesPart::new(services(count)));
                parts.node_checks = vec![NodeCheck::new("disk", Status::Passing, "")];
                if has_run.replace(true) {
                    adjust(parts);
                }
            }
        })
    }));
    world.kill(RESTARTED);
    start(&mut world, RESTARTED);
    world
}

fn checks(world: &World<Stack>, i: u32) -> Vec<Status> {
    let catalog = world.protocol(i).catalog().unwrap();
    catalog.node_checks(&name(RESTARTED)).iter().map(|check| check.status).collect()
}

#[test]
fn new_results_replace_the_previous_ones_without_a_gap() {
    for seed in effort::sample(0..8) {
        for (count, loss) in [(1, 0), (64, 0), (16, 10)] {
            let mut world =
                restarted(seed, count, |parts| parts.node_checks[0].status = Status::Warning);
            world.set_links(lossy_udp(loss));
            until(&mut world, MS / 10, 10 * SECOND, |world| {
                let listed = PEERS.map(|i| checks(world, i));
                assert!(listed.iter().all(|it| it.len() == 1), "seed {seed}, {count}: {listed:?}");
                listed == [[Status::Warning]; 3]
            })
            .expect("the new results arrive");
        }
    }
}

#[test]
fn checks_that_the_new_process_lacks_go_as_soon_as_its_state_has_arrived() {
    for count in [1, 64] {
        let mut world = restarted(1, count, |parts| parts.node_checks.clear());
        world.run(2 * SECOND);
        assert!(
            PEERS.iter().all(|i| checks(&world, *i).is_empty() && lists(&world, *i, RESTARTED))
        );
    }
}

#[test]
fn checks_go_with_the_instances_if_no_new_state_arrives() {
    let mut world = restarted(1, 1, |parts| {
        parts.services = None;
        parts.state = None;
        parts.aggregate = None;
    });
    until(&mut world, MS, 20 * SECOND, |world| {
        let has_checks = PEERS.map(|i| !checks(world, i).is_empty());
        assert_eq!(has_checks, PEERS.map(|i| lists(world, i, RESTARTED)));
        has_checks == [false; 3]
    })
    .expect("the wait for the state ends");
}
