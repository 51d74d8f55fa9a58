//! Tests of `Full`: membership, events and history share one disk and survive a restart.

use bruit_proto::harness::{Harness, Links};
use bruit_proto::laws::{ConformanceTest, corrupted};
use bruit_proto::{Duration, PeerId, Protocol, Reader, Record, Restored, Rng, Tags, Wire};
use bruit_stacks::beside::{Event, Message};
use bruit_stacks::events::Filter;
use bruit_stacks::history::{self, Operation};
use bruit_stacks::{CoreConfig, Full, FullEvent, swim};
use std::collections::BTreeMap;
use std::sync::Arc;

const N: u32 = 5;

fn record(site: u32, session: u64) -> Arc<Record> {
    let at = format!("10.0.0.{site}:7946").parse().unwrap();
    Arc::new(Record::new(&format!("n{site}"), session, vec![at], Tags::default()).unwrap())
}

fn full(site: u32, session: u64, disk: &BTreeMap<Vec<u8>, Vec<u8>>) -> Full {
    let restored = Restored::new(disk.clone());
    Full::full(session, CoreConfig::default(), history::Config::default(), record(site, session), &restored)
}

fn joined() -> Harness<Full> {
    let mut site = 0;
    let mut net = Harness::with_ids((1..=N).map(|i| record(i, 1).id()).collect(), 1, Links::default(), |_| {
        site += 1;
        full(site, site.into(), &BTreeMap::new())
    });
    for i in 2..=N {
        net.turn(i, |full, cx| full.join(cx, &[PeerId::contact(1)]));
    }
    net.run(Duration::from_secs(8));
    net
}

fn entries(net: &Harness<Full>, i: u32) -> Vec<String> {
    net.site(i).history().log().iter().map(|entry| format!("{entry:?}")).collect()
}

#[test]
fn cluster_recovers_from_full_restart_without_seeds() {
    let mut net = joined();
    net.turn(2, |full, cx| full.append(cx, Operation::Join, "n2", "ops")).expect("the entry is accepted");
    net.turn(3, |full, cx| full.event(cx, "deploy", b"v1", Filter::all())).expect("the event is accepted");
    net.run(Duration::from_secs(8));
    let before = entries(&net, 1);
    assert_eq!(before.len(), 1);
    (1..=N).for_each(|i| drop(net.events(i)));
    (1..=N).for_each(|i| net.kill(i));
    for i in 1..=N {
        let disk = net.disk(i).clone();
        net.restart(i, full(i, 100 + u64::from(i), &disk));
    }
    net.run(Duration::from_secs(20));
    for i in 1..=N {
        assert_eq!(net.site(i).swim().members().filter(|m| m.is_live()).count(), N as usize, "node {i}");
        assert_eq!(entries(&net, i), before, "node {i}");
        let redelivered = net.events(i).iter().any(|e| matches!(e, Event::Core(bruit_stacks::Event::Delivered(_))));
        assert!(!redelivered, "node {i} delivered the event again");
    }
}

#[test]
fn each_protocol_persists_under_its_own_prefix() {
    let mut net = joined();
    net.turn(1, |full, cx| full.append(cx, Operation::ForceLeave, "n9", "ops")).expect("the entry is accepted");
    net.turn(1, |full, cx| full.event(cx, "deploy", b"", Filter::all())).expect("the event is accepted");
    net.run(Duration::from_secs(5));
    let prefixes: Vec<&[u8]> = net.disk(1).keys().map(|key| &key[..2]).collect();
    let rows = |prefix: &[u8]| prefixes.iter().filter(|other| other.starts_with(prefix)).count();
    assert_eq!(
        (rows(&[0, 0]), rows(&[0, 1]), rows(&[1])),
        (1 + 4, 2, 1),
        "swim: the node and four members; events: one event and the time of joining; history: one entry"
    );
    assert!(net.events(1).iter().any(|e| matches!(e, FullEvent::Own(history::Event::Stored(_)))));
}

fn samples() -> Vec<<Full as Protocol>::Message> {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    let core = Message::Swim(ping);
    vec![core, Message::Own(history::Message::Digest(7)), Message::Own(history::Message::Busy)]
}

#[test]
fn messages_are_decoded_by_tag() {
    for message in samples() {
        let mut out = Vec::new();
        message.encode(&mut out);
        assert_eq!(Message::decode(&mut Reader::new(&out)), Ok(message));
    }
}

#[test]
fn passes_conformance_tests() {
    let samples = samples();
    let subject = ConformanceTest {
        ids: (1..=N).map(|i| record(i, 1).id()).collect(),
        make: &|site| full(site, site.into(), &BTreeMap::new()),
        greet: &|site, full: &mut Full, cx| {
            full.append(cx, Operation::Join, "n", "ops").expect("a node without peers accepts entries");
            if site > 1 {
                full.join(cx, &[PeerId::contact(1)]);
            }
        },
        arbitrary: &|rng: &mut Rng| corrupted(&samples, rng),
        timers: 19,
        holds: &|full| full.swim().members().count() + full.events().store().len() + full.history().log().len(),
        most: 6_000,
    };
    subject.check();
    subject.check_composition();
}

/// When histories are equal, comparing them only adds nine bytes to some of the failure detector's packets.
#[test]
fn history_digest_is_always_piggybacked() {
    let mut net = joined();
    net.run(Duration::from_secs(20));
    let before: Vec<u64> = (1..=N).map(|i| net.site(i).history().counters().compared).collect();
    net.record();
    net.run(Duration::from_secs(60));
    let trace = net.take_trace_lines();
    let packets = trace.iter().filter(|line| line.contains("Own(Digest("));
    let alone: Vec<_> = packets.filter(|line| !line.contains("Swim(")).collect();
    assert!(alone.is_empty(), "{alone:?}");
    for (i, before) in (1..=N).zip(before) {
        let rate = net.site(i).history().counters().compared - before;
        assert!((40..=120).contains(&rate), "node {i}: {rate} in a minute");
    }
    assert!(!trace.iter().any(|line| line.contains("timer Own(Compare)")), "no timer fires for the comparison");
}
