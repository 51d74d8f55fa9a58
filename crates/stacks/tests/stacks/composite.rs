//! Tests of `Composite`: Core and a custom protocol in one node, sharing a peer table.

use crate::cluster::{Cluster, Conformance, Process, SECOND, id};
use bruit_proto::conformance::round_trips;
use bruit_proto::{Change, Context, Malformed, Origin, PeerId, Protocol, Reader, Wire};
use bruit_stacks::composite::{Composite, Event, Message};
use bruit_stacks::events::Filter;
use bruit_stacks::{Never, swim};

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
        cx.set((), SECOND);
    }
    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, _: Hello) {
        if let Some(peer) = from.peer {
            cx.notify(peer);
        }
    }
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, (): ()) {
        cx.set((), SECOND);
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.up += u32::from(change == Change::Up);
        if change == Change::Up && cx.peers.contains(peer) {
            cx.send(peer, Hello);
        }
    }
}

fn stack(process: Process) -> Composite<Greet> {
    Composite::new(process.seed, process.core(), Greet::default())
}

#[test]
fn custom_protocol_receives_peer_changes_and_exchanges_messages() {
    let mut net = Cluster::joined(4, 3 * SECOND, stack);
    net.turn(2, |stack, cx| stack.in_core(cx, |core, cx| core.event(cx, "x", b"", Filter::all())))
        .unwrap();
    net.run(3 * SECOND);
    for i in 1..=4 {
        assert_eq!(net.site(i).required().up, 3, "node {i}");
        let events = net.events(i);
        let mut greeted: Vec<PeerId> = events
            .iter()
            .filter_map(|e| if let Event::Own(by) = e { Some(*by) } else { None })
            .collect();
        greeted.sort_unstable();
        let mut others: Vec<PeerId> = (1..=4).filter(|other| *other != i).map(id).collect();
        others.sort_unstable();
        assert_eq!(greeted, others, "node {i}");
        assert!(
            events.iter().any(|e| matches!(e, Event::Core(bruit_stacks::Event::Delivered(_)))),
            "node {i}"
        );
    }
}

#[test]
fn messages_are_decoded_by_tag() {
    round_trips(&samples());
    assert!(Message::<Hello, Never>::decode(&mut Reader::new(&[])).is_err());
    assert!(Message::<Hello, Never>::decode(&mut Reader::new(&[127])).is_err());
}

fn samples() -> Vec<Message<Hello, Never>> {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    vec![Message::Own(Hello), Message::Swim(ping)]
}

#[test]
fn passes_conformance_tests() {
    Conformance::new(18, 5_000).check(stack, &samples());
}
