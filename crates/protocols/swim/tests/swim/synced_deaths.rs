//! A death that a sync reports takes effect promptly, but only if the member ignores this node too.

use crate::common::secs;
use crate::effort;
use crate::simulated::{datagrams_to, deaths, idle, tolerate_outages};
use bruit_proto::{Change, Duration, Origin, Path, PeerId, Peers, Protocol, StreamId};
use bruit_sim::{Links, World, id};
use bruit_swim::{Event, Message, Swim, Update};
use std::collections::BTreeMap;
use std::ops::Range;

fn agents(n: u32, seed: u64) -> World<Swim> {
    let mut world = idle(n, seed, Links::default());
    tolerate_outages(&mut world);
    world
}

/// Passes node 0 the tombstones of `members`, as in a sync with node 1.
fn report(world: &mut World<Swim>, members: Range<u32>) {
    let from = Origin { peer: Some(id(1)), path: Path::new(0, Some(StreamId(u64::MAX))) };
    for peer in members.map(id) {
        world.command(0, |swim, cx| {
            let incarnation = swim.member(peer).unwrap().incarnation;
            let update = Update::Dead { peer, incarnation, by: id(1) };
            swim.on_message(cx, from, Message::Update(update));
        });
    }
}

#[test]
fn missed_deaths_take_effect_after_three_pings() {
    let mut world = agents(64, 1);
    for i in 20..64 {
        world.unplug(i);
    }
    report(&mut world, 20..64);
    assert!(datagrams_to(&mut world, 63, Duration::from_millis(400)) >= 2);
    assert_eq!(world.protocol(0).len(), 63);
    world.run(Duration::from_millis(150));
    assert_eq!(world.protocol(0).len(), 19);
}

/// The second cluster exceeds the number of reports that a node checks in one period.
#[test]
fn live_members_survive_the_report_of_their_death() {
    for (n, seed) in effort::sample([(100, 1), (300, 2)]) {
        let mut world = agents(n, seed);
        world.set_links(Links { loss_ppm: 20_000, ..Links::default() });
        report(&mut world, 2..n);
        assert_eq!(deaths(&mut world, secs(20)), 0, "{n} nodes");
    }
}

#[test]
fn paused_member_survives_the_report_of_its_death() {
    let mut world = agents(8, 1);
    world.pause(7, secs(6));
    report(&mut world, 7..8);
    assert_eq!(deaths(&mut world, secs(15)), 0);
}

#[test]
fn gossiped_verdict_among_many_suspects_waits_for_a_ping() {
    let mut world = agents(70, 1);
    let gossip = |world: &mut World<Swim>, update| {
        let from = Origin { peer: Some(id(1)), path: Path::new(0, None) };
        world.command(0, |swim, cx| swim.on_message(cx, from, Message::Update(update)));
    };
    // The suspects do not hear of their suspicions, as if their refutations were late.
    world.partition(&[0]);
    for peer in (2..11).map(id) {
        gossip(&mut world, Update::Suspect { peer, incarnation: 0, accusers: vec![id(1)] });
    }
    world.run(Duration::from_millis(350));
    world.heal();
    gossip(&mut world, Update::Dead { peer: id(2), incarnation: 0, by: id(1) });
    assert_eq!(deaths(&mut world, secs(2)), 0);
}

/// A partition, near whose end a node joins the larger side.
#[derive(Clone, Copy, Debug)]
struct Split {
    nodes: u32,
    /// The number of nodes on the smaller side.
    minority: u32,
    seconds: u64,
    /// Whether one more node reaches both sides.
    has_bridge: bool,
}

impl Split {
    /// Returns `None` for the node that reaches both sides.
    fn side(self, i: u32) -> Option<bool> {
        (!self.has_bridge || i != self.minority).then_some(i < self.minority)
    }

    fn check(self, seed: u64) {
        let mut world = agents(self.nodes, seed);
        let joiner = world.add();
        for from in 0..=joiner {
            for to in 0..=joiner {
                if self.side(from).zip(self.side(to)).is_some_and(|(a, b)| a != b) {
                    world.cut(from, to);
                }
            }
        }
        self.run(&mut world, self.seconds - 1);
        world.start(joiner);
        tolerate_outages(&mut world);
        let contact = world.contact(joiner, joiner - 1);
        world.command(joiner, |swim, cx| swim.join(cx, &[contact]));
        self.run(&mut world, 1);
        world.heal();
        self.run(&mut world, 20);
        assert!((0..=joiner).all(|i| world.protocol(i).len() == joiner), "{self:?}, seed {seed}");
    }

    /// Runs, and checks that no node lists a member of its own side as dead.
    fn run(self, world: &mut World<Swim>, seconds: u64) {
        let sides: BTreeMap<PeerId, _> = (0..world.len()).map(|i| (id(i), self.side(i))).collect();
        for _ in 0..seconds {
            world.run(secs(1));
            for emitted in world.take_events() {
                if let Event::Peer { peer, change: Change::Down } = emitted.event {
                    assert_ne!(sides[&peer], self.side(emitted.node), "{self:?}: {emitted:?}");
                }
            }
        }
    }
}

#[test]
fn healing_kills_no_member_on_its_own_side() {
    for seconds in effort::sample(5..=12) {
        for has_bridge in [false, true] {
            Split { nodes: 80, minority: 35, seconds, has_bridge }.check(seconds);
        }
    }
}

#[test]
#[ignore = "a long campaign"]
fn thousand_nodes_heal_soon_after_the_first_deaths() {
    Split { nodes: 1000, minority: 500, seconds: 5, has_bridge: true }.check(1);
    Split { nodes: 1000, minority: 333, seconds: 7, has_bridge: false }.check(2);
}

#[test]
#[ignore = "a long campaign"]
fn thousand_nodes_heal_after_most_deaths() {
    Split { nodes: 1000, minority: 100, seconds: 9, has_bridge: true }.check(3);
    Split { nodes: 1000, minority: 500, seconds: 12, has_bridge: false }.check(4);
}
