//! The stored keys, the status and the messages.

use super::{id, key, ring, steps};
use bruit_wire::KeyRing;
use bruit_wire::rotation::{Change, Keys, Message, Proposal, Reply, Request, Status};

/// Returns a member with a full ring and a key that waits.
fn full() -> Keys {
    let mut keys = Keys::new(&ring(&[1, 2, 3, 4, 5, 6, 7, 8]));
    assert!(keys.apply(&steps(1, 9)[0]));
    keys
}

#[test]
fn stored_keys_round_trip_and_are_a_key_file() {
    let stored = full().encode();
    let decoded = Keys::decode(stored.as_bytes()).unwrap();
    assert_eq!(format!("{decoded:?}"), format!("{:?}", full()));
    assert!(decoded.export(id(9)).is_some());
    assert!(KeyRing::parse(&stored).unwrap().ids().eq(full().status().keys));
}

#[test]
fn every_truncation_and_changed_byte_is_detected() {
    let stored = full().encode().as_bytes().to_vec();
    for index in 0..stored.len() {
        let mut changed = stored.clone();
        changed[index] ^= 1;
        assert!(
            Keys::decode(&changed).is_err() && Keys::decode(&stored[..index]).is_err(),
            "byte {index}"
        );
    }
}

#[test]
fn status_round_trips_and_ignores_unknown_fields() {
    let status = Status { epoch: 7, is_volatile: true, is_permissive: true, ..full().status() };
    assert_eq!(Status::parse(&format!("{status} later=1")), Some(status));
    for text in [
        "",
        "keys=",
        "keys=1234",
        "keys=+1234567",
        "keys=12345678 epoch=x",
        "keys=12345678 proposal=1",
    ] {
        assert_eq!(Status::parse(text), None, "{text}");
    }
}

#[test]
fn messages_round_trip_and_never_contain_key_bytes() {
    let prune =
        Change::Prune { proposal: Proposal { epoch: 3, key: id(9) }, keep: vec![id(1), id(2)] };
    let changes = steps(3, 9).into_iter().chain([prune]).map(|change| Request::Change {
        change,
        is_forced: true,
        retired: vec![id(1), id(2)],
    });
    let requests = changes
        .chain([Request::Status, Request::Fetch(id(9))])
        .map(|request| Message::Request(5, request));
    let reply = Reply {
        status: full().status(),
        members: 12,
        last_leave: 4,
        retired: vec![id(3)],
        error: Some("disk full".into()),
        key: Some(key(9)),
    };
    for message in requests.chain([Message::Reply(5, reply)]) {
        let bytes = message.encode(&ring(&[1]), [7; 12]);
        assert_eq!(
            format!("{:?}", Message::decode(&bytes, &ring(&[2, 1])).unwrap()),
            format!("{message:?}")
        );
        assert!(!bytes.windows(8).any(|window| window == [0, 0, 0, 9, 0, 0, 0, 9]));
        assert!(
            (0..bytes.len()).all(|length| Message::decode(&bytes[..length], &ring(&[1])).is_err())
        );
        let has_key = matches!(
            message,
            Message::Reply(..)
                | Message::Request(_, Request::Change { change: Change::Install { .. }, .. })
        );
        assert_eq!(Message::decode(&bytes, &ring(&[2])).is_err(), has_key);
    }
}
