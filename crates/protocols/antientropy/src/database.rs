use crate::entry::{Body, Entry, Key};
use bruit_data_structures::{
    Checksum, ChecksumIndex, Hlc, Ledger, MergeOutcome, Order, Position, RatelessIblt, Set, Span,
    Symbol, Version,
};
use bruit_proto::{Duration, PeerId, Wall, Wire};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// The capacity of a [`Database`] and the retention periods of its death certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The maximum number of items, including death certificates. Further new keys are refused and
    /// counted.
    pub items: usize,
    /// How long all nodes keep a death certificate: tau1 in Demers et al. 1987, section 2.1.
    ///
    /// This must be well above the propagation time, which grows with the logarithm of the cluster
    /// size. A node that still holds the item afterwards resurrects it.
    pub active: Duration,
    /// How much longer the retention sites keep a certificate dormant: tau2 in the paper.
    pub dormant: Duration,
    /// Whether to maintain a sketch for [`Compare::Sketch`](crate::Compare::Sketch). It costs
    /// 256 KiB, and 0.4 us per write.
    pub sketch: bool,
}

impl Default for Retention {
    /// Returns a limit of four million items, no sketch, and the paper's example periods: 30 days
    /// active and one year dormant.
    fn default() -> Self {
        let day = Duration::from_secs(24 * 3600);
        Retention { items: 4 << 20, active: 30 * day, dormant: 365 * day, sketch: false }
    }
}

/// An in-memory [`Ledger`], indexed by key hash and by time. It scales to millions of items, at 100
/// bytes each plus their values.
///
/// A delete leaves a death certificate. An *active* certificate is an ordinary item: it supersedes
/// older versions and is replicated. After [`Retention::active`] it is discarded, except at its
/// retention sites. There it becomes *dormant* and is excluded from checksums and lists.
///
/// An obsolete item reactivates a dormant certificate. The certificate gets a new activation
/// timestamp but keeps its original timestamp (Demers et al. 1987, section 2.2), so it does not
/// remove values written after the delete.
#[derive(Clone, Debug)]
pub struct Database<K: Ord, V> {
    me: PeerId,
    retention: Retention,
    items: ChecksumIndex<Entry<K, V>>,
    times: ChecksumIndex<K>,
    sketch: Option<RatelessIblt>,
    dormant: BTreeMap<K, Entry<K, V>>,
    /// When each certificate becomes dormant or is discarded, in wall-clock milliseconds.
    due: BTreeSet<(u64, K)>,
    now: Wall,
    refused: u64,
}

impl<K: Key, V: Clone + Debug + Wire> Database<K, V> {
    /// Creates an empty database for the node `me`.
    pub fn new(me: PeerId, retention: Retention) -> Self {
        let items = ChecksumIndex::default();
        let times = ChecksumIndex::default();
        let dormant = BTreeMap::new();
        let due = BTreeSet::new();
        let sketch = retention.sketch.then(RatelessIblt::default);
        Database { me, retention, items, times, sketch, dormant, due, now: Wall(0), refused: 0 }
    }

    /// Returns the number of items, including active death certificates.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns `true` if there are no items.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the number of dormant death certificates.
    pub fn dormant(&self) -> usize {
        self.dormant.len()
    }

    /// Returns the number of items refused because the database was full.
    pub fn refused(&self) -> u64 {
        self.refused
    }

    /// Returns a key's value or active death certificate.
    pub fn entry(&self, key: K) -> Option<&Entry<K, V>> {
        self.items.at(Position(key.key_hash(), 0)).find(|entry| entry.version.key == key)
    }

    /// Returns the value of a key.
    pub fn value(&self, key: K) -> Option<&V> {
        match &self.entry(key)?.body {
            Body::Value(value) => Some(value),
            Body::Deleted(_) => None,
        }
    }

    /// Returns all items in key hash order.
    pub fn iter(&self) -> impl Iterator<Item = &Entry<K, V>> {
        self.items.iter(Span::ALL).map(|(_, entry)| entry)
    }

    fn put(&mut self, entry: Entry<K, V>) -> MergeOutcome<Entry<K, V>> {
        let Version { key, .. } = entry.version;
        if self.entry(key).is_some_and(|stored| !entry.version.supersedes(&stored.version)) {
            return MergeOutcome::Known;
        }
        if let Some(certificate) = self.dormant.get(&key) {
            let written = |version: &Version<K>| (version.at, version.by);
            if written(&certificate.version) != written(&entry.version)
                && certificate.version.supersedes(&entry.version)
            {
                return self.reactivate(key);
            }
            if !entry.version.supersedes(&certificate.version) {
                return MergeOutcome::Known;
            }
        }
        let known = self.entry(key).is_some() || self.dormant.contains_key(&key);
        if !known && self.items.len() + self.dormant.len() >= self.retention.items {
            self.refused += 1;
            return MergeOutcome::Known;
        }
        if entry.is_deleted() && self.period_end(&entry, true) <= self.now.0 {
            // The certificate is too old to replicate, but it still deletes the item and is kept at
            // its retention sites.
            let was_present = self.remove(key).is_some();
            self.retire(entry);
            return if was_present { MergeOutcome::New } else { MergeOutcome::Known };
        }
        self.store(entry);
        MergeOutcome::New
    }

