//! Tests of key rotation: single members, the encodings, and a seeded model of a cluster.

mod encoding;
mod key_file;
mod model;

use bruit_wire::rotation::{Change, Keys, Proposal};
use bruit_wire::{KeyId, KeyRing};

fn key(number: u32) -> KeyRing {
    KeyRing::generate(std::array::from_fn(|index| number.to_be_bytes()[index % 4]))
}

fn id(number: u32) -> KeyId {
    key(number).primary_id()
}

fn ring(numbers: &[u32]) -> KeyRing {
    KeyRing::join(&numbers.iter().map(|number| key(*number)).collect::<Vec<_>>()).unwrap()
}

/// Returns the three steps of the rotation `epoch` to a key.
fn steps(epoch: u32, number: u32) -> [Change; 3] {
    let proposal = Proposal { epoch, key: id(number) };
    [
        Change::Install { epoch, key: key(number), is_decided: false },
        Change::Use { proposal, is_decided: false },
        Change::Retire(proposal),
    ]
}

/// Returns the keys that a member has after a restart.
fn restarted(keys: &Keys, file: &KeyRing) -> Keys {
    let mut keys = Keys::decode(keys.encode().as_bytes()).unwrap();
    keys.merge_file(file);
    keys
}
