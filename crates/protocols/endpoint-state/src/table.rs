//! The local copies of the state of all nodes. Every other part reads them.
//!
//! [`merge`] applies received deltas, [`values`] tracks which value of a shared key is visible, and
//! [`liveness`] records which nodes are alive.

mod entry;
mod liveness;
mod merge;
mod partners;
mod values;

pub(crate) use entry::{EchoSent, Entry, LastSeen};
pub(crate) use merge::{Effect, KeyChanges};

use crate::node_map::NodeMap;
use crate::store_cache::StoreCache;
use crate::validator::Validator;
use crate::{Config, Counters, Delta, Digest, Endpoint, Key, MAX_ID, MIN_ID, Syn};
use bruit_data_structures::Hlc;
use bruit_proto::{PeerId, Time, mix};
use partners::Partners;
use std::collections::BTreeMap;
use std::sync::Arc;
use values::Interner;

/// The state of all tracked nodes, including the local node.
#[derive(Debug)]
pub(crate) struct Table {
    me: PeerId,
    config: Arc<Config>,
    entries: NodeMap<Entry>,
    /// The timestamp and writer of the latest value of each shared key.
    visible: BTreeMap<Key, (Hlc, PeerId)>,
    /// The shared keys of the key-value store.
    store_cache: StoreCache,
    partners: Partners,
    validator: Validator,
    interner: Interner,
    checksum: u64,
    /// The number of entries that are retired.
    retired: usize,
    /// The [`Counters`] of these names.
    full: u64,
    news: u64,
    same: u64,
    gaps: u64,
    refused: u64,
}

impl Table {
    pub(crate) fn new(me: PeerId, config: Arc<Config>) -> Table {
        Table {
            me,
            validator: Validator::new(config.schemas.clone()),
            config,
            partners: Partners::default(),
            entries: NodeMap::new(),
            visible: BTreeMap::new(),
            store_cache: StoreCache::default(),
            interner: Interner::default(),
            checksum: 0,
            retired: 0,
            full: 0,
            news: 0,
            same: 0,
            gaps: 0,
            refused: 0,
        }
    }

    /// Returns the id of the local node.
    pub(crate) fn me(&self) -> PeerId {
        self.me
    }

    pub(crate) fn config(&self) -> &Config {
        &self.config
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        let Table { full, news, same, gaps, refused, .. } = *self;
        *counters = Counters { full, news, same, gaps, refused, ..*counters };
        self.validator.count(counters);
    }

    pub(crate) fn validator(&self) -> &Validator {
        &self.validator
    }

    pub(crate) fn validator_mut(&mut self) -> &mut Validator {
        &mut self.validator
    }

    /// Returns the local node's own endpoint.
    pub(crate) fn own(&self) -> &Endpoint {
        self.endpoint(self.me).expect("the local node's entry is created at the start")
    }

    pub(crate) fn endpoint(&self, node: PeerId) -> Option<&Endpoint> {
        self.get(node).map(|entry| &entry.endpoint)
    }

    pub(crate) fn get(&self, node: PeerId) -> Option<&Entry> {
        self.entries.get(node)
    }

