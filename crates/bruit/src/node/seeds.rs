//! Joins through the seeds and keeps their addresses current.

use crate::node::Node;
use crate::node::events::SETUP_LOG_TARGET;
use crate::node::local_record::Own;
use crate::runtime::handle::CommandSender;
use crate::runtime::interfaces::Interfaces;
use crate::runtime::resolve::{LOOKUP_TIMEOUT, SeedNames, resolve_all};
use crate::runtime::subscribers::Subscribers;
use crate::runtime::watch;
use crate::types::address::{HostPort, parse};
use crate::types::error::Stopped;
use crate::types::event::Event;
use bruit_node::MAX_CONTACTS;
use bruit_proto::PeerId;
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::{Seed, SeedAddress};
use std::convert::Infallible;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

/// How often a node whose seeds are names checks whether their lookup has become due sooner.
const RESCHEDULE_INTERVAL: Duration = Duration::from_secs(2);
/// The interval at which a name that keeps failing is reported, if some other seed has an address,
/// and if none has.
const REPORT_INTERVAL: Duration = Duration::from_secs(60);
const URGENT_REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// The addresses at which a node reaches itself.
pub(crate) struct OwnAddresses {
    bound: SocketAddr,
    advertised: Vec<SocketAddr>,
    /// Set if the node is bound to all interfaces.
    interfaces: Option<Interfaces>,
}

impl OwnAddresses {
    pub(crate) fn of(node: &Node) -> OwnAddresses {
        let mut own =
            OwnAddresses { bound: node.local_addr(), advertised: Vec::new(), interfaces: None };
        own.refresh(node.advertised());
        own
    }

    /// Reads the machine's addresses again. One that the node has advertised may have moved to a
    /// seed.
    fn refresh(&mut self, advertised: &[SocketAddr]) {
        self.advertised = advertised.to_vec();
        self.interfaces = self.bound.ip().is_unspecified().then(Interfaces::read);
    }

    /// Whether this address of `seed` stands for the node itself.
    ///
    /// Many systems resolve their own host name to a loopback address, while other hosts resolve it
    /// to the address that the node is bound to. A loopback address that is given as such, or as
    /// `localhost`, means another node on this machine.
    fn is_meant_by(&self, seed: &str, address: SocketAddr) -> bool {
        let is_loopback = |address: SocketAddr| address.ip().to_canonical().is_loopback();
        let is_host_name = |(host, _): HostPort| {
            let is_literal = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
            !is_literal && !host.to_ascii_lowercase().contains("localhost")
        };
        self.contains(address)
            || (is_loopback(address)
                && !is_loopback(self.bound)
                && address.port() == self.bound.port()
                && parse(seed).is_ok_and(is_host_name))
    }

    pub(crate) fn contains(&self, address: SocketAddr) -> bool {
        let is_local = |interfaces: &Interfaces| {
            self.bound.port() == address.port() && interfaces.contains(address.ip())
        };
        address == self.bound
            || self.advertised.contains(&address)
            || self.interfaces.as_ref().is_some_and(is_local)
    }
}

impl Node {
    /// Resolves seeds and returns whether they provably lead to no node but this one. A name that
    /// does not exist leads to no node; a lookup that fails, even in part, proves nothing.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn is_only_seed(&self, seeds: &[String]) -> bool {
        let lookups = resolve_all(seeds, Instant::now() + LOOKUP_TIMEOUT).await;
        let own = OwnAddresses::of(self);
        seeds.iter().zip(lookups).all(|(seed, lookup)| {
            lookup.is_complete() && lookup.addresses.iter().all(|at| own.is_meant_by(seed, *at))
        })
    }
}

/// What is known about one seed.
struct Resolved {
    seed: String,
    is_name: bool,
    addresses: Vec<SocketAddr>,
    is_complete: bool,
    reported_at: Option<Instant>,
}

/// Looks the seeds up, and passes the results to the node's lifecycle.
struct SeedResolver {
    commands: CommandSender<Stack>,
    subscribers: Arc<Subscribers<Event>>,
    names: Arc<SeedNames>,
    own: OwnAddresses,
    local: watch::Receiver<Own>,
    seeds: Vec<Resolved>,
}

/// Joins through the seeds and resolves their names as often as the lifecycle asks.
pub(crate) fn keep_joining(
    node: &Node,
    seeds: Vec<String>,
) -> impl Future<Output = ()> + Send + 'static {
    let unresolved = |seed: String| {
        let address = seed.parse::<SocketAddr>().ok();
        let is_name = address.is_none();
        Resolved {
            seed,
            is_name,
            addresses: address.into_iter().collect(),
            is_complete: !is_name,
            reported_at: None,
        }
    };
    let resolver = SeedResolver {
        commands: node.handle().commands().clone(),
        subscribers: Arc::clone(node.handle().subscribers()),
        names: Arc::clone(node.names()),
        own: OwnAddresses::of(node),
        local: node.local_record().subscribe(),
        seeds: seeds.into_iter().map(unresolved).collect(),
    };
    async move { _ = resolver.run().await }
}

