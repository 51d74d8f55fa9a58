//! A cache of the addresses of instances' host names, which the system's resolver fills on other
//! threads. Only a query starts a lookup, so an idle agent makes none.

use super::LOG;
use super::metrics::Counters;
use dns_lookup::{AddrInfoHints, LookupErrorKind, SockType, getaddrinfo};
use futures_util::future::BoxFuture;
use std::collections::HashMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout_at};
use tracing::debug;

/// The age of a result from which a query starts a new lookup. `getaddrinfo` reports no TTL.
const REFRESH_AGE: Duration = Duration::from_secs(5);
/// The age of a result from which a query also waits for that lookup.
const WAIT_AGE: Duration = Duration::from_secs(10);
/// How long addresses are used while lookups fail (RFC 8767), and how long an unused name is kept.
const MAX_AGE: Duration = Duration::from_secs(300);
/// The longest wait for a lookup. The C library repeats a query after 5 s.
pub(super) const MAX_WAIT: Duration = Duration::from_secs(2);
/// The maximum numbers of names, and of a name's addresses in each family. An entry takes up to
/// 2 KiB, so 8 MiB in all.
const MAX_NAMES: usize = 4_096;
const MAX_ADDRESSES: usize = 32;
/// The maximum number of lookups at a time, each of which occupies a thread. Slow names have as
/// many again, so that they do not delay the others.
const MAX_LOOKUPS: usize = 8;

/// The result of a lookup. It is empty if the name does not exist.
#[derive(Debug, Default)]
pub(super) struct Host {
    /// The name to which aliases and search domains have led.
    pub(super) canonical_name: Option<String>,
    pub(super) addresses: Vec<IpAddr>,
}

/// A lookup in progress.
#[derive(Clone)]
pub(super) struct Lookup {
    /// No query waits beyond this. That also ends a lookup which has led back to this server.
    pub(super) deadline: Instant,
    /// Closed when the lookup ends.
    running: watch::Receiver<()>,
}

impl Lookup {
    pub(super) async fn wait(mut self) {
        let _ = timeout_at(self.deadline, self.running.changed()).await;
    }
}

#[derive(Default)]
struct Entry {
    /// The result of the last lookup that did not fail, and its time.
    host: Option<(Arc<Host>, Instant)>,
    /// When the last lookup ended.
    ended: Option<Instant>,
    /// Whether that took longer than [`MAX_WAIT`].
    is_slow: bool,
    lookup: Option<Lookup>,
}

impl Entry {
    fn is_older(&self, age: Duration, now: Instant) -> bool {
        self.ended.is_none_or(|ended| now >= ended + age)
    }
}

struct Table {
    entries: HashMap<String, Entry>,
    swept: Instant,
}

impl Table {
    /// Returns the entry of a name, or `None` if there is no room for it.
    fn entry(&mut self, name: &str, now: Instant) -> Option<&mut Entry> {
        if now >= self.swept + REFRESH_AGE {
            self.swept = now;
            self.entries.retain(|_, entry| entry.lookup.is_some() || !entry.is_older(MAX_AGE, now));
        }
        if self.entries.len() < MAX_NAMES && !self.entries.contains_key(name) {
            self.entries.insert(name.into(), Entry::default());
        }
        self.entries.get_mut(name)
    }
}

type Resolver = Box<dyn Fn(String) -> BoxFuture<'static, io::Result<Host>> + Send + Sync>;

pub(super) struct Hosts {
    table: Mutex<Table>,
    resolver: Resolver,
    lookups: Semaphore,
    slow_lookups: Semaphore,
    counters: Arc<Counters>,
}

impl Hosts {
    pub(super) fn new(counters: Arc<Counters>) -> Hosts {
        Hosts {
            table: Mutex::new(Table { entries: HashMap::new(), swept: Instant::now() }),
            resolver: Box::new(|name| {
                Box::pin(async move { spawn_blocking(move || resolve(&name)).await? })
            }),
            lookups: Semaphore::new(MAX_LOOKUPS),
            slow_lookups: Semaphore::new(MAX_LOOKUPS),
            counters,
        }
    }

    /// Returns what is known about a name, and its lookup if that is worth waiting for.
    pub(super) fn get(self: &Arc<Self>, name: &str) -> (Option<Arc<Host>>, Option<Lookup>) {
        let now = Instant::now();
        let mut table = self.table();
        let Some(entry) = table.entry(name, now) else {
            self.counters.names_exceeded.increment();
            return (None, None);
        };
        if entry.lookup.is_none() && entry.is_older(REFRESH_AGE, now) {
            let (sender, running) = watch::channel(());
            entry.lookup = Some(Lookup { deadline: now + MAX_WAIT, running });
            tokio::spawn(Arc::clone(self).refresh(name.into(), entry.is_slow, sender));
        }
        let host = entry.host.as_ref().filter(|(_, found)| now < *found + MAX_AGE);
        let may_wait = entry.is_older(WAIT_AGE, now);
        let lookup = entry.lookup.as_ref().filter(|lookup| may_wait && now < lookup.deadline);
        (host.map(|(host, _)| Arc::clone(host)), lookup.cloned())
    }

    async fn refresh(self: Arc<Self>, name: String, is_slow: bool, _running: watch::Sender<()>) {
        let limit = if is_slow { &self.slow_lookups } else { &self.lookups };
        let _permit = limit.acquire().await;
        let started = Instant::now();
        let result = (self.resolver)(name.clone()).await;
        let now = Instant::now();
        match &result {
            Ok(host) if host.addresses.is_empty() => self.counters.hosts_missing.increment(),
            Ok(_) => self.counters.hosts_found.increment(),
            Err(_) => self.counters.hosts_failed.increment(),
        }
        debug!(target: LOG, name, ?result, "looked up the host name of an instance");
        let mut table = self.table();
        let entry = table.entries.entry(name).or_default();
        entry.lookup = None;
        entry.ended = Some(now);
        entry.is_slow = now >= started + MAX_WAIT;
        if let Ok(host) = result {
            entry.host = Some((Arc::new(host), now));
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Asks the system's resolver, which blocks.
fn resolve(name: &str) -> io::Result<Host> {
    let hints = AddrInfoHints {
        flags: nix::libc::AI_CANONNAME,
        socktype: SockType::Stream.into(),
        ..AddrInfoHints::default()
    };
    let mut host = Host::default();
    let results = match getaddrinfo(Some(name), None, Some(hints)) {
        Ok(results) => results,
        Err(error) if matches!(error.kind(), LookupErrorKind::NoName | LookupErrorKind::NoData) => {
            return Ok(host);
        }
        Err(error) => return Err(error.into()),
    };
    for result in results.flatten() {
        host.canonical_name = host.canonical_name.or(result.canonname);
        let address = result.sockaddr.ip().to_canonical();
        // A record cannot carry the interface of a link-local address.
        let is_usable = !address.is_unspecified()
            && !matches!(address, IpAddr::V6(address) if address.is_unicast_link_local());
        let family = host.addresses.iter().filter(|other| other.is_ipv4() == address.is_ipv4());
        if is_usable && family.count() < MAX_ADDRESSES {
            host.addresses.push(address);
        }
    }
    Ok(host)
}

#[cfg(test)]
mod tests;
