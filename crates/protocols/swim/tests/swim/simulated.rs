//! Clusters of SWIM nodes in the full simulator, which encodes messages and models TCP, pauses and
//! firewalls.

use crate::common::secs;
use bruit_node::{Node, Settings};
use bruit_proto::{Change, Duration, NoPeers, Peers, Record, Tags};
use bruit_sim::{Links, ProcessStart, World, id, name};
use bruit_swim::{Config, Event, Profile, Swim};
use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

/// Starts `n` nodes that have not joined each other.
pub(crate) fn started(n: u32, seed: u64, links: Links, profile: Profile) -> World<Swim> {
    let config = Arc::new(Config::of(profile));
    let mut world = World::new(n, seed, links, move |start: ProcessStart<'_>| {
        let record =
            Record::new(&name(start.node), start.seed, vec![start.address], Tags::default())
                .unwrap();
        Node::new(
            Settings::new(id(start.node), start.seed),
            Swim::new(config.clone(), Arc::new(record)),
            Box::new(NoPeers),
        )
    });
    (0..n).for_each(|i| world.start(i));
    world
}

/// Joins node `i` through node 0.
pub(crate) fn join(world: &mut World<Swim>, i: u32) {
    let contact = world.contact(i, 0);
    world.command(i, |swim, cx| swim.join(cx, &[contact]));
}

/// Joins all nodes at once. Returns the time until each lists all others.
pub(crate) fn join_all(world: &mut World<Swim>) -> Duration {
    let n = world.len();
    (1..n).for_each(|i| join(world, i));
    world
        .run_until(secs(60), |world| (0..n).all(|i| world.protocol(i).len() == n - 1))
        .expect("all nodes join")
}

/// Joins all nodes and runs until the cluster is idle.
pub(crate) fn settle(world: &mut World<Swim>) {
    join_all(world);
    world.run(secs(15));
    world.take_events();
}

/// Returns an idle cluster with default settings.
pub(crate) fn idle(n: u32, seed: u64, links: Links) -> World<Swim> {
    let mut world = started(n, seed, links, Profile::Lan);
    settle(&mut world);
    world
}

/// Gives all running nodes the outage tolerance of an agent.
pub(crate) fn tolerate_outages(world: &mut World<Swim>) {
    for i in 0..world.len() {
        if world.is_up(i) {
            world.command(i, |swim, _| swim.set_outage_tolerance(swim.default_outage_tolerance()));
        }
    }
}

/// Counts the datagrams that are sent to host `to` within `span`.
pub(crate) fn datagrams_to(world: &mut World<Swim>, to: u32, span: Duration) -> u32 {
    let count = Rc::new(Cell::new(0));
    let counter = Rc::clone(&count);
    world.tap_sends(move |_, _, _, host| counter.set(counter.get() + u32::from(host == to)));
    world.run(span);
    count.get()
}

/// Returns the time until all running nodes have declared `victim` dead.
pub(crate) fn detection_time(world: &mut World<Swim>, victim: u32) -> Duration {
    let is_known =
        |world: &World<Swim>, i| !world.is_up(i) || !world.protocol(i).contains(id(victim));
    world
        .run_until(secs(120), |world| (0..world.len()).all(|i| is_known(world, i)))
        .expect("the crash is detected")
}

/// Runs for `span`. Returns how many members any node has declared dead since the events were last
/// taken.
pub(crate) fn deaths(world: &mut World<Swim>, span: Duration) -> usize {
    world.run(span);
    let dead = world.take_events().into_iter().filter_map(|emitted| match emitted.event {
        Event::Peer { peer, change: Change::Down } => Some(peer),
        _ => None,
    });
    dead.collect::<BTreeSet<_>>().len()
}

/// Runs for `span` and returns the bytes that a node sent per second.
pub(crate) fn byte_rate(world: &mut World<Swim>, span: Duration) -> u64 {
    let before = world.total_traffic();
    world.run(span);
    (world.total_traffic() - before).bytes() / u64::from(world.len()) / span.as_secs()
}
