//! Conformance tests that every protocol must pass. Each test panics with a description of the
//! violation.
//!
//! The harness also asserts in every run that a site never sends to itself, that a turn has at most
//! [`MAX_PER_TURN`](crate::MAX_PER_TURN) effects, and that `fill` only offers messages, sets timers
//! and emits events.

use crate::compose::Composition;
use crate::context::{Context, PersistError, Receipt};
use crate::harness::{Harness, Links};
use crate::peer::{Change, PeerId};
use crate::protocol::Protocol;
use crate::rng::Rng;
use crate::stream::{CloseReason, Origin, Path, StreamEvent, StreamId};
use crate::wire::{Reader, Wire};
use std::fmt::Debug;
use std::time::Duration;

/// The protocol under test: how to create and connect its instances, how to generate messages, and
/// its resource limits.
pub struct ConformanceTest<'a, P: Protocol> {
    /// The id of each instance.
    pub ids: Vec<PeerId>,
    /// Creates the instance for a site, counted from 1.
    pub make: &'a dyn Fn(u32) -> P,
    /// Runs the first command on each instance after it starts, such as a join.
    pub greet: &'a dyn Fn(u32, &mut P, &mut Context<'_, P>),
    /// Generates an arbitrary message.
    pub arbitrary: &'a dyn Fn(&mut Rng) -> P::Message,
    /// The maximum number of active timers in one instance.
    pub timers: usize,
    /// Measures the size of an instance's state, in a unit of the test's choice.
    pub holds: &'a dyn Fn(&P) -> usize,
    /// The maximum size that `holds` may return.
    pub most: usize,
}

/// Returns one of `samples` with up to three bits flipped, such that it still decodes. This models
/// a buggy peer.
pub fn corrupted<M: Wire>(samples: &[M], rng: &mut Rng) -> M {
    loop {
        let mut bytes = Vec::new();
        samples[rng.below(samples.len() as u32) as usize].encode(&mut bytes);
        for _ in 0..rng.below(4) {
            let i = rng.below(bytes.len() as u32) as usize;
            bytes[i] ^= 1 << rng.below(8);
        }
        if let Ok(message) = M::decode(&mut Reader::new(&bytes)) {
            return message;
        }
    }
}

/// Asserts that each message decodes to itself, reports its encoded size correctly, and fails to
/// decode when truncated.
pub fn round_trips<M: Wire + Debug + PartialEq>(messages: &[M]) {
    for message in messages {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        assert_eq!(bytes.len(), message.size(), "{message:?}");
        assert_eq!(M::decode(&mut Reader::new(&bytes)).as_ref(), Ok(message));
        for cut in 0..bytes.len() {
            assert!(
                M::decode(&mut Reader::new(&bytes[..cut])).is_err(),
                "{message:?} cut at {cut}"
            );
        }
    }
}

/// Asserts that 20,000 [`corrupted`] variants of `samples` report their size correctly and survive
/// another round trip.
///
/// Messages are compared by their encoding and `Debug` output, because NaN does not equal itself.
pub fn corrupted_round_trips<M: Wire + Debug>(samples: &[M]) {
    let mut rng = Rng::seeded(1);
    for _ in 0..20_000 {
        let message = corrupted(samples, &mut rng);
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        assert_eq!(bytes.len(), message.size(), "{message:?}");
        let decoded = M::decode(&mut Reader::new(&bytes)).expect("an encoded message must decode");
        assert_eq!(format!("{decoded:?}"), format!("{message:?}"));
        let mut written = Vec::new();
        decoded.encode(&mut written);
        assert_eq!(written, bytes, "{message:?}");
    }
}