    fn store(&mut self, entry: Entry<K, V>) {
        let Version { key, active, .. } = entry.version;
        self.remove(key);
        self.remove_dormant(key);
        if entry.is_deleted() {
            self.due.insert((self.period_end(&entry, true), key));
        }
        let fingerprint = entry.version.fingerprint(key.key_hash());
        if let Some(sketch) = &mut self.sketch {
            sketch.insert(Symbol::new(key.key_hash(), fingerprint));
        }
        self.times.insert(Position(active.0, key.key_hash()), fingerprint, key);
        self.items.insert(Position(key.key_hash(), 0), fingerprint, entry);
    }

    fn remove(&mut self, key: K) -> Option<Entry<K, V>> {
        let key_hash = key.key_hash();
        let entry =
            self.items.remove(Position(key_hash, 0), |_, entry| entry.version.key == key)?;
        self.times.remove(Position(entry.version.active.0, key_hash), |_, stored| *stored == key);
        if let Some(sketch) = &mut self.sketch {
            sketch.remove(Symbol::new(key_hash, entry.version.fingerprint(key_hash)));
        }
        if entry.is_deleted() {
            self.due.remove(&(self.period_end(&entry, true), key));
        }
        Some(entry)
    }

    /// Removes and returns a key's dormant certificate.
    fn remove_dormant(&mut self, key: K) -> Option<Entry<K, V>> {
        let certificate = self.dormant.remove(&key)?;
        self.due.remove(&(self.period_end(&certificate, false), key));
        Some(certificate)
    }

    /// Reactivates a dormant certificate with an activation timestamp above its previous one.
    fn reactivate(&mut self, key: K) -> MergeOutcome<Entry<K, V>> {
        let Some(mut certificate) = self.remove_dormant(key) else { return MergeOutcome::Known };
        let active = certificate.version.active.0.saturating_add(1).max(Hlc::at(self.now).0);
        certificate.version.active = Hlc(active);
        self.store(certificate.clone());
        MergeOutcome::Reactivated(certificate)
    }

    /// Retires a certificate whose active period has ended: it becomes dormant at a retention site
    /// and is discarded elsewhere.
    fn retire(&mut self, certificate: Entry<K, V>) {
        let until = self.period_end(&certificate, false);
        let Body::Deleted(sites) = &certificate.body else { return };
        if sites.contains(&self.me) && until > self.now.0 {
            self.due.insert((until, certificate.version.key));
            self.dormant.insert(certificate.version.key, certificate);
        }
    }

    /// Returns the end of a certificate's active period if `active` is set, and otherwise the end
    /// of its dormant period.
    fn period_end(&self, certificate: &Entry<K, V>, active: bool) -> u64 {
        let span = if active {
            self.retention.active
        } else {
            self.retention.active.saturating_add(self.retention.dormant)
        };
        let millis = u64::try_from(span.as_millis()).unwrap_or(u64::MAX);
        certificate.version.active.wall().0.saturating_add(millis)
    }
}

impl<K: Key, V: Clone + Debug + Wire> Set for Database<K, V> {
    type Id = Version<K>;
    type Item = Entry<K, V>;

    fn id(item: &Entry<K, V>) -> Version<K> {
        item.version
    }

    /// Reports a version that a dormant certificate supersedes as missing, so that it is fetched
    /// and reactivates the certificate.
    fn has(&self, id: Version<K>) -> bool {
        self.entry(id.key).is_some_and(|stored| !id.supersedes(&stored.version))
            || self.dormant.get(&id.key).is_some_and(|certificate| certificate.version == id)
    }

    fn get(&self, id: Version<K>) -> Option<Entry<K, V>> {
        self.entry(id.key).filter(|stored| stored.version == id).cloned()
    }

    fn insert(&mut self, item: Entry<K, V>) -> bool {
        matches!(self.put(item), MergeOutcome::New)
    }
}

impl<K: Key, V: Clone + Debug + Wire> Ledger for Database<K, V> {
    type Key = K;

    fn key_hash(key: K) -> u64 {
        key.key_hash()
    }

    fn checksum(&self, order: Order, span: Span) -> Checksum {
        match order {
            Order::KeyHash => self.items.sum(span),
            Order::Time => self.times.sum(span),
        }
    }

    fn versions(&self, order: Order, span: Span) -> impl DoubleEndedIterator<Item = Version<K>> {
        let of = |wanted| (order == wanted).then_some(span).into_iter();
        let by_hash = of(Order::KeyHash)
            .flat_map(|span| self.items.iter(span))
            .map(|(_, entry)| entry.version);
        let times = of(Order::Time).flat_map(|span| self.times.iter(span));
        by_hash.chain(times.filter_map(|(_, key)| Some(self.entry(*key)?.version)))
    }

    fn iblt(&self) -> Option<&RatelessIblt> {
        self.sketch.as_ref()
    }

    fn merge(&mut self, item: Entry<K, V>, wall: Wall) -> MergeOutcome<Entry<K, V>> {
        self.now = self.now.max(wall);
        self.put(item)
    }

    fn expire(&mut self, wall: Wall) {
        self.now = self.now.max(wall);
        while self.due.first().is_some_and(|(at, _)| *at <= self.now.0) {
            let Some((_, key)) = self.due.pop_first() else { return };
            if self.remove_dormant(key).is_none()
                && let Some(certificate) = self.remove(key)
            {
                self.retire(certificate);
            }
        }
    }
}
