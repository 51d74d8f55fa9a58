//! Resolves seeds and keeps their addresses current.

use crate::event::Event;
use crate::handle::CommandSender;
use crate::interfaces::Interfaces;
use crate::node::Node;
use crate::sockets;
use bruit_node::MAX_CONTACTS;
use bruit_proto::PeerId;
use bruit_stacks::Full;
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The interval between lookups. A seed that was replaced has another address.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The interval while no name has resolved, since the network may just be coming up.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The timeout of a lookup. Two name servers, of which the first is dead, take 20 s with two attempts each (resolv.conf(5)).
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A node through which this one tried to join.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
pub(crate) struct SeedNames(Mutex<VecDeque<(SocketAddr, Arc<str>)>>);

impl SeedNames {
    fn all(&self) -> MutexGuard<'_, VecDeque<(SocketAddr, Arc<str>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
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

    pub(crate) fn addresses(&self) -> Vec<SocketAddr> {
        self.all().iter().map(|(address, _)| *address).collect()
    }

    pub(crate) fn contact(&self, address: SocketAddr) -> Contact {
        let seed = self.all().iter().find(|x| x.0 == address).map(|x| Arc::clone(&x.1));
        Contact { address, seed }
    }
}

/// The addresses at which a node reaches itself.
pub(crate) struct OwnAddresses {
    bound: SocketAddr,
    advertised: Vec<SocketAddr>,
    /// Set if the node is bound to all interfaces.
    interfaces: Option<Interfaces>,
}

impl OwnAddresses {
    pub(crate) fn of(node: &Node) -> OwnAddresses {
        let mut own = OwnAddresses { bound: node.local_addr(), advertised: node.advertised().to_vec(), interfaces: None };
        own.refresh();
        own
    }

    /// Reads the machine's addresses again.
    pub(crate) fn refresh(&mut self) {
        self.interfaces = self.bound.ip().is_unspecified().then(Interfaces::read);
    }

    /// Whether the lookups are complete and found only these addresses.
    pub(crate) fn are_all_of(&self, lookups: &[Lookup]) -> bool {
        lookups.iter().all(|lookup| lookup.is_complete() && lookup.addresses.iter().all(|address| self.contains(*address)))
    }

    pub(crate) fn contains(&self, address: SocketAddr) -> bool {
        let is_local = |interfaces: &Interfaces| self.bound.port() == address.port() && interfaces.contains(address.ip());
        address == self.bound || self.advertised.contains(&address) || self.interfaces.as_ref().is_some_and(is_local)
    }
}

/// The outcome of resolving a seed. A service has both addresses and an error if only some of its targets resolve.
#[derive(Debug, Default)]
pub(crate) struct Lookup {
    pub(crate) addresses: Vec<SocketAddr>,
    error: Option<io::Error>,
}

impl Lookup {
    /// Whether the addresses are all that exist. Only the answer that a name does not exist rules out a node behind it.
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
    pub(crate) async fn before<T>(deadline: Instant, step: impl Future<Output = io::Result<T>>) -> io::Result<T> {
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

/// Resolves a seed: a `host:port` or, with the feature `srv`, a DNS SRV name such as `_bruit._udp.example.org`. If only some
/// targets of a service resolve, their addresses are returned.
///
/// # Errors
/// Returns [`ErrorKind::NotFound`] if the name does not exist or has no addresses, and another kind if the lookup failed.
/// Without the feature `srv`, this relies on the C library, which can report a partly failed lookup as a missing name.
///
/// # Cancel safety
/// This method is cancel safe.
pub async fn resolve(seed: &str) -> io::Result<Vec<SocketAddr>> {
    lookup(seed.into(), Instant::now() + LOOKUP_TIMEOUT).await.into_result()
}

/// Boxed, so that the resolver is compiled in this crate instead of the caller's.
fn lookup(seed: String, deadline: Instant) -> Pin<Box<dyn Future<Output = Lookup> + Send>> {
    Box::pin(async move {
        #[cfg(feature = "srv")]
        if crate::srv::is_service(&seed) {
            return crate::srv::lookup(&seed, deadline).await;
        }
        let found = Lookup::before(deadline, sockets::resolve(&seed)).await;
        #[cfg(feature = "srv")]
        if found.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound)
            && let Err(failure) = Lookup::before(deadline, crate::srv::confirm_missing(&seed)).await
        {
            return Err(failure).into();
        }
        found.into()
    })
}

/// Resolves seeds concurrently, and returns their outcomes in order.
pub(crate) async fn resolve_all(seeds: &[String], deadline: Instant) -> Vec<Lookup> {
    let tasks: Vec<_> = seeds.iter().map(|seed| tokio::spawn(lookup(seed.clone(), deadline))).collect();
    let mut found = Vec::new();
    for task in tasks {
        found.push(task.await.unwrap_or_else(|error| Err(io::Error::other(error)).into()));
    }
    found
}

impl Node {
    /// Resolves seeds and returns whether they provably lead to no node but this one. A name that does not exist leads to no
    /// node; a lookup that fails, even in part, proves nothing.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn is_only_seed(&self, seeds: &[String]) -> bool {
        let lookups = resolve_all(seeds, Instant::now() + LOOKUP_TIMEOUT).await;
        OwnAddresses::of(self).are_all_of(&lookups)
    }
}

