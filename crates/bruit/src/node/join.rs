//! Joins a cluster on request, and explains why that failed.

use crate::node::Node;
use crate::node::diagnosis::loopback_obstacle;
use crate::node::identity::RefusedCluster;
use crate::node::seeds::join;
use crate::runtime::resolve::{Contact, resolve_all};
use crate::types::address;
use crate::types::error::{JoinError, Stopped};
use crate::types::event::Event;
use bruit_node::Mismatch;
use bruit_proto::{CloseReason, PeerId, Time};
use bruit_stacks::Stack;
use bruit_stacks::lifecycle::SeedAddress;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// The interval at which a join checks whether its members are on disk. A disk that stalls is
/// awaited for a second.
const STORE_POLL_INTERVAL: Duration = Duration::from_millis(2);

impl Node {
    /// Joins the cluster through these [seeds](crate::Builder::seeds), and waits until one of them
    /// has sent its member list.
    ///
    /// The seeds are contacted concurrently, and the result refers only to them, even if the node
    /// already has other peers. The join is recorded in the history once the node has received the
    /// history.
    ///
    /// # Errors
    /// Returns a [`JoinError`] that names each failed seed, after [`JOIN_MAX`](Node::JOIN_MAX) at
    /// most. The node keeps running, unless a member has its name.
    ///
    /// # Cancel safety
    /// The join continues in the background.
    pub async fn join<S: AsRef<str>>(
        &self,
        seeds: impl IntoIterator<Item = S>,
    ) -> Result<(), JoinError> {
        let seeds = seeds.into_iter().flat_map(|text| address::seeds(text.as_ref())).collect();
        let outcome = self.join_through(seeds).await;
        if self.has_lost_name() {
            return Err(JoinError::NameTaken { name: self.name().into() });
        }
        outcome
    }

    async fn join_through(&self, seeds: Vec<String>) -> Result<(), JoinError> {
        let started = self.now();
        let end = Instant::now() + Node::JOIN_MAX;
        let mut addresses = Vec::new();
        let mut failed = JoinFailures::default();
        let mut unresolved = None;
        for (seed, found) in seeds.iter().zip(resolve_all(&seeds, end).await) {
            match found.into_result() {
                Ok(found) => {
                    self.names.insert(seed, &found);
                    addresses.extend(found);
                }
                Err(source) => {
                    failed.unresolved(seed, &source);
                    unresolved.get_or_insert(JoinError::Resolve { seed: seed.clone(), source });
                }
            }
        }
        if let Some(error) = unresolved
            && addresses.is_empty()
        {
            return Err(error);
        }
        self.addresses().prepare_join(self.handle.commands(), &addresses).await?;
        let mut events = self.internal_events();
        let mut pending: Vec<(PeerId, SocketAddr)> =
            join(self.handle.commands(), addresses.clone())
                .await?
                .into_iter()
                .zip(addresses)
                .collect();
        while !pending.is_empty() {
            let Ok(event) = timeout_at(end, events.next()).await else {
                for (_, at) in pending.drain(..) {
                    failed.add(self.names.contact(at), CloseReason::Late, None);
                }
                break;
            };
            match event.ok_or(Stopped)? {
                Event::Joined { contact } => {
                    if let Some(&(_, address)) = pending.iter().find(|x| x.0 == contact) {
                        return Ok(self.complete_join(SeedAddress { contact, address }).await?);
                    }
                }
                Event::Gone => return Err(Stopped.into()),
                Event::JoinFailed { contact, why } => {
                    let mismatch = self.handle.mismatch(contact).await?;
                    if mismatch == Some(Mismatch::Name) && !self.is_manual().await? {
                        return Err(JoinError::NameTaken { name: self.name().into() });
                    }
                    let outside = match (mismatch, why) {
                        (Some(Mismatch::Name), _) => Some(format!("it {}", Node::SAME_NAME)),
                        (None, CloseReason::Refused) => {
                            self.explain_refusal(contact, started).await?
                        }
                        _ => None,
                    };
                    let over: Vec<_> = pending.extract_if(.., |x| x.0 == contact).collect();
                    let was_reached = mismatch.is_some() || why == CloseReason::Refused;
                    for (_, at) in over {
                        if let Some(problem) = &outside {
                            failed.unroutable(self.names.contact(at), problem);
                        } else if let Some(obstacle) =
                            loopback_obstacle(self.local_addr(), at, was_reached)
                        {
                            failed.unroutable(self.names.contact(at), &obstacle.to_string());
                        } else if self.lacks_route(at).await? {
                            failed.unroutable(self.names.contact(at), "no route");
                            failed.any_unreachable = true;
                        } else {
                            failed.add(self.names.contact(at), why, mismatch);
                        }
                    }
                }
                // The result may be among the dropped events, so contact the remaining seeds again.
                Event::Lagged(_) => {
                    join(self.handle.commands(), pending.iter().map(|x| x.1).collect()).await?;
                }
                _ => {}
            }
        }
        Err(failed.error())
    }

