//! [`Node`], the handle to a running node with the default protocol stack. Features add to it
//! through [`extension`].

pub(crate) mod diagnosis;
pub(crate) mod disruption_log;
pub(crate) mod events;
pub(crate) mod extension;
pub(crate) mod health;
pub(crate) mod identity;
mod join;
pub(crate) mod lifecycle;
pub(crate) mod member_watch;
pub(crate) mod metrics;
pub(crate) mod network_fault;
pub(crate) mod operator_log;
pub(crate) mod progress;
pub(crate) mod release;
mod removal;
pub(crate) mod seeds;
pub(crate) mod settings;
pub(crate) mod tree;
pub(crate) mod view;
pub(crate) mod wait;

use crate::runtime::faults::Faults;
use crate::runtime::handle::Handle;
use crate::runtime::resolve::SeedNames;
use crate::runtime::subscribers::Events;
use crate::runtime::traffic::Traffic;
use crate::runtime::watch;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_node::{Counters, Group, KeyId};
use bruit_proto::{PeerId, Tags, Time};
use bruit_stacks::Full;
use bruit_stacks::events::{EventId, Filter};
use bruit_stacks::history;
use bruit_stacks::swim::{Member, SuspicionRecord};
use bruit_store::Damage;
use events::send_rate_limited;
use extension::{Extension, Extensions};
use member_watch::MemberWatch;
use seeds::OwnAddresses;
use settings::Builder;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// The maximum number of attempts for a ping whose result may have been dropped from the event
/// queue.
const MAX_PING_ATTEMPTS: u32 = 4;

/// A running node with the default protocol stack: membership, failure detection, events and the
/// operator history.
///
/// Clones refer to the same node. When the last clone is dropped, the node stops without notifying
/// its peers, which then detect it as failed. A process can run many nodes.
#[derive(Clone, Debug)]
#[must_use = "the node stops when its last clone is dropped"]
pub struct Node {
    handle: Handle<Full, Event>,
    /// The name under which this handle's actions are recorded in the history.
    requester: Arc<str>,
    lifecycle: watch::Receiver<bruit_stacks::lifecycle::Status>,
    names: Arc<SeedNames>,
    extensions: Arc<Extensions>,
}

impl Node {
    pub(crate) fn new(
        handle: Handle<Full, Event>,
        lifecycle: watch::Receiver<bruit_stacks::lifecycle::Status>,
        extensions: Extensions,
    ) -> Node {
        let requester = handle.record().name().into();
        Node { handle, requester, lifecycle, names: Arc::default(), extensions: extensions.into() }
    }

    /// Returns a builder for a node on `host:port`. UDP and TCP use the same port; port 0 selects
    /// one that is free for both.
    pub fn bind(address: impl Into<String>) -> Builder {
        Builder::new(address)
    }

    /// Returns a handle to the same node that attributes joins and leaves in the history to
    /// `requester`, such as a user name or a token's subject of at most 128 bytes. By default they
    /// are attributed to the node's own name.
    pub fn on_behalf_of(&self, requester: impl Into<Arc<str>>) -> Node {
        Node { requester: requester.into(), ..self.clone() }
    }

