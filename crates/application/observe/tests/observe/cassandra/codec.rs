//! The wire format. The hexadecimal vectors were sent or accepted by real nodes.

use super::endpoint;
use bruit_observe::cassandra::codec::*;
use bruit_observe::cassandra::{DEFAULT_PARTITIONER, Exchange, fixture};
use bruit_observe::{MAX_INFLATED, MAX_MEMBERS, MAX_MESSAGE};

const FRAMINGS: [Framing; 3] = [Framing::Unprotected, Framing::Lz4, Framing::Crc];

fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> =
        text.chars().filter_map(|digit| digit.to_digit(16)).map(|digit| digit as u8).collect();
    digits.chunks(2).map(|pair| (pair[0] << 4) | pair[1]).collect()
}

fn decode(framing: Framing, bytes: &[u8], chunk_size: usize) -> Result<Vec<Message>, DecodeError> {
    let (mut decoder, mut messages) = (Decoder::new(framing), Vec::new());
    for chunk in bytes.chunks(chunk_size) {
        decoder.push(chunk);
        while let Some(message) = decoder.next_message()? {
            messages.push(message);
        }
    }
    Ok(messages)
}

#[test]
fn handshake_matches_the_vectors() {
    let from = "127.0.0.1:7009".parse().unwrap();
    for (category, framing, flags, checksum) in [
        (Category::Urgent, Framing::Crc, "11", "8473d9fa"),
        (Category::Urgent, Framing::Lz4, "05", "7c82e62b"),
        (Category::Urgent, Framing::Unprotected, "01", "f8c8e8d1"),
        (Category::Large, Framing::Crc, "13", "c656de87"),
    ] {
        let initiate = Initiate { from, category, framing, min_version: 12, max_version: 12 };
        let bytes = hex(&format!("ca552dfa 0c0c0c{flags} 067f0000011b61 {checksum}"));
        assert_eq!(initiate.encode(), bytes);
        assert_eq!(Initiate::decode(&bytes), Ok(Some(initiate)));
        assert!((0..bytes.len()).all(|len| Initiate::decode(&bytes[..len]) == Ok(None)));
    }
    let of_4_0 =
        Initiate::decode(&hex("ca552dfa 0c0a0c11 067f0000011b58 d66821b5")).unwrap().unwrap();
    assert_eq!(Accept::answering(&of_4_0), Accept { max_version: 13, version: 12 });
    assert_eq!(
        Accept::answering(&Initiate { max_version: 14, ..of_4_0 }).encode(),
        hex("0000000d 0000000d 6c927e1c")
    );
    assert_eq!(
        Accept::decode(&hex("0000000c 0000000c 26f5673a")),
        Ok(Some(Accept { max_version: 12, version: 12 }))
    );
    assert!(Accept::decode(&hex("0000000c 0000000c 26f5673b")).is_err());
    assert!(Accept::decode(b"HTTP").is_err() && Initiate::decode(b"GET ").is_err());
}

#[test]
fn syn_matches_the_vector() {
    let digest = Digest {
        endpoint: "127.0.0.1:7000".parse().unwrap(),
        generation: 0x6500_0000,
        version: 42,
    };
    let syn = Syn {
        cluster: "Test Cluster".into(),
        partitioner: DEFAULT_PARTITIONER.into(),
        digests: vec![digest],
    };
    let expected = [
        &hex("5a0002863de0 0201020304c493e00e00004e 000c")[..],
        b"Test Cluster\x00\x2b",
        DEFAULT_PARTITIONER.as_bytes(),
        &hex("00000001067f0000011b58650000000000002a 8b1184b0"),
    ];
    assert_eq!(
        Framing::Crc
            .encode(&Message { verb: verb::SYN, payload: syn.encode() }.encode(2, 0x0102_0304)),
        expected.concat()
    );
}

#[test]
fn strings_use_modified_utf8() {
    let digest = Digest { endpoint: "[::1]:7000".parse().unwrap(), generation: 0, version: -1 };
    let syn =
        Syn { cluster: "\0é€😀".into(), partitioner: String::new(), digests: vec![digest] };
    assert!(syn.encode().starts_with(&hex("000d c080 c3a9 e282ac eda0bd edb880")));
    assert_eq!(Syn::decode(&syn.encode()), Ok(syn));
}

