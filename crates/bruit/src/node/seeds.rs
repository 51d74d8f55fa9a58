//! Joins through the seeds and keeps their addresses current.

use crate::node::Node;
use crate::runtime::handle::CommandSender;
use crate::runtime::interfaces::Interfaces;
use crate::runtime::resolve::{LOOKUP_TIMEOUT, Lookup, resolve_all};
use crate::types::error::Stopped;
use crate::types::event::Event;
use bruit_node::MAX_CONTACTS;
use bruit_proto::PeerId;
use bruit_stacks::Full;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval between lookups. A seed that was replaced has another address.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The interval while no name has resolved, since the network may just be coming up.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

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

/// Spawns a task that passes `report` whether the seeds may lead to another node, until it returns `false` or the node stops.
#[cfg(any(feature = "ring", feature = "service"))]
pub(crate) fn report_other_seeds(
    node: &Node,
    seeds: Vec<String>,
    report: fn(&mut Full, &mut bruit_proto::Context<'_, Full>, bool) -> bool,
) {
    if seeds.is_empty() {
        return;
    }
    let (commands, own) = (node.handle().commands().clone(), OwnAddresses::of(node));
    tokio::spawn(async move {
        loop {
            let has_others = !own.are_all_of(&resolve_all(&seeds, Instant::now() + LOOKUP_TIMEOUT).await);
            if commands.call(move |node, now| node.command(now, |full, cx| report(full, cx, has_others))).await != Ok(true) {
                return;
            }
            sleep(RETRY_INTERVAL).await;
        }
    });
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
async fn set_seeds(node: &CommandSender<Full>, me: &[SocketAddr], addresses: &[SocketAddr]) -> Result<(), Stopped> {
    let others: Vec<SocketAddr> = addresses.iter().filter(|at| !me.contains(at)).copied().collect();
    node.call(move |node, now| {
        let contacts: Vec<PeerId> = others.into_iter().map(|at| node.contact(at)).collect();
        node.command(now, |full, cx| full.set_seeds(cx, &contacts));
    })
    .await
}

/// Starts a join through these addresses. Returns their contact ids, in order.
pub(crate) async fn join(node: &CommandSender<Full>, addresses: Vec<SocketAddr>) -> Result<Vec<PeerId>, Stopped> {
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
        if !crate::runtime::test_namespace::isolated(
            "node::seeds::tests::a_dns_outage_does_not_make_a_node_the_only_seed",
            "true",
        ) {
            return;
        }
        let node = Node::bind("127.0.0.1:7946").start().await.unwrap();
        assert!(node.is_only_seed(&["127.0.0.1:7946".into()]).await);
        assert!(!node.is_only_seed(&["127.0.0.1:7947".into()]).await);
        #[cfg(feature = "srv")]
        assert!(!node.is_only_seed(&["127.0.0.1:7946".into(), "_bruit._udp.example.test.".into()]).await);
    }
}
