//! Tests of encrypted streams: rejection of corrupt, truncated, replayed, foreign and plaintext
//! input, and limits on buffering.

use crate::effort;
use bruit_proto::{Malformed, PeerId, Time};
use bruit_wire::{
    Channel, EncryptionConfig, Envelope, Hello, KeyRing, MAX_FRAME, Mode, StreamItem,
};
use proptest::prelude::*;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const ALICE: PeerId = PeerId(1);
const BOB: PeerId = PeerId(2);
const NOW: Time = Time(5_000_000);
/// The sizes of the two handshake messages, as specified in `docs/internals/wire.md`.
const INITIATION_SIZE: usize = 65;
const RESPONSE_SIZE: usize = 64;

fn envelope(me: PeerId, session: u64, label: &str, key: u8) -> Envelope {
    let next = AtomicU64::new(1_000 * session);
    let fresh = Arc::new(move || next.fetch_add(1, Ordering::Relaxed));
    let keys = KeyRing::generate([key; 32]);
    Envelope::encrypted(label, me, EncryptionConfig { mode: Mode::Require, keys, session, fresh })
}

fn alice() -> Envelope {
    envelope(ALICE, 10, "test", 7)
}

fn bob() -> Envelope {
    envelope(BOB, 20, "test", 7)
}

/// Returns the bytes that `channel` writes for `body`. The body is held back until the handshake
/// completes.
fn write(channel: &mut Channel, envelope: &Envelope, to: PeerId, body: &mut Vec<u8>) -> Vec<u8> {
    let mut out = Vec::new();
    channel.write(NOW, envelope, to, body, &mut out);
    out
}

/// Decodes `bytes` in chunks of `chunk` bytes, and returns the frame bodies.
fn read(
    channel: &mut Channel,
    envelope: &Envelope,
    bytes: &[u8],
    chunk: usize,
) -> Result<Vec<Vec<u8>>, Malformed> {
    let mut bodies = Vec::new();
    for bytes in bytes.chunks(chunk) {
        channel.push(bytes);
        while let Some(item) = channel.next(envelope)? {
            match item {
                StreamItem::Hello(Hello { sender, .. }) => {
                    assert!(sender == ALICE || sender == BOB)
                }
                StreamItem::Body(body) => bodies.push(body.to_vec()),
            }
        }
    }
    Ok(bodies)
}

/// Returns all bytes that Alice writes on a stream to Bob that carries `bodies` and then ends.
fn recorded(bodies: &[&[u8]]) -> Vec<u8> {
    let (alice, bob) = (alice(), bob());
    let (mut initiator, mut responder) = (Channel::outbound(None), Channel::inbound());
    let mut bodies = bodies.iter().map(|b| b.to_vec());
    let mut first = bodies.next().unwrap();
    let mut all = write(&mut initiator, &alice, BOB, &mut first);
    assert_eq!(
        (all.len(), first.is_empty()),
        (INITIATION_SIZE, false),
        "the body waits for the handshake"
    );
    assert_eq!(read(&mut responder, &bob, &all, 1_000), Ok(vec![]));
    let answer = write(&mut responder, &bob, ALICE, &mut Vec::new());
    assert_eq!(answer.len(), RESPONSE_SIZE);
    assert_eq!(read(&mut initiator, &alice, &answer, 7), Ok(vec![]));
    all.extend(write(&mut initiator, &alice, BOB, &mut first));
    bodies.for_each(|mut body| all.extend(write(&mut initiator, &alice, BOB, &mut body)));
    initiator.end(&mut all);
    all
}

/// Feeds `bytes` to a Bob with the same entropy as in [`recorded`], so that the recording
/// authenticates.
fn replay(bytes: &[u8], chunk: usize) -> (Result<Vec<Vec<u8>>, Malformed>, Channel) {
    let (bob, mut channel) = (bob(), Channel::inbound());
    let got = read(&mut channel, &bob, bytes, chunk);
    (got, channel)
}