    /// Describes a contact that has turned a join away because of its cluster.
    async fn explain_refusal(
        &self,
        contact: PeerId,
        since: Time,
    ) -> Result<Option<String>, Stopped> {
        if !self.is_outside_cluster(contact).await? {
            return Ok(None);
        }
        Ok(Some(match self.refused_cluster().await?.filter(|refused| refused.at >= since) {
            Some(RefusedCluster { id, own_id, .. }) => format!(
                "it belongs to another cluster, {id:016x}, and this node to {own_id:016x}; manual \
                 bootstrap keeps them apart"
            ),
            None => "it is running, but has no cluster yet or is leaving".into(),
        }))
    }

    /// Records a join, and waits until a restart would find the new members on disk.
    async fn complete_join(&self, seed: SeedAddress) -> Result<(), Stopped> {
        let requester = Arc::clone(&self.requester);
        self.handle.command(move |stack, cx| stack.record_join(cx, requester)).await?;
        self.handle.command(move |stack, cx| stack.add_seed(cx, seed)).await?;
        while !self.handle.command(Stack::store_members).await? {
            sleep(STORE_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The maximum duration of [`join`](Node::join). Trying 256 unresponsive addresses takes 42 s.
    pub const JOIN_MAX: Duration = Duration::from_secs(50);

    /// Returns the address and seed name of the contact in an [`Event::Joined`] or
    /// [`Event::JoinFailed`], or `None` if the contact has been evicted.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn contact(&self, contact: PeerId) -> Result<Option<Contact>, Stopped> {
        let address = self.handle.call(move |node, _| node.address(contact)).await?;
        Ok(address.map(|address| self.names.contact(address)))
    }
}

/// Collects the reason why each seed of a join failed.
#[derive(Debug, Default)]
struct JoinFailures {
    seeds: Vec<String>,
    /// Whether any seed was unreachable, as opposed to incompatible.
    any_unreachable: bool,
}

impl JoinFailures {
    /// Records an address that was unreachable or rejected the join.
    fn add(&mut self, contact: Contact, why: CloseReason, mismatch: Option<Mismatch>) {
        self.any_unreachable |= mismatch.is_none();
        self.seeds.push(match mismatch {
            Some(mismatch) => format!("{contact} (it {mismatch})"),
            None if why == CloseReason::Late => format!("{contact} (no answer)"),
            None => format!("{contact} ({})", format!("{why:?}").to_lowercase()),
        });
    }

    /// Records an address that this node cannot join because of the setup.
    fn unroutable(&mut self, contact: Contact, problem: &str) {
        self.seeds.push(format!("{contact} ({problem})"));
    }

    /// Records a seed whose name did not resolve.
    fn unresolved(&mut self, seed: &str, why: &io::Error) {
        self.seeds.push(format!("{seed} ({why})"));
    }

    /// Combines the failures into one error, with a remedy if any seed was unreachable.
    fn error(self) -> JoinError {
        let remedy = if self.any_unreachable {
            ": check that a node of this cluster runs there and that UDP and TCP reach it"
        } else {
            ""
        };
        JoinError::Unreachable { seeds: self.seeds.join(", ") + remedy }
    }
}
