//! `bruit decode`, tested with generated packets and the test vectors of docs/internals/wire.md.

use crate::machine::{assert_exit, json_lines, run_with_input, text};
use bruit::proto::{PeerId, Record, Tags, Wire};
use bruit::stacks::Message;
use bruit::stacks::swim::{self, Update};
use bruit_wire::{EncryptionConfig, Envelope, KeyRing, Mode, Packer};
use serde_json::Value;
use std::process::{Command, Output};
use std::sync::Arc;

const PAGE: &str = include_str!("../../../../docs/internals/wire.md");
const KEY: &str = "000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

/// Runs `bruit decode` with `input` on standard input.
fn decode(args: &[&str], input: &[u8]) -> Output {
    run_with_input(Command::new(env!("CARGO_BIN_EXE_bruit")).arg("decode").args(args), input)
}

fn objects(out: &Output) -> Vec<Value> {
    assert_exit(out, 0);
    json_lines(out)
}

/// Returns the test vectors of this kind, each as a list of key-value pairs.
fn vectors(kind: &str) -> Vec<Vec<(&'static str, &'static str)>> {
    let blocks = PAGE.split("```vector\n").skip(1).filter_map(|block| block.split("```").next());
    let words = |block: &'static str| {
        block.lines().filter_map(|l| l.split_once(' ')).map(|(k, v)| (k, v.trim())).collect()
    };
    blocks.map(words).filter(|words: &Vec<_>| words.contains(&("kind", kind))).collect()
}

