//! Anti-entropy in synchronous cycles: the cost of reconciling two nodes, and the behaviour in a
//! cluster.

pub mod backed;
pub mod pair;
pub mod spread;
pub mod stale;

use bruit_antientropy::{AntiEntropy, Config, Database, Entry, Invalid, Key, Retention};
use bruit_data_structures::{Hlc, Set};
use bruit_proto::{Malformed, PeerId, Reader, Wire, mix};
use bruit_sim::cycles::{CYCLE, Complete, Cycles};
use std::sync::Arc;

/// A key that is encoded as eight bytes plus `PADDING` zero bytes. Padding models the size of
/// longer keys, such as a 24-byte hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name<const PADDING: usize>(pub u64);

impl<const PADDING: usize> Wire for Name<PADDING> {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.0.to_be_bytes());
        out.extend([0; PADDING]);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        let name = input.u64()?;
        input.take(PADDING)?;
        Ok(Name(name))
    }
    fn size(&self) -> usize {
        8 + PADDING
    }
}

impl<const PADDING: usize> Key for Name<PADDING> {
    fn key_hash(self) -> u64 {
        mix(self.0)
    }
}

/// A value with an empty encoding, so that the cost of an item is only that of its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EmptyValue;

impl Wire for EmptyValue {
    fn encode(&self, _: &mut Vec<u8>) {}
    fn decode(_: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(EmptyValue)
    }
}

/// A database with eight-byte keys and empty values.
pub type Items = Database<Name<0>, EmptyValue>;
/// An anti-entropy node over [`Items`].
pub type Node = AntiEntropy<Items>;

/// Returns item `i` with timestamp `at`.
pub fn item<const PADDING: usize>(i: u64, at: u64) -> Entry<Name<PADDING>, EmptyValue> {
    Entry::value(Name(i), Hlc(at), EmptyValue)
}

/// Creates `n` nodes that reconcile once per cycle. Each holds the items `0..items`, with
/// timestamps near zero.
///
/// # Errors
/// Fails if `config` is invalid.
pub fn nodes(config: &Config, n: u32, items: u64, seed: u64) -> Result<Cycles<Node>, Invalid> {
    config.check()?;
    let config = Arc::new(Config { every: CYCLE, ..config.clone() });
    let node = |i: u32| {
        let mut database = Items::new(PeerId(u64::from(i) + 1), Retention::default());
        for i in 0..items {
            assert!(database.insert(item(i, i + 1)));
        }
        AntiEntropy::new(Arc::clone(&config), database).expect("config was validated")
    };
    Ok(Cycles::new(seed, Complete(n), node))
}

/// Returns the number of nodes that hold item `i`.
pub fn holders(cycles: &Cycles<Node>, i: u64) -> u32 {
    cycles.protocols().filter(|node| node.ledger().entry(Name(i)).is_some()).count() as u32
}
