//! Checks the test vectors (encoding and decoding) and the tag table of `docs/internals/wire.md`
//! against the code.

use bruit_proto::{PeerId, Reader, Record, Time, Wire, put_varint};
use bruit_wire::{
    Arrival, Channel, EncryptionConfig, Envelope, KeyRing, Mode, StreamItem, put_message, tags,
    take_message,
};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

const PAGE: &str = include_str!("../../../../../docs/internals/wire.md");

type Vector<'a> = BTreeMap<&'a str, &'a str>;

/// Parses the code blocks marked `vector`. Each line has a key, a space and a value.
fn vectors() -> Vec<Vector<'static>> {
    let blocks = PAGE.split("```vector\n").skip(1).map(|block| block.split("```").next().unwrap());
    let pair = |line: &'static str| line.split_once(' ').map(|(key, value)| (key, value.trim()));
    blocks.map(|block| block.lines().filter_map(pair).collect()).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

fn bytes(hex: &str) -> Vec<u8> {
    (0..hex.len()).step_by(2).map(|i| u8::from_str_radix(&hex[i..i + 2], 16).unwrap()).collect()
}

fn peer(name: &str) -> PeerId {
    if name == "-" { PeerId::NONE } else { PeerId::named(name) }
}

/// A message that encodes as the given bytes.
struct Raw(Vec<u8>);

impl Wire for Raw {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Raw, bruit_proto::Malformed> {
        let n = input.rest().len();
        Ok(Raw(input.take(n)?.to_vec()))
    }
}

/// Returns an unfinished datagram with the vector's body.
fn draft(envelope: &Envelope, v: &Vector<'_>) -> Vec<u8> {
    let mut draft = Vec::new();
    envelope.begin(&mut draft);
    draft.extend(bytes(v["body"]));
    draft
}

fn at() -> SocketAddr {
    SocketAddr::from(([192, 0, 2, 1], 7946))
}

/// Returns the encrypting envelope of node `name` with the given session.
fn encrypted(v: &Vector<'_>, name: &str, session: &str) -> Envelope {
    let keys = KeyRing::parse(v["key"]).unwrap();
    let config = EncryptionConfig {
        mode: Mode::Require,
        keys,
        session: session.parse().unwrap(),
        fresh: Arc::new(|| 1),
    };
    Envelope::encrypted(v["label"], peer(name), config)
}

/// Returns the envelope of the sender or a receiver of a multicast datagram. It encrypts if the
/// vector has a key.
fn multicast_envelope(v: &Vector<'_>, end: &str) -> Envelope {
    let (name, session) =
        if end == "from" { (v["from"], v.get("session").copied()) } else { ("node-2", Some("9")) };
    if v.contains_key("key") {
        encrypted(v, name, session.unwrap())
    } else {
        Envelope::plaintext(v["label"], peer(name))
    }
}

/// Returns an encrypting envelope whose entropy source counts up from `from`.
fn with_counting_entropy(v: &Vector<'_>, name: &str, from: u64) -> Envelope {
    let next = AtomicU64::new(from);
    let fresh = Arc::new(move || next.fetch_add(1, Ordering::Relaxed));
    let keys = KeyRing::parse(v["key"]).unwrap();
    Envelope::encrypted(
        v["label"],
        peer(name),
        EncryptionConfig { mode: Mode::Require, keys, session: 9, fresh },
    )
}

/// If the vector uses GCM-SIV, lets `envelope` see the mark of node-2, whose session is 2.
fn meet_receiver(v: &Vector<'_>, envelope: &mut Envelope) {
    envelope.set_peer_session(peer("node-2"), Some(2), None);
    if v.contains_key("cipher") {
        let mut bob = encrypted(v, "node-2", "2");
        let mut draft = Vec::new();
        bob.begin(&mut draft);
        let [_, hello] = bob.finish(Time(1), peer("node-1"), at(), draft);
        envelope.open(Time(1), at(), &hello.unwrap()).unwrap();
    }
}

