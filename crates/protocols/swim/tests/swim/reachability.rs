//! The diagnosis of an advertised address that members cannot reach.

use crate::common::secs;
use crate::simulated::{join_all, started};
use bruit_proto::{Origin, Path, Protocol};
use bruit_sim::{Links, World, id};
use bruit_swim::{Message, Profile, Swim, Unreachable, Update};

/// Returns a cluster whose members have joined through node 0, and keep pinging it as their seed.
fn cluster(n: u32) -> World<Swim> {
    let mut world = started(n, 1, Links::default(), Profile::Lan);
    join_all(&mut world);
    world
}

fn is_diagnosed(world: &mut World<Swim>) -> bool {
    world.protocol(0).diagnostics().unreachable() == Some(Unreachable::Address)
}

#[test]
fn pings_to_the_address_of_a_seed_neither_prevent_nor_end_the_diagnosis() {
    for n in [2, 5, 40] {
        let mut world = cluster(n);
        let right = world.protocol(0).me().record.addresses().to_vec();
        let wrong = vec!["192.0.2.1:7946".parse().unwrap()];
        world.command(0, |swim, cx| swim.set_addresses(cx, wrong)).unwrap();
        assert!(world.run_until(secs(120), is_diagnosed).is_some(), "{n} nodes");
        assert_eq!(world.run_until(secs(150), |world| !is_diagnosed(world)), None, "{n} nodes");
        world.command(0, |swim, cx| swim.set_addresses(cx, right)).unwrap();
        assert_eq!(world.run_until(secs(60), is_diagnosed), None, "{n} nodes");
    }
}

#[test]
fn a_relayed_ack_clears_an_address_that_was_in_doubt() {
    for n in [2, 5] {
        let mut world = cluster(n);
        let from = Origin { peer: Some(id(1)), path: Path::new(id(1).0, None) };
        for _ in 0..2 {
            world.command(0, |swim, cx| {
                let incarnation = swim.me().incarnation;
                let update = Update::Suspect { peer: id(0), incarnation, accusers: vec![id(1)] };
                swim.on_message(cx, from, Message::Update(update));
            });
        }
        assert_eq!(world.protocol(0).counters().refutations, 2);
        assert_eq!(world.run_until(secs(60), is_diagnosed), None, "{n} nodes");
    }
}
