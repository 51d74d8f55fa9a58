//! Tests of a custom protocol that runs next to the full stack.

use bruit_proto::guest::Guest;
use bruit_proto::harness::{Harness, Links};
use bruit_proto::laws::{ConformanceTest, corrupted};
use bruit_proto::{Change, Context, Duration, Malformed, Origin, PeerId, Protocol, Reader, Record, Restored, Rng, Tags, Wire};
use bruit_stacks::beside::Message;
use bruit_stacks::{CoreConfig, Full, history, swim};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

/// A protocol that converges on the oldest version in the cluster, by sending its own to each peer that comes up. It persists
/// that version, and counts seconds with a timer.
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
        cx.set(Timer::Never, Duration::from_secs(1));
        cx.set(Timer::Second, Duration::from_secs(1));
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
        cx.set(Timer::Second, Duration::from_secs(1));
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.peers.push((peer, change));
        if change == Change::Up {
            assert!(cx.peers.contains(peer));
            cx.send(peer, Version(self.version));
        }
    }
    fn on_stored(&mut self, _: &mut Context<'_, Self>, _: bruit_proto::Receipt, outcome: Result<(), bruit_proto::PersistError>) {
        self.stored += u32::from(outcome.is_ok());
    }
}

const N: u32 = 5;

fn record(site: u32) -> Arc<Record> {
    let at = format!("10.0.0.{site}:7946").parse().unwrap();
    Arc::new(Record::new(&format!("n{site}"), site.into(), vec![at], Tags::default()).unwrap())
}

fn node(site: u32, guest: Option<Guest>) -> Full {
    let restored = Restored::new(BTreeMap::new());
    let full = Full::full(site.into(), CoreConfig::default(), history::Config::default(), record(site), &restored);
    #[cfg(feature = "state")]
    let full = full.with_state(Arc::default(), &restored);
    match guest {
        Some(guest) => full.with_guest(guest),
        None => full,
    }
}

fn oldest(site: u32, listener: impl FnMut(u8) + Send + 'static) -> Guest {
    Guest::new("oldest", Oldest { version: 10 + site as u8, seconds: 0, peers: Vec::new(), stored: 0 }, listener)
}

/// Returns a cluster in which all nodes except the first run the custom protocol.
fn cluster(sender: &Sender<u8>) -> Harness<Full> {
    let mut site = 0;
    let mut net = Harness::with_ids((1..=N).map(|i| record(i).id()).collect(), 1, Links::default(), |_| {
        site += 1;
        let sender = sender.clone();
        node(site, (site > 1).then(|| oldest(site, move |version| _ = sender.send(version))))
    });
    (2..=N).for_each(|i| net.turn(i, |full, cx| full.join(cx, &[PeerId::contact(1)])));
    net.run(Duration::from_secs(20));
    net
}

#[test]
fn custom_protocol_has_messages_timers_storage_and_events() {
    let (sender, receiver) = channel();
    let net = cluster(&sender);
    for i in 2..=N {
        let guest: &Oldest = net.site(i).guest().expect("the node runs the protocol");
        assert_eq!((guest.version, guest.stored > 0, guest.seconds), (12, i > 2, 20), "node {i}");
        assert!(i == 2 || net.disk(i).keys().any(|key| key == b"\x06version"), "node {i}: the key has the protocol's prefix");
    }
    let emitted: Vec<u8> = receiver.try_iter().collect();
    assert!(emitted.iter().filter(|version| **version == 12).count() == N as usize - 2, "{emitted:?}");
    assert!(net.site(1).guest::<Oldest>().is_none());
}

/// Nodes announce their custom protocol in endpoint state.
#[cfg(feature = "state")]
#[test]
fn custom_protocol_sees_only_peers_that_run_it() {
    let mut net = cluster(&channel().0);
    let without = record(1).id();
    let changes = |net: &Harness<Full>, i: u32| net.site(i).guest::<Oldest>().expect("the node runs the protocol").peers.clone();
    for i in 2..=N {
        let up: Vec<PeerId> = changes(&net, i).into_iter().filter(|x| x.1 == Change::Up).map(|x| x.0).collect();
        assert!(up.len() == N as usize - 2 && !up.contains(&without), "node {i}: {up:?}");
    }
    // Node 5 restarts with an older version that lacks the protocol.
    net.kill(5);
    net.restart(5, node(5, None));
    net.turn(5, |full, cx| full.join(cx, &[PeerId::contact(1)]));
    net.run(Duration::from_secs(30));
    let gone = record(5).id();
    assert!(net.site(2).swim().member(gone).is_some_and(swim::Member::is_live));
    assert_eq!(changes(&net, 2).into_iter().rfind(|x| x.0 == gone).map(|x| x.1), Some(Change::Left));
}

#[test]
fn passes_conformance_tests() {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    let mut bytes = Vec::new();
    Version(3).encode(&mut bytes);
    let custom = Message::decode(&mut Reader::new(&bytes)).expect("the tag is in the range for custom protocols");
    assert!(matches!(custom, Message::Guest(_)) && custom.size() == 2);
    let samples: Vec<<Full as Protocol>::Message> = vec![Message::Swim(ping), custom, Message::Own(history::Message::Digest(7))];
    let subject = ConformanceTest {
        ids: (1..=N).map(|i| record(i).id()).collect(),
        make: &|site| node(site, Some(oldest(site, |_| {}))),
        greet: &|site, full: &mut Full, cx| {
            if site > 1 {
                full.join(cx, &[PeerId::contact(1)]);
            }
        },
        arbitrary: &|rng: &mut Rng| corrupted(&samples, rng),
        timers: 24,
        holds: &|full| full.swim().members().count() + full.events().store().len(),
        most: 6_000,
    };
    subject.check();
    subject.check_composition();
}
