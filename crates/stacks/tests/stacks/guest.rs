//! A protocol of a user's own beside all that an agent runs.

use bruit_proto::guest::Guest;
use bruit_proto::harness::{Harness, Links};
use bruit_proto::laws::{Subject, corrupted};
use bruit_proto::{Change, Context, Duration, Malformed, Origin, PeerId, Protocol, Reader, Record, Restored, Rng, Tags, Wire};
use bruit_stacks::beside::Message;
use bruit_stacks::{CoreConfig, Full, history, swim};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

/// Whoever comes up is told the oldest version that is known here; all hear the oldest. A timer keeps count of seconds, and what
/// it knows it keeps.
struct Oldest {
    version: u8,
    seconds: u32,
    peers: Vec<(PeerId, Change)>,
    kept: u32,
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
        assert_eq!(timer, Timer::Second, "the other one was cancelled");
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
    fn on_stored(&mut self, _: &mut Context<'_, Self>, _: bruit_proto::Receipt, outcome: Result<(), bruit_proto::Lost>) {
        self.kept += u32::from(outcome.is_ok());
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

fn oldest(site: u32, tell: impl FnMut(u8) + Send + 'static) -> Guest {
    Guest::new("oldest", Oldest { version: 10 + site as u8, seconds: 0, peers: Vec::new(), kept: 0 }, tell)
}

/// All of them, of whom those from 2 on have the guest.
fn cluster(told: &Sender<u8>) -> Harness<Full> {
    let mut site = 0;
    let mut net = Harness::with_ids((1..=N).map(|i| record(i).id()).collect(), 1, Links::default(), |_| {
        site += 1;
        let told = told.clone();
        node(site, (site > 1).then(|| oldest(site, move |version| _ = told.send(version))))
    });
    (2..=N).for_each(|i| net.turn(i, |full, cx| full.join(cx, &[PeerId::contact(1)])));
    net.run(Duration::from_secs(20));
    net
}

#[test]
fn it_speaks_to_its_own_kind_waits_keeps_and_tells() {
    let (tell, told) = channel();
    let net = cluster(&tell);
    for i in 2..=N {
        let guest: &Oldest = net.site(i).guest().expect("it is there");
        assert_eq!((guest.version, guest.kept > 0, guest.seconds), (12, i > 2, 20), "node {i}");
        assert!(i == 2 || net.disk(i).keys().any(|key| key == b"\x06version"), "node {i}: under a lane of its own");
    }
    let told: Vec<u8> = told.try_iter().collect();
    assert!(told.iter().filter(|version| **version == 12).count() == N as usize - 2, "{told:?}");
    assert!(net.site(1).guest::<Oldest>().is_none());
}

/// Where endpoint state is, nodes say there what they speak.
#[cfg(feature = "state")]
#[test]
fn it_hears_of_those_alone_who_speak_its_protocol() {
    let mut net = cluster(&channel().0);
    let without = record(1).id();
    let of = |net: &Harness<Full>, i: u32| net.site(i).guest::<Oldest>().expect("it is there").peers.clone();
    for i in 2..=N {
        let up: Vec<PeerId> = of(&net, i).into_iter().filter(|x| x.1 == Change::Up).map(|x| x.0).collect();
        assert!(up.len() == N as usize - 2 && !up.contains(&without), "node {i}: {up:?}");
    }
    // The next process of 5 is of an older version, which does not have it.
    net.kill(5);
    net.restart(5, node(5, None));
    net.turn(5, |full, cx| full.join(cx, &[PeerId::contact(1)]));
    net.run(Duration::from_secs(30));
    let gone = record(5).id();
    assert!(net.site(2).swim().member(gone).is_some_and(swim::Member::is_live));
    assert_eq!(of(&net, 2).into_iter().rfind(|x| x.0 == gone).map(|x| x.1), Some(Change::Left));
}

#[test]
fn all_laws_hold() {
    let ping = swim::Message::Ping { seq: 1, digest: 2 };
    let mut bytes = Vec::new();
    Version(3).encode(&mut bytes);
    let hers = Message::decode(&mut Reader::new(&bytes)).expect("a guest's tag");
    assert!(matches!(hers, Message::Guest(_)) && hers.size() == 2);
    let samples: Vec<<Full as Protocol>::Message> = vec![Message::Swim(ping), hers, Message::Own(history::Message::Digest(7))];
    let subject = Subject {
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
