//! Tests of a custom protocol that runs next to the full stack.

use crate::harness::{Conformance, Network, id, process, stateful};
use bruit_cluster::{Process, SECOND};
use bruit_proto::custom::AnyProtocol;
use bruit_proto::{Change, Context, Malformed, Origin, PeerId, Protocol, Reader, Wire};
use bruit_stacks::Message;
use bruit_stacks::{Stack, history, swim};
use std::sync::mpsc::{Sender, channel};

/// A protocol that converges on the oldest version in the cluster, by sending its own to each peer
/// that comes up. It persists that version, and counts seconds with a timer.
struct Oldest {
    version: u8,
    seconds: u32,
    peers: Vec<(PeerId, Change)>,
    stored: u32,
}

#[derive(Clone, Debug, PartialEq)]
struct Version(u8);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Second,
    Never,
}

impl Wire for Version {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend([200, self.0]);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Version, Malformed> {
        if input.u8()? == 200 { Ok(Version(input.u8()?)) } else { Err(Malformed::UNKNOWN) }
    }
}

impl Protocol for Oldest {
    type Message = Version;
    type Timer = Timer;
    type Event = u8;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        cx.set(Timer::Never, SECOND);
        cx.set(Timer::Second, SECOND);
        cx.cancel(Timer::Never);
    }
    fn on_message(&mut self, cx: &mut Context<'_, Self>, _: Origin, Version(version): Version) {
        if version < self.version {
            self.version = version;
            cx.persist(vec![(b"version".to_vec(), Some(vec![version]))]);
            cx.notify(version);
        }
    }
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        assert_eq!(timer, Timer::Second, "the other timer was cancelled");
        self.seconds += 1;
        cx.set(Timer::Second, SECOND);
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.peers.push((peer, change));
        if change == Change::Up {
            assert!(cx.peers.contains(peer));
            cx.send(peer, Version(self.version));
        }
    }
    fn on_stored(
        &mut self,
        _: &mut Context<'_, Self>,
        _: bruit_proto::Receipt,
        outcome: Result<(), bruit_proto::PersistError>,
    ) {
        self.stored += u32::from(outcome.is_ok());
    }
}

const N: u32 = 5;

fn node(process: &Process, listener: impl FnMut(u8) + Send + 'static) -> Stack {
    let oldest =
        Oldest { version: 10 + process.host as u8, seconds: 0, peers: Vec::new(), stored: 0 };
    process.library(|parts| {
        parts.state = Some(Default::default());
        parts.custom = Some(AnyProtocol::new("oldest", oldest, listener));
    })
}

/// Returns a cluster in which all nodes except the first run the custom protocol.
fn cluster(sender: &Sender<u8>) -> Network {
    Network::joined(N, 20 * SECOND, |process| {
        let sender = sender.clone();
        if process.host == 1 {
            stateful(process)
        } else {
            node(&process, move |version| _ = sender.send(version))
        }
    })
}

#[test]
fn custom_protocol_has_messages_timers_storage_and_events() {
    let (sender, receiver) = channel();
    let net = cluster(&sender);
    for i in 2..=N {
        let custom: &Oldest = net.site(i).custom().expect("the node runs the protocol");
        assert_eq!(
            (custom.version, custom.stored > 0, custom.seconds),
            (12, i > 2, 20),
            "node {i}"
        );
        assert!(
            i == 2 || net.disk(i).keys().any(|key| key == b"\x06version"),
            "node {i}: the key has the protocol's prefix"
        );
    }
    let emitted: Vec<u8> = receiver.try_iter().collect();
    assert!(
        emitted.iter().filter(|version| **version == 12).count() == N as usize - 2,
        "{emitted:?}"
    );
    assert!(net.site(1).custom::<Oldest>().is_none());
}

/// Nodes announce their custom protocol in endpoint state.
#[test]
fn custom_protocol_sees_only_peers_that_run_it() {
    let mut net = cluster(&channel().0);
    let without = id(1);
    let changes = |net: &Network, i: u32| {
        net.site(i).custom::<Oldest>().expect("the node runs the protocol").peers.clone()
    };
    for i in 2..=N {
        let up: Vec<PeerId> =
            changes(&net, i).into_iter().filter(|x| x.1 == Change::Up).map(|x| x.0).collect();
        assert!(up.len() == N as usize - 2 && !up.contains(&without), "node {i}: {up:?}");
    }
    // Node 5 restarts with an older version that lacks the protocol.
    net.kill(5);
    net.restart(5, stateful(process(5, 5)));
    net.join(5, &[1]);
    net.run(30 * SECOND);
    let gone = id(5);
    assert!(net.site(2).swim().member(gone).is_some_and(swim::Member::is_live));
    assert_eq!(
        changes(&net, 2).into_iter().rfind(|x| x.0 == gone).map(|x| x.1),
        Some(Change::Left)
    );
}

#[test]
fn passes_conformance_tests() {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    let mut bytes = Vec::new();
    Version(3).encode(&mut bytes);
    let custom = Message::decode(&mut Reader::new(&bytes))
        .expect("the tag is in the range for custom protocols");
    assert!(matches!(custom, Message::Custom(_)) && custom.size() == 2);
    let samples: Vec<<Stack as Protocol>::Message> =
        vec![Message::Swim(ping), custom, Message::History(history::Message::Digest { digest: 7 })];
    Conformance::new(24, 6_000).check(|process| node(&process, drop), &samples);
}
