//! Neighbours learn the new address of a node.

use crate::common::{Cluster, id};
use bruit_hyparview::{Event, HyParView, PeerDescriptor};
use bruit_proto::{Change, Duration, Record, Tags};
use std::sync::Arc;

fn moved() -> Arc<Record> {
    Arc::new(
        Record::new("n4", 44, vec!["10.9.9.9:7946".parse().unwrap()], Tags::default()).unwrap(),
    )
}

fn assert_all_have_the_new_address(cluster: &mut Cluster) {
    for site in 1..=3 {
        assert!(
            cluster
                .net
                .site(site)
                .neighbours()
                .any(|descriptor| *descriptor == PeerDescriptor::of(&moved())),
            "n{site}"
        );
        assert!(
            cluster
                .net
                .events(site)
                .contains(&Event::Peer { peer: id(4), change: Change::Changed }),
            "n{site}"
        );
    }
}

#[test]
fn new_address_is_learned_after_an_undetected_restart() {
    let mut cluster = Cluster::joined(4, 1, Duration::ZERO);
    cluster.net.kill(4);
    cluster.net.restart(4, HyParView::new(Arc::default(), moved()).unwrap());
    cluster.join(4, 1);
    cluster.run(10);
    assert_all_have_the_new_address(&mut cluster);
}

#[test]
fn new_address_is_learned_even_if_the_first_announcement_is_lost() {
    let mut cluster = Cluster::joined(4, 1, Duration::ZERO);
    (1..=3).for_each(|site| cluster.net.cut(4, site));
    cluster.net.turn(4, |node, cx| node.set_record(cx, moved()));
    cluster.net.heal();
    cluster.run(10);
    assert_all_have_the_new_address(&mut cluster);
}
