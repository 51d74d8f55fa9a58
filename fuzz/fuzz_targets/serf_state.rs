//! A push/pull from Serf. The first byte selects the part that the rest supplies, so that the
//! fuzzer need not guess field names.
#![no_main]

use bruit_observe::MAX_MEMBERS;
use bruit_observe::serf::ViewDecoder;
use libfuzzer_sys::fuzz_target;

fn string(bytes: &[u8]) -> Vec<u8> {
    [&[0xdb][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

fn push_pull(node: &[u8], state: &[u8]) -> Vec<u8> {
    [
        &b"\x82\xa5Nodes\x01\xacUserStateLen\xce"[..],
        &(state.len() as u32).to_be_bytes(),
        node,
        state,
    ]
    .concat()
}

fuzz_target!(|input: &[u8]| {
    let Some((part, bytes)) = input.split_first() else { return };
    let state = |prefix: &[u8], value: &[u8]| {
        push_pull(b"\x82\xa4Name\xa1a\xa5State\x02", &[b"\x02", prefix, value].concat())
    };
    let message = match part % 8 {
        0 => bytes.to_vec(),
        1 => push_pull(bytes, b""),
        2 => push_pull(&[&b"\x81\xa4Meta"[..], &string(bytes)].concat(), b"\x02\x80"),
        3 => state(b"", bytes),
        4 => state(b"\x81\xacStatusLTimes", bytes),
        5 => state(b"\x81\xabLeftMembers", bytes),
        6 => state(b"\x81\xa6Events\x91\x82\xa6Events", bytes),
        _ => state(
            b"\x81\xa6Events\x91\x81\xa6Events\x91\x82\xa4Name\xaeconsul:event:x\xa7Payload",
            &string(bytes),
        ),
    };
    let mut decoder = ViewDecoder::default();
    let first = decoder.decode(&message);
    assert_eq!(decoder.decode(&message), first);
    if let Ok(view) = first {
        assert!(
            view.members.len() <= MAX_MEMBERS && view.events.is_sorted_by_key(|event| event.time)
        );
    }
});
