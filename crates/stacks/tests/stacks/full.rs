//! Tests of `Stack`: membership, events and history share one disk and survive a restart.

use crate::harness::{Conformance, Network, bare, live_members};
use bruit_cluster::SECOND;
use bruit_proto::Protocol;
use bruit_proto::conformance::round_trips;
use bruit_stacks::events::Filter;
use bruit_stacks::history::{self, Operation};
use bruit_stacks::{Event, Message};
use bruit_stacks::{Stack, swim};

const N: u32 = 5;

fn joined() -> Network {
    Network::joined(N, 8 * SECOND, bare)
}

fn entries(net: &Network, i: u32) -> Vec<String> {
    net.site(i).history().log().iter().map(|entry| format!("{entry:?}")).collect()
}

#[test]
fn cluster_recovers_from_full_restart_without_seeds() {
    let mut net = joined();
    net.turn(2, |stack, cx| stack.append(cx, Operation::Join, "n2", "ops"))
        .expect("the entry is accepted");
    net.turn(3, |stack, cx| stack.event(cx, "deploy", b"v1", Filter::all()))
        .expect("the event is accepted");
    net.run(8 * SECOND);
    let before = entries(&net, 1);
    assert_eq!(before.len(), 1);
    net.discard_events();
    net.kill_all();
    for i in 1..=N {
        net.restore(i, 100 + u64::from(i), bare);
    }
    net.run(20 * SECOND);
    for i in 1..=N {
        assert_eq!(live_members(net.site(i)), N, "node {i}");
        assert_eq!(entries(&net, i), before, "node {i}");
        let redelivered = net.events(i).iter().any(|e| matches!(e, Event::Delivered(_)));
        assert!(!redelivered, "node {i} delivered the event again");
    }
}

#[test]
fn each_protocol_persists_under_its_own_prefix() {
    let mut net = joined();
    net.turn(1, |stack, cx| stack.append(cx, Operation::ForceLeave, "n9", "ops"))
        .expect("the entry is accepted");
    net.turn(1, |stack, cx| stack.event(cx, "deploy", b"", Filter::all()))
        .expect("the event is accepted");
    net.run(5 * SECOND);
    let prefixes: Vec<&[u8]> = net.disk(1).keys().map(|key| &key[..2]).collect();
    let rows = |prefix: &[u8]| prefixes.iter().filter(|other| other.starts_with(prefix)).count();
    assert_eq!(
        (rows(&[0, 0]), rows(&[0, 1]), rows(&[1])),
        (1 + 4, 4, 1),
        "swim: the node and four members; events: a header, a marker, an event and its run; \
         history: one entry"
    );
    assert!(net.events(1).iter().any(|e| matches!(e, Event::History(history::Event::Stored(_)))));
}

fn samples() -> Vec<<Stack as Protocol>::Message> {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    let core = Message::Swim(ping);
    vec![
        core,
        Message::History(history::Message::Digest { digest: 7 }),
        Message::History(history::Message::Busy),
    ]
}

#[test]
fn messages_are_decoded_by_tag() {
    round_trips(&samples());
}

#[test]
fn passes_conformance_tests() {
    let mut test = Conformance::new(19, 6_000);
    test.before_join = |_, stack, cx| {
        stack
            .append(cx, Operation::Join, "n", "ops")
            .expect("a node without peers accepts entries");
    };
    test.other_size = |stack| stack.history().log().len();
    test.check(bare, &samples());
}

/// When histories are equal, comparing them only adds nine bytes to some of the failure detector's
/// packets.
#[test]
fn history_digest_is_always_piggybacked() {
    let mut net = joined();
    net.run(20 * SECOND);
    let before: Vec<u64> = (1..=N).map(|i| net.site(i).history().counters().compared).collect();
    net.record();
    net.run(60 * SECOND);
    let trace = net.take_trace_lines();
    let packets = trace.iter().filter(|line| line.contains("History(Digest {"));
    let alone: Vec<_> = packets.filter(|line| !line.contains("Swim(")).collect();
    assert!(alone.is_empty(), "{alone:?}");
    for (i, before) in (1..=N).zip(before) {
        let rate = net.site(i).history().counters().compared - before;
        assert!((40..=120).contains(&rate), "node {i}: {rate} in a minute");
    }
    assert!(
        !trace.iter().any(|line| line.contains("timer Own(Compare)")),
        "no timer fires for the comparison"
    );
}
