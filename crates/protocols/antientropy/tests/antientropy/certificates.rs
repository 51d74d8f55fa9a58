//! Death certificates, as described in section 2 of Demers et al. 1987.

use crate::common::{Item, Node, Number, Numbers, equal, item, timestamp, write};
use bruit_antientropy::{Config, Database, Entry, Retention};
use bruit_data_structures::{Hlc, Ledger, MergeOutcome, Order, Set, Span};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Wall};

const SECOND: Duration = Duration::from_secs(1);
/// Certificates are active for 10 seconds and dormant for 100.
const RETENTION: Retention = Retention {
    items: 1000,
    active: Duration::from_secs(10),
    dormant: Duration::from_secs(100),
    sketch: false,
};

fn database(me: u64) -> Numbers {
    Database::new(PeerId(me), RETENTION)
}

fn deleted(key: u64, millis: u64, sites: &[PeerId]) -> Item {
    Entry::deleted(Number(key), timestamp(millis), sites)
}

fn cluster(n: u32) -> Harness<Node> {
    let config = Config { every: SECOND, ..Config::default() };
    Harness::new(n, 4, Links::default(), |me| {
        Node::new(config.clone().into(), Database::new(me, RETENTION)).expect("valid config")
    })
}

/// Section 2: the certificate keeps the item from being resurrected, and is eventually discarded
/// itself.
#[test]
fn delete_propagates_and_its_certificate_expires() {
    let mut net = cluster(4);
    write(&mut net, 1, [item(1)]);
    net.run(8 * SECOND);
    assert!((1..=4).all(|i| net.site(i).ledger().value(Number(1)).is_some()));
    let now = net.now().0 / 1000;
    write(&mut net, 2, [deleted(1, now, &[PeerId(3)])]);
    net.run(8 * SECOND);
    assert!((1..=4).all(|i| net.site(i).ledger().entry(Number(1)).is_some_and(Entry::is_deleted)));
    net.run(8 * SECOND);
    let held = |net: &Harness<Node>| [1, 2, 3, 4].map(|i| net.site(i).ledger().dormant());
    assert!((1..=4).all(|i| net.site(i).ledger().is_empty()) && equal(&net, 4));
    assert_eq!(held(&net), [0, 0, 1, 0], "the certificate is dormant at its retention site");
    net.run(110 * SECOND);
    assert_eq!(held(&net), [0; 4]);
}

/// Section 2.1: a node returns with the item after more than tau1. The dormant certificate is
/// reactivated and deletes it.
#[test]
fn obsolete_item_reactivates_a_dormant_certificate() {
    let mut net = cluster(4);
    write(&mut net, 1, [item(1)]);
    net.run(8 * SECOND);
    (1..=3).for_each(|i| (net.cut(4, i), net.cut(i, 4)).0);
    let now = net.now().0 / 1000;
    write(&mut net, 2, [deleted(1, now, &[PeerId(3)])]);
    net.run(25 * SECOND);
    assert!(net.site(1).ledger().is_empty() && net.site(4).ledger().value(Number(1)).is_some());
    net.heal();
    net.run(8 * SECOND);
    assert!(
        (1..=4).all(|i| net.site(i).ledger().entry(Number(1)).is_none_or(Entry::is_deleted)),
        "deleted again"
    );
    assert_eq!((1..=4).map(|i| net.site(i).counters().awakened).sum::<u64>(), 1);
    net.run(20 * SECOND);
    assert!((1..=4).all(|i| net.site(i).ledger().is_empty()));
    assert_eq!(net.site(3).ledger().dormant(), 1);
}

/// Section 2.2: the activation timestamp is separate from that of the delete, so a value written
/// after the delete survives.
#[test]
fn reactivated_certificate_does_not_delete_a_newer_value() {
    let mut site = database(3);
    assert_eq!(site.merge(deleted(1, 1_000, &[PeerId(3)]), Wall(1_000)), MergeOutcome::New);
    site.expire(Wall(12_000));
    assert_eq!((site.len(), site.dormant()), (0, 1));
    let MergeOutcome::Reactivated(certificate) =
        site.merge(Entry::value(Number(1), timestamp(500), Number(5)), Wall(20_000))
    else {
        panic!("the item is obsolete");
    };
    assert_eq!(
        (certificate.version.at, certificate.version.active),
        (timestamp(1_000), timestamp(20_000))
    );
    let mut other = database(4);
    let since = Entry::value(Number(1), timestamp(15_000), Number(6));
    assert!(other.insert(since.clone()));
    assert_eq!(other.merge(certificate.clone(), Wall(20_001)), MergeOutcome::Known);
    assert_eq!(other.value(Number(1)), Some(&Number(6)));
    assert_eq!(
        site.merge(since, Wall(20_001)),
        MergeOutcome::New,
        "the newer value supersedes the certificate"
    );
    assert_eq!(site.checksum(Order::KeyHash, Span::ALL), other.checksum(Order::KeyHash, Span::ALL));
}