fn field<'a>(vector: &[(&'a str, &'a str)], key: &str) -> &'a str {
    vector.iter().find(|x| x.0 == key).unwrap_or_else(|| panic!("{key}: {vector:?}")).1
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

/// Writes the cluster key to a file and returns its path.
fn key_file(name: &str) -> String {
    let path = format!("{}/{name}", env!("CARGO_TARGET_TMPDIR"));
    std::fs::write(&path, KEY).expect("a file");
    path
}

#[test]
fn plaintext_vectors_show_sender_and_verify_for_known_receiver() {
    let vectors = vectors("datagram");
    assert_eq!(vectors.len(), 3);
    for vector in vectors {
        let (label, to, bytes) =
            (field(&vector, "label"), field(&vector, "to"), field(&vector, "bytes"));
        let named = ["--node", "node-1", "--node", "node-2", "--label", label, "-o", "json"];
        let packet = &objects(&decode(&named, bytes.as_bytes()))[0];
        assert_eq!(
            (&packet["sender"], &packet["verified"]),
            (&"node-1".into(), &true.into()),
            "{packet}"
        );
        assert_eq!((&packet["sealed"], &packet["line"]), (&false.into(), &1.into()));
        // The messages in the vectors have the tags of a custom protocol.
        let decoded = packet["messages"].as_array().expect("messages");
        assert!(
            !decoded.is_empty() && decoded.iter().all(|message| message["kind"] == "unknown"),
            "{packet}"
        );
        assert!(packet["unreadable"].is_null(), "{packet}");
        let without_names =
            &objects(&decode(&["--label", label, "-o", "json"], bytes.as_bytes()))[0];
        assert_eq!(
            (&without_names["sender"], &without_names["verified"]),
            (&"13950d4ef307e655".into(), &(to == "-").into()),
            "{without_names}"
        );
    }
}

#[test]
fn encrypted_vectors_show_header_and_decrypt_with_key() {
    let vectors = vectors("sealed");
    assert_eq!(vectors.len(), 3);
    let file = key_file("vectors.key");
    for vector in vectors {
        let (label, bytes) = (field(&vector, "label"), field(&vector, "bytes"));
        let receiver: u64 = field(&vector, "receiver").parse().expect("a number");
        let without_key = &objects(&decode(&["-o", "json"], bytes.as_bytes()))[0];
        assert_eq!(
            (&without_key["sealed"], &without_key["messages"]),
            (&true.into(), &Value::Null),
            "{without_key}"
        );
        // The vector with GCM-SIV follows the answer to a hello.
        let counter = u64::from(vector.contains(&("cipher", "siv")));
        assert_eq!(
            (&without_key["session"], &without_key["counter"]),
            (&"0000000000000001".into(), &counter.into())
        );
        assert_eq!(without_key["key"]["low_bits"], 0x5a_d8_7a_56 & 0x1F);
        let session = format!("{receiver:x}");
        let args = ["--key-file", &file, "--label", label, "--session", &session, "-o", "json"];
        let decrypted = &objects(&decode(&args, bytes.as_bytes()))[0];
        assert_eq!(
            (&decrypted["verified"], &decrypted["key"]["id"]),
            (&true.into(), &"5ad87a56".into()),
            "{decrypted}"
        );
        let other = &objects(&decode(
            &["--key-file", &file, "--label", "other", "-o", "json"],
            bytes.as_bytes(),
        ))[0];
        assert!(other["unreadable"].as_str().is_some_and(|why| why.contains("--label")), "{other}");
    }
}

fn record(name: &str) -> Arc<Record> {
    let at = "127.0.0.1:7946".parse().expect("an address");
    Arc::new(Record::new(name, 7, vec![at], Tags::default()).expect("a record"))
}

fn swim(message: swim::Message) -> Message {
    Message::Swim(message)
}

/// Returns a ping, an update that n3 is alive, and an update that it is suspect.
fn messages() -> Vec<Message> {
    let (peer, accusers) = (PeerId::named("n3"), vec![PeerId::named("n7")]);
    vec![
        swim(swim::Message::Ping { seq: 12, digest: 1 }),
        swim(swim::Message::Update(Update::Alive { incarnation: 3, record: record("n3") })),
        swim(swim::Message::Update(Update::Suspect { peer, incarnation: 4, accusers })),
    ]
}

fn packer(envelope: &Envelope) -> Packer {
    let mut packer = Packer::new(envelope, 1_200);
    messages().iter().for_each(|message| assert!(packer.push(message)));
    packer
}

#[test]
fn messages_are_printed_with_names_learned_from_the_capture() {
    let envelope = Envelope::plaintext("test", PeerId::named("n1"));
    let packet = packer(&envelope).finish_plaintext(&envelope, PeerId::named("n2"));
    let input = format!("# captured on loopback\n{}\n", hex(&packet));
    let out = decode(
        &["--node", "n7", "--node", "n1", "--node", "n2", "--label", "test"],
        input.as_bytes(),
    );
    assert_eq!(out.status.code(), Some(0), "{}", text(&out.stderr));
    assert_eq!(
        text(&out.stdout),
        format!("line 2  {} B  from n1: ping 12; alive n3:3; suspect n3:4 by n7\n", packet.len())
    );
}

#[test]
fn receiver_session_is_inferred_from_the_capture() {
    let keys = || KeyRing::parse(KEY).expect("a key");
    let endpoint = |name: &str, session: u64| {
        let config =
            EncryptionConfig { mode: Mode::Require, keys: keys(), session, fresh: Arc::new(|| 99) };
        Envelope::encrypted("", PeerId::named(name), config)
    };
    let (mut alice, mut bob) = (endpoint("n1", 5), endpoint("n2", 6));
    let at = "127.0.0.1:7946".parse().expect("an address");
    let now = bruit::proto::Time(1);
    let mut packets = Vec::new();
    for (from, to, session) in [(&mut alice, "n2", 6), (&mut bob, "n1", 5)] {
        from.set_peer_session(PeerId::named(to), Some(session), Some(at));
        let draft = packer(from).into_draft();
        packets.extend(from.finish(now, PeerId::named(to), at, draft).into_iter().flatten());
    }
    // The second session first sends after more packets than the decoder keeps sessions.
    let packets = [vec![packets[0].clone(); 1_024], packets].concat();
    let input = packets.iter().map(|packet| hex(packet)).collect::<Vec<_>>().join("\n");
    let out = decode(
        &["--key-file", &key_file("capture.key"), "--node", "n7", "-o", "json"],
        input.as_bytes(),
    );
    let decrypted = objects(&out);
    assert_eq!(decrypted.len(), 1_026);
    for packet in &decrypted {
        let decoded: Vec<&str> = packet["messages"]
            .as_array()
            .expect("decrypted messages")
            .iter()
            .filter_map(|m| m["text"].as_str())
            .collect();
        assert_eq!(decoded, ["ping 12", "alive n3:3", "suspect n3:4 by n7"]);
    }
}

#[test]
fn invalid_lines_are_reported_and_the_rest_is_printed() {
    let ping = {
        let envelope = Envelope::plaintext("", PeerId::named("n1"));
        let mut packer = Packer::new(&envelope, 1_200);
        assert!(packer.push(&messages()[0]) && messages()[0].size() > 0);
        hex(&packer.finish_plaintext(&envelope, PeerId::NONE))
    };
    let out = decode(&[], format!("{ping}\n10zz\n\n{ping}\nff00\n").as_bytes());
    assert_eq!(out.status.code(), Some(78));
    assert_eq!(
        text(&out.stdout).lines().filter(|line| line.ends_with(": ping 12")).count(),
        2,
        "{}",
        text(&out.stdout)
    );
    let stderr = text(&out.stderr);
    let lines: Vec<&str> = stderr.lines().collect();
    assert!(
        lines.len() == 2
            && lines[0].contains("-, line 2: column 3: 'z' is not a hexadecimal digit"),
        "{stderr}"
    );
    assert!(lines[1].contains("line 5: encrypted packet too short"), "{stderr}");
    assert_eq!(decode(&["/nowhere/there-is-none"], b"").status.code(), Some(78));
}

#[test]
fn capture_without_readable_packets_is_an_error() {
    // A pcap header for Ethernet, and a packet of which 4 of 100 bytes were captured.
    let capture =
        [0xA1B2_C3D4_u32, 0x0004_0002, 0, 0, 4, 1, 0, 0, 4, 100, 0].map(u32::to_le_bytes).concat();
    let out = decode(&[], &capture);
    assert_eq!(out.status.code(), Some(78));
    assert!(text(&out.stderr).contains("skipped 1 packet: truncated"), "{}", text(&out.stderr));
}
