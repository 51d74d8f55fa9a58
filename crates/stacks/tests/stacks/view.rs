//! Clusters in which nobody knows everybody, and the way there and back.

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
    let core = Core::new(session, CoreConfig::default(), record(site, session)).keep(&Restored::new(disk.clone()));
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
fn an_event_reaches_all_though_nobody_knows_more_than_five() {
    for loss in [0, 50_000] {
        let n = 60;
        let mut net = joined(n, 3, loss, |_| Membership::Partial);
        for i in 1..=n {
            let swim = net.site(i).swim();
            let live = swim.members().filter(|m| m.is_live()).count();
            assert!((2..=6).contains(&live), "node {i} knows {live} with itself");
            assert!((30..=120).contains(&swim.cluster_size()), "{}", swim.cluster_size());
        }
        net.turn(7, |core, cx| core.event(cx, "deploy", b"v1", Filter::all())).unwrap();
        let web = Filter::tags([("role", "web")]).unwrap();
        net.turn(8, |core, cx| core.event(cx, "reload", b"", web)).unwrap();
        net.run(Duration::from_secs(5));
        for i in 1..=n {
            let mut heard = delivered(&mut net, i);
            heard.sort();
            let expected: &[&str] = if i.is_multiple_of(3) { &["deploy", "reload"] } else { &["deploy"] };
            assert_eq!(heard, expected, "node {i}, {loss} ppm lost");
        }
    }
}

#[test]
fn who_leaves_or_fails_is_replaced() {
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

/// All restart one after the other, twice, and back: each event comes to each node once.
#[test]
fn a_running_cluster_changes_its_membership_and_misses_no_event() {
    let n = 12;
    let mut net = joined(n, 8, 0, |_| Membership::Full);
    let (mut said, mut session) = (Vec::new(), 100);
    let mut heard: Vec<Vec<String>> = vec![Vec::new(); n as usize + 1];
    for way in [Membership::Both, Membership::Partial, Membership::Both, Membership::Full] {
        for i in 1..=n {
            let last = format!("{way:?}-{i}-last");
            net.turn(i, |core, cx| core.event(cx, &last, b"", Filter::all())).unwrap();
            said.push(last);
            net.turn(i, Core::leave);
            net.run(Duration::from_millis(500));
            heard[i as usize].extend(delivered(&mut net, i));
            net.kill(i);
            let (from, name) = (1 + i % n, format!("{way:?}-{i}"));
            net.turn(from, |core, cx| core.event(cx, &name, b"", Filter::all())).unwrap();
            said.push(name);
            net.run(Duration::from_secs(1));
            session += 1;
            let disk = net.disk(i).clone();
            net.restart(i, core(i, session, way, &disk));
            join(&mut net, i);
            net.run(Duration::from_secs(4));
        }
        assert!((1..=n).all(|i| net.site(i).membership() == way));
    }
    net.run(Duration::from_secs(20));
    said.sort();
    for i in 1..=n {
        let mut all = std::mem::take(&mut heard[i as usize]);
        all.extend(delivered(&mut net, i));
        let missed: Vec<&String> = said.iter().filter(|name| !all.contains(name)).collect();
        assert!(
            missed.is_empty() && all.len() == said.len(),
            "node {i} heard {} of {}, and not {missed:?}",
            all.len(),
            said.len()
        );
        assert_eq!(net.site(i).swim().len(), n - 1);
    }
}
