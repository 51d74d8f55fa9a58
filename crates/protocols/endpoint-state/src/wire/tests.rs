use super::*;
use bruit_proto::Rng;
use bruit_proto::conformance::corrupted;

fn samples() -> Vec<Message> {
    let digest = |node, generation, version| Digest { node: PeerId(node), generation, version };
    let wants = vec![digest(3, 1_900_000_001, 7), digest(9, 1_900_000_000, 0)];
    let own = (Key::own("load"), Value { value: "0.5".into(), version: 9, stamp: None });
    let shared = (
        Key::shared("bucket", "n_val"),
        Value { value: "3".into(), version: 11, stamp: Some(Hlc(77)) },
    );
    let delta = Delta {
        node: PeerId(5),
        generation: 1_900_000_300,
        status: Status::Running,
        above: 3,
        heartbeat: 12,
        end: 0,
        age: 0,
        values: vec![own, shared],
    };
    let gone = Delta {
        status: Status::Removed,
        age: 70_000,
        values: vec![],
        heartbeat: 0,
        above: 0,
        ..delta.clone()
    };
    let piece =
        Delta { heartbeat: 0, end: 20, values: delta.values[..1].to_vec(), ..delta.clone() };
    let (from, to) = (PeerId(1), PeerId(12));
    let removed = digest(5, 1_900_000_000, HeartBeat::REMOVED);
    vec![
        Message::Checksum { sum: 0x0102_0304_0506 },
        Message::RangeChecksums(RangeChecksums {
            first: from,
            parts: vec![(PeerId(4), 7), (PeerId(u64::MAX >> 1), 8)],
        }),
        Message::Syn(Syn { first: from, last: to, digests: vec![wants[0], removed, wants[1]] }),
        Message::Syn(Syn { first: from, last: from, digests: vec![] }),
        Message::Ack(Ack { wants, deltas: vec![delta.clone(), gone.clone()], more: true }),
        Message::Signal,
        Message::Ack2(Ack2 { deltas: vec![gone.clone()], more: false }),
        Message::Push(delta),
        Message::Echo { generation: 1_900_000_000 },
        Message::EchoReply { generation: 1 },
        Message::DigestRequest { node: PeerId(5) },
        Message::RenewalRequest { node: PeerId(5), generation: 9 },
        Message::NotLinked,
        Message::Batch { deltas: vec![gone] },
        Message::Ack2(Ack2 { deltas: vec![piece.clone()], more: false }),
        Message::Push(piece),
    ]
}

fn encoded(message: &Message) -> Vec<u8> {
    let mut out = Vec::new();
    message.encode(&mut out);
    out
}

#[test]
fn messages_round_trip_and_truncation_is_rejected() {
    for message in samples() {
        let out = encoded(&message);
        assert_eq!(out.len(), message.size(), "{message:?}");
        let mut input = Reader::new(&out);
        assert_eq!(Message::decode(&mut input).as_ref(), Ok(&message));
        assert!(input.is_empty());
        for cut in 0..out.len() {
            assert!(
                Message::decode(&mut Reader::new(&out[..cut])).is_err(),
                "{message:?} cut at {cut}"
            );
        }
    }
}

/// The envelope's checksum normally catches corruption. Even without it, any message that
/// decodes is valid and round-trips.
#[test]
fn a_flipped_bit_is_refused_or_is_another_legal_message() {
    for message in samples() {
        let bytes = encoded(&message);
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let mut input = Reader::new(&flipped);
            if let Ok(other) = Message::decode(&mut input) {
                assert_ne!(other, message, "bit {bit}");
                assert_eq!(Message::decode(&mut Reader::new(&encoded(&other))), Ok(other));
            }
        }
    }
    let mut rng = Rng::seeded(1);
    for _ in 0..5_000 {
        let message = corrupted(&samples(), &mut rng);
        assert_eq!(encoded(&message).len(), message.size());
    }
}

/// Test vectors for each kind of message, for use by other implementations.
#[test]
fn vectors() {
    let hex = |m: &Message| encoded(m).iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let all: Vec<String> = samples().iter().map(hex).collect();
    assert_eq!(all.join("\n"), VECTORS.trim());
}

const VECTORS: &str = "
38010203040506
390000000000000001020000000000000004000000077fffffffffffffff00000008
3a0000000000000001000000000000000c80e6fe89070300000000000000030107000000000000000500ffffffffffffffffff0100000000000000090000
3a000000000000000100000000000000010000
3b0180e6fe890702000000000000000301070000000000000009000002000000000000000508ac02030c0200046c6f61640903302e35066275636b6574056e5f76616c0b000000000000004d0133000000000000000506ac020000f0a204
3b02000000
3c00ace8fe890701000000000000000506000000f0a204
3d000000000000000508ace8fe8907030c0200046c6f61640903302e35066275636b6574056e5f76616c0b000000000000004d0133
3e80e6fe8907
3f01
39000000000000000501000000000000000500000001
3a00000000000000050000000000000005090100000000000000050080808080808040
3b03000000
3b02ace8fe89070001000000000000000506000000f0a204
3c00ace8fe8907020000000000000005080003000100046c6f61640903302e35000000000000000500001400
3c00ace8fe8907020000000000000005000014000000000000000005080003000100046c6f61640903302e35
";

/// The sizes that determine idle traffic: a digest, a delta with only a heartbeat, and a
/// checksum.
#[test]
fn sizes() {
    let digest = Digest { node: PeerId(1), generation: 1_900_000_100, version: 300 };
    assert_eq!(digest_size(&digest, 1_900_000_000), 11);
    let mut endpoint = Endpoint::default();
    endpoint.start_generation(1_900_000_100, false);
    endpoint.heart_beat.version = 300;
    assert_eq!(delta_size(&Delta::from_endpoint(PeerId(1), &endpoint, 200, 0), 1_900_000_000), 13);
    assert_eq!(Message::Checksum { sum: 0 }.size(), 7);
}

#[test]
fn decoder_enforces_limits() {
    let refuses = |bytes: &[u8]| Message::decode(&mut Reader::new(bytes)).unwrap_err().0;
    assert_eq!(refuses(&[64]), Malformed::UNKNOWN.0);
    assert_eq!(
        refuses(&[ECHO, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0x7F]),
        "generation out of range"
    );
    assert_eq!(refuses(&[ACK, 0, 0, 0xFF, 0x7F]), "list too long");
    assert_eq!(refuses(&[ACK2, 2]), "unknown flag");
    let mut twice = vec![SYN];
    twice.extend([0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9, 1, 2]);
    twice.extend([0, 0, 0, 0, 0, 0, 0, 4, 0, 1, 0, 0, 0, 0, 0, 0, 0, 4, 0, 1]);
    assert_eq!(refuses(&twice), "digests out of order");
}
