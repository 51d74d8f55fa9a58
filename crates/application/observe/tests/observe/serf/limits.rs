//! Replies that claim or expand to more than the limits.

use super::{Pack, decode, header, push_pull, serf_state};
use bruit_observe::serf::{Codec, DecodeError};
use bruit_observe::{MAX_INFLATED, MAX_MEMBERS, MAX_MESSAGE};
use weezl::BitOrder;

#[track_caller]
fn assert_exceeds(reply: &[u8], expected: usize) {
    let error = decode("", &[], reply).map(drop).unwrap_err();
    assert!(matches!(error, DecodeError::TooLarge { limit, .. } if limit == expected), "{error}");
}

fn compressed(codes: &[u8]) -> Vec<u8> {
    Pack(vec![9]).map(2).str("Algo").int(0).str("Buf").bin(codes).0
}

#[test]
fn size_of_a_reply_is_limited() {
    let encrypted = |length: usize| [&[10][..], &(length as u32).to_be_bytes(), &[1]].concat();
    assert_eq!(Codec::check_prefix(&encrypted(MAX_MESSAGE)), Ok(()));
    assert_exceeds(&encrypted(MAX_MESSAGE + 1), MAX_MESSAGE);
    for start in [header(0, 0).0, encrypted(29)] {
        assert_exceeds(&[start, vec![0; MAX_MESSAGE + 1]].concat(), MAX_MESSAGE);
    }
}

#[test]
fn decompression_is_limited() {
    // A zero, and then each code as soon as it is defined, which stands for one more zero each
    // time: 7 MB in 5 KB.
    let block = || [0_u32].into_iter().chain(258..4095).chain([256]);
    let (mut codes, mut pending, mut bits) = (Vec::new(), 0, 0);
    let mut width = 9;
    for code in (0..6).flat_map(|_| block()) {
        width = if code == 256 { width } else { (u32::BITS - code.leading_zeros()).max(9) };
        pending |= code << bits;
        bits += width;
        while bits >= 8 {
            codes.push(pending as u8);
            (pending, bits) = (pending >> 8, bits - 8);
        }
    }
    assert_exceeds(&compressed(&codes), MAX_INFLATED);
}

#[test]
fn compression_does_not_nest() {
    let compress = |frame: &[u8]| {
        compressed(&weezl::encode::Encoder::new(BitOrder::Lsb, 8).encode(frame).unwrap())
    };
    let once = compress(&push_pull(&[], b""));
    assert!(decode("", &[], &once).is_ok());
    assert_eq!(decode("", &[], &compress(&once)), Err(DecodeError::Expected("a push/pull")));
    assert_eq!(decode("", &[], &compress(b"")), Err(DecodeError::Expected("a push/pull")));
}

#[test]
fn number_of_members_and_size_of_tags_are_limited() {
    assert_exceeds(&header(MAX_MEMBERS as i64 + 1, 0).0, MAX_MEMBERS);
    let names: Vec<String> = (0..=MAX_MEMBERS).map(|i| i.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let full = serf_state(&names[1..], &[]);
    assert_eq!(decode("", &[], &push_pull(&[], &full)).unwrap().members.len(), MAX_MEMBERS);
    assert_exceeds(&push_pull(&[("other", 0, b"")], &full), MAX_MEMBERS);
    assert_exceeds(&push_pull(&[], &serf_state(&[], &names)), MAX_MEMBERS);
    assert!(decode("", &[], &push_pull(&[("a", 0, &[b'x'; 512])], b"")).is_ok());
    assert_exceeds(&push_pull(&[("a", 0, &[b'x'; 513])], b""), 512);
}

#[test]
fn only_the_newest_events_are_kept() {
    let mut state = Pack(vec![2]).map(1).str("Events").array(600);
    for time in (0..600).rev() {
        state = state
            .map(2)
            .str("Events")
            .array(1)
            .map(1)
            .str("Name")
            .str("deploy")
            .str("LTime")
            .int(time);
    }
    let events = decode("", &[], &push_pull(&[], &state.0)).unwrap().events;
    assert!(events.iter().map(|event| event.time).eq(600 - 512..600));
}

#[test]
fn claimed_lengths_and_deep_nesting_cost_nothing() {
    let with_unknown_field =
        |value: &[u8]| decode("", &[], &Pack(vec![6]).map(1).str("New").raw(value).0).map(drop);
    for marker in [0xc6, 0xc9, 0xdb, 0xdd, 0xdf] {
        assert_eq!(
            with_unknown_field(&[marker, 0xff, 0xff, 0xff, 0xff, 0]),
            Err(DecodeError::Truncated)
        );
    }
    assert_eq!(with_unknown_field(&[vec![0x91; 200_000], vec![0xd4, 1, 2]].concat()), Ok(()));
    assert_eq!(decode("", &[], &header(0, i64::MAX).0), Err(DecodeError::Truncated));
    assert_eq!(
        decode("", &[], &header(-1, 0).0),
        Err(DecodeError::Expected("an unsigned integer"))
    );
}

#[test]
fn remote_text_in_errors_is_short_and_escaped() {
    let text = format!("\x1b[2J{}", "x".repeat(1000));
    for reply in [Pack(vec![13]).map(1).str("Error").str(&text).0, text.into_bytes()] {
        let error = decode("", &[], &reply).unwrap_err().to_string();
        assert!(error.contains("[2J") && !error.contains('\x1b') && error.len() < 300, "{error:?}");
    }
}
