//! Tests of event dissemination by rumor mongering, direct mail and a spanning tree.

use crate::effort;
use crate::harness::{Conformance, Network, bare, delivered_names, id, lossy, process};
use bruit_cluster::{Process, SECOND};
use bruit_data_structures::Invalid;
use bruit_proto::{Duration, Wire};
use bruit_stacks::events::{
    CarriedEvent, Filter, Infection, InfectionState, Stamp, UserEvent, Wait,
};
use bruit_stacks::multicast::tree::Key;
use bruit_stacks::multicast::{mail, tree};
use bruit_stacks::{Event, Message, Spread, Stack, carrier, rumor};
use std::sync::Arc;

const N: u32 = 24;
const EVERY: Duration = Duration::from_millis(100);

fn protocols() -> [Spread; 3] {
    [Spread::rumor(EVERY), Spread::mail(EVERY), Spread::tree(EVERY)]
}

fn core(mut process: Process, spread: Spread) -> Stack {
    process.config.spread = spread;
    bare(process)
}

/// Returns a converged cluster of `N` nodes. `spread` selects each node's protocol, and `loss` is
/// the packet loss in percent.
fn joined(loss: u32, spread: impl Fn(u32) -> Spread) -> Network {
    Network::converged(N, lossy(loss), |process| {
        let spread = spread(process.host);
        core(process, spread)
    })
}

/// Returns the dissemination state of the newest event at node `i`.
fn newest(net: &Network, i: u32) -> Infection {
    let core = net.site(i);
    core.events()
        .infections(net.now(), core.swim().members().count() as u32)
        .next_back()
        .expect("the node holds an event")
}

#[test]
fn event_is_delivered_once_and_dissemination_stops() {
    for (spread, loss) in
        protocols().into_iter().flat_map(|spread| [(spread.clone(), 0), (spread, 10)])
    {
        let mut net = joined(loss, |_| spread.clone());
        net.broadcast(7, "deploy");
        assert!(
            matches!(newest(&net, 7).standing, InfectionState::Infective { left: None }),
            "{spread:?}"
        );
        net.run(8 * SECOND);
        for i in 1..=N {
            let events = net.events(i);
            assert_eq!(delivered_names(&events), ["deploy"], "node {i}, {loss} %, {spread:?}");
            let quiet = events.iter().filter(|event| matches!(event, Event::Quiet(_))).count();
            assert_eq!(
                (quiet, newest(&net, i).standing),
                (1, InfectionState::Removed),
                "node {i}, {loss} %, {spread:?}"
            );
        }
    }
}

/// Direct mail takes one hop from the origin, whereas trees and rumors take several.
#[test]
fn forwarder_and_hop_count_are_recorded() {
    for (spread, hops) in protocols().into_iter().zip([2..=12, 1..=1, 2..=4]) {
        let mut net = joined(0, |_| spread.clone());
        let before: u64 = (1..=N).map(|i| net.site(i).carrier().unwrap().sent()).sum();
        net.broadcast(7, "deploy");
        net.run(8 * SECOND);
        let others = || (1..=N).filter(|i| *i != 7);
        let max_hops = others().map(|i| newest(&net, i).hop).max().unwrap();
        assert!(hops.contains(&max_hops), "{max_hops} hops, {spread:?}");
        assert!(others().all(|i| newest(&net, i).via.is_some()), "{spread:?}");
        let sent = (1..=N).map(|i| net.site(i).carrier().unwrap().sent()).sum::<u64>() - before;
        let min_copies = if matches!(spread, Spread::Rumor(_)) { N / 2 } else { N - 1 };
        assert!(sent >= min_copies.into(), "the carrier sent {sent} copies, {spread:?}");
        if matches!(spread, Spread::Mail(_)) {
            assert!(others().all(|i| newest(&net, i).via == Some(id(7))));
        }
    }
}

#[test]
fn events_cross_between_different_protocols() {
    let mut net = joined(0, |i| match i % 4 {
        0 => Spread::Backlog,
        i => protocols()[i as usize - 1].clone(),
    });
    for i in 1..=4 {
        net.broadcast(i, "deploy");
    }
    net.run(8 * SECOND);
    (1..=N).for_each(|i| assert_eq!(net.delivered(i).len(), 4, "node {i}"));
    let mail = net.site(2).carrier().expect("node 2 has a carrier");
    assert_eq!(
        (mail.protocol_name(), mail.sent()),
        ("mail", u64::from(N) - 1),
        "every member acknowledged the first copy"
    );
}

#[test]
fn dissemination_stops_when_no_peer_runs_the_same_protocol() {
    for spread in protocols() {
        let mut net = joined(0, |i| if i == 1 { spread.clone() } else { Spread::Backlog });
        net.broadcast(1, "deploy");
        net.run(8 * SECOND);
        (1..=N).for_each(|i| assert_eq!(net.delivered(i), ["deploy"], "node {i}, {spread:?}"));
        assert_eq!(newest(&net, 1).standing, InfectionState::Removed, "{spread:?}");
    }
}

#[test]
fn joining_node_does_not_deliver_earlier_events() {
    for spread in protocols() {
        let mut net = joined(0, |_| spread.clone());
        net.kill(9);
        net.run(20 * SECOND);
        net.broadcast(7, "old");
        net.run(SECOND);
        net.restart(9, core(process(9, 9), spread.clone()));
        net.join(9, &[1]);
        net.run(5 * SECOND);
        assert_eq!(net.delivered(9), [""; 0], "{spread:?}");
    }
}

#[test]
fn settings_are_checked() {
    assert_eq!(
        Spread::rumor(Duration::ZERO).check(),
        Err(Invalid("the cycle length must be greater than zero"))
    );
    assert!(protocols().iter().all(|spread| spread.check().is_ok()));
}

fn samples() -> Vec<Message> {
    let id = bruit_stacks::events::EventId { origin: id(2), serial: 9 };
    let stamp = Stamp { ltime: 3, id };
    let event = UserEvent {
        stamp,
        filter: Filter::all(),
        wait: Wait::No,
        name: "e".into(),
        payload: [1][..].into(),
    };
    let parcel = CarriedEvent { event: Arc::new(event), age: Duration::from_millis(7) };
    let key = Key { origin: id.origin, generation: 5 };
    let rumors = [
        rumor::Message::Rumor { item: parcel.clone(), hop: 1 },
        rumor::Message::Feedback { id: stamp, was_new: true },
        rumor::Message::Pull,
    ];
    let mail =
        [mail::Message::Item { item: parcel.clone(), wants_ack: true }, mail::Message::Ack(stamp)];
    let tree = [
        tree::Message::Data { key, seq: 1, hop: 1, item: parcel.clone() },
        tree::Message::Repair { key, seq: 2, hop: 1, item: parcel, hops_left: 1 },
        tree::Message::Detach,
    ];
    let all =
        rumors.map(carrier::Message::Rumor).into_iter().chain(mail.map(carrier::Message::Mail));
    all.chain(tree.map(carrier::Message::Tree)).map(Message::Carrier).collect()
}

#[test]
fn messages_are_decoded_by_tag() {
    bruit_proto::conformance::round_trips(&samples());
    for message in samples() {
        let mut out = Vec::new();
        message.encode(&mut out);
        assert!([64, 80, 81].contains(&out[0]), "{message:?}");
    }
}

#[test]
fn passes_conformance_tests() {
    for spread in effort::sample(protocols()) {
        Conformance::new(21, 5_000).check(|process| core(process, spread.clone()), &samples());
    }
}