#[test]
fn overhead_is_19_bytes_per_frame_and_165_per_stream() {
    let bytes = recorded(&[b"secret", b"words"]);
    assert_eq!(bytes.len(), INITIATION_SIZE + (2 + 1 + 6 + 16) + (2 + 1 + 5 + 16) + (2 + 16));
    assert!(!bytes.windows(5).any(|w| w == b"secre" || w == b"words"));
    assert_eq!(bytes[0] & 0xE0, 0x80);
    let (got, channel) = replay(&bytes, 1);
    assert_eq!(got, Ok(vec![b"secret".to_vec(), b"words".to_vec()]));
    assert!(!channel.is_incomplete());
}

#[test]
fn flipped_bit_fails_or_stalls_the_stream() {
    let bytes = recorded(&[b"word", b"more"]);
    for i in 0..bytes.len() * 8 {
        let mut bad = bytes.clone();
        bad[i / 8] ^= 1 << (i % 8);
        let (got, channel) = replay(&bad, 1_000);
        let whole = [b"word".to_vec(), b"more".to_vec()];
        assert!(
            got.is_err() || channel.is_incomplete() && whole.starts_with(&got.unwrap()),
            "bit {i}"
        );
    }
}

#[test]
fn truncated_stream_is_incomplete() {
    let bytes = recorded(&[b"word", b"more"]);
    for cut in 1..bytes.len() {
        let (got, channel) = replay(&bytes[..cut], 1_000);
        assert!(got.is_ok() && channel.is_incomplete(), "cut at {cut}");
    }
}

#[test]
fn replay_to_another_session_node_label_or_key_is_rejected() {
    let bytes = recorded(&[b"word"]);
    let restarted = envelope(BOB, 21, "test", 7);
    let mut channel = Channel::inbound();
    assert_eq!(
        read(&mut channel, &restarted, &bytes, 1_000),
        Err(Malformed("cannot decrypt a record of the stream"))
    );
    let others = [
        envelope(PeerId(3), 20, "test", 7),
        envelope(BOB, 20, "other", 7),
        envelope(BOB, 20, "test", 8),
    ];
    let reason = [
        "handshake addressed to another node",
        "cannot decrypt the handshake: corrupt, or another key or cluster label",
        "encrypted with an unknown key",
    ];
    for (other, reason) in others.iter().zip(reason) {
        let mut channel = Channel::inbound();
        assert_eq!(read(&mut channel, other, &bytes, 1_000), Err(Malformed(reason)));
        assert!(write(&mut channel, other, ALICE, &mut Vec::new()).is_empty(), "no answer");
    }
    let mut channel = Channel::outbound(None);
    let (alice, mut body) = (alice(), b"x".to_vec());
    let opening = write(&mut channel, &alice, BOB, &mut body);
    assert!(
        read(&mut channel, &alice, &opening, 1_000).is_err(),
        "a reflected handshake message is not a valid response"
    );
    let unsolicited = read(&mut Channel::outbound(None), &alice, b"b", 1);
    assert_eq!(unsolicited, Err(Malformed("data received before the handshake was sent")));
    let second = write(&mut Channel::outbound(None), &alice, BOB, &mut body);
    assert_ne!(opening[1..33], second[1..33], "each stream has its own ephemeral key");
}

#[test]
fn invalid_record_lengths_and_data_after_the_end_are_rejected() {
    let handshake = &recorded(&[b"x"])[..INITIATION_SIZE];
    for length in [0_u16, 15, 16 * 1024 + 17, u16::MAX] {
        let (got, channel) = replay(&[handshake, &length.to_be_bytes()].concat(), 7);
        assert_eq!(got, Err(Malformed("invalid length of an encrypted record")), "{length}");
        assert!(channel.buffered() <= 2);
    }
    let after = [recorded(&[b"x"]), vec![0]].concat();
    assert_eq!(
        replay(&after, 1_000).0,
        Err(Malformed("data after the end of an encrypted stream"))
    );
}

#[test]
fn unauthenticated_input_buffers_at_most_one_record() {
    let handshake = &recorded(&[b"x"])[..INITIATION_SIZE];
    let mut garbage = handshake.to_vec();
    garbage.extend_from_slice(&(16 * 1024 + 16_u16).to_be_bytes());
    garbage.extend(std::iter::repeat_n(7, 16 * 1024 + 15));
    let (got, channel) = replay(&garbage, 1_400);
    assert_eq!((got, channel.buffered()), (Ok(vec![]), 16 * 1024 + 17));
    garbage.push(7);
    assert_eq!(replay(&garbage, 1_400).0, Err(Malformed("cannot decrypt a record of the stream")));
    assert_eq!(replay(&handshake[..INITIATION_SIZE - 1], 1).1.buffered(), INITIATION_SIZE - 1);
    for first in [0xC0, 0xE0, 0xFF] {
        assert_eq!(replay(&[first], 1).0, Err(Malformed("stream of an unknown kind or version")));
    }
}

