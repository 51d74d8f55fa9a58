//! Finds the nodes of a service by its DNS SRV records (RFC 2782).

mod resolver;

use crate::runtime::resolve::Lookup;
use bruit_proto::{PeerId, Rng};
use hickory_resolver::proto::rr::rdata::SRV;
use hickory_resolver::proto::rr::{RData, RecordType};
use resolver::Resolver;
use std::collections::BTreeMap;
use std::io::{Error, ErrorKind, Result};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// The limit for all queries of one service, which leaves a join 10 of its 30 s.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(20);
/// The maximum number of targets, which is the number of seeds that a join accepts.
const MAX_TARGETS: usize = 256;
/// Targets that are resolved at the same time. Each takes two sockets.
const CONCURRENT_TARGETS: usize = 32;
/// How many addresses of a priority are tried to find out whether it is reachable, and for how
/// long.
const MAX_CONNECTS: usize = 8;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a seed names a service, such as `_bruit._udp.example.org`. No host name begins with an
/// underscore.
pub(crate) fn is_service(seed: &str) -> bool {
    seed.starts_with('_')
}

/// The addresses of a service's nodes, up to the first priority at which a node is reachable.
/// Returns what has been resolved by `deadline`.
pub(crate) async fn lookup(service: &str, deadline: Instant) -> Lookup {
    let deadline = deadline.min(Instant::now() + LOOKUP_TIMEOUT);
    let resolver =
        async { tokio::task::spawn_blocking(Resolver::system).await.map_err(Error::other)? };
    match Lookup::before(deadline, resolver).await {
        Ok(resolver) => lookup_with(Arc::new(resolver), service, deadline).await,
        Err(error) => Err(error).into(),
    }
}

/// Confirms with the name servers that the host of a `host:port` seed has no address. glibc also
/// reports a missing name if the query for one address family failed and the answer for the other
/// was empty.
pub(crate) async fn confirm_missing(seed: &str) -> Result<()> {
    let resolver = tokio::task::spawn_blocking(Resolver::system).await.map_err(Error::other)??;
    confirm_missing_with(&resolver, seed.rsplit_once(':').map_or(seed, |(host, _)| host)).await
}

async fn confirm_missing_with(resolver: &Resolver, host: &str) -> Result<()> {
    let (v4, v6) =
        tokio::join!(resolver.search(host, RecordType::A), resolver.search(host, RecordType::AAAA));
    [v4, v6].into_iter().try_for_each(|answer| match answer {
        Ok(records) if records.iter().any(|record| record.ip_addr().is_some()) => {
            Err(Error::other(format!(
                "{host} has an address in DNS, but the system's resolver did not find it"
            )))
        }
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    })
}

async fn lookup_with(resolver: Arc<Resolver>, service: &str, deadline: Instant) -> Lookup {
    let targets = match Lookup::before(deadline, targets(&resolver, service)).await {
        Ok(targets) => targets,
        Err(error) => return Err(error).into(),
    };
    let mut tasks = JoinSet::new();
    let permits = Arc::new(Semaphore::new(CONCURRENT_TARGETS));
    for (position, srv) in targets.into_iter().enumerate() {
        let resolver = Arc::clone(&resolver);
        let permits = Arc::clone(&permits);
        tasks.spawn(async move {
            let addresses = async {
                let _permit = permits.acquire().await;
                Ok(resolver
                    .addresses(&srv.target)
                    .await?
                    .into_iter()
                    .map(|ip| SocketAddr::new(ip, srv.port))
                    .collect())
            };
            (position, srv.priority, Lookup::from(Lookup::before(deadline, addresses).await))
        });
    }
    let mut resolved = tasks.join_all().await;
    resolved.sort_by_key(|(position, ..)| *position);
    let mut priorities = BTreeMap::<u16, Lookup>::new();
    for (_, priority, lookup) in resolved {
        priorities.entry(priority).or_default().merge(lookup);
    }
    let mut all = Lookup::default();
    while let Some((_, priority)) = priorities.pop_first() {
        let suffices = !priorities.is_empty() && is_reachable(&priority.addresses, deadline).await;
        all.merge(priority);
        if suffices {
            break;
        }
    }
    all
}

/// The targets of a service, at least one, in the order of their priorities and weights.
async fn targets(resolver: &Resolver, service: &str) -> Result<Vec<SRV>> {
    let records = resolver.search(service, RecordType::SRV).await?.into_iter();
    let records =
        records.filter_map(|record| if let RData::SRV(srv) = record { Some(srv) } else { None });
    // The root as a target means that the service is not offered.
    let mut targets: Vec<SRV> = records.filter(|srv| !srv.target.is_root()).collect();
    if targets.is_empty() {
        return Err(Error::new(ErrorKind::NotFound, "this service has no nodes"));
    }
    targets.sort_by_key(|srv| srv.priority);
    targets.truncate(MAX_TARGETS);
    let mut rng = Rng::named(getrandom::u64().map_err(Error::other)?, PeerId::NONE, "srv");
    Ok(targets
        .chunk_by(|a, b| a.priority == b.priority)
        .flat_map(|group| by_weight(group.to_vec(), &mut rng))
        .collect())
}

/// A random order in which each record comes first in proportion to its weight (RFC 2782,
/// "Weight").
fn by_weight(mut group: Vec<SRV>, rng: &mut Rng) -> Vec<SRV> {
    group.sort_by_key(|srv| srv.weight != 0);
    let mut order = Vec::new();
    while !group.is_empty() {
        // 256 weights of 16 bits add up to less than 2^24.
        let sum: u32 = group.iter().map(|srv| u32::from(srv.weight)).sum();
        let mut drawn = rng.below(sum + 1);
        let first = group.iter().position(|srv| {
            let is_hit = drawn <= u32::from(srv.weight);
            drawn = drawn.saturating_sub(srv.weight.into());
            is_hit
        });
        order.push(group.remove(first.unwrap_or(0)));
    }
    order
}

/// Whether one of the first addresses accepts a connection. One on this host does not count, since
/// it may be this node.
async fn is_reachable(addresses: &[SocketAddr], deadline: Instant) -> bool {
    let mut attempts = JoinSet::new();
    let deadline = deadline.min(Instant::now() + CONNECT_TIMEOUT);
    for address in addresses.iter().copied().take(MAX_CONNECTS) {
        attempts.spawn(timeout_at(deadline, async move {
            Ok::<_, Error>(TcpStream::connect(address).await?.local_addr()?.ip() != address.ip())
        }));
    }
    while let Some(attempt) = attempts.join_next().await {
        if let Ok(Ok(Ok(true))) = attempt {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests;
