//! Signs that look like contact with a cluster, but prove none.

use crate::agent_world::{cluster, hosts, is_ready};
use crate::cluster::SECOND;
use crate::cluster::world::lossy_udp;
use bruit_proto::plant;
use bruit_sim::id;
use bruit_stacks::lifecycle::{Phase, Seed, Wait};

#[test]
fn a_seed_name_without_an_address_has_not_answered() {
    for (mutant, wait) in [("", Some(Wait::Lookup)), ("name without an address has answered", None)]
    {
        plant(mutant);
        let mut world = hosts(2, 1);
        world.start(0);
        world.start(1);
        let vacant = Seed { is_name: true, is_complete: true, ..Seed::default() };
        world.command(1, |stack, cx| stack.report_seeds(cx, &[vacant]));
        world.run(60 * SECOND);
        assert_eq!(world.protocol(1).lifecycle().status().wait, wait);
        assert_eq!(is_ready(&world, 1), wait.is_none());

        let seed = Seed::at(world.contact(1, 0), world.address(0));
        world.command(1, |stack, cx| stack.report_seeds(cx, &[seed]));
        world.run(15 * SECOND);
        assert!(is_ready(&world, 1) && world.protocol(1).has_live_peers());
    }
}

/// Paused processes accept every connection, like a proxy on the node's own host.
#[test]
fn accepted_connections_do_not_keep_an_isolated_node_ready() {
    for mutant in ["", "accepted connection proves the network"] {
        plant(mutant);
        let mut world = cluster(4, 1);
        for i in 0..3 {
            world.pause(i, 300 * SECOND);
        }
        world.run(60 * SECOND);
        assert_eq!(world.protocol(3).lifecycle().status().phase, Phase::CutOff);
        assert_eq!(is_ready(&world, 3), !mutant.is_empty());
    }
}

#[test]
fn a_member_that_answers_only_through_others_is_reported_after_a_minute() {
    for (mutant, expected) in [("", vec![id(1)]), ("relayed answers hide a broken path", vec![])] {
        plant(mutant);
        let mut world = cluster(4, 1);
        world.cut(0, 1);
        world.cut(1, 0);
        for (seconds, expected) in [(50, vec![]), (25, expected)] {
            world.run(seconds * SECOND);
            assert_eq!(world.protocol(0).swim().relayed_members(), expected);
            assert!(world.protocol(2).swim().relayed_members().is_empty());
            assert!((0..4).all(|i| is_ready(&world, i)));
        }
        world.heal();
        world.run(3 * SECOND);
        assert!(world.protocol(0).swim().relayed_members().is_empty());
    }
}

#[test]
fn packet_loss_is_no_broken_path() {
    let mut world = cluster(5, 1);
    world.set_links(lossy_udp(30));
    for _ in 0..300 {
        world.run(SECOND);
        assert!((0..5).all(|i| world.protocol(i).swim().relayed_members().is_empty()));
    }
}
