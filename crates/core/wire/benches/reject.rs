//! Measures the cost of rejecting invalid packets: `cargo bench -p bruit-wire`. The target is at
//! most 1.5 µs for any packet.
#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "a benchmark reads the clock and prints"
)]

use bruit_proto::{PeerId, Rng, Time};
use bruit_wire::{EncryptionConfig, Envelope, KeyRing, Mode};
use std::hint::black_box;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

const SAMPLES: usize = 31;
const CALLS_PER_SAMPLE: u32 = 10_000;
const ALICE: PeerId = PeerId(1);
const BOB: PeerId = PeerId(2);

fn encrypted(me: PeerId, session: u64) -> Envelope {
    let keys = KeyRing::generate([7; 32]);
    Envelope::encrypted(
        "bench",
        me,
        EncryptionConfig { mode: Mode::Require, keys, session, fresh: Arc::new(|| 99) },
    )
}

/// Returns an encrypted packet of `size` bytes from Alice to Bob, with its last byte corrupted.
fn damaged(size: usize) -> Vec<u8> {
    let mut alice = encrypted(ALICE, 10);
    let at = SocketAddr::from(([10, 0, 0, 2], 1));
    alice.set_peer_session(BOB, Some(20), None);
    let mut draft = Vec::new();
    alice.begin(&mut draft);
    draft.resize(Envelope::HEADER + size - 39, 7);
    let [packet, _] = alice.finish(Time(1), BOB, at, draft);
    let mut packet = packet.expect("Bob's session is known from his record");
    assert_eq!(packet.len(), size);
    packet[size - 1] ^= 1;
    packet
}

fn random(size: usize) -> Vec<u8> {
    let mut rng = Rng::seeded(1);
    (0..size).map(|_| rng.bits() as u8).collect()
}

/// Returns the median duration of a call.
fn measure(mut call: impl FnMut()) -> Duration {
    let mut samples = [Duration::ZERO; SAMPLES];
    for sample in &mut samples {
        let start = Instant::now();
        for _ in 0..CALLS_PER_SAMPLE {
            call();
        }
        *sample = start.elapsed() / CALLS_PER_SAMPLE;
    }
    samples.sort_unstable();
    samples[SAMPLES / 2]
}

fn main() {
    let from = SocketAddr::from(([10, 0, 0, 1], 1));
    for size in [60, 1_200] {
        let with = |first: fn(u8) -> u8, mut packet: Vec<u8>| {
            packet[0] = first(packet[0]);
            packet
        };
        let cases = [
            ("plaintext", random(size), false, false),
            ("encrypted, unknown key", with(|b| b ^ 1, damaged(size)), true, true),
            ("encrypted, unknown session", damaged(size), true, false),
            ("encrypted, member's session", damaged(size), true, true),
        ];
        for (name, packet, is_encrypted, knows_sender) in cases {
            let mut bob =
                if is_encrypted { encrypted(BOB, 20) } else { Envelope::plaintext("bench", BOB) };
            bob.set_peer_session(ALICE, knows_sender.then_some(10), None);
            // Use up the eight replies allowed per second, which cost more than a plain rejection.
            for _ in 0..8 {
                drop(bob.open(Time(1), from, &packet));
            }
            let time = measure(|| assert!(bob.open(Time(1), from, black_box(&packet)).is_err()));
            println!("{:>6} ns  {name}, {size} B", time.as_nanos());
        }
    }
}
