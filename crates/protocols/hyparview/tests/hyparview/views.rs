//! Properties of the whole overlay after joins, crashes, partitions and floods.

use crate::common::{Cluster, id, record};
use crate::effort;
use bruit_hyparview::{Config, HyParView, Message, PeerDescriptor, Priority};
use bruit_proto::{Duration, Origin, Path, Peers, Protocol, Record, Tags};

#[test]
fn sequential_joins_form_one_overlay_with_full_views() {
    for seed in effort::sample(1..=2) {
        let cluster = Cluster::joined(100, seed, Duration::from_millis(100));
        assert_eq!((cluster.islands(), cluster.one_sided()), (vec![100], 0), "seed {seed}");
        assert!(cluster.degree() > 4.8, "seed {seed}: {}", cluster.degree());
    }
}

/// The simulator's tests cover a thousand nodes that join through one contact.
#[test]
fn simultaneous_joins_through_one_contact_form_one_overlay() {
    for seed in effort::sample(1..=2) {
        let cluster = Cluster::joined(150, seed, Duration::ZERO);
        assert_eq!((cluster.islands(), cluster.one_sided()), (vec![150], 0), "seed {seed}");
        assert!(cluster.degree() > 4.7, "seed {seed}: {}", cluster.degree());
    }
}

#[test]
fn small_cluster_is_fully_connected() {
    for n in 2..=6 {
        let cluster = Cluster::joined(n, 1, Duration::ZERO);
        assert!(
            cluster
                .up()
                .all(|site| cluster.net.site(site).len() == n - 1
                    && cluster.net.site(site).size() == n),
            "{n}"
        );
    }
}

/// Links stop changing once the views are full.
#[test]
fn links_stabilise_after_repair() {
    for seed in effort::sample(1..=2) {
        let mut cluster = Cluster::joined(60, seed, Duration::from_millis(10));
        (1..=30).for_each(|site| cluster.net.kill(site * 2));
        cluster.run(120);
        assert_eq!((cluster.islands(), cluster.one_sided()), (vec![30], 0), "seed {seed}");
        assert!(cluster.degree() > 4.7, "seed {seed}: {}", cluster.degree());
        let before = cluster.linked();
        cluster.run(600);
        assert!(
            cluster.linked() <= before + 4,
            "seed {seed}: {} links added after convergence",
            cluster.linked() - before
        );
    }
}

#[test]
fn partition_of_any_length_heals() {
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
        assert_eq!(
            (cluster.islands(), cluster.one_sided()),
            (vec![24], 0),
            "partition of {length} s"
        );
        let before = cluster.linked();
        cluster.run(600);
        assert!(
            cluster.linked() <= before + 4,
            "{} links added after convergence",
            cluster.linked() - before
        );
    }
}

/// Without link swaps, a long-separated island of twenty nodes would stay attached only by the few
/// links that bridged it.
#[test]
fn small_island_merges_with_many_links() {
    for seed in effort::sample(1..=3) {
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
        let links_to_main = |site| {
            cluster
                .neighbours(site)
                .iter()
                .filter(|peer| (1..=200).any(|other| id(other) == **peer))
                .count()
        };
        let links: usize = (201..=220).map(links_to_main).sum();
        assert!(links > 12, "seed {seed}: {links} links");
    }
}

/// Each message comes from a different fake node, which never answers.
#[test]
fn flood_of_fake_peers_evicts_no_neighbour() {
    let mut cluster = Cluster::joined(60, 1, Duration::from_millis(10));
    cluster.run(120);
    let (links, passive) =
        (cluster.neighbours(1), cluster.net.site(1).passive_view().collect::<Vec<_>>());
    let (joined, before) = (cluster.linked(), cluster.net.site(1).counters());
    for i in 0..10_000_u32 {
        let at = vec!["10.9.9.9:1".parse().unwrap()];
        let descriptor = PeerDescriptor::of(
            &Record::new(&format!("stranger{i}"), 1, at, Tags::default()).unwrap(),
        );
        let from = Origin { peer: Some(descriptor.id()), path: Path::new(descriptor.id().0, None) };
        let message = match i % 3 {
            0 => Message::Join(descriptor),
            1 => {
                Message::Neighbour { sender: descriptor, priority: Priority::High, referral: None }
            }
            _ => Message::Shuffle { descriptors: vec![descriptor], hops_left: 1 },
        };
        cluster.net.turn(1, |node, cx| node.on_message(cx, from, message));
        cluster.net.run(Duration::from_millis(2));
    }
    assert_eq!(cluster.neighbours(1), links);
    assert_eq!(cluster.linked(), joined);
    let stayed = passive
        .iter()
        .filter(|peer| cluster.net.site(1).passive_view().any(|other| other == **peer))
        .count();
    assert!(
        stayed * 2 > passive.len(),
        "{stayed} of {} are still in the passive view",
        passive.len()
    );
    assert!(cluster.net.site(1).counters().dropped > before.dropped);
}

#[test]
fn graceful_leaves_keep_the_overlay_connected() {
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
fn default_settings_use_at_most_16_kib() {
    let mut cluster = Cluster::new(2, 1, Config::default(), 0);
    let long = |i: u32| {
        let at = vec!["[2001:db8::1]:7946".parse().unwrap(); 2];
        PeerDescriptor::of(&Record::new(&format!("{i:0128}"), 1, at, Tags::default()).unwrap())
    };
    cluster.join(2, 1);
    cluster.run(1);
    for i in 0..2_000 {
        let (peer, descriptors) = (id(2), (0..5).map(|k| long(i * 5 + k)).collect());
        let from = Origin { peer: Some(peer), path: Path::new(peer.0, None) };
        cluster.net.turn(1, |node, cx| {
            node.on_message(cx, from, Message::Shuffle { descriptors, hops_left: 1 })
        });
        cluster.net.run(Duration::from_millis(100));
        assert!(cluster.net.site(1).memory() <= 16 << 10, "{} B", cluster.net.site(1).memory());
    }
    assert!(cluster.net.site(1).memory() > 8 << 10, "{} B", cluster.net.site(1).memory());
}

#[test]
fn rebuilt_contact_is_linked_within_two_ticks() {
    let cases =
        [2, 3, 20].into_iter().flat_map(|n| [(n, 0, false), (n, 200, false), (n, 200, true)]);
    for (seed, (n, downtime, leaves)) in (1..).zip(cases) {
        let mut cluster = Cluster::joined(n, seed, Duration::from_millis(100));
        if leaves {
            cluster.net.turn(1, HyParView::leave);
        }
        cluster.net.kill(1);
        cluster.run(downtime);
        cluster.net.restart(1, HyParView::new(Default::default(), record(1)).unwrap());
        cluster.run(2);
        assert!(!cluster.neighbours(1).is_empty(), "seed {seed}");
        cluster.run(60);
        assert_eq!((cluster.islands(), cluster.one_sided()), (vec![n as usize], 0), "seed {seed}");
    }
}
