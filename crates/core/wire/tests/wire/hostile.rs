//! Tests with untrusted plaintext input: decoding never panics, rejects corrupt data, and buffers
//! no more than it received.

use crate::effort;
use bruit_proto::{Malformed, PeerId, Reader, Wire, put_bytes};
use bruit_wire::{Channel, Envelope, MAX_FRAME, Packer, StreamItem, take_message};
use proptest::prelude::*;

/// A message with a variable-length payload.
#[derive(Clone, Debug, PartialEq)]
struct Blob(Vec<u8>);

impl Wire for Blob {
    fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.0);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Blob, Malformed> {
        Ok(Blob(input.bytes(MAX_FRAME)?.to_vec()))
    }
}

const ALICE: PeerId = PeerId(0x0123_4567_89AB_CDEF);
const BOB: PeerId = PeerId(2);

fn envelope(me: PeerId) -> Envelope {
    Envelope::plaintext("test", me)
}

fn messages() -> impl Strategy<Value = Vec<Blob>> {
    prop::collection::vec(prop::collection::vec(any::<u8>(), 0..300).prop_map(Blob), 1..40)
}

/// Packs the messages into finished plaintext packets of at most `limit` bytes.
fn pack(messages: &[Blob], limit: usize) -> Vec<Vec<u8>> {
    let alice = envelope(ALICE);
    let mut packer = Packer::new(&alice, limit);
    let mut packets: Vec<_> = messages
        .iter()
        .filter_map(|w| packer.append(&alice, w).unwrap())
        .map(|p| p.finish_plaintext(&alice, BOB))
        .collect();
    packets.push(packer.finish_plaintext(&alice, BOB));
    packets
}

fn unpack(packet: &[u8]) -> Result<Vec<Blob>, Malformed> {
    let bob = envelope(BOB);
    let opened = bob.open_plaintext(packet)?;
    let mut input = Reader::new(&opened.body);
    let mut messages = Vec::new();
    while !input.is_empty() {
        messages.extend(take_message(&mut input)?);
    }
    Ok(messages)
}

/// Decodes a stream in chunks of `chunk` bytes. Returns the frame bodies, and the peak number of
/// bytes buffered between chunks.
fn deframe(stream: &[u8], chunk: usize) -> (Result<Vec<Vec<u8>>, Malformed>, usize) {
    let (bob, mut channel, mut bodies, mut buffered) =
        (envelope(BOB), Channel::inbound(), Vec::new(), 0);
    for bytes in stream.chunks(chunk) {
        channel.push(bytes);
        loop {
            match channel.next(&bob) {
                Ok(Some(StreamItem::Body(body))) => bodies.push(body.to_vec()),
                Ok(Some(StreamItem::Hello(hello))) => assert_eq!(hello.sender, ALICE),
                Ok(None) => break,
                Err(reason) => return (Err(reason), buffered),
            }
        }
        buffered = buffered.max(channel.buffered());
    }
    (Ok(bodies), buffered)
}

fn stream(bodies: &[Vec<u8>]) -> Vec<u8> {
    let mut out = Vec::new();
    envelope(ALICE).hello(BOB, &mut out);
    bodies.iter().for_each(|body| envelope(ALICE).frame(body, &mut out));
    out
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(effort::sample_or(48, 256)))]

    #[test]
    fn packets_decode_independently_and_stay_within_the_limit(
        messages in messages(),
        limit in 330..2_000_usize,
    ) {
        let packets = pack(&messages, limit);
        prop_assert!(packets.iter().all(|p| p.len() <= limit));
        let mut got = Vec::new();
        for packet in &packets {
            got.extend(unpack(packet).unwrap());
        }
        prop_assert_eq!(got, messages);
    }

    #[test]
    fn up_to_three_flipped_bits_are_detected(
        messages in messages(),
        flips in prop::collection::btree_set(0..9_600_usize, 1..=3),
    ) {
        let mut packet = pack(&messages, 1_200).remove(0);
        let flips: std::collections::BTreeSet<_> =
            flips.into_iter().map(|f| f % (packet.len() * 8)).collect();
        // Flipping a flag changes the checksum's seed. Like other corruption, that goes undetected
        // with a probability of 2^-32.
        flips.iter().for_each(|f| packet[f / 8] ^= 1 << (f % 8));
        prop_assert!(unpack(&packet).is_err());
    }

    #[test]
    fn truncated_packet_is_rejected(messages in messages(), cut in any::<prop::sample::Index>()) {
        let packet = pack(&messages, 1_200).remove(0);
        prop_assert!(unpack(&packet[..cut.index(packet.len())]).is_err());
    }

    #[test]
    fn random_input_is_rejected_without_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..2_000),
        chunk in 1..500_usize,
    ) {
        prop_assert!(unpack(&bytes).is_err());
        let mut after_hello = stream(&[]);
        after_hello.extend_from_slice(&bytes);
        for stream in [&bytes, &after_hello] {
            let (got, buffered) = deframe(stream, chunk);
            prop_assert!(buffered <= stream.len());
            prop_assert!(got.map_or(true, |bodies| bodies.is_empty()));
        }
    }

    #[test]
    fn frames_round_trip_with_any_chunk_size(
        bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..3_000), 0..20),
        chunk in 1..5_000_usize,
    ) {
        let (got, buffered) = deframe(&stream(&bodies), chunk);
        prop_assert_eq!(got.unwrap(), bodies);
        prop_assert!(buffered < 3_000 + 7);
    }

    #[test]
    fn flipped_bit_fails_or_stalls_the_stream(
        bodies in prop::collection::vec(prop::collection::vec(any::<u8>(), 1..300), 1..5),
        flip in any::<prop::sample::Index>(),
    ) {
        let mut stream = stream(&bodies);
        let flip = flip.index(stream.len() * 8);
        stream[flip / 8] ^= 1 << (flip % 8);
        let got = deframe(&stream, 1_000).0.unwrap_or_default();
        prop_assert!(got.len() < bodies.len() && bodies.starts_with(&got));
    }
}

#[test]
fn invalid_frame_length_is_rejected_before_the_body_arrives() {
    for length in
        [vec![0x81, 0x80, 0x10], vec![0xFF, 0xFF, 0xFF, 0xFF, 0x0F], vec![0x00], vec![0x80, 0x00]]
    {
        let mut stream = stream(&[]);
        stream.extend_from_slice(&length);
        stream.extend_from_slice(&[0; 4]);
        assert!(deframe(&stream, 7).0.is_err(), "{length:x?}");
    }
}

#[test]
fn largest_frame_is_accepted() {
    let body = vec![7; MAX_FRAME];
    assert_eq!(deframe(&stream(std::slice::from_ref(&body)), 1_500).0, Ok(vec![body]));
}

#[test]
fn foreign_protocol_is_rejected_at_the_first_byte() {
    assert!(deframe(b"G", 1).0.is_err());
    assert_eq!(deframe(b"br", 1).0, Ok(vec![]));
}

#[test]
fn a_ping_with_two_digests_takes_at_most_thirty_bytes() {
    // A ping (tag, sequence number of up to three bytes, digest) and a second message (tag,
    // digest).
    let mut packer = Packer::new(&envelope(ALICE), 1_200);
    for size in [8, 5] {
        assert!(packer.push(&Blob(vec![0; size - 1])));
    }
    assert_eq!(packer.finish_plaintext(&envelope(ALICE), BOB).len(), 26);
}