    /// Returns an entry for updating local observations. The endpoint must only be modified through
    /// [`change`](Table::change).
    pub(crate) fn get_mut(&mut self, node: PeerId) -> Option<&mut Entry> {
        self.entries.get_mut(node)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (PeerId, &Entry)> {
        self.entries.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (PeerId, &mut Entry)> {
        self.entries.iter_mut()
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the entry of `node`, creating it if necessary. Returns `None` if the table is full.
    pub(crate) fn entry(&mut self, node: PeerId, now: Time) -> Option<&mut Entry> {
        if self.entries.len() >= self.config.nodes && self.entries.get(node).is_none() {
            self.full += 1;
            return None;
        }
        Some(self.entries.get_or_insert_with(node, || Entry::new(now)))
    }

    /// Modifies the endpoint of `node`, and updates the checksum accordingly.
    pub(crate) fn change<R>(
        &mut self,
        node: PeerId,
        change: impl FnOnce(&mut Endpoint) -> R,
    ) -> Option<R> {
        let entry = self.entries.get_mut(node)?;
        let before = hash(node, entry);
        let result = change(&mut entry.endpoint);
        let after = hash(node, entry);
        self.checksum = self.checksum.wrapping_sub(before).wrapping_add(after);
        Some(result)
    }

    pub(crate) fn set_retired(&mut self, node: PeerId, is_retired: bool) {
        let Some(entry) = self.entries.get_mut(node) else { return };
        if entry.is_retired != is_retired {
            let before = hash(node, entry);
            entry.is_retired = is_retired;
            self.checksum = self.checksum.wrapping_sub(before).wrapping_add(hash(node, entry));
            self.retired = if is_retired { self.retired + 1 } else { self.retired - 1 };
        }
    }

    pub(crate) fn retired(&self) -> usize {
        self.retired
    }

    pub(crate) fn remove(&mut self, node: PeerId) -> Option<Entry> {
        let entry = self.entries.remove(node)?;
        self.checksum = self.checksum.wrapping_sub(hash(node, &entry));
        self.retired -= usize::from(entry.is_retired);
        self.update_visible_keys(&entry.endpoint);
        self.validator.forget(node);
        Some(entry)
    }

    /// Returns the checksum of all digests.
    pub(crate) fn checksum(&self) -> u64 {
        self.checksum
    }

    /// Returns the short checksum of the digests in an id range.
    pub(crate) fn range_checksum(&self, from: PeerId, to: PeerId) -> u32 {
        let is_whole = (from, to) == (MIN_ID, MAX_ID);
        (if is_whole { self.checksum } else { checksum_of(self.digests(from, to)) } >> 32) as u32
    }

    /// Recomputes the checksum and the count from the entries.
    pub(crate) fn check_invariants(&self) {
        let checksum =
            self.iter().map(|(node, entry)| hash(node, entry)).fold(0, u64::wrapping_add);
        assert_eq!(self.checksum, checksum, "the checksum is that of the endpoints");
        let retired = self.iter().filter(|(_, entry)| entry.is_retired).count();
        assert_eq!(self.retired, retired, "the retired endpoints are counted");
        for (_, entry) in self.iter() {
            entry.endpoint.check_invariants();
        }
        assert!(self.get(self.me).is_none_or(|own| !own.is_retired), "a node never retires itself");
    }

    /// Returns the digest of a node, if any of its state has arrived.
    pub(crate) fn digest(&self, node: PeerId) -> Option<Digest> {
        let endpoint = &self.entries.get(node)?.endpoint;
        (!endpoint.is_blank()).then(|| endpoint.digest(node))
    }

    /// Returns the digest of the local copy of a node's state, which is zero if there is none.
    pub(crate) fn local_digest(&self, node: PeerId) -> Digest {
        self.missing_above(node, 0)
    }

    /// Returns the digest above which the state of `node` is missing, in `generation` or later.
    pub(crate) fn missing_above(&self, node: PeerId, generation: u64) -> Digest {
        let none = Digest { node, generation, version: 0 };
        self.endpoint(node).map_or(none, |held| held.digest(node).max(none))
    }

    /// Returns the [known](Table::known) nodes in the range of a SYN that it does not list.
    pub(crate) fn unlisted(&self, syn: &Syn) -> impl Iterator<Item = (PeerId, &Entry)> {
        // Both lists are sorted by id.
        let mut listed = syn.digests.iter().map(|digest| digest.node).peekable();
        self.known(syn.first, syn.last).filter(move |(node, _)| {
            while listed.next_if(|listed| listed < node).is_some() {}
            listed.peek() != Some(node)
        })
    }

    /// Returns the digests of the nodes in an id range, sorted by id.
    pub(crate) fn digests(&self, from: PeerId, to: PeerId) -> impl Iterator<Item = Digest> {
        self.known(from, to).map(|(node, entry)| entry.endpoint.digest(node))
    }

    /// Returns the nodes in an id range whose state has arrived and is not retired, sorted by id.
    pub(crate) fn known(&self, from: PeerId, to: PeerId) -> impl Iterator<Item = (PeerId, &Entry)> {
        self.entries.range(from, to).filter(|x| x.1.is_replicated())
    }

    /// Returns the state of `node` above a version.
    pub(crate) fn delta(&self, node: PeerId, above: u64, now: Time) -> Option<Delta> {
        let entry = self.entries.get(node).filter(|entry| !entry.endpoint.is_blank())?;
        Some(Delta::from_endpoint(node, &entry.endpoint, above, entry.age(now)))
    }

    /// Sets the time from which the expiry of `node` is measured: its last sign of life, or its
    /// removal.
    pub(crate) fn set_last_seen(&mut self, node: PeerId, last_seen: LastSeen) {
        if let Some(entry) = self.entries.get_mut(node) {
            entry.last_seen = last_seen;
        }
    }
}

fn hash(node: PeerId, entry: &Entry) -> u64 {
    if entry.is_replicated() { hash_digest(&entry.endpoint.digest(node)) } else { 0 }
}

/// Returns the order-independent checksum of `digests`.
pub(crate) fn checksum_of(digests: impl Iterator<Item = Digest>) -> u64 {
    digests.fold(0, |sum, digest| sum.wrapping_add(hash_digest(&digest)))
}

fn hash_digest(digest: &Digest) -> u64 {
    mix(digest.node.0 ^ mix(digest.generation ^ mix(digest.version)))
}
