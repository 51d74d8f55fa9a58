//! Determines whether a new replica has reached all of its seeds. A seed that it has not reached may hold the cluster's data.

use crate::node::Node;
use crate::node::seeds::{OwnAddresses, join};
use crate::runtime::handle::CommandSender;
use crate::runtime::resolve::resolve_all;
use crate::runtime::subscribers::Events;
use crate::types::error::Stopped;
use crate::types::event::Event;
use bruit_stacks::Full;
use bruit_stacks::kv::SyncState;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The interval between checks against the member list.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The interval between lookups, and between direct attempts to reach a seed.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(5);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(30);

struct SeedCheck {
    commands: CommandSender<Full>,
    events: Events<Event>,
    own: OwnAddresses,
    seeds: Vec<String>,
    /// Addresses through which a join has succeeded.
    joined: BTreeSet<SocketAddr>,
}

/// Runs until the replica is synced or the node stops.
pub(crate) fn run(node: &Node, seeds: Vec<String>) -> impl Future<Output = ()> + Send + 'static {
    let (commands, own) = (node.handle().commands().clone(), OwnAddresses::of(node));
    let mut check = SeedCheck { commands, events: node.events(), own, seeds, joined: BTreeSet::new() };
    async move { while check.round().await == Ok(true) {} }
}

impl SeedCheck {
    /// Looks the seeds up and checks them until the next lookup is due. Returns whether to continue.
    async fn round(&mut self) -> Result<bool, Stopped> {
        let lookups = resolve_all(&self.seeds, Instant::now() + LOOKUP_TIMEOUT).await;
        self.own.refresh();
        let is_unresolved = lookups.iter().any(|lookup| !lookup.is_complete());
        let seeds: Vec<Vec<SocketAddr>> = lookups.into_iter().map(|lookup| lookup.addresses).collect();
        let (end, mut has_tried_join) = (Instant::now() + LOOKUP_INTERVAL, false);
        while Instant::now() < end {
            let members = self.member_addresses().await?;
            let is_reached = |address| members.contains(&address) || self.joined.contains(&address) || self.own.contains(address);
            let unreached: Vec<SocketAddr> = seeds.iter().flat_map(|seed| unreached(seed, is_reached)).collect();
            let state = self.report(is_unresolved || !unreached.is_empty()).await?;
            if state == Some(SyncState::Synced) {
                return Ok(false);
            }
            // A seed may be a member that advertises another address. Only a join through it reveals that.
            if state == Some(SyncState::Discovering) && !members.is_empty() && !std::mem::replace(&mut has_tried_join, true) {
                for address in unreached {
                    join(&self.commands, vec![address]).await?;
                }
            }
            self.collect_joins(Instant::now() + CHECK_INTERVAL).await?;
        }
        Ok(true)
    }

    async fn member_addresses(&self) -> Result<BTreeSet<SocketAddr>, Stopped> {
        self.commands
            .call(|node, _| {
                let others = node.protocol().swim().members().skip(1).filter(|member| member.is_live());
                others.flat_map(|member| member.record.addresses()).copied().collect()
            })
            .await
    }

    async fn report(&self, is_awaiting: bool) -> Result<Option<SyncState>, Stopped> {
        self.commands
            .call(move |node, now| {
                node.command(now, |full, cx| {
                    let is_awaiting = is_awaiting && !full.has_partial_neighbours();
                    full.in_kv(cx, |kv, cx| {
                        kv.set_awaiting_seeds(is_awaiting);
                        kv.poll(cx);
                    })
                });
                node.protocol().kv().map(|kv| kv.state())
            })
            .await
    }

    async fn collect_joins(&mut self, until: Instant) -> Result<(), Stopped> {
        while let Ok(event) = timeout_at(until, self.events.next()).await {
            if let Event::Joined { contact } = event.ok_or(Stopped)? {
                self.joined.extend(self.commands.call(move |node, _| node.address(contact)).await?);
            }
        }
        Ok(())
    }
}

/// The addresses of a seed that must still be reached. Each may be another node, except that a name's IPv4 and IPv6 addresses
/// lead to the same nodes, so either family suffices.
fn unreached(addresses: &[SocketAddr], is_reached: impl Fn(SocketAddr) -> bool) -> Vec<SocketAddr> {
    let missing: Vec<SocketAddr> = addresses.iter().copied().filter(|address| !is_reached(*address)).collect();
    let has = |list: &[SocketAddr], is_ipv4| list.iter().any(|address| address.is_ipv4() == is_ipv4);
    let is_complete = [true, false].into_iter().any(|is_ipv4| has(addresses, is_ipv4) && !has(&missing, is_ipv4));
    if is_complete { Vec::new() } else { missing }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_reached_when_all_addresses_of_one_family_are() {
        let [a, b, c]: [SocketAddr; 3] = ["10.0.0.1:1", "10.0.0.2:1", "[::1]:1"].map(|text| text.parse().unwrap());
        assert_eq!(unreached(&[a, b], |address| address == a), [b]);
        assert_eq!(unreached(&[a, b, c], |address| address == a), [b, c]);
        assert_eq!(unreached(&[a, c], |address| address == a), []);
    }
}
