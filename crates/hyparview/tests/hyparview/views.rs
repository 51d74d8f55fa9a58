//! What holds of the views of a whole cluster: after joins, crashes, cuts and floods.

use crate::common::{Cluster, id};
use bruit_hyparview::{Card, Config, Message, Priority};
use bruit_proto::{Duration, Origin, Path, Peers, Protocol, Record, Tags};

#[test]
fn who_joins_one_by_one_is_in_one_overlay_of_full_views() {
    for seed in 1..=2 {
        let cluster = Cluster::joined(100, seed, Duration::from_millis(100));
        assert_eq!((cluster.islands(), cluster.one_sided()), (vec![100], 0), "seed {seed}");
        assert!(cluster.degree() > 4.8, "seed {seed}: {}", cluster.degree());
    }
}

/// A thousand, through one contact, join in the lab's tests.
#[test]
fn who_joins_at_once_through_one_contact_is_in_one_overlay() {
    for seed in 1..=2 {
        let cluster = Cluster::joined(150, seed, Duration::ZERO);
        assert_eq!((cluster.islands(), cluster.one_sided()), (vec![150], 0), "seed {seed}");
        assert!(cluster.degree() > 4.7, "seed {seed}: {}", cluster.degree());
    }
}

#[test]
fn a_small_cluster_knows_everybody() {
    for n in 2..=6 {
        let cluster = Cluster::joined(n, 1, Duration::ZERO);
        assert!(cluster.up().all(|site| cluster.net.site(site).len() == n - 1 && cluster.net.site(site).size() == n), "{n}");
    }
}

/// Links are made and broken no more once views are full.
#[test]
fn repair_ends() {
    for seed in 1..=2 {
        let mut cluster = Cluster::joined(60, seed, Duration::from_millis(10));
        (1..=30).for_each(|site| cluster.net.kill(site * 2));
        cluster.run(120);
        assert_eq!((cluster.islands(), cluster.one_sided()), (vec![30], 0), "seed {seed}");
        assert!(cluster.degree() > 4.7, "seed {seed}: {}", cluster.degree());
        let before = cluster.linked();
        cluster.run(600);
        assert!(cluster.linked() <= before + 4, "seed {seed}: {} links won since", cluster.linked() - before);
    }
}

#[test]
fn halves_find_each_other_after_a_cut_of_any_length() {
    for (seed, length) in [(1, 8), (2, 60), (3, 1_800)] {
        let mut cluster = Cluster::joined(24, seed, Duration::from_millis(10));
        for (a, b) in (1..=12).flat_map(|a| (13..=24).map(move |b| (a, b))) {
            cluster.net.cut(a, b);
            cluster.net.cut(b, a);
        }
        cluster.run(length);
        assert_eq!(cluster.islands(), [12, 12]);
        cluster.net.heal();
        cluster.run(180);
        assert_eq!((cluster.islands(), cluster.one_sided()), (vec![24], 0), "cut for {length} s");
        let before = cluster.linked();
        cluster.run(600);
        assert!(cluster.linked() <= before + 4, "{} links won since", cluster.linked() - before);
    }
}

/// Twenty nodes that were alone for long would hang by the few links over which they were found.
#[test]
fn a_small_island_is_tied_in_by_many_links() {
    for seed in 1..=3 {
        let mut cluster = Cluster::new(220, seed, Config::default(), 0);
        for site in 2..=220 {
            if site != 201 {
                cluster.join(site, if site > 201 { 201 } else { 1 });
            }
            cluster.net.run(Duration::from_millis(10));
        }
        cluster.run(180);
        cluster.join(201, 1);
        cluster.run(180);
        let abroad = |site| cluster.neighbours(site).iter().filter(|peer| (1..=200).any(|other| id(other) == **peer)).count();
        let links: usize = (201..=220).map(abroad).sum();
        assert!(links > 12, "seed {seed}: {links} links");
    }
}

/// Names of nobody, each another, said by each of them.
#[test]
fn a_flood_of_strangers_pushes_nobody_out() {
    let mut cluster = Cluster::joined(60, 1, Duration::from_millis(10));
    cluster.run(120);
    let (links, reserve) = (cluster.neighbours(1), cluster.net.site(1).reserve().collect::<Vec<_>>());
    let (joined, before) = (cluster.linked(), cluster.net.site(1).counters());
    for i in 0..10_000_u32 {
        let at = vec!["10.9.9.9:1".parse().unwrap()];
        let card = Card::of(&Record::new(&format!("stranger{i}"), 1, at, Tags::default()).unwrap());
        let from = Origin { peer: Some(card.id()), path: Path::new(card.id().0, None) };
        let message = match i % 3 {
            0 => Message::Join(card),
            1 => Message::Neighbour { card, priority: Priority::High, room: None },
            _ => Message::Shuffle(vec![card], 1),
        };
        cluster.net.turn(1, |node, cx| node.on_message(cx, from, message));
        cluster.net.run(Duration::from_millis(2));
    }
    assert_eq!(cluster.neighbours(1), links);
    assert_eq!(cluster.linked(), joined);
    let stayed = reserve.iter().filter(|peer| cluster.net.site(1).reserve().any(|other| other == **peer)).count();
    assert!(stayed * 2 > reserve.len(), "{stayed} of {} are still in reserve", reserve.len());
    assert!(cluster.net.site(1).counters().dropped > before.dropped);
}

#[test]
fn who_leaves_is_not_missed() {
    let mut cluster = Cluster::joined(50, 1, Duration::from_millis(10));
    for site in 1..=10 {
        cluster.net.turn(site, |node, cx| node.leave(cx));
        cluster.run(1);
        assert!((11..=50).all(|other| !cluster.net.site(other).contains(id(site))));
        cluster.net.kill(site);
    }
    cluster.run(30);
    assert_eq!(cluster.islands(), [40]);
    assert!(cluster.degree() > 4.7, "{}", cluster.degree());
}

#[test]
fn the_usual_settings_take_16_kib() {
    let mut cluster = Cluster::new(2, 1, Config::default(), 0);
    let long = |i: u32| {
        let at = vec!["[2001:db8::1]:7946".parse().unwrap(); 2];
        Card::of(&Record::new(&format!("{i:0128}"), 1, at, Tags::default()).unwrap())
    };
    cluster.join(2, 1);
    cluster.run(1);
    for i in 0..2_000 {
        let (peer, cards) = (id(2), (0..5).map(|k| long(i * 5 + k)).collect());
        let from = Origin { peer: Some(peer), path: Path::new(peer.0, None) };
        cluster.net.turn(1, |node, cx| node.on_message(cx, from, Message::Shuffle(cards, 1)));
        cluster.net.run(Duration::from_millis(100));
        assert!(cluster.net.site(1).memory() <= 16 << 10, "{} B", cluster.net.site(1).memory());
    }
    assert!(cluster.net.site(1).memory() > 8 << 10, "{} B", cluster.net.site(1).memory());
}