#[test]
fn largest_frame_is_split_into_records() {
    let body = vec![7; MAX_FRAME];
    let bytes = recorded(&[&body]);
    let records = (MAX_FRAME + 3).div_ceil(16 * 1024);
    assert_eq!(bytes.len(), INITIATION_SIZE + MAX_FRAME + 3 + 18 * (records + 1));
    assert_eq!(replay(&bytes, 1_400).0, Ok(vec![body]));
}

#[test]
fn keys_with_colliding_id_bits_are_both_tried() {
    let bits = |key: u8| KeyRing::generate([key; 32]).ids().next().unwrap().0 & 0x1F;
    let colliding = (8..=255).find(|key| bits(*key) == bits(7)).unwrap();
    let hex = |key: u8| format!("{key:02x}").repeat(32);
    let keys = KeyRing::parse(&format!("{}\n{}", hex(colliding), hex(7))).unwrap();
    let mut bob = bob();
    bob.set_encryption(
        "test",
        Some(EncryptionConfig { mode: Mode::Require, keys, session: 1, fresh: Arc::new(|| 1) }),
    );
    let mut channel = Channel::inbound();
    assert_eq!(read(&mut channel, &bob, &recorded(&[b"x"])[..INITIATION_SIZE], 99), Ok(vec![]));
    assert_eq!(write(&mut channel, &bob, ALICE, &mut Vec::new()).len(), RESPONSE_SIZE);
}

#[test]
fn each_mode_accepts_the_expected_streams() {
    let plaintext_hello = {
        let mut bytes = Vec::new();
        Envelope::plaintext("test", ALICE).hello(BOB, &mut bytes);
        bytes
    };
    let encrypted_hello = recorded(&[b"x"])[..INITIATION_SIZE].to_vec();
    let mut permissive = bob();
    let keys = KeyRing::generate([7; 32]);
    permissive.set_encryption(
        "test",
        Some(EncryptionConfig { mode: Mode::Permissive, keys, session: 1, fresh: Arc::new(|| 1) }),
    );
    let mut off = bob();
    off.set_encryption("test", None);
    let plaintext = Envelope::plaintext("test", BOB);
    for (envelope, expected) in [
        (&plaintext, [true, false]),
        (&off, [true, false]),
        (&permissive, [true, true]),
        (&bob(), [false, true]),
    ] {
        let accepted = [&plaintext_hello, &encrypted_hello]
            .map(|bytes| read(&mut Channel::inbound(), envelope, bytes, 1_000).is_ok());
        assert_eq!(accepted, expected, "{envelope:?}");
    }
    // A permissive node sends plaintext to a peer from which it has received no encrypted traffic.
    let mut body = b"x".to_vec();
    let written = write(&mut Channel::outbound(None), &permissive, ALICE, &mut body);
    assert_eq!((&written[..3], body.is_empty()), (&b"bru"[..], true));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(effort::sample_or(48, 256)))]

    #[test]
    fn random_input_is_rejected_without_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..600),
        kept in 0..=INITIATION_SIZE,
        chunk in 1..200_usize,
    ) {
        let mut stream = recorded(&[b"x"])[..kept].to_vec();
        stream.extend_from_slice(&bytes);
        let (got, channel) = replay(&stream, chunk);
        prop_assert!(got.map_or(true, |bodies| bodies.is_empty()));
        prop_assert!(channel.buffered() <= stream.len());
    }

    #[test]
    fn frames_round_trip_with_any_chunk_size(
        bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..20_000), 1..6),
        chunk in 1..5_000_usize,
    ) {
        let slices: Vec<&[u8]> = bodies.iter().map(Vec::as_slice).collect();
        let (got, channel) = replay(&recorded(&slices), chunk);
        prop_assert_eq!(got.unwrap(), bodies);
        prop_assert_eq!((channel.is_incomplete(), channel.buffered()), (false, 0));
    }
}
