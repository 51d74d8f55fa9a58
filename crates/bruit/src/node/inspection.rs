//! The methods of [`Node`] for diagnosis, statistics and tests.

use super::Node;
use super::seeds::OwnAddresses;
#[cfg(doc)]
use super::settings::Builder;
use crate::runtime::faults::Faults;
use crate::runtime::handle::Handle;
use crate::runtime::traffic::Traffic;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_disk_log::Damage;
use bruit_node::{Counters, Group, KeyId};
use bruit_proto::{PeerId, Time};
use bruit_stacks::swim::{Member, SuspicionRecord};
use bruit_stacks::{Stack, history};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of attempts for a ping whose result may have been dropped from the event
/// queue.
const MAX_PING_ATTEMPTS: u32 = 4;

impl Node {
    /// Returns a handle to the same node that attributes joins and leaves in the history to
    /// `requester`, such as a user name or a token's subject of at most 128 bytes. By default they
    /// are attributed to the node's own name.
    pub fn on_behalf_of(&self, requester: impl Into<Arc<str>>) -> Node {
        Node { requester: requester.into(), ..self.clone() }
    }

    /// Returns the members that have failed and were not removed, including those that died too
    /// long ago for [`members`](Node::members) to list them.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn missing_members(&self) -> Result<Vec<Member>, Stopped> {
        self.handle.inspect(|stack| stack.swim().missing().iter().cloned().collect()).await
    }

    /// Returns the last suspicion of the named member: its accusers and their times, this node's
    /// own probe attempts, and the outcome. Returns `None` if none of the last 64 suspicions in the
    /// cluster concerned this member.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn last_suspicion(&self, name: &str) -> Result<Option<SuspicionRecord>, Stopped> {
        let peer = PeerId::named(name);
        self.handle
            .inspect(move |stack| stack.swim().diagnostics().last_suspicion(peer).cloned())
            .await
    }

    /// Returns when the host of the named member accepted a TCP connection during its [last
    /// suspicion](Node::last_suspicion). That is the evidence for a [paused
    /// process](Builder::pause_tolerance). Returns `None` if it accepted none.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn pause_evidence(&self, name: &str) -> Result<Option<Time>, Stopped> {
        let peer = PeerId::named(name);
        self.handle.inspect(move |stack| stack.swim().diagnostics().pause_evidence(peer)).await
    }

    /// Returns the number of user events for which no [subscription](Node::events) had room, or
    /// whose subscriptions were all dropped before reading them. They are not delivered again.
    pub fn unreceived_events(&self) -> u64 {
        self.handle.subscribers().unreceived()
    }

    /// Returns the history of operator actions, oldest first: the last 10,000 joins, leaves and
    /// force-leaves, each with its requester and time. All nodes converge on the same history
    /// within seconds.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn history(&self) -> Result<Vec<Arc<history::Entry>>, Stopped> {
        self.handle.inspect(|stack| stack.history().log().iter().cloned().collect()).await
    }

    /// Returns the corruption found in the data directory at startup, if any. The damaged log was
    /// set aside, and the node runs with the intact records.
    pub fn damage(&self) -> Option<&Damage> {
        self.handle.damage()
    }

    /// Pings a member directly, regardless of its status. Returns the round-trip time, or `None` if
    /// no reply arrives within a probe period. The result does not affect failure detection.
    ///
    /// # Errors
    /// Returns [`CallError`] if no other member has this name, too many pings are in flight, or
    /// this node has stopped.
    ///
    /// # Cancel safety
    /// The ping may or may not have been sent.
    pub async fn ping(&self, name: &str) -> Result<Option<Duration>, CallError> {
        let mut events = self.internal_events();
        for _ in 0..MAX_PING_ATTEMPTS {
            let name = name.to_owned();
            let sent_seq = self.handle.command(move |stack, cx| stack.ping(cx, &name)).await??;
            loop {
                match events.next().await.ok_or(Stopped)? {
                    Event::Pinged { seq, rtt, .. } if seq == sent_seq => return Ok(rtt),
                    // The result may be among the dropped events, so ping again.
                    Event::Lagged(_) => break,
                    _ => {}
                }
            }
        }
        Ok(None)
    }

    /// Returns whether `address` reaches this node. A node bound to all interfaces has every
    /// address of its machine.
    pub fn has_address(&self, address: SocketAddr) -> bool {
        OwnAddresses::of(self).contains(address)
    }

    /// Returns the current time on the node's monotonic clock, which [`Member::since`] refers to.
    pub fn now(&self) -> Time {
        self.handle.now()
    }

    /// Returns the node's socket traffic counters.
    pub fn traffic(&self) -> Traffic {
        self.handle.traffic()
    }

    /// Returns the node's counters of received, sent and rejected input, with the reasons for
    /// rejections.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn counters(&self) -> Result<Counters, Stopped> {
        self.handle.counters().await
    }

    /// Returns the statistics of the [IP multicast group](Builder::multicast), or `None` if no
    /// group is configured.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn multicast_group(&self) -> Result<Option<Group>, Stopped> {
        self.handle.multicast_group().await
    }

    /// Returns the ids of the current encryption keys, starting with the one that encrypts. Empty
    /// if encryption is off.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn key_ids(&self) -> Result<Vec<KeyId>, Stopped> {
        self.handle.key_ids().await
    }

    /// Returns a handle for injecting faults into this node, for testing.
    pub fn faults(&self) -> Faults<'_, Stack> {
        self.handle.faults()
    }

    /// Returns the underlying [`Handle`], for low-level access to the protocol stack.
    #[doc(hidden)]
    pub fn handle(&self) -> &Handle<Stack, Event> {
        &self.handle
    }
}
