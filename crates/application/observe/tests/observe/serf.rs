//! The client for Serf and Consul.

mod captured;
mod client;
mod keyring;
mod limits;
mod members;

use base64::Engine;
use bruit_observe::serf::{Codec, DecodeError, Keyring, ViewDecoder};
use bruit_observe::{Details, View};
use rmp::encode;

/// Returns a captured stream from the folder `vectors`.
fn vector(name: &str) -> Vec<u8> {
    let path = format!("{}/tests/observe/serf/vectors/{name}.hex", env!("CARGO_MANIFEST_DIR"));
    let hex = std::fs::read_to_string(path).expect("a vector");
    (0..hex.trim().len())
        .step_by(2)
        .map(|i| u8::from_str_radix(&hex[i..i + 2], 16).expect("hexadecimal"))
        .collect()
}

/// Returns the key with the bytes 0, 1, 2 and so on, as the vectors use.
fn key(size: u8) -> String {
    base64::engine::general_purpose::STANDARD.encode(Vec::from_iter(0..size))
}

/// Returns a keyring with a [`key`] of each size, if there are any.
fn keyring(sizes: &[u8]) -> Option<Keyring> {
    let lines: Vec<String> = sizes.iter().copied().map(key).collect();
    (!sizes.is_empty()).then(|| Keyring::parse(&lines.join("\n")).expect("valid keys"))
}

fn decode(label: &str, key_sizes: &[u8], reply: &[u8]) -> Result<View, DecodeError> {
    let mut codec = Codec::new(label, keyring(key_sizes)).expect("a short label");
    ViewDecoder::default().decode(&codec.open(reply)?)
}

/// Describes each member by its name, address, status, incarnation and tags.
fn rows(view: &View) -> Vec<String> {
    let mut rows = Vec::new();
    for (name, member) in &view.members {
        let Details::Serf(details) = &member.details else { panic!("{member:?}") };
        let address = member.address.map_or("-".into(), |address| address.to_string());
        let incarnation = details.incarnation.map_or("-".into(), |number| number.to_string());
        let tags: String =
            details.tags.iter().map(|(key, value)| format!(" {key}={value}")).collect();
        rows.push(format!("{name} {address} {} {incarnation}{tags}", member.status));
    }
    rows
}

/// Builds MessagePack.
#[derive(Default)]
struct Pack(Vec<u8>);

impl Pack {
    fn raw(mut self, bytes: &[u8]) -> Pack {
        self.0.extend(bytes);
        self
    }

    fn map(mut self, length: usize) -> Pack {
        encode::write_map_len(&mut self.0, length as u32).unwrap();
        self
    }

    fn array(mut self, length: usize) -> Pack {
        encode::write_array_len(&mut self.0, length as u32).unwrap();
        self
    }

    fn str(mut self, text: &str) -> Pack {
        encode::write_str(&mut self.0, text).unwrap();
        self
    }

    fn bin(mut self, bytes: &[u8]) -> Pack {
        encode::write_bin(&mut self.0, bytes).unwrap();
        self
    }

    fn int(mut self, number: i64) -> Pack {
        encode::write_sint(&mut self.0, number).unwrap();
        self
    }
}

/// Returns the start of a push/pull frame.
fn header(nodes: i64, state_size: i64) -> Pack {
    Pack(vec![6]).map(2).str("Nodes").int(nodes).str("UserStateLen").int(state_size)
}

/// Returns a push/pull frame. Each node is a name, a state and metadata.
fn push_pull(nodes: &[(&str, i64, &[u8])], user_state: &[u8]) -> Vec<u8> {
    let mut frame = header(nodes.len() as i64, user_state.len() as i64);
    for (name, state, meta) in nodes {
        frame = frame.map(6).str("Name").str(name).str("State").int(*state).str("Meta").bin(meta);
        frame =
            frame.str("Addr").bin(&[10, 0, 0, 1]).str("Port").int(7946).str("Incarnation").int(3);
    }
    frame.raw(user_state).0
}

/// Returns Serf's user state, with the names of all members and of those that have left.
fn serf_state(members: &[&str], left: &[&str]) -> Vec<u8> {
    let state = Pack(vec![2]).map(2).str("StatusLTimes").map(members.len());
    let state = members.iter().fold(state, |state, name| state.str(name).int(1));
    left.iter().fold(state.str("LeftMembers").array(left.len()), |state, name| state.str(name)).0
}
