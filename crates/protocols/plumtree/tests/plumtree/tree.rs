//! The paper's rules, on six fully connected nodes. The lab tests them on partial views and in
//! large clusters.

use crate::common::{Cluster, Message, Number};
use bruit_plumtree::{Announcement, Config, Event};
use bruit_proto::{Change, Duration, Origin, Path, PeerId, Protocol};

const SECOND: Duration = Duration::from_secs(1);

/// The first item floods all links and prunes them to a tree. Each later item reaches each node
/// once.
#[test]
fn first_item_builds_the_tree() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(6, seed);
        cluster.publish(1, 1, SECOND);
        let first = cluster.sum(|counters| counters.data);
        assert!(first > 15 && cluster.lacking(1).is_empty(), "{first}");
        for number in 2..10 {
            cluster.publish(1 + number as u32 % 6, number, SECOND);
            assert!(cluster.lacking(number).is_empty(), "seed {seed}, {number}");
        }
        let later = cluster.sum(|counters| counters.data) - first;
        assert!(
            (8 * 5..=8 * 5 + 2).contains(&later),
            "seed {seed}: {later} copies of 8 items to 5 nodes"
        );
    }
}

/// Builds the tree with one item and returns the peer from which node 4 receives the next.
fn parent(cluster: &mut Cluster) -> PeerId {
    cluster.publish(1, 1, SECOND);
    cluster.net.events(4);
    cluster.publish(1, 2, SECOND);
    match cluster.net.events(4)[..] {
        [Event::News { via: Some(via), .. }] => via,
        ref other => panic!("{other:?}"),
    }
}

/// The replacement is grafted before any item goes missing.
#[test]
fn lost_eager_link_is_replaced() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(6, seed);
        let gone = parent(&mut cluster);
        cluster.net.cut(gone.0 as u32, 4);
        cluster.net.turn(4, |node, cx| node.on_peer(cx, gone, Change::Left));
        cluster.net.run(SECOND);
        cluster.publish(1, 3, Duration::from_millis(100));
        assert!(cluster.lacking(3).is_empty(), "seed {seed}");
    }
}

/// Another neighbour announces the item, and the link to that neighbour becomes eager.
#[test]
fn missing_item_is_recovered_by_graft() {
    let mut cluster = Cluster::new(6, 1);
    let via = parent(&mut cluster);
    cluster.net.cut(via.0 as u32, 4);
    cluster.publish(1, 3, Duration::from_millis(900));
    assert_eq!(cluster.lacking(3), [4]);
    cluster.net.run(SECOND);
    assert!(cluster.lacking(3).is_empty());
    let grafts = cluster.sum(|counters| counters.grafts);
    cluster.publish(1, 4, Duration::from_millis(100));
    assert!(
        cluster.lacking(4).is_empty() && cluster.sum(|counters| counters.grafts) == grafts,
        "the grafted link delivers"
    );
}

/// Delivers a message from `peer` to node 4, and returns whether its links to nodes 2 and 3 are
/// then eager.
fn deliver(cluster: &mut Cluster, peer: u64, message: Message) -> (bool, bool) {
    let from = Origin { peer: Some(PeerId(peer)), path: Path::new(peer, None) };
    cluster.net.turn(4, |node, cx| node.on_message(cx, from, message));
    (cluster.net.site(4).is_eager(PeerId(2)), cluster.net.site(4).is_eager(PeerId(3)))
}

#[test]
fn long_path_is_shortened() {
    let mut cluster = Cluster::new(6, 1);
    deliver(&mut cluster, 3, Message::Prune);
    deliver(&mut cluster, 3, Message::Have(vec![Announcement { id: Number(2), hop: 2 }]));
    assert_eq!(
        deliver(&mut cluster, 2, Message::Gossip { item: Number(2), hop: 20 }),
        (false, true)
    );
}

/// The two items arrive first over different links. If both pruned, neither link would stay eager.
#[test]
fn concurrent_items_leave_one_link_eager() {
    for number in 0..20 {
        let mut cluster = Cluster::new(6, 1);
        let [one, other] = [0, 1].map(|i| Message::Gossip { item: Number(2 * number + i), hop: 3 });
        deliver(&mut cluster, 2, one.clone());
        deliver(&mut cluster, 3, other.clone());
        deliver(&mut cluster, 3, one);
        let left = deliver(&mut cluster, 2, other);
        assert!(matches!(left, (true, false) | (false, true)), "{number}: {left:?}");
    }
}

/// All links of the publisher are lazy, as when its eager neighbours have left.
#[test]
fn node_without_eager_links_pushes_to_all() {
    let mut cluster = Cluster::new(6, 1);
    cluster.publish(1, 1, SECOND);
    for peer in (1..=6).filter(|peer| *peer != 3) {
        let from = Origin { peer: Some(PeerId(peer)), path: Path::new(peer, None) };
        cluster.net.turn(3, |node, cx| node.on_message(cx, from, Message::Prune));
    }
    cluster.publish(3, 2, Duration::from_millis(20));
    assert!(cluster.lacking(2).is_empty());
}

#[test]
fn many_items_are_announced_together() {
    let mut cluster = Cluster::new(6, 1);
    cluster.publish(1, 1, SECOND);
    let before = cluster.sum(|counters| counters.announcements);
    (0..1_000).for_each(|number| cluster.publish(1, 100 + number, Duration::from_micros(100)));
    cluster.net.run(SECOND * 2);
    let announcements = cluster.sum(|counters| counters.announcements) - before;
    // 20 links are outside the tree's 5, and each end announces 48 ids per message.
    assert!(
        announcements <= 2 * 20 * 1_000 / 48 && cluster.lacking(1_099).is_empty(),
        "{announcements}"
    );
    assert!((1..=6).all(|site| cluster.net.site(site).is_quiet()));
}

/// Only a few of the bogus ids are recorded, and each is requested four times.
#[test]
fn bogus_announcements_have_bounded_cost() {
    let mut cluster = Cluster::new(6, 1);
    cluster.publish(1, 1, SECOND);
    for flood in 0..1_000 {
        let ids =
            (0..40).map(|k| Announcement { id: Number(1_000 + flood * 40 + k), hop: 1 }).collect();
        let from = Origin { peer: Some(PeerId(2)), path: Path::new(2, None) };
        cluster.net.turn(1, |node, cx| node.on_message(cx, from, Message::Have(ids)));
        assert!(cluster.net.site(1).tracked_entries() <= Config::MAX_UNCONFIRMED + 5);
    }
    let before = cluster.sum(|counters| counters.grafts);
    cluster.net.run(SECOND * 10);
    assert!(
        cluster.net.site(1).is_quiet()
            && cluster.net.site(1).counters().dropped == 40_000 - Config::MAX_UNCONFIRMED as u64
    );
    assert!(cluster.sum(|counters| counters.grafts) <= before + 4);
}
