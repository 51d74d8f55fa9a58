//! A member without endpoint state does not delay the features that wait for the state of all
//! members.

use crate::cluster::world::{Hosts, lossy_udp, until};
use crate::cluster::{MS, SECOND};
use crate::effort;
use crate::service_world::{lists, settled, start, web};
use bruit_proto::{Duration, Wire};
use bruit_sim::{Direction, World, id};
use bruit_stacks::ring_membership::RingStatus;
use bruit_stacks::service::DEFAULT_STALE_FOR;
use bruit_stacks::{Stack, kv, lifecycle};
use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

/// The first nodes run services, the store and the ring.
const AGENTS: u32 = 2;

/// What the other nodes run.
#[derive(Clone, Copy)]
enum Others {
    NoState,
    OnlyStore,
}

fn cluster(n: u32, seed: u64, others: Others) -> World<Stack> {
    settled(Hosts::plaintext(n, seed).build(move |process| {
        let mut config = lifecycle::Config::default();
        config.has_seeds = process.index != 0;
        let stack = process.full().with_lifecycle(config, Box::new(drop));
        let add_kv =
            |stack: Stack| stack.with_kv(process.kv(kv::Config::default()), Box::new(drop));
        match others {
            _ if process.index < AGENTS => {
                add_kv(stack.with_state(Arc::default(), &process.restored))
                    .with_services(vec![web()], DEFAULT_STALE_FOR, Box::new(drop))
                    .with_ring(
                        Arc::default(),
                        Some(RingStatus::Ready),
                        &process.restored,
                        Box::new(|_| {}),
                    )
            }
            Others::NoState => stack,
            Others::OnlyStore => add_kv(stack),
        }
    }))
}

/// Restarts an agent. Returns the time until none of its features waits for a member.
fn restart(world: &mut World<Stack>) -> Duration {
    world.kill(1);
    start(world, 1);
    let is_served = |world: &mut World<Stack>| {
        let now = world.monotonic(1);
        let stack = world.protocol(1);
        assert!(stack.catalog().is_err() || lists(world, 1, 0), "the first list is complete");
        stack.readiness(now).is_ok()
            && stack.is_ring_synced(now)
            && stack.members_awaited_by_kv(now).is_empty()
    };
    until(world, 10 * MS, 30 * SECOND, is_served).expect("the agent serves")
}

/// Returns whether node 2 is asked for its state during `span`.
fn is_asked(world: &mut World<Stack>, span: Duration) -> bool {
    let mut query = Vec::new();
    bruit_stacks::lifecycle::Message::StateQuery {
        session: world.protocol(2).swim().me().record.session(),
    }
    .encode(&mut query);
    let is_asked = Rc::new(Cell::new(false));
    let flag = Rc::clone(&is_asked);
    world.tap(move |_, _, _, packet| {
        flag.set(flag.get() || packet.windows(query.len()).any(|bytes| bytes == query))
    });
    world.run(span);
    is_asked.get()
}

#[test]
fn members_without_state_do_not_delay_a_restarted_agent() {
    for (n, others) in [(3, Others::NoState), (30, Others::NoState), (3, Others::OnlyStore)] {
        let elapsed = restart(&mut cluster(n, 1, others));
        assert!(elapsed < SECOND, "{n} nodes: {elapsed:?}");
    }
}

#[test]
fn lost_queries_and_answers_are_repeated() {
    for seed in effort::sample(0..16) {
        let mut world = cluster(6, seed, Others::NoState);
        world.set_links(lossy_udp(20));
        let elapsed = restart(&mut world);
        assert!(elapsed < 6 * SECOND, "seed {seed}: {elapsed:?}");
    }
}

#[test]
fn a_member_whose_udp_is_blocked_answers_over_tcp() {
    let mut world = cluster(3, 1, Others::NoState);
    world.block_udp(2, Direction::Both);
    let elapsed = restart(&mut world);
    assert!(elapsed < 6 * SECOND, "{elapsed:?}");
}

#[test]
fn a_member_that_never_answers_is_awaited_until_the_timeout() {
    let mut world = cluster(3, 1, Others::NoState);
    // The member stays alive through indirect probes.
    world.cut(2, 1);
    let elapsed = restart(&mut world);
    assert!((10 * SECOND..13 * SECOND).contains(&elapsed), "{elapsed:?}");
    assert!(!is_asked(&mut world, 30 * SECOND));
}

#[test]
fn only_a_new_process_is_asked() {
    let mut world = cluster(4, 1, Others::NoState);
    assert!(!is_asked(&mut world, 60 * SECOND));
    world.kill(2);
    start(&mut world, 2);
    assert!(is_asked(&mut world, 2 * SECOND));
    assert!(!is_asked(&mut world, 60 * SECOND));
}

#[test]
fn a_failed_member_without_state_may_hold_data_only_if_it_ran_the_store() {
    for (others, expected) in [(Others::NoState, vec![]), (Others::OnlyStore, vec![(id(2), true)])]
    {
        let mut world = cluster(3, 1, others);
        world.kill(2);
        world.run(20 * SECOND);
        assert_eq!(world.protocol(0).members_awaited_by_kv(world.monotonic(0)), expected);
    }
}