    /// Returns all known members, starting with this node and including those that are dead or have
    /// left.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn members(&self) -> Result<Vec<Member>, Stopped> {
        self.handle.inspect(|full| full.swim().members().cloned().collect()).await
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
        self.handle.inspect(|full| full.swim().missing_members().cloned().collect()).await
    }

    /// Watches the live members whose names and tags match `group`, for example to distribute work
    /// among them.
    pub fn watch_members(&self, group: Filter) -> MemberWatch {
        MemberWatch {
            group,
            events: self.internal_events(),
            commands: self.handle.commands().clone(),
            last_returned: None,
            stale: true,
            request: Default::default(),
        }
    }

    /// Returns the member with this name, if it is known.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn member(&self, name: &str) -> Result<Option<Member>, Stopped> {
        let peer = PeerId::named(name);
        self.handle.inspect(move |full| full.swim().member(peer).cloned()).await
    }

    /// Returns the name of the member with this id, such as
    /// [`Delivered::origin`](crate::Delivered::origin) or
    /// [`Received::from`](crate::Received::from), or `None` if no known member has it.
    /// [`PeerId::named`] is the reverse.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn name_of(&self, id: PeerId) -> Result<Option<String>, Stopped> {
        self.handle
            .inspect(move |full| full.swim().last_known(id).map(|member| member.name().to_owned()))
            .await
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
        self.handle.inspect(move |full| full.swim().last_suspicion(peer).cloned()).await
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
        self.handle.inspect(move |full| full.swim().pause_evidence(peer)).await
    }

    /// Broadcasts an event to all members, including this node. Each member delivers it once, as
    /// [`Event::Delivered`].
    ///
    /// This returns without waiting for delivery. A new node holds up to 64 events until it has
    /// found its cluster and has that cluster's clock; further calls wait. The name must be 1 to
    /// 128 bytes long, and the payload at most 512 bytes unless
    /// [configured](crate::stacks::events::Config::payload) otherwise.
    ///
    /// The cluster as a whole is limited to bursts of 512 events or 128 KiB, and to 2,000 events or
    /// 512 KiB a second. Above that rate, packet loss could lose events permanently, so this call
    /// waits for capacity for up to five seconds.
    /// [`Builder::max_event_rate`](crate::Builder::max_event_rate) raises these limits.
    ///
    /// Above 250 events a second, the event may leave this node up to 6 ms after the call returns.
    /// [`leave`](Node::leave) sends it first, but dropping the node does not.
    ///
    /// # Errors
    /// Returns [`CallError`] if the event is too large, the wait times out, or the node has
    /// stopped. Nothing is sent.
    ///
    /// # Cancel safety
    /// The event may or may not have been sent.
    #[doc(alias = "broadcast", alias = "disseminate")]
    pub async fn event(&self, name: &str, payload: impl AsRef<[u8]>) -> Result<EventId, CallError> {
        self.event_to(Filter::all(), name, payload).await
    }

    /// Broadcasts an event to the members that match `group`, such as
    /// `Filter::parse(["role=web"])`.
    ///
    /// # Errors
    /// Has the same limits and errors as [`event`](Node::event).
    ///
    /// # Cancel safety
    /// The event may or may not have been sent.
    pub async fn event_to(
        &self,
        group: Filter,
        name: &str,
        payload: impl AsRef<[u8]>,
    ) -> Result<EventId, CallError> {
        let name = name.to_owned();
        let payload = payload.as_ref().to_vec();
        send_rate_limited(&self.handle, move |full, cx| {
            full.event(cx, &name, &payload, group.clone())
        })
        .await
    }

    /// Subscribes to future events. To receive all events, call this in [`Builder::start_with`]. A
    /// later subscriber misses no membership change if it reads [`members`](Node::members) next.
    pub fn events(&self) -> Events<Event> {
        self.handle.events()
    }

    /// Returns the number of user events for which no [subscription](Node::events) had room, or
    /// whose subscriptions were all dropped before reading them. They are not delivered again.
    pub fn unreceived_events(&self) -> u64 {
        self.handle.subscribers().unreceived()
    }

    /// Subscribes for the library's own use, which does not count as receiving a user event.
    pub(crate) fn internal_events(&self) -> Events<Event> {
        self.handle.subscribers().add_internal()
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
        self.handle.inspect(|full| full.history().log().iter().cloned().collect()).await
    }

    /// Returns the corruption found in the data directory at startup, if any. The damaged log was
    /// set aside, and the node runs with the intact records.
    pub fn damage(&self) -> Option<&Damage> {
        self.handle.damage()
    }

    /// Returns this node's tags.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn tags(&self) -> Result<Tags, Stopped> {
        self.handle.inspect(|full| full.swim().me().record.tags().clone()).await
    }

    /// Replaces this node's tags. Changes in quick succession are merged into one membership
    /// update.
    ///
    /// # Errors
    /// Returns [`CallError`] if the tags are too large, or the node is leaving or has stopped.
    /// Nothing is changed.
    ///
    /// # Cancel safety
    /// The tags may or may not have been replaced.
    pub async fn set_tags<K: Into<String>, V: Into<String>>(
        &self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), CallError> {
        let tags: Tags = tags.into_iter().collect();
        self.extensions.iter().try_for_each(|extension| extension.check_tags(&tags))?;
        Ok(self.handle.command(move |full, cx| full.set_tags(cx, tags)).await??)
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
            let sent_seq = self.handle.command(move |full, cx| full.ping(cx, &name)).await??;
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

    /// Stops the node immediately and waits until its sockets are closed. Peers are not notified
    /// and detect it as failed.
    ///
    /// # Cancel safety
    /// The node stops regardless.
    pub async fn stop(&self) {
        self.handle.stop().await;
    }

    /// Spawns a task on the current runtime that is cancelled when this node stops. In a simulation
    /// it belongs to the node's host: it is paused with it, and fails the test if it panics.
    ///
    /// A task that holds a clone of the node keeps it running until [`stop`](Node::stop) or
    /// [`leave`](Node::leave).
    pub fn spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> tokio::task::AbortHandle {
        let commands = self.handle.commands().clone();
        self.handle.platform().spawn(Box::pin(async move {
            tokio::select! {
                biased;
                () = commands.0.closed() => {}
                () = task => {}
            }
        }))
    }

    /// Returns whether the node is still running.
    pub fn is_running(&self) -> bool {
        self.handle.is_running()
    }

    /// Returns the node's name.
    pub fn name(&self) -> &str {
        self.handle.record().name()
    }

    /// Returns the address that the node is bound to.
    pub fn local_addr(&self) -> SocketAddr {
        self.handle.local_addr()
    }

    /// Returns the addresses that the node advertised at startup, in order of preference. A node
    /// bound to all interfaces follows address changes of its machine; the first entry of
    /// [`members`](Node::members) has the current addresses.
    pub fn advertised(&self) -> &[SocketAddr] {
        self.handle.record().addresses()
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
    pub fn faults(&self) -> Faults<'_, Full> {
        self.handle.faults()
    }

    pub(crate) fn requester(&self) -> &Arc<str> {
        &self.requester
    }

    /// Returns what a feature has attached to this node, or `None` if the feature is not enabled.
    pub(crate) fn extension<T: Extension>(&self) -> Option<&T> {
        self.extensions.get()
    }

    pub(crate) fn names(&self) -> &Arc<SeedNames> {
        &self.names
    }

    /// Returns the underlying [`Handle`], for low-level access to the protocol stack.
    pub fn handle(&self) -> &Handle<Full, Event> {
        &self.handle
    }
}