/// Joins through the seeds and resolves their names periodically, until the node stops. A name that fails to resolve keeps its
/// previous addresses.
pub(crate) fn keep_joining(node: &Node, seeds: Vec<String>) -> impl Future<Output = ()> + Send + 'static {
    let (commands, subscribers) = (node.handle().commands().clone(), Arc::clone(node.handle().subscribers()));
    let (names, me) = (Arc::clone(node.names()), node.advertised().to_vec());
    let (mut found, seeds): (Vec<_>, Vec<_>) = seeds.into_iter().partition(|seed| seed.parse::<SocketAddr>().is_ok());
    let addresses: Vec<SocketAddr> = found.drain(..).filter_map(|seed| seed.parse().ok()).collect();
    let closed = commands.clone();
    let refresh_loop = async move {
        let mut resolved = vec![Vec::new(); seeds.len()];
        if !addresses.is_empty() && set_seeds(&commands, &me, &addresses).await.is_err() {
            return;
        }
        while !seeds.is_empty() {
            for (i, found) in resolve_all(&seeds, Instant::now() + LOOKUP_TIMEOUT).await.into_iter().enumerate() {
                let is_complete = found.is_complete();
                match found.into_result() {
                    Ok(mut found) => {
                        if !is_complete {
                            resolved[i].retain(|address| !found.contains(address));
                            found.extend(resolved[i].iter().take(MAX_CONTACTS.saturating_sub(found.len())));
                        }
                        names.insert(&seeds[i], &found);
                        resolved[i] = found;
                    }
                    Err(error) => {
                        let (seed, why) = (seeds[i].as_str().into(), error.to_string().into());
                        subscribers.publish(&Event::SeedUnresolved { seed, why });
                    }
                }
            }
            let all: Vec<SocketAddr> = addresses.iter().chain(resolved.iter().flatten()).copied().collect();
            let wait = if resolved.iter().all(Vec::is_empty) { RETRY_INTERVAL } else { REFRESH_INTERVAL };
            if set_seeds(&commands, &me, &all).await.is_err() {
                return;
            }
            sleep(wait).await;
        }
    };
    async move {
        tokio::select! {
            () = closed.0.closed() => {}
            () = refresh_loop => {}
        }
    }
}

/// Replaces the node's seed addresses, leaving out its own.
async fn set_seeds(node: &CommandSender<Full>, me: &[SocketAddr], addresses: &[SocketAddr]) -> Result<(), crate::Stopped> {
    let others: Vec<SocketAddr> = addresses.iter().filter(|at| !me.contains(at)).copied().collect();
    node.call(move |node, now| {
        let contacts: Vec<PeerId> = others.into_iter().map(|at| node.contact(at)).collect();
        node.command(now, |full, cx| full.set_seeds(cx, &contacts));
    })
    .await
}

/// Starts a join through these addresses. Returns their contact ids, in order.
pub(crate) async fn join(node: &CommandSender<Full>, addresses: Vec<SocketAddr>) -> Result<Vec<PeerId>, crate::Stopped> {
    node.call(move |node, now| {
        let contacts: Vec<PeerId> = addresses.into_iter().map(|at| node.contact(at)).collect();
        node.command(now, |full, cx| full.join(cx, &contacts));
        contacts
    })
    .await
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    /// No name server can be reached in the namespace.
    #[tokio::test]
    async fn a_dns_outage_does_not_make_a_node_the_only_seed() {
        if !crate::test_namespace::isolated("seeds::tests::a_dns_outage_does_not_make_a_node_the_only_seed", "true") {
            return;
        }
        let node = Node::bind("127.0.0.1:7946").start().await.unwrap();
        assert!(node.is_only_seed(&["127.0.0.1:7946".into()]).await);
        assert!(!node.is_only_seed(&["127.0.0.1:7947".into()]).await);
        #[cfg(feature = "srv")]
        assert!(!node.is_only_seed(&["127.0.0.1:7946".into(), "_bruit._udp.example.test.".into()]).await);
    }
}