#[test]
fn ack_matches_the_vectors_and_its_exchange_is_escaped() {
    let ack = hex("00000001 067f0000021b58 00000007 00000000 00000001 067f0000011b58 65000000 \
                   0000002a 00000003
        00000011 00084e4f524d414c2c31 00000028
        0000000d 001ac080c080c08008112210c3b47dc3a9c28115c080c080c080c080 00000027
        0000001e 00041b5b324a 00000029");
    assert_eq!(
        Exchange::new(endpoint(1), &[], &Ack::decode(&ack).unwrap()).to_string(),
        "with 127.1.0.1:7000\nsyn  (no digests: requests all states)\nack  127.0.0.2:7000:7:0 \
         127.0.0.1:7000:1694498816 STATUS_WITH_PORT=NORMAL,1:40 TOKENS=<1>:39 30=\\u{1b}[2J:41 \
         heartbeat:42"
    );
    assert!((0..ack.len()).all(|len| Ack::decode(&ack[..len]) == Err(DecodeError::Truncated)));
}

#[test]
fn messages_survive_every_framing_and_split() {
    let messages = [Vec::new(), fixture::ack(60, 256), vec![7; 300], vec![1]]
        .map(|payload| Message { verb: verb::ACK, payload });
    assert!(messages[1].payload.len() > 2 << 17, "it spans three frames");
    let encoded: Vec<_> = messages
        .iter()
        .zip([0, 128, 1 << 55, u64::MAX])
        .map(|(message, id)| message.encode(id, 0))
        .collect();
    for framing in FRAMINGS {
        // The last two messages share a frame.
        let bytes = [&encoded[0], &encoded[1], &encoded[2..].concat()]
            .map(|message| framing.encode(message))
            .concat();
        for chunk_size in [13, 1 << 20] {
            assert!(
                decode(framing, &bytes, chunk_size).unwrap() == messages,
                "{framing:?} in chunks of {chunk_size}"
            );
        }
    }
}

#[test]
fn header_parameters_are_skipped() {
    let message = hex("01 01020304 a710 0f 00 02 05 02 aaaa 06 00 01 bb");
    assert_eq!(
        decode(Framing::Crc, &Framing::Crc.encode(&message), 1),
        Ok(vec![Message { verb: verb::ACK, payload: vec![0xbb] }])
    );
}

#[test]
fn a_flipped_bit_is_detected() {
    for framing in [Framing::Lz4, Framing::Crc] {
        let bytes = framing.encode(&Message { verb: verb::ACK, payload: vec![7; 40] }.encode(1, 0));
        for index in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[index] ^= 0x10;
            assert!(decode(framing, &damaged, 100).is_err(), "{framing:?}, byte {index}");
        }
    }
}

#[test]
fn sizes_and_counts_beyond_the_limits_are_refused_from_their_headers() {
    let limit_of = |error| {
        if let DecodeError::TooLarge { limit, .. } = error { limit } else { panic!("{error}") }
    };
    for (framing, limit) in FRAMINGS.into_iter().zip([MAX_MESSAGE, MAX_INFLATED, MAX_MESSAGE]) {
        for header in [
            format!("00 {:08x}", 0xe000_0000 | limit),
            "00 ffffffffffffffffff".into(),
            "01 05 ffffffffffffffffff".into(),
        ] {
            let frame = framing.encode(&hex(&format!("01 01020304 a710 0f 00 {header}")));
            assert_eq!(limit_of(decode(framing, &frame, 100).unwrap_err()), limit);
        }
    }
    for ack in ["00002711", "00000000 00002711", "00000000 ffffffff"] {
        assert_eq!(limit_of(Ack::decode(&hex(ack)).unwrap_err()), MAX_MEMBERS);
    }
    let many_values = hex("00000000 00000001 067f0000011b58 00000001 00000001 00000041");
    assert_eq!(limit_of(Ack::decode(&many_values).unwrap_err()), EndpointState::MAX_VALUES);
}

#[test]
fn tokens_are_counted_and_long_text_is_cut_off() {
    let mut state = fixture::state(endpoint(1), 256);
    state.values.push(VersionedValue {
        key: 20,
        value: Value::Text("é".repeat(30_000)),
        version: 50,
    });
    let decoded = Ack::decode(&Ack { requests: Vec::new(), states: vec![state] }.encode())
        .unwrap()
        .states
        .remove(0);
    assert_eq!(decoded.get(key::TOKENS), Some(&Value::Tokens(256)));
    assert_eq!(decoded.get(20), Some(&Value::Text("é".repeat(256) + "…")));
}