impl SeedResolver {
    async fn run(mut self) -> Result<Infallible, Stopped> {
        let has_names = self.seeds.iter().any(|seed| seed.is_name);
        // A slow name server must not delay the join through a literal address.
        if has_names && self.seeds.iter().any(|seed| !seed.is_name) {
            self.report().await?;
        }
        loop {
            self.resolve_names().await;
            let mut interval = self.report().await?;
            let reported_at = Instant::now();
            while let Some(remaining) =
                interval.checked_sub(reported_at.elapsed()).filter(|remaining| !remaining.is_zero())
            {
                if has_names {
                    _ = timeout(remaining, self.commands.idle_for(RESCHEDULE_INTERVAL)).await;
                } else {
                    sleep(remaining).await;
                }
                interval = self.commands.call(|node, _| node.protocol().lookup_interval()).await?;
            }
            self.own.refresh(self.local.borrow().record.addresses());
        }
    }

    /// A name whose lookup fails, even in part, keeps its previous addresses.
    async fn resolve_names(&mut self) {
        let names: Vec<String> =
            self.seeds.iter().filter(|seed| seed.is_name).map(|seed| seed.seed.clone()).collect();
        let lookups = resolve_all(&names, Instant::now() + LOOKUP_TIMEOUT).await;
        let has_address = self.seeds.iter().any(|seed| !seed.addresses.is_empty());
        let report_interval = if has_address { REPORT_INTERVAL } else { URGENT_REPORT_INTERVAL };
        for (seed, lookup) in self.seeds.iter_mut().filter(|seed| seed.is_name).zip(lookups) {
            seed.is_complete = lookup.is_complete();
            let mut found = lookup.into_result().unwrap_or_else(|error| {
                if seed.reported_at.is_none_or(|at| at.elapsed() >= report_interval) {
                    seed.reported_at = Some(Instant::now());
                    warn!(
                        target: SETUP_LOG_TARGET,
                        seed = seed.seed,
                        %error,
                        "cannot resolve a seed; retrying"
                    );
                    self.subscribers.publish(&Event::SeedUnresolved {
                        seed: seed.seed.as_str().into(),
                        why: error.to_string().into(),
                    });
                }
                Vec::new()
            });
            if !seed.is_complete {
                seed.addresses.retain(|address| !found.contains(address));
                found.extend(seed.addresses.iter().take(MAX_CONTACTS.saturating_sub(found.len())));
            }
            self.names.insert(&seed.seed, &found);
            seed.addresses = found;
        }
        self.names.set_unresolved(
            self.seeds.iter().any(|seed| !seed.is_complete || seed.addresses.is_empty()),
        );
    }

    /// Returns the interval until the next lookup.
    async fn report(&self) -> Result<Duration, Stopped> {
        let split = |resolved: &Resolved| {
            let (own, others): (_, Vec<SocketAddr>) = resolved
                .addresses
                .iter()
                .partition(|at| self.own.is_meant_by(&resolved.seed, **at));
            (
                Seed {
                    others: Vec::new(),
                    own,
                    is_name: resolved.is_name,
                    is_complete: resolved.is_complete,
                },
                others,
            )
        };
        let seeds: Vec<_> = self.seeds.iter().map(split).collect();
        self.commands
            .call(move |node, now| {
                let with_contacts = |(seed, others): (Seed, Vec<SocketAddr>)| {
                    let others = others
                        .into_iter()
                        .map(|address| SeedAddress { contact: node.contact(address), address });
                    Seed { others: others.collect(), ..seed }
                };
                let seeds: Vec<Seed> = seeds.into_iter().map(with_contacts).collect();
                node.command(now, |stack, cx| stack.report_seeds(cx, &seeds))
            })
            .await
    }
}

/// Starts a join through these addresses. Returns their contact ids, in order.
pub(crate) async fn join(
    node: &CommandSender<Stack>,
    addresses: Vec<SocketAddr>,
) -> Result<Vec<PeerId>, Stopped> {
    node.call(move |node, now| {
        let contacts: Vec<PeerId> = addresses.into_iter().map(|at| node.contact(at)).collect();
        node.command(now, |stack, cx| stack.join(cx, &contacts));
        contacts
    })
    .await
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_that_resolves_to_loopback_on_the_bound_port_is_the_node_itself() {
        for (bound, seed, address, is_own) in [
            ("10.0.0.1:7946", "n1:7946", "127.0.1.1:7946", true),
            ("10.0.0.1:7946", "n1.example.org", "[::1]:7946", true),
            ("10.0.0.1:7946", "n1:7947", "127.0.1.1:7947", false),
            ("10.0.0.1:7946", "n2:7946", "10.0.0.2:7946", false),
            ("10.0.0.1:7946", "localhost:7946", "127.0.0.1:7946", false),
            ("10.0.0.1:7946", "127.0.1.1:7946", "127.0.1.1:7946", false),
            ("10.0.0.1:7946", "[::1]:7946", "[::1]:7946", false),
            ("127.0.0.2:7946", "n3:7946", "127.0.0.3:7946", false),
        ] {
            let bound = bound.parse().unwrap();
            let own = OwnAddresses { bound, advertised: vec![bound], interfaces: None };
            assert_eq!(own.is_meant_by(seed, address.parse().unwrap()), is_own, "{seed}");
        }
    }

    /// No name server can be reached in the namespace.
    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_dns_outage_does_not_make_a_node_the_only_seed() {
        crate::runtime::test_namespace::isolated("true", async {
            let node = Node::bind("127.0.0.1:7946").start().await.unwrap();
            assert!(node.is_only_seed(&["127.0.0.1:7946".into()]).await);
            assert!(!node.is_only_seed(&["127.0.0.1:7947".into()]).await);
            #[cfg(feature = "srv")]
            assert!(
                !node
                    .is_only_seed(&["127.0.0.1:7946".into(), "_bruit._udp.example.test.".into()])
                    .await
            );
        })
        .await;
    }
}
