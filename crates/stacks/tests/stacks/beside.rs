//! Tests of `Beside`: Core and a custom protocol in one node, sharing a peer table.

use bruit_proto::harness::{Harness, Links};
use bruit_proto::laws::{ConformanceTest, corrupted};
use bruit_proto::{Change, Context, Duration, Malformed, Origin, PeerId, Protocol, Reader, Record, Rng, Tags, Wire};
use bruit_stacks::beside::{Beside, Event, Message};
use bruit_stacks::events::Filter;
use bruit_stacks::{Core, CoreConfig, Never, swim};
use std::sync::Arc;

/// A protocol that greets each member that comes up, and emits the sender of each greeting.
#[derive(Default)]
struct Greet {
    up: u32,
}

#[derive(Clone, Debug, PartialEq)]
struct Hello;

impl Wire for Hello {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(200);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Hello, Malformed> {
        if input.u8()? == 200 { Ok(Hello) } else { Err(Malformed::UNKNOWN) }
    }
}

impl Protocol for Greet {
    type Message = Hello;
    type Timer = ();
    type Event = PeerId;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        cx.set((), Duration::from_secs(1));
    }
    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, _: Hello) {
        if let Some(peer) = from.peer {
            cx.notify(peer);
        }
    }
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, (): ()) {
        cx.set((), Duration::from_secs(1));
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.up += u32::from(change == Change::Up);
        if change == Change::Up && cx.peers.contains(peer) {
            cx.send(peer, Hello);
        }
    }
}

fn record(site: u32, session: u64) -> Arc<Record> {
    let at = format!("10.0.0.{site}:7946").parse().unwrap();
    Arc::new(Record::new(&format!("n{site}"), session, vec![at], Tags::default()).unwrap())
}

fn stack(site: u32) -> Beside<Greet> {
    let seed = u64::from(site);
    Beside::new(seed, Core::new(seed, CoreConfig::default(), record(site, seed)), Greet::default())
}

#[test]
fn custom_protocol_receives_peer_changes_and_exchanges_messages() {
    let ids: Vec<PeerId> = (1..=4).map(|i| record(i, 1).id()).collect();
    let mut site = 0;
    let mut net = Harness::with_ids(ids.clone(), 1, Links::default(), |_| {
        site += 1;
        stack(site)
    });
    for i in 2..=4 {
        net.turn(i, |stack, cx| stack.in_core(cx, |core, cx| core.join(cx, &[PeerId::contact(1)])));
    }
    net.run(Duration::from_secs(3));
    net.turn(2, |stack, cx| stack.in_core(cx, |core, cx| core.event(cx, "x", b"", Filter::all()))).unwrap();
    net.run(Duration::from_secs(3));
    for i in 1..=4 {
        assert_eq!(net.site(i).own().up, 3, "node {i}");
        let events = net.events(i);
        let mut greeted: Vec<PeerId> =
            events.iter().filter_map(|e| if let Event::Own(by) = e { Some(*by) } else { None }).collect();
        greeted.sort_unstable();
        let mut others: Vec<PeerId> = ids.iter().copied().filter(|id| *id != ids[i as usize - 1]).collect();
        others.sort_unstable();
        assert_eq!(greeted, others, "node {i}");
        assert!(events.iter().any(|e| matches!(e, Event::Core(bruit_stacks::Event::Delivered(_)))), "node {i}");
    }
}

#[test]
fn messages_are_decoded_by_tag() {
    for message in samples() {
        let mut out = Vec::new();
        message.encode(&mut out);
        assert_eq!(out.len(), message.size());
        assert_eq!(Message::decode(&mut Reader::new(&out)), Ok(message));
    }
    assert!(Message::<Hello, Never>::decode(&mut Reader::new(&[])).is_err());
    assert!(Message::<Hello, Never>::decode(&mut Reader::new(&[127])).is_err());
}

fn samples() -> Vec<Message<Hello, Never>> {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    vec![Message::Own(Hello), Message::Swim(ping)]
}

#[test]
fn passes_conformance_tests() {
    let samples = samples();
    let subject = ConformanceTest {
        ids: (1..=5).map(|i| record(i, 1).id()).collect(),
        make: &stack,
        greet: &|site, stack: &mut Beside<Greet>, cx| {
            if site > 1 {
                stack.in_core(cx, |core, cx| core.join(cx, &[PeerId::contact(1)]));
            }
        },
        arbitrary: &|rng: &mut Rng| corrupted(&samples, rng),
        timers: 18,
        holds: &|stack| stack.core().swim().members().count() + stack.core().events().store().len(),
        most: 5_000,
    };
    subject.check();
    subject.check_composition();
}
