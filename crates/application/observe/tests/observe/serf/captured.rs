//! The codec against streams that real programs sent.

use super::{decode, keyring, rows, vector};
use bruit_observe::serf::{Codec, DecodeError};
use bruit_observe::{UserEvent, View};

fn plain(name: &str) -> View {
    decode("", &[], &vector(name)).unwrap()
}

fn event(time: u64, name: &str, payload: &str) -> UserEvent {
    UserEvent { time, name: name.into(), payload: payload.into() }
}

#[test]
fn members_and_events_are_decoded() {
    let view = plain("left-and-pruned");
    // The node had pruned n3, which its memberlist still listed as dead.
    let members = [
        "n1 127.0.0.2:7946 alive 1 dc=east role=web",
        "n2 127.0.0.3:7946 alive 2 color=red",
        "n4 127.0.0.5:7946 left 1",
    ];
    assert_eq!(rows(&view), members);
    assert_eq!(view.events, [event(1, "deploy", "payload-1"), event(2, "nocc", "hello world")]);
}

#[test]
fn encodings_of_all_versions_are_decoded() {
    assert_eq!(rows(&plain("signed-integers")), ["h3 127.0.0.4:7946 alive 1"]);
    assert_eq!(rows(&plain("mapped-address")), ["z 10.99.0.2:7946 alive 1"]);
    assert_eq!(
        rows(&plain("protocol-2")),
        ["a 127.0.0.1:7001 alive 1 role=web", "old 127.0.0.1:7003 alive 1 role=db"]
    );
    assert_eq!(plain("18-members").members.len(), 18);
}

#[test]
fn consul_events_are_unwrapped() {
    let events =
        [event(1, "consul:new-leader", "c1"), event(2, "deploy", "v1.2"), event(3, "restart", "")];
    assert_eq!(plain("consul-events").events, events);
}

#[test]
fn encrypted_replies_are_decoded_with_any_key_of_the_keyring() {
    let members = |label, name| rows(&decode(label, &[24, 32, 16], &vector(name)).unwrap());
    assert_eq!(members("", "encrypted-v0"), ["a 127.0.0.2:7946 alive 1 meta=meta-a"]);
    assert_eq!(members("", "encrypted-v1"), ["h1 127.0.0.2:7946 alive 1"]);
    assert_eq!(members("blue", "label"), ["l1 127.0.0.2:7946 alive 1"]);
}

#[test]
fn each_mismatch_has_its_own_error() {
    let error = |label, keys: &[u8], name| decode(label, keys, &vector(name)).unwrap_err();
    assert_eq!(error("", &[], "error-encrypted"), DecodeError::KeyMissing);
    assert_eq!(error("", &[24, 32], "error-encrypted"), DecodeError::WrongKey);
    assert_eq!(error("blue", &[16], "error-encrypted"), DecodeError::LabelUnsupported);
    assert_eq!(error("", &[16], "error-plaintext"), DecodeError::KeyUnexpected);
    let text = "remote state is encrypted and encryption is not configured";
    assert_eq!(error("", &[], "error-plaintext"), DecodeError::Rejected(text.into()));
}

#[test]
fn request_has_no_members_and_no_state_and_does_not_join() {
    let request = b"\x06\x83\xa4Join\xc2\xa5Nodes\x00\xacUserStateLen\x00";
    assert_eq!(Codec::new("", None).unwrap().request([7; 12]), request);
    assert_eq!(
        Codec::new("blue", None).unwrap().request([7; 12]),
        [b"\xf4\x04blue", &request[..]].concat()
    );
    for size in [16, 24, 32] {
        let mut codec = Codec::new("blue", keyring(&[size])).unwrap();
        let encrypted = codec.request([7; 12]);
        assert_eq!(
            codec.open(encrypted.strip_prefix(b"\xf4\x04blue").unwrap()).unwrap(),
            request[1..]
        );
    }
    assert!(Codec::new(&"x".repeat(255), None).is_ok());
    assert!(Codec::new(&"x".repeat(256), None).unwrap_err().to_string().contains("256 bytes"));
}

#[test]
fn every_prefix_of_a_reply_is_reported_as_truncated() {
    for (name, keys) in
        [("left-and-pruned", &[][..]), ("consul-events", &[]), ("encrypted-v0", &[16])]
    {
        let reply = vector(name);
        for length in 0..reply.len() {
            assert_eq!(
                decode("", keys, &reply[..length]),
                Err(DecodeError::Truncated),
                "{name} at {length}"
            );
        }
    }
}

#[test]
fn corruption_never_panics_and_never_passes_authentication() {
    for (name, keys) in [("left-and-pruned", &[][..]), ("protocol-2", &[]), ("encrypted-v0", &[16])]
    {
        let original = vector(name);
        for at in 0..original.len() {
            let mut reply = original.clone();
            reply[at] ^= 0x5b;
            assert!(decode("", keys, &reply).is_err() || keys.is_empty(), "{name} at {at}");
        }
    }
}
