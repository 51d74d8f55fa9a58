//! Rendered bodies, kept in the part of the budget that no response needs.

use super::usage::{Charge, Usage};
use super::{Rendered, SMALL_BODY};
use crate::connection_limit::lock;
use std::collections::HashMap;
use std::sync::Mutex;

/// The memory of an entry besides its key and body, in a table that is half empty.
const ENTRY_BYTES: usize = 256;

pub(super) struct Cache {
    /// The limit on keys and small bodies. A large body has passed the budget's own limit.
    max_bytes: usize,
    contents: Mutex<Contents>,
}

#[derive(Default)]
struct Contents {
    entries: HashMap<Box<str>, Entry>,
    /// The sum of the entries' charges.
    bytes: usize,
}

struct Entry {
    version: u64,
    rendered: Rendered,
    charge: Charge,
}

impl Cache {
    pub(super) fn new(max_bytes: usize) -> Cache {
        Cache { max_bytes, contents: Mutex::default() }
    }

    pub(super) fn get(&self, key: &str, version: u64) -> Option<Rendered> {
        let contents = lock(&self.contents);
        let entry = contents.entries.get(key)?;
        (entry.version == version).then(|| entry.rendered.clone())
    }

    pub(super) fn insert(&self, key: &str, version: u64, rendered: &Rendered, usage: &Usage) {
        let length = rendered.body.len();
        let bytes = ENTRY_BYTES + key.len() + if length <= SMALL_BODY { length } else { 0 };
        let mut contents = lock(&self.contents);
        if let Some(old) = contents.entries.remove(key) {
            contents.bytes -= old.charge.bytes;
        }
        if contents.bytes + bytes > self.max_bytes {
            *contents = Contents::default();
        }
        contents.bytes += bytes;
        let entry = Entry { version, rendered: rendered.clone(), charge: usage.charge(bytes) };
        contents.entries.insert(key.into(), entry);
    }

    pub(super) fn clear(&self) {
        *lock(&self.contents) = Contents::default();
    }
}