/// Runs a stream on which node-1 sends the body to node-2 and ends. Returns both handshake messages
/// and the records.
fn stream(v: &Vector<'_>) -> BTreeMap<&'static str, Vec<u8>> {
    let (mut alice, bob) =
        (with_counting_entropy(v, "node-1", 1), with_counting_entropy(v, "node-2", 5));
    meet_receiver(v, &mut alice);
    let (mut initiator, mut responder) = (Channel::outbound(Some(at())), Channel::inbound());
    let mut body = v.get("body").map_or(vec![0], |body| bytes(body));
    let [mut opening, mut answer, mut records] = [const { Vec::new() }; 3];
    initiator.write(Time(1), &alice, peer("node-2"), &mut body, &mut opening);
    responder.push(&opening);
    assert!(matches!(
        responder.next(&bob),
        Ok(Some(StreamItem::Hello(h))) if h.sender == peer("node-1") && !h.by_address
    ));
    responder.write(Time(1), &bob, peer("node-1"), &mut Vec::new(), &mut answer);
    initiator.push(&answer);
    assert!(matches!(
        initiator.next(&alice),
        Ok(Some(StreamItem::Hello(h))) if h.sender == peer("node-2")
    ));
    initiator.write(Time(1), &alice, peer("node-2"), &mut body, &mut records);
    initiator.end(&mut records);
    BTreeMap::from([("opening", opening), ("answer", answer), ("records", records)])
}

/// Encodes the fields of a vector.
fn encode(v: &Vector<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    let envelope = || Envelope::plaintext(v["label"], peer(v["from"]));
    match v["kind"] {
        "varint" => put_varint(&mut out, v["value"].parse().unwrap()),
        "peer" => out.extend_from_slice(&PeerId::named(v["name"]).0.to_be_bytes()),
        "datagram" => {
            out = draft(&envelope(), v);
            envelope().finish_plaintext(peer(v["to"]), &mut out);
        }
        "sealed" => {
            let mut alice = encrypted(v, v["from"], v["session"]);
            meet_receiver(v, &mut alice);
            let draft = draft(&alice, v);
            let [packet, hello] = alice.finish(Time(1), peer(v["to"]), at(), draft);
            out = packet.or(hello).unwrap();
        }
        "group" => {
            let mut alice = multicast_envelope(v, "from");
            let draft = draft(&alice, v);
            out = alice.finish_group([], draft);
        }
        "key" => {
            let id = KeyRing::parse(v["key"]).unwrap().ids().next().unwrap();
            out.extend_from_slice(&id.0.to_be_bytes());
        }
        "hello" => envelope().hello(peer(v["to"]), &mut out),
        part @ ("opening" | "answer" | "records") => out = stream(v).remove(part).unwrap(),
        "frame" => Envelope::plaintext(v["label"], PeerId(1)).frame(&bytes(v["body"]), &mut out),
        "record" => record(v).encode(&mut out),
        "message" => put_message(&mut out, &Raw(bytes(v["body"]))),
        kind => panic!("{kind}"),
    }
    out
}

fn record(v: &Vector<'_>) -> Record {
    let addresses = v["addresses"].split(' ').map(|a| a.parse().unwrap()).collect();
    let tags = v
        .get("tags")
        .into_iter()
        .flat_map(|t| t.split(' '))
        .map(|t| t.split_once('=').unwrap())
        .collect();
    Record::new(v["name"], v["session"].parse().unwrap(), addresses, tags).unwrap()
}

/// Decodes the bytes of a vector and compares the result with its fields.
fn decode(v: &Vector<'_>) {
    let wire = bytes(v["bytes"]);
    let reader = || Envelope::plaintext(v["label"], v.get("to").map_or(PeerId(2), |to| peer(to)));
    match v["kind"] {
        "varint" => assert_eq!(Reader::new(&wire).varint().unwrap().to_string(), v["value"]),
        "peer" => assert_eq!(Reader::new(&wire).u64().unwrap(), PeerId::named(v["name"]).0),
        "datagram" => {
            let reader = reader();
            let opened = reader.open_plaintext(&wire).unwrap();
            assert_eq!(
                (opened.sender, hex(&opened.body)),
                (peer(v["from"]), v["body"].to_string())
            );
            assert!(Envelope::plaintext("other", peer(v["to"])).open_plaintext(&wire).is_err());
            assert_eq!(
                Envelope::plaintext(v["label"], PeerId(3)).open_plaintext(&wire).is_ok(),
                v["to"] == "-"
            );
        }
        "sealed" if v["receiver"] == "0" => {
            let Ok(Arrival::Reply(answer, None)) =
                encrypted(v, "node-2", "9").open(Time(1), at(), &wire)
            else {
                panic!("{v:?}")
            };
            assert_eq!(answer.len(), wire.len());
        }
        "sealed" => {
            let mut bob = encrypted(v, v["to"], v["receiver"]);
            let Ok(Arrival::Packet(opened)) = bob.open(Time(1), at(), &wire) else {
                panic!("{v:?}")
            };
            assert_eq!(
                (opened.sender, hex(&opened.body)),
                (peer(v["from"]), v["body"].to_string())
            );
        }
        "group" => {
            let mut bob = multicast_envelope(v, "to");
            bob.set_peer_session(
                peer(v["from"]),
                v.get("session").and_then(|session| session.parse().ok()),
                None,
            );
            let opened = bob.open_group(&wire).unwrap().unwrap();
            assert_eq!(
                (opened.sender, hex(&opened.body)),
                (peer(v["from"]), v["body"].to_string())
            );
        }
        "key" => assert_eq!(
            KeyRing::parse(v["key"]).unwrap().ids().next().unwrap().to_string(),
            v["bytes"]
        ),
        "hello" => {
            let mut channel = Channel::inbound();
            channel.push(&wire);
            let Ok(Some(StreamItem::Hello(hello))) = channel.next(&reader()) else {
                panic!("{v:?}")
            };
            assert_eq!((hello.sender, hello.by_address), (peer(v["from"]), v["to"] == "-"));
        }
        "frame" => {
            let mut channel = Channel::inbound();
            let mut stream = Vec::new();
            Envelope::plaintext(v["label"], PeerId(1)).hello(PeerId(2), &mut stream);
            stream.extend_from_slice(&wire);
            channel.push(&stream);
            assert!(matches!(channel.next(&reader()), Ok(Some(StreamItem::Hello(_)))));
            assert_eq!(channel.next(&reader()), Ok(Some(StreamItem::Body(&bytes(v["body"])))));
        }
        // `stream` already decodes both handshake messages while it produces them.
        "opening" | "answer" => {}
        "records" => {
            let (bob, mut channel) = (with_counting_entropy(v, "node-2", 5), Channel::inbound());
            channel.push(&[stream(v).remove("opening").unwrap(), wire].concat());
            assert!(matches!(channel.next(&bob), Ok(Some(StreamItem::Hello(_)))));
            assert_eq!(channel.next(&bob), Ok(Some(StreamItem::Body(&bytes(v["body"])))));
            assert!(channel.next(&bob).unwrap().is_none() && !channel.is_incomplete());
        }
        "message" => {
            let mut input = Reader::new(&wire);
            assert_eq!(hex(&take_message::<Raw>(&mut input).unwrap().unwrap().0), v["body"]);
            assert!(input.is_empty());
        }
        "record" => assert_eq!(Record::decode(&mut Reader::new(&wire)), Ok(record(v))),
        kind => panic!("{kind}"),
    }
}

#[test]
fn every_vector_encodes_and_decodes() {
    let vectors = vectors();
    assert!(vectors.len() >= 10, "too few vectors found in docs/internals/wire.md");
    for vector in &vectors {
        assert_eq!(vector["bytes"], hex(&encode(vector)), "{vector:?}");
        decode(vector);
    }
}

#[test]
fn documented_tag_table_lists_every_owner() {
    for (range, owner) in tags::OWNERS {
        let row = format!("| {}-{} | {owner} |", range.start(), range.end());
        assert!(PAGE.contains(&row), "missing: {row}");
    }
}
