//! Tests of partial membership, and of migrating between it and full membership.

use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Peers, Record, Restored, Tags};
use bruit_stacks::events::Filter;
use bruit_stacks::{Core, CoreConfig, Event, Membership};
use std::collections::BTreeMap;
use std::sync::Arc;

fn record(site: u32, session: u64) -> Arc<Record> {
    let at = format!("10.0.0.{site}:7946").parse().unwrap();
    let role = if site.is_multiple_of(3) { "web" } else { "db" };
    Arc::new(Record::new(&format!("n{site}"), session, vec![at], [("role", role)].into_iter().collect::<Tags>()).unwrap())
}

fn core(site: u32, session: u64, membership: Membership, disk: &BTreeMap<Vec<u8>, Vec<u8>>) -> Core {
    let core = Core::new(session, CoreConfig::default(), record(site, session)).with_persistence(&Restored::new(disk.clone()));
    core.with(membership, Arc::default())
}

fn joined(n: u32, seed: u64, loss_ppm: u32, membership: impl Fn(u32) -> Membership) -> Harness<Core> {
    let mut site = 0;
    let links = Links { loss_ppm, ..Links::default() };
    let mut net = Harness::with_ids((1..=n).map(|i| record(i, 1).id()).collect(), seed, links, |_| {
        site += 1;
        core(site, site.into(), membership(site), &BTreeMap::new())
    });
    for i in 2..=n {
        join(&mut net, i);
        net.run(Duration::from_millis(20));
    }
    net.run(Duration::from_secs(20));
    (1..=n).for_each(|i| drop(net.events(i)));
    net
}

fn join(net: &mut Harness<Core>, i: u32) {
    let seeds: Vec<PeerId> = (1..=3).filter(|seed| *seed != i).map(|seed| PeerId::contact(seed.into())).collect();
    net.turn(i, |core, cx| core.join(cx, &seeds));
}

fn delivered(net: &mut Harness<Core>, i: u32) -> Vec<String> {
    let events = net.events(i).into_iter();
    events.filter_map(|event| if let Event::Delivered(x) = event { Some(x.name.to_string()) } else { None }).collect()
}

#[test]
fn event_reaches_all_nodes_with_partial_views() {
    for loss in [0, 50_000] {
        let n = 60;
        let mut net = joined(n, 3, loss, |_| Membership::Partial);
        for i in 1..=n {
            let swim = net.site(i).swim();
            let live = swim.members().filter(|m| m.is_live()).count();
            assert!((2..=6).contains(&live), "node {i} has {live} live members, including itself");
            assert!((30..=120).contains(&swim.cluster_size()), "{}", swim.cluster_size());
        }
        net.turn(7, |core, cx| core.event(cx, "deploy", b"v1", Filter::all())).unwrap();
        let web = Filter::tags([("role", "web")]).unwrap();
        net.turn(8, |core, cx| core.event(cx, "reload", b"", web)).unwrap();
        net.run(Duration::from_secs(5));
        for i in 1..=n {
            let mut received = delivered(&mut net, i);
            received.sort();
            let expected: &[&str] = if i.is_multiple_of(3) { &["deploy", "reload"] } else { &["deploy"] };
            assert_eq!(received, expected, "node {i}, {loss} ppm lost");
        }
    }
}

#[test]
fn departed_neighbours_are_replaced() {
    let n = 30;
    let mut net = joined(n, 5, 0, |_| Membership::Partial);
    (11..=15).for_each(|i| net.turn(i, Core::leave));
    net.run(Duration::from_millis(200));
    assert!((11..=15).all(|i| net.events(i).contains(&Event::Gone)));
    (11..=20).for_each(|i| net.kill(i));
    net.run(Duration::from_secs(20));
    net.turn(2, |core, cx| core.event(cx, "after", b"", Filter::all())).unwrap();
    net.run(Duration::from_secs(3));
    for i in (1..=10).chain(21..=n) {
        assert_eq!(delivered(&mut net, i), ["after"], "node {i}");
        assert!(net.site(i).swim().len() >= 3, "node {i}");
    }
}

/// Rolling restarts migrate the cluster to partial membership and back. Every node must deliver every event exactly once.
#[test]
fn a_running_cluster_changes_its_membership_and_misses_no_event() {
    let n = 12;
    let mut net = joined(n, 8, 0, |_| Membership::Full);
    let (mut sent, mut session) = (Vec::new(), 100);
    let mut received: Vec<Vec<String>> = vec![Vec::new(); n as usize + 1];
    for mode in [Membership::Both, Membership::Partial, Membership::Both, Membership::Full] {
        for i in 1..=n {
            let last = format!("{mode:?}-{i}-last");
            net.turn(i, |core, cx| core.event(cx, &last, b"", Filter::all())).unwrap();
            sent.push(last);
            net.turn(i, Core::leave);
            net.run(Duration::from_millis(500));
            received[i as usize].extend(delivered(&mut net, i));
            net.kill(i);
            let (from, name) = (1 + i % n, format!("{mode:?}-{i}"));
            net.turn(from, |core, cx| core.event(cx, &name, b"", Filter::all())).unwrap();
            sent.push(name);
            net.run(Duration::from_secs(1));
            session += 1;
            let disk = net.disk(i).clone();
            net.restart(i, core(i, session, mode, &disk));
            join(&mut net, i);
            net.run(Duration::from_secs(4));
        }
        assert!((1..=n).all(|i| net.site(i).membership() == mode));
    }
    net.run(Duration::from_secs(20));
    sent.sort();
    for i in 1..=n {
        let mut all = std::mem::take(&mut received[i as usize]);
        all.extend(delivered(&mut net, i));
        let missed: Vec<&String> = sent.iter().filter(|name| !all.contains(name)).collect();
        assert!(
            missed.is_empty() && all.len() == sent.len(),
            "node {i} delivered {} of {} events, and missed {missed:?}",
            all.len(),
            sent.len()
        );
        assert_eq!(net.site(i).swim().len(), n - 1);
    }
}
