//! Signs that look like contact with a cluster, but prove none.

use crate::fixtures::agents;
use bruit_cluster::{Cluster, SECOND, id, lossy_udp};
use bruit_proto::plant;
use bruit_stacks::lifecycle::{Phase, Seed, Wait};

#[test]
fn a_seed_name_without_an_address_has_not_answered() {
    for (mutant, wait) in [("", Some(Wait::Lookup)), ("name without an address has answered", None)]
    {
        plant(mutant);
        let mut cluster = Cluster::builder(2).build();
        cluster.start(0);
        cluster.spawn(1, true);
        let vacant = Seed { is_name: true, is_complete: true, ..Seed::default() };
        cluster.command(1, |stack, cx| stack.report_seeds(cx, &[vacant]));
        cluster.run(60 * SECOND);
        assert_eq!(cluster.protocol(1).lifecycle().status().wait, wait);
        assert_eq!(cluster.is_ready(1), wait.is_none());

        cluster.report_seeds(1, &[0]);
        cluster.run(15 * SECOND);
        assert!(cluster.is_ready(1) && cluster.protocol(1).has_live_peers());
    }
}

/// Paused processes accept every connection, like a proxy on the node's own host.
#[test]
fn accepted_connections_do_not_keep_an_isolated_node_ready() {
    for mutant in ["", "accepted connection proves the network"] {
        plant(mutant);
        let mut cluster = agents(4, 1);
        for i in 0..3 {
            cluster.pause(i, 300 * SECOND);
        }
        cluster.run(60 * SECOND);
        assert_eq!(cluster.phase(3), Phase::CutOff);
        assert_eq!(cluster.is_ready(3), !mutant.is_empty());
    }
}

#[test]
fn a_member_that_answers_only_through_others_is_reported_after_a_minute() {
    for (mutant, expected) in [("", vec![id(1)]), ("relayed answers hide a broken path", vec![])] {
        plant(mutant);
        let mut cluster = agents(4, 1);
        cluster.cut(0, 1);
        cluster.cut(1, 0);
        for (seconds, expected) in [(50, vec![]), (25, expected)] {
            cluster.run(seconds * SECOND);
            assert_eq!(cluster.protocol(0).swim().diagnostics().relayed_members(), expected);
            assert!(cluster.protocol(2).swim().diagnostics().relayed_members().is_empty());
            assert!((0..4).all(|i| cluster.is_ready(i)));
        }
        cluster.heal();
        cluster.run(3 * SECOND);
        assert!(cluster.protocol(0).swim().diagnostics().relayed_members().is_empty());
    }
}

#[test]
fn packet_loss_is_no_broken_path() {
    let mut cluster = agents(5, 1);
    cluster.set_links(lossy_udp(30));
    for _ in 0..300 {
        cluster.run(SECOND);
        assert!(
            (0..5).all(|i| cluster.protocol(i).swim().diagnostics().relayed_members().is_empty())
        );
    }
}
