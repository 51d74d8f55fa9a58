//! The paper's clauses, among six nodes that all are neighbours. On partial views, and in large numbers, the lab runs them.

use crate::common::{Cluster, Message, Number};
use bruit_plumtree::{Config, Event};
use bruit_proto::{Change, Duration, Origin, Path, PeerId, Protocol};

const SECOND: Duration = Duration::from_secs(1);

/// The first item floods all links and prunes them to a tree; each later one comes to each node once.
#[test]
fn the_first_item_makes_the_tree() {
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
        assert!((8 * 5..=8 * 5 + 2).contains(&later), "seed {seed}: {later} copies of 8 items to 5 nodes");
    }
}

/// From whom node 4 has the second item, when the first has made the tree.
fn parent(cluster: &mut Cluster) -> PeerId {
    cluster.publish(1, 1, SECOND);
    cluster.net.events(4);
    cluster.publish(1, 2, SECOND);
    match cluster.net.events(4)[..] {
        [Event::News { via: Some(via), .. }] => via,
        ref other => panic!("{other:?}"),
    }
}

/// Nothing has to be missed first.
#[test]
fn who_loses_a_branch_makes_another() {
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

/// Another neighbour has announced it, and its link becomes a branch.
#[test]
fn what_is_lost_in_the_tree_is_grafted() {
    let mut cluster = Cluster::new(6, 1);
    let via = parent(&mut cluster);
    cluster.net.cut(via.0 as u32, 4);
    cluster.publish(1, 3, Duration::from_millis(900));
    assert_eq!(cluster.lacking(3), [4]);
    cluster.net.run(SECOND);
    assert!(cluster.lacking(3).is_empty());
    let grafts = cluster.sum(|counters| counters.grafts);
    cluster.publish(1, 4, Duration::from_millis(100));
    assert!(cluster.lacking(4).is_empty() && cluster.sum(|counters| counters.grafts) == grafts, "the new branch serves");
}

/// Says something to node 4 as another, and returns which of its links to 2 and 3 are eager then.
fn hear(cluster: &mut Cluster, peer: u64, message: Message) -> (bool, bool) {
    let from = Origin { peer: Some(PeerId(peer)), path: Path::new(peer, None) };
    cluster.net.turn(4, |node, cx| node.on_message(cx, from, message));
    (cluster.net.site(4).is_eager(PeerId(2)), cluster.net.site(4).is_eager(PeerId(3)))
}

#[test]
fn a_long_way_is_shortened() {
    let mut cluster = Cluster::new(6, 1);
    hear(&mut cluster, 3, Message::Prune);
    hear(&mut cluster, 3, Message::Have(vec![(Number(2), 2)]));
    assert_eq!(hear(&mut cluster, 2, Message::Gossip(Number(2), 20)), (false, true));
}

/// Each comes first by another way. Pruned for both, nothing would come by either.
#[test]
fn two_items_under_way_at_once_leave_one_of_two_ways() {
    for number in 0..20 {
        let mut cluster = Cluster::new(6, 1);
        let [one, other] = [0, 1].map(|i| Message::Gossip(Number(2 * number + i), 3));
        hear(&mut cluster, 2, one.clone());
        hear(&mut cluster, 3, other.clone());
        hear(&mut cluster, 3, one);
        let left = hear(&mut cluster, 2, other);
        assert!(matches!(left, (true, false) | (false, true)), "{number}: {left:?}");
    }
}

/// All its links are lazy, as when the neighbours that were its branches have left.
#[test]
fn who_is_in_no_tree_tells_all() {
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
    let said = cluster.sum(|counters| counters.announcements) - before;
    // 20 links are not in the tree's 5, and each end has 48 names in a message.
    assert!(said <= 2 * 20 * 1_000 / 48 && cluster.lacking(1_099).is_empty(), "{said}");
    assert!((1..=6).all(|site| cluster.net.site(site).is_quiet()));
}

/// It is asked for each of the few that are noted, four times.
#[test]
fn who_announces_what_nobody_has_costs_little() {
    let mut cluster = Cluster::new(6, 1);
    cluster.publish(1, 1, SECOND);
    for flood in 0..1_000 {
        let names = (0..40).map(|k| (Number(1_000 + flood * 40 + k), 1)).collect();
        let from = Origin { peer: Some(PeerId(2)), path: Path::new(2, None) };
        cluster.net.turn(1, |node, cx| node.on_message(cx, from, Message::Have(names)));
        assert!(cluster.net.site(1).holds() <= Config::ALONE + 5);
    }
    let before = cluster.sum(|counters| counters.grafts);
    cluster.net.run(SECOND * 10);
    assert!(cluster.net.site(1).is_quiet() && cluster.net.site(1).counters().dropped == 40_000 - Config::ALONE as u64);
    assert!(cluster.sum(|counters| counters.grafts) <= before + 4);
}
