//! Names of seeds, and where they lead.

use crate::event::Event;
use crate::handle::Orders;
use crate::node::Node;
use crate::sockets;
use bruit_node::MAX_CONTACTS;
use bruit_proto::PeerId;
use bruit_stacks::Full;
use std::collections::VecDeque;
use std::fmt;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Names are looked up again this often: a seed that was replaced has another address.
const AGAIN: Duration = Duration::from_secs(60);
/// While no name could be looked up: the network may be just coming up.
const SOON: Duration = Duration::from_secs(5);
/// A name is looked up for so long: two servers of which the first is dead, asked twice each, take 20 s (resolv.conf(5)).
const LOOKUP: Duration = Duration::from_secs(30);

/// Through whom a node tried to join.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Contact {
    /// Where it is.
    pub address: SocketAddr,
    /// The name that led there, as it was given; nothing if an address was.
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

/// Which names led where: of as many addresses as the node keeps contacts.
#[derive(Debug, Default)]
pub(crate) struct Names(Mutex<VecDeque<(SocketAddr, Arc<str>)>>);

impl Names {
    fn all(&self) -> MutexGuard<'_, VecDeque<(SocketAddr, Arc<str>)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// This seed leads there.
    pub(crate) fn led(&self, seed: &str, addresses: &[SocketAddr]) {
        let mut all = self.all();
        all.retain(|(address, _)| !addresses.contains(address));
        if seed.parse::<SocketAddr>().is_err() {
            let seed: Arc<str> = seed.into();
            all.extend(addresses.iter().map(|address| (*address, Arc::clone(&seed))));
        }
        let many = all.len().saturating_sub(MAX_CONTACTS);
        all.drain(..many);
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
}

impl OwnAddresses {
    pub(crate) fn of(node: &Node) -> OwnAddresses {
        OwnAddresses { bound: node.local_addr(), advertised: node.advertised().to_vec() }
    }

    pub(crate) fn contains(&self, address: SocketAddr) -> bool {
        let is_wildcard = self.bound.ip().is_unspecified() && self.bound.port() == address.port();
        address == self.bound || self.advertised.contains(&address) || (is_wildcard && is_local(address).unwrap_or(false))
    }
}

/// Whether this machine has the address, in which case packets to it would also leave from it. None is sent.
fn is_local(address: SocketAddr) -> io::Result<bool> {
    let any: IpAddr = if address.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let probe = UdpSocket::bind((any, 0))?;
    probe.connect(address)?;
    Ok(probe.local_addr()?.ip() == address.ip())
}

/// The addresses behind a seed: `host:port`, or with the feature `srv` a service's name, as `_bruit._udp.example.org`.
///
/// # Errors
/// [`ErrorKind::NotFound`] if the name does not exist or has no addresses, and another kind if the lookup failed.
///
/// Cancellation: nothing happened.
pub async fn resolve(seed: &str) -> io::Result<Vec<SocketAddr>> {
    #[cfg(feature = "srv")]
    if crate::srv::is_service(seed) {
        let mut found = Vec::new();
        let mut last = None;
        for node in crate::srv::nodes(seed).await? {
            match sockets::resolve(&node).await {
                Ok(addresses) => found.extend(addresses),
                Err(error) => last = Some(error),
            }
        }
        return last.filter(|_| found.is_empty()).map_or(Ok(found), Err);
    }
    sockets::resolve(seed).await
}

/// Looks up all of them at once, each until `end` at the latest.
pub(crate) async fn resolve_all(seeds: &[String], end: Instant) -> Vec<io::Result<Vec<SocketAddr>>> {
    let late = |_| Err(io::Error::new(ErrorKind::TimedOut, "no name server answers in time"));
    let look_up = |seed: String| tokio::spawn(async move { timeout_at(end, resolve(&seed)).await.unwrap_or_else(late) });
    let lookups: Vec<_> = seeds.iter().cloned().map(look_up).collect();
    let mut found = Vec::new();
    for lookup in lookups {
        found.push(lookup.await.unwrap_or_else(|error| Err(io::Error::other(error))));
    }
    found
}

/// Joins through the seeds, and looks up their names again and again, until the node stops. A name that cannot be looked up
/// leads where it led.
pub(crate) fn keep_joining(node: &Node, seeds: Vec<String>) -> impl Future<Output = ()> + Send + 'static {
    let (orders, subscribers) = (node.handle().orders().clone(), Arc::clone(node.handle().subscribers()));
    let (names, me) = (Arc::clone(node.names()), node.advertised().to_vec());
    let (mut found, seeds): (Vec<_>, Vec<_>) = seeds.into_iter().partition(|seed| seed.parse::<SocketAddr>().is_ok());
    let addresses: Vec<SocketAddr> = found.drain(..).filter_map(|seed| seed.parse().ok()).collect();
    let closed = orders.clone();
    let forever = async move {
        let mut led = vec![Vec::new(); seeds.len()];
        if !addresses.is_empty() && set_seeds(&orders, &me, &addresses).await.is_err() {
            return;
        }
        while !seeds.is_empty() {
            for (i, found) in resolve_all(&seeds, Instant::now() + LOOKUP).await.into_iter().enumerate() {
                match found {
                    Ok(found) => {
                        names.led(&seeds[i], &found);
                        led[i] = found;
                    }
                    Err(error) => {
                        let (seed, why) = (seeds[i].as_str().into(), error.to_string().into());
                        subscribers.tell(&Event::SeedUnresolved { seed, why });
                    }
                }
            }
            let all: Vec<SocketAddr> = addresses.iter().chain(led.iter().flatten()).copied().collect();
            let wait = if led.iter().all(Vec::is_empty) { SOON } else { AGAIN };
            if set_seeds(&orders, &me, &all).await.is_err() {
                return;
            }
            sleep(wait).await;
        }
    };
    async move {
        tokio::select! {
            () = closed.0.closed() => {}
            () = forever => {}
        }
    }
}

/// The seeds lead to these addresses now, and not to those before; one's own is none.
async fn set_seeds(node: &Orders<Full>, me: &[SocketAddr], addresses: &[SocketAddr]) -> Result<(), crate::Stopped> {
    let others: Vec<SocketAddr> = addresses.iter().filter(|at| !me.contains(at)).copied().collect();
    node.order(move |node, now| {
        let contacts: Vec<PeerId> = others.into_iter().map(|at| node.contact(at)).collect();
        node.command(now, |full, cx| full.set_seeds(cx, &contacts));
    })
    .await
}

/// Hands these addresses to the node to join through; the contacts that stand for them, in order.
pub(crate) async fn join(node: &Orders<Full>, addresses: Vec<SocketAddr>) -> Result<Vec<PeerId>, crate::Stopped> {
    node.order(move |node, now| {
        let contacts: Vec<PeerId> = addresses.into_iter().map(|at| node.contact(at)).collect();
        node.command(now, |full, cx| full.join(cx, &contacts));
        contacts
    })
    .await
}
