//! The instances that a name selects. They are read once for each version of their service, so the
//! cost of a query depends on the size of its answer and not on that of the service.

use super::directory::{Directory, Endpoint};
use super::zone::is_below;
use bruit::service::Selector;
use std::collections::{BTreeSet, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::ops::Range;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

/// The maximum size of the cache, in instances. Each takes up to 44 bytes, so 4 MiB in all.
const MAX_CACHED: usize = 100_000;
/// What a selection counts for besides its instances: a name of up to 253 bytes, twice, and fields.
const OVERHEAD: usize = 20;

/// What a service has under a name.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Presence {
    /// At least one instance, which need not be healthy.
    Instances,
    /// Only tags below the name. If an instance has the tag `v1.2`, then `2` exists too.
    NamesBelow,
    Nothing,
}

/// Where addresses of a service come from.
#[derive(Clone, Copy, Debug)]
pub(super) enum Source {
    Address(IpAddr),
    /// The index of an instance that has a host name.
    HostName(u32),
}

/// The distinct sources of a selection: IPv4 addresses, then host names, then IPv6 addresses. Those
/// of one family are thus adjacent.
#[derive(Debug)]
pub(super) struct Sources {
    pub(super) all: Vec<Source>,
    pub(super) host_names: Range<usize>,
}

/// The instances of one version of a service that a name selects.
#[derive(Debug)]
pub(super) struct Selection {
    selector: Selector,
    pub(super) presence: Presence,
    sources: OnceLock<Sources>,
    in_stable_order: OnceLock<Vec<u32>>,
}

impl Selection {
    fn new<D: Directory>(key: &Key, prefers_zone: bool, directory: &D) -> Selection {
        let mut selector = Selector::new(&key.service).prefer_zone(prefers_zone);
        if !key.tag.is_empty() {
            selector = selector.tag(&key.tag);
        }
        let instances = directory.instances(&key.service);
        let presence = if instances.iter().any(directory.predicate(&selector)) {
            Presence::Instances
        } else if instances.iter().flat_map(D::tags).any(|tag| is_below(&tag, &key.tag)) {
            Presence::NamesBelow
        } else {
            Presence::Nothing
        };
        Selection { selector, presence, sources: OnceLock::new(), in_stable_order: OnceLock::new() }
    }

    /// Returns the healthy instances with their indexes.
    pub(super) fn healthy<'s, 'a: 's>(
        &'s self,
        directory: &'a impl Directory,
    ) -> impl Iterator<Item = (u32, Endpoint<'a>)> {
        let is_selected = directory.predicate(&self.selector);
        (0..)
            .zip(directory.instances(self.selector.service()))
            .filter(move |(_, instance)| is_selected(instance))
            .filter_map(|(index, instance)| Some((index, directory.endpoint(instance)?)))
    }

    /// Returns the healthy instance with this index.
    pub(super) fn endpoint<'a>(
        &self,
        index: u32,
        directory: &'a impl Directory,
    ) -> Option<Endpoint<'a>> {
        directory.endpoint(directory.instances(self.selector.service()).get(index as usize)?)
    }

    pub(super) fn sources(&self, directory: &impl Directory) -> &Sources {
        self.sources.get_or_init(|| {
            let mut addresses = BTreeSet::new();
            let mut seen = BTreeSet::new();
            let mut host_names = Vec::new();
            for (index, endpoint) in self.healthy(directory) {
                addresses.extend(endpoint.addresses.into_iter().flatten());
                // A host name that resolves to loopback stands for its node.
                if endpoint.host_name.is_some_and(|name| seen.insert((name, endpoint.node))) {
                    host_names.push(Source::HostName(index));
                }
            }
            let start = addresses.iter().filter(|address| address.is_ipv4()).count();
            let range = start..start + host_names.len();
            let mut all = Vec::from_iter(addresses.into_iter().map(Source::Address));
            all.splice(start..start, host_names);
            Sources { all, host_names: range }
        })
    }

    /// Returns the indexes of the healthy instances. The order depends on the agent's `seed`, and a
    /// change of one instance does not move the others.
    pub(super) fn in_stable_order(&self, seed: u64, directory: &impl Directory) -> &[u32] {
        self.in_stable_order.get_or_init(|| {
            let hasher = BuildHasherDefault::<DefaultHasher>::new();
            let rank = |endpoint| hasher.hash_one((seed, Endpoint { weight: 0, ..endpoint }));
            let healthy = self.healthy(directory);
            let mut ranked = Vec::from_iter(healthy.map(|(index, one)| (rank(one), index)));
            ranked.sort_unstable();
            ranked.into_iter().map(|(_, index)| index).collect()
        })
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Key {
    service: String,
    tag: String,
    /// The agent's own zone, if that is preferred.
    zone: Option<String>,
}

/// The recent selections, for one set of settings.
#[derive(Debug, Default)]
pub(super) struct Selections(Mutex<Cache>);

#[derive(Debug, Default)]
struct Cache {
    /// Each selection with the version of its service.
    entries: HashMap<Key, (u64, Arc<Selection>)>,
    /// The size of all selections that were added since the cache was last emptied.
    added: usize,
}

impl Selections {
    /// Returns the selection of a service, and of a tag unless that is empty.
    pub(super) fn get(
        &self,
        (service, tag): (&str, &str),
        prefers_zone: bool,
        directory: &impl Directory,
    ) -> Arc<Selection> {
        let zone = if prefers_zone { directory.zone().map(Into::into) } else { None };
        let key = Key { service: service.into(), tag: tag.into(), zone };
        let version = directory.version(service);
        let mut cache = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((_, selection)) = cache.entries.get(&key).filter(|entry| entry.0 == version) {
            return Arc::clone(selection);
        }
        let selection = Arc::new(Selection::new(&key, prefers_zone, directory));
        if cache.added > MAX_CACHED {
            *cache = Cache::default();
        }
        cache.added += OVERHEAD + directory.instances(service).len();
        cache.entries.insert(key, (version, Arc::clone(&selection)));
        selection
    }
}