impl<P: Protocol> ConformanceTest<'_, P> {
    /// Runs all conformance tests that apply to any protocol.
    pub fn check(&self) {
        self.check_arbitrary_messages();
        self.check_determinism();
    }

    fn cluster(&self, seed: u64) -> Harness<P> {
        let mut site = 0;
        let make = |_| {
            site += 1;
            (self.make)(site)
        };
        let links = Links { loss_ppm: 20_000, ..Links::default() };
        let mut cluster = Harness::with_ids(self.ids.clone(), seed, links, make);
        for i in 1..=self.ids.len() as u32 {
            cluster.turn(i, |p, cx| (self.greet)(i, p, cx));
        }
        cluster
    }

    /// Delivers arbitrary messages from arbitrary senders, by packet and stream, and asserts that
    /// timers and state stay bounded.
    pub fn check_arbitrary_messages(&self) {
        for seed in 0..4 {
            let mut rng = Rng::named(seed, PeerId::NONE, "law");
            let mut cluster = self.cluster(seed);
            for _ in 0..3000 {
                let site = 1 + rng.below(self.ids.len() as u32);
                let message = (self.arbitrary)(&mut rng);
                let from = self.arbitrary_origin(&mut rng, site);
                cluster.turn(site, |p, cx| p.on_message(cx, from, message));
                self.inject_event(&mut cluster, &mut rng, site);
                self.assert_bounded(&cluster, site);
            }
            cluster.run(Duration::from_secs(120));
            for site in 1..=self.ids.len() as u32 {
                self.assert_bounded(&cluster, site);
            }
        }
    }

    fn arbitrary_origin(&self, rng: &mut Rng, site: u32) -> Origin {
        let other = self.ids
            [(site as usize + rng.below(self.ids.len() as u32 - 1) as usize) % self.ids.len()];
        let unknown = PeerId(rng.bits() >> 1 | 1);
        let peer = [Some(other), Some(unknown), None][rng.below(3) as usize];
        let stream = rng.chance(300_000).then(|| StreamId(1_000_000 + u64::from(rng.below(50))));
        Origin { peer, path: Path::new(other.0, stream) }
    }

    fn inject_event(&self, cluster: &mut Harness<P>, rng: &mut Rng, site: u32) {
        let stream = StreamId(u64::from(rng.below(20)));
        match rng.below(12) {
            0 => cluster.turn(site, |p, cx| {
                p.on_stream(cx, stream, StreamEvent::Closed(CloseReason::Reset))
            }),
            1 => cluster.turn(site, |p, cx| p.on_stream(cx, stream, StreamEvent::Opened)),
            2 => cluster.turn(site, |p, cx| p.on_pause(cx, Duration::from_secs(3))),
            3 => cluster.turn(site, |p, cx| p.on_stored(cx, Receipt(1), Err(PersistError))),
            4 => cluster.run(Duration::from_millis(400)),
            _ => {}
        }
    }

    fn assert_bounded(&self, cluster: &Harness<P>, site: u32) {
        let timers = cluster.timers(site);
        let held = (self.holds)(cluster.site(site));
        assert!(
            timers <= self.timers,
            "site {site} has {timers} timers; the limit is {}",
            self.timers
        );
        assert!(
            held <= self.most,
            "site {site} has state of size {held}; the limit is {}",
            self.most
        );
    }

    /// Asserts that the same seed gives the same trace, and that a different seed gives a different
    /// one.
    pub fn check_determinism(&self) {
        let trace = |seed| {
            let mut cluster = self.cluster(seed);
            cluster.run(Duration::from_secs(20));
            cluster.trace()
        };
        assert_eq!(trace(1), trace(1), "the same seed gave different traces");
        assert_ne!(trace(1), trace(2), "different seeds gave the same trace");
    }
}

#[doc(hidden)]
impl<P: Composition> ConformanceTest<'_, P> {
    /// Asserts that every callback drains the event queue, and that `on_start`, `on_peer` and
    /// `on_pause` reach every part.
    pub fn check_composition(&self) {
        let all = (1u32 << P::PARTS) - 1;
        let peer = self.ids[1];
        let check_callback = |name: &str, callback: &dyn Fn(&mut P, &mut Context<'_, P>)| {
            let mut cluster = self.cluster(1);
            cluster.run(Duration::from_secs(2));
            cluster.turn(1, |p, cx| {
                p.reached();
                callback(p, cx);
                assert!(p.drained(), "{name} does not drain");
                assert_eq!(p.reached() & all, all, "{name} does not reach every part");
            });
        };
        check_callback("on_start", &|p, cx| p.on_start(cx));
        check_callback("on_peer", &|p, cx| p.on_peer(cx, peer, Change::Up));
        check_callback("on_pause", &|p, cx| p.on_pause(cx, Duration::from_secs(1)));
        self.check_every_turn_drains();
    }

    fn check_every_turn_drains(&self) {
        let mut rng = Rng::seeded(9);
        let mut cluster = self.cluster(1);
        for _ in 0..500 {
            let message = (self.arbitrary)(&mut rng);
            let from = self.arbitrary_origin(&mut rng, 1);
            cluster.turn(1, |p, cx| {
                p.on_message(cx, from, message);
                assert!(p.drained(), "on_message does not drain");
            });
            cluster.run(Duration::from_millis(50));
            assert!(
                (1..=self.ids.len() as u32).all(|i| cluster.site(i).drained()),
                "a callback does not drain"
            );
        }
    }
}
