//! Resolves the names of seeds, and remembers which name led to each address.

use crate::runtime::platform::{self, BoxFuture};
use crate::runtime::sockets;
use crate::types::address;
use bruit_node::MAX_CONTACTS;
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

/// The timeout of a lookup. Two name servers, of which the first is dead, take 20 s with two
/// attempts each (resolv.conf(5)).
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A node through which this one tried to join.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Contact {
    /// The contact's address.
    pub address: SocketAddr,
    /// The seed name that resolved to the address, or `None` if the seed was an address.
    pub seed: Option<Arc<str>>,
}

impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.seed {
            Some(seed) => write!(f, "{} of {seed}", self.address),
            None => self.address.fmt(f),
        }
    }
}

/// The seed name of each resolved address, for as many addresses as the node keeps contacts.
#[derive(Debug, Default)]
pub(crate) struct SeedNames {
    resolved: Mutex<VecDeque<(SocketAddr, Arc<str>)>>,
    /// Whether the last lookup of a configured seed has failed or found nothing.
    has_unresolved: AtomicBool,
}

impl SeedNames {
    fn all(&self) -> MutexGuard<'_, VecDeque<(SocketAddr, Arc<str>)>> {
        self.resolved.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the addresses that a seed resolved to.
    pub(crate) fn insert(&self, seed: &str, addresses: &[SocketAddr]) {
        let mut all = self.all();
        all.retain(|(address, _)| !addresses.contains(address));
        if seed.parse::<SocketAddr>().is_err() {
            let seed: Arc<str> = seed.into();
            all.extend(addresses.iter().map(|address| (*address, Arc::clone(&seed))));
        }
        let excess = all.len().saturating_sub(MAX_CONTACTS);
        all.drain(..excess);
    }

    pub(crate) fn set_unresolved(&self, has_unresolved: bool) {
        self.has_unresolved.store(has_unresolved, Ordering::Relaxed);
    }

    pub(crate) fn has_unresolved(&self) -> bool {
        self.has_unresolved.load(Ordering::Relaxed)
    }

    pub(crate) fn contact(&self, address: SocketAddr) -> Contact {
        let seed = self.all().iter().find(|x| x.0 == address).map(|x| Arc::clone(&x.1));
        Contact { address, seed }
    }
}

/// The outcome of resolving a seed. A service has both addresses and an error if only some of its
/// targets resolve.
#[derive(Debug, Default)]
pub(crate) struct Lookup {
    pub(crate) addresses: Vec<SocketAddr>,
    error: Option<io::Error>,
}

impl Lookup {
    /// Whether the addresses are all that exist. Only the answer that a name does not exist rules
    /// out a node behind it.
    pub(crate) fn is_complete(&self) -> bool {
        self.error.as_ref().is_none_or(|error| error.kind() == ErrorKind::NotFound)
    }

    /// The addresses, or the error if there are none.
    pub(crate) fn into_result(self) -> io::Result<Vec<SocketAddr>> {
        match self.error {
            _ if !self.addresses.is_empty() => Ok(self.addresses),
            Some(error) => Err(error),
            None => Err(io::Error::new(ErrorKind::NotFound, "the name has no addresses")),
        }
    }

    #[cfg(feature = "srv")]
    pub(crate) fn merge(&mut self, other: Lookup) {
        if self.is_complete() && other.error.is_some() {
            self.error = other.error;
        }
        self.addresses.extend(other.addresses);
    }

    /// Runs a step of a lookup, which fails at the deadline.
    pub(crate) async fn before<T>(
        deadline: Instant,
        step: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        let late = |_| Err(io::Error::new(ErrorKind::TimedOut, "no name server answered in time"));
        timeout_at(deadline, step).await.unwrap_or_else(late)
    }
}

impl From<io::Result<Vec<SocketAddr>>> for Lookup {
    fn from(result: io::Result<Vec<SocketAddr>>) -> Lookup {
        match result {
            Ok(addresses) => Lookup { addresses, error: None },
            Err(error) => Lookup { addresses: Vec::new(), error: Some(error) },
        }
    }
}

/// Resolves a seed: a host with an optional port, 7946 by default, or, with the feature `srv`, a
/// DNS SRV name such as `_bruit._udp.example.org`. If only some targets of a service resolve, their
/// addresses are returned.
///
/// # Errors
/// Returns [`ErrorKind::NotFound`] if the name does not exist or has no addresses, and another kind
/// if the lookup failed. Without the feature `srv`, this relies on the C library, which can report
/// a partly failed lookup as a missing name.
///
/// # Cancel safety
/// This method is cancel safe.
pub async fn resolve(seed: &str) -> io::Result<Vec<SocketAddr>> {
    lookup(seed.into(), Instant::now() + LOOKUP_TIMEOUT).await.into_result()
}

fn lookup(seed: String, deadline: Instant) -> BoxFuture<Lookup> {
    match address::seed(&seed) {
        Ok(seed) => platform::current().lookup(seed, deadline),
        Err(invalid) => Box::pin(std::future::ready(
            Err(io::Error::new(ErrorKind::InvalidInput, invalid)).into(),
        )),
    }
}

/// Resolves a seed with the operating system's resolver or its name servers.
pub(super) async fn ask_system(seed: String, deadline: Instant) -> Lookup {
    #[cfg(feature = "srv")]
    if crate::runtime::srv::is_service(&seed) {
        return crate::runtime::srv::lookup(&seed, deadline).await;
    }
    let found = Lookup::before(deadline, sockets::resolve(&seed)).await;
    #[cfg(feature = "srv")]
    if found.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound)
        && let Err(failure) =
            Lookup::before(deadline, crate::runtime::srv::confirm_missing(&seed)).await
    {
        return Err(failure).into();
    }
    found.into()
}

/// Resolves seeds concurrently, and returns their outcomes in order.
pub(crate) async fn resolve_all(seeds: &[String], deadline: Instant) -> Vec<Lookup> {
    let mut outcomes = Vec::new();
    for seed in seeds {
        let (sender, outcome) = oneshot::channel();
        let lookup = lookup(seed.clone(), deadline);
        platform::current().spawn(Box::pin(async move { _ = sender.send(lookup.await) }));
        outcomes.push(outcome);
    }
    let mut found = Vec::new();
    for outcome in outcomes {
        found.push(outcome.await.unwrap_or_else(|error| Err(io::Error::other(error)).into()));
    }
    found
}