/// Section 2.1: a dormant certificate is excluded from comparisons, and a newer value removes it.
#[test]
fn dormant_certificate_is_not_replicated_and_yields_to_a_newer_value() {
    let mut site = database(3);
    site.merge(deleted(1, 1_000, &[PeerId(3)]), Wall(1_000));
    let certificate = site.entry(Number(1)).expect("the certificate is active").version;
    site.expire(Wall(11_000));
    assert_eq!(
        (
            site.checksum(Order::Time, Span::ALL).count,
            site.versions(Order::KeyHash, Span::ALL).count()
        ),
        (0, 0)
    );
    assert!(site.has(certificate) && site.get(certificate).is_none());
    assert_eq!(
        site.merge(Entry::value(Number(1), timestamp(12_000), Number(2)), Wall(12_000)),
        MergeOutcome::New
    );
    assert_eq!((site.dormant(), site.value(Number(1))), (0, Some(&Number(2))));
    site.expire(Wall(1_000_000));
    assert_eq!(site.len(), 1);
}

/// A certificate that arrives after its active period is not replicated, but still deletes the
/// item.
#[test]
fn late_certificate_is_kept_only_by_its_retention_sites() {
    let late = deleted(1, 1_000, &[PeerId(3)]);
    let (mut site, mut other, mut holder) = (database(3), database(4), database(5));
    assert!(holder.insert(item(1)));
    assert_eq!(site.merge(late.clone(), Wall(20_000)), MergeOutcome::Known);
    assert_eq!(other.merge(late.clone(), Wall(20_000)), MergeOutcome::Known);
    assert_eq!(holder.merge(late.clone(), Wall(20_000)), MergeOutcome::New);
    assert_eq!(
        [&site, &other, &holder].map(|base| (base.len(), base.dormant())),
        [(0, 1), (0, 0), (0, 0)]
    );
    assert_eq!(site.merge(late, Wall(200_000)), MergeOutcome::Known);
    site.expire(Wall(200_000));
    assert_eq!(site.dormant(), 0, "the dormant period has ended");
}

/// After random writes, deletes and expiries, both indexes match the items and the capacity limit
/// holds.
#[test]
fn hash_and_time_indexes_stay_consistent() {
    let mut rng = bruit_proto::Rng::seeded(5);
    let mut base = database(3);
    for step in 0..4_000u64 {
        let (key, at) = (u64::from(rng.below(1_500)), u64::from(rng.below(60_000)));
        let entry = if rng.chance(200_000) {
            deleted(key, at, &[PeerId(3)])
        } else {
            Entry::value(Number(key), timestamp(at), Number(0))
        };
        base.merge(entry, Wall(10 * step));
        base.expire(Wall(10 * step));
        assert!(base.len() + base.dormant() <= 1_000);
    }
    assert!(base.refused() > 0 && base.dormant() > 0);
    let orders = [Order::KeyHash, Order::Time];
    let [by_hash, by_time] = orders.map(|order| base.checksum(order, Span::ALL));
    assert_eq!((by_hash, by_hash.count), (by_time, base.len() as u64));
    for order in orders {
        let versions: Vec<_> = base.versions(order, Span::ALL).collect();
        assert!(
            versions
                .windows(2)
                .all(|two| Numbers::position(order, &two[0]) < Numbers::position(order, &two[1]))
        );
        let prints = versions.iter().fold(0u64, |sum, version| {
            sum.wrapping_add(version.fingerprint(Numbers::key_hash(version.key)))
        });
        assert_eq!((versions.len(), prints), (base.len(), by_hash.prints));
        assert!(
            versions
                .iter()
                .all(|version| base.get(*version).is_some_and(|entry| entry.version == *version))
        );
    }
    assert_eq!(base.iter().filter(|entry| entry.version.at > Hlc::at(Wall(60_000))).count(), 0);
}

/// With equal timestamps the greater writer id wins in either arrival order, and this also applies
/// to dormant certificates.
#[test]
fn writer_id_breaks_timestamp_ties() {
    let (a, b) = (
        Entry::value(Number(1), timestamp(5), Number(1)),
        Entry::value(Number(1), timestamp(5), Number(2)),
    );
    let [a, b] = [(a, 1), (b, 2)]
        .map(|(entry, by)| Entry { version: entry.version.by(PeerId(by)), ..entry });
    for order in [[&a, &b], [&b, &a]] {
        let mut held = Database::new(PeerId(1), RETENTION);
        order.into_iter().for_each(|entry| {
            assert_eq!(held.insert(entry.clone()), entry == &b || order[0] == &a)
        });
        assert_eq!(held.value(Number(1)), Some(&Number(2)));
    }
    let gone = Entry::deleted(Number(1), timestamp(5), &[PeerId(1)]);
    let gone = Entry { version: gone.version.by(PeerId(3)), ..gone };
    let mut held: Database<Number, Number> = Database::new(PeerId(1), RETENTION);
    held.insert(gone);
    held.expire(Wall(20_000));
    assert_eq!((held.len(), held.dormant()), (0, 1));
    assert!(matches!(held.merge(b, Wall(20_000)), MergeOutcome::Reactivated(_)));
}
