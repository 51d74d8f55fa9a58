//! Links whose round trips are longer than [`Config::answer`].

use crate::common::Cluster;
use bruit_hyparview::{Config, Event};
use bruit_proto::harness::Links;
use bruit_proto::{CloseReason, Duration, PeerId};

/// One-way delays in milliseconds: around the timeout, above it, and just within the silence that
/// fails a neighbour.
const DELAYS: [(u64, u64); 4] = [(200, 300), (300, 500), (10, 1_000), (1_200, 1_450)];

fn cluster(n: u32, seed: u64, (min, max): (u64, u64)) -> Cluster {
    let links = Links {
        delay: (Duration::from_millis(min), Duration::from_millis(max)),
        ..Links::default()
    };
    Cluster::with_links(n, seed, Config::default(), links)
}

#[test]
fn overlay_forms_heals_and_settles_on_slow_links() {
    for (seed, delay) in (1..).zip(DELAYS) {
        let mut cluster = cluster(60, seed, delay);
        for site in 2..=60 {
            cluster.join(site, 1);
        }
        cluster.run(120);
        assert_eq!(cluster.islands(), [60], "{delay:?}");
        for site in 1..=42 {
            cluster.net.kill(site);
        }
        cluster.run(30);
        assert_eq!(cluster.islands(), [18], "{delay:?}");
        cluster.run(180);
        assert_eq!(cluster.one_sided(), 0, "{delay:?}");
        assert!(cluster.degree() > 4.7, "{delay:?}: {}", cluster.degree());
        let before = cluster.linked();
        cluster.run(300);
        assert!(
            cluster.linked() <= before + 4,
            "{delay:?}: {} links added after convergence",
            cluster.linked() - before
        );
    }
}

#[test]
fn partition_heals_on_slow_links() {
    for (seed, delay) in (1..).zip(DELAYS) {
        let mut cluster = cluster(24, seed, delay);
        for site in 2..=24 {
            cluster.join(site, 1);
        }
        cluster.run(120);
        for (a, b) in (1..=12).flat_map(|a| (13..=24).map(move |b| (a, b))) {
            cluster.net.cut(a, b);
            cluster.net.cut(b, a);
        }
        cluster.run(300);
        assert_eq!(cluster.islands(), [12, 12], "{delay:?}");
        cluster.net.heal();
        cluster.run(180);
        assert_eq!(cluster.islands(), [24], "{delay:?}");
    }
}

/// Joins `site` through `contact`, and returns whether the first result for that contact is a
/// success.
fn joins(cluster: &mut Cluster, site: u32, contact: u32) -> bool {
    cluster.net.events(site);
    cluster.join(site, contact);
    cluster.run(5);
    let contact = PeerId::contact(contact.into());
    let results =
        [Event::Joined { contact }, Event::JoinFailed { contact, why: CloseReason::Late }];
    cluster.net.events(site).into_iter().find(|event| results.contains(event)).expect("a result")
        == results[0]
}

#[test]
fn join_fails_if_and_only_if_the_contact_stays_silent() {
    for delay in [(1, 2)].into_iter().chain(DELAYS) {
        let mut cluster = cluster(4, 1, delay);
        cluster.net.kill(4);
        assert!(!joins(&mut cluster, 2, 4), "{delay:?}: without neighbours");
        assert!(joins(&mut cluster, 2, 1), "{delay:?}: while the dead contact is still retried");
        assert!(joins(&mut cluster, 2, 1), "{delay:?}: through a neighbour");
        assert!(!joins(&mut cluster, 2, 4), "{delay:?}: with neighbours");
        assert!(joins(&mut cluster, 2, 3), "{delay:?}: through another island");
        cluster.run(60);
        assert_eq!(cluster.islands(), [3], "{delay:?}");
    }
}

#[test]
fn join_links_two_clusters_before_their_censuses_have_settled() {
    let mut cluster = cluster(4, 1, (300, 500));
    cluster.join(2, 1);
    assert!(joins(&mut cluster, 4, 3));
    assert!(joins(&mut cluster, 2, 3));
    assert_eq!(cluster.islands(), [4]);
}
