//! [`Node`], the handle to a running node with the default protocol stack.

use crate::builder::Builder;
use crate::custom::{CustomProtocol, Listeners};
use crate::driver::Stack;
use crate::encrypt::Encrypt;
use crate::error::{CallError, JoinError, Stopped};
use crate::event::{Event, send_rate_limited};
use crate::faults::Faults;
use crate::handle::Handle;
use crate::inbox::Inboxes;
use crate::member_watch::MemberWatch;
use crate::mismatch::JoinFailures;
use crate::operator_log::{PendingJoins, record_joins};
use crate::seeds::{Contact, OwnAddresses, SeedNames, join, resolve_all};
use crate::subscribers::Events;
use crate::traffic::Traffic;
use bruit_node::{Counters, Group, KeyId, KeyRing, Mismatch};
use bruit_proto::{CloseReason, PeerId, Tags, Time};
use bruit_stacks::Full;
use bruit_stacks::events::{EventId, Filter};
use bruit_stacks::history::{self, Operation};
use bruit_stacks::swim::{Member, SuspicionRecord};
use bruit_store::Damage;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a leave waits for its history entry to be replicated: two anti-entropy rounds.
const LEAVE_RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// The upper bound on waiting for a leave to be acknowledged, regardless of the configuration.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long [`Node::leave`] waits for other replicas to take over the key-value store.
#[cfg(feature = "kv")]
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(8);
/// The maximum number of attempts for a ping whose result may have been dropped from the event queue.
const MAX_PING_ATTEMPTS: u32 = 4;

/// A running node with the default protocol stack: membership, failure detection, events and the operator history.
///
/// Clones refer to the same node. When the last clone is dropped, the node stops without notifying its peers, which then detect
/// it as failed. A process can run many nodes.
#[derive(Clone, Debug)]
#[must_use = "the node stops when its last clone is dropped"]
pub struct Node {
    handle: Handle<Full, Event>,
    /// The name under which this handle's actions are recorded in the history.
    requester: Arc<str>,
    pub(crate) pending_joins: PendingJoins,
    names: Arc<SeedNames>,
    inboxes: Arc<Inboxes>,
    /// The subscribers of the custom protocol, if there is one.
    listeners: Option<Listeners>,
    #[cfg(feature = "aggregate")]
    aggregate_subscribers: Option<crate::aggregate::Listeners>,
    #[cfg(feature = "kv")]
    kv_waiters: Option<Arc<crate::kv::Waiters>>,
    #[cfg(feature = "ring")]
    ring: Option<crate::ring::RingState>,
}

impl Node {
    pub(crate) fn new(
        handle: Handle<Full, Event>,
        requester: Arc<str>,
        inboxes: Arc<Inboxes>,
        listeners: Option<Listeners>,
    ) -> Node {
        Node {
            handle,
            requester,
            pending_joins: PendingJoins::default(),
            names: Arc::default(),
            inboxes,
            listeners,
            #[cfg(feature = "aggregate")]
            aggregate_subscribers: None,
            #[cfg(feature = "kv")]
            kv_waiters: None,
            #[cfg(feature = "ring")]
            ring: None,
        }
    }

    #[cfg(feature = "aggregate")]
    pub(crate) fn with_aggregate(self, aggregate_subscribers: Option<crate::aggregate::Listeners>) -> Node {
        Node { aggregate_subscribers, ..self }
    }

    #[cfg(feature = "kv")]
    pub(crate) fn with_kv(self, kv_waiters: Option<Arc<crate::kv::Waiters>>) -> Node {
        Node { kv_waiters, ..self }
    }

    #[cfg(feature = "ring")]
    pub(crate) fn with_ring(self, setup: Option<crate::ring::Setup>) -> Node {
        Node { ring: setup.map(|setup| setup.start(&self)), ..self }
    }

    /// Returns a builder for a node on `host:port`. UDP and TCP use the same port; port 0 selects one that is free for both.
    pub fn bind(address: impl Into<String>) -> Builder {
        Builder::new(address)
    }

    /// Returns the protocol that was added with [`Builder::custom_protocol`], or `None` if the node has none of type `P`.
    pub fn custom_protocol<P: Stack<Event: Clone>>(&self) -> Option<CustomProtocol<'_, P>> {
        CustomProtocol::of(&self.handle, self.listeners.as_ref()?)
    }

    /// Returns a handle to the same node that attributes joins and leaves in the history to `requester`, such as a user name or
    /// a token's subject of at most 128 bytes. By default they are attributed to the node's own name.
    pub fn on_behalf_of(&self, requester: impl Into<Arc<str>>) -> Node {
        Node { requester: requester.into(), ..self.clone() }
    }

    /// Joins the cluster through these seeds, each a `host:port`, and waits until one of them has sent its member list.
    ///
    /// The seeds are contacted concurrently, and the result refers only to them, even if the node already has other peers. The
    /// join is recorded in the history once the node has received the history.
    ///
    /// # Errors
    /// Returns a [`JoinError`] that names each failed seed, after [`JOIN_MAX`](Node::JOIN_MAX) at most. The node keeps running.
    ///
    /// # Cancel safety
    /// The join continues in the background.
    pub async fn join<S: AsRef<str>>(&self, seeds: impl IntoIterator<Item = S>) -> Result<(), JoinError> {
        let end = Instant::now() + Node::JOIN_MAX;
        let seeds: Vec<String> = seeds.into_iter().map(|seed| seed.as_ref().to_owned()).collect();
        let (mut addresses, mut failed, mut unresolved) = (Vec::new(), JoinFailures::default(), None);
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
        if let Some(error) = unresolved.filter(|_| addresses.is_empty()) {
            return Err(error);
        }
        let mut events = self.events();
        let mut pending: Vec<(PeerId, SocketAddr)> =
            join(self.handle.commands(), addresses.clone()).await?.into_iter().zip(addresses).collect();
        while !pending.is_empty() {
            let Ok(event) = timeout_at(end, events.next()).await else {
                pending.drain(..).for_each(|(_, at)| failed.add(self.names.contact(at), CloseReason::Late, None));
                break;
            };
            match event.ok_or(Stopped)? {
                Event::Joined { contact } if pending.iter().any(|x| x.0 == contact) => {
                    self.pending_joins.push(Arc::clone(&self.requester));
                    tokio::spawn(record_joins(self.handle.commands().clone(), self.pending_joins.clone()));
                    return Ok(());
                }
                Event::NameTaken => return Err(JoinError::NameTaken { name: self.name().into() }),
                Event::Gone => return Err(Stopped.into()),
                Event::JoinFailed { contact, why } => {
                    let mismatch = self.handle.mismatch(contact).await?;
                    if mismatch == Some(Mismatch::Name) {
                        return Err(JoinError::NameTaken { name: self.name().into() });
                    }
                    let over = pending.extract_if(.., |x| x.0 == contact);
                    over.for_each(|(_, at)| {
                        match self.loopback_problem(at).filter(|_| mismatch.is_none() && why != CloseReason::Refused) {
                            Some(problem) => failed.unroutable(self.names.contact(at), &problem),
                            None => failed.add(self.names.contact(at), why, mismatch),
                        }
                    });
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

    /// The maximum duration of [`join`](Node::join). Trying 256 unresponsive addresses takes 42 s.
    pub const JOIN_MAX: Duration = Duration::from_secs(50);

    /// Returns the address and seed name of the contact in an [`Event::Joined`] or [`Event::JoinFailed`], or `None` if the
    /// contact has been evicted.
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

    /// Returns all known members, starting with this node and including those that are dead or have left.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn members(&self) -> Result<Vec<Member>, Stopped> {
        self.handle.inspect(|full| full.swim().members().cloned().collect()).await
    }

    /// Watches the live members whose names and tags match `group`, for example to distribute work among them.
    pub fn watch_members(&self, group: Filter) -> MemberWatch {
        MemberWatch {
            group,
            events: self.events(),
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

    /// Returns the last suspicion of the named member: its accusers and their times, this node's own probe attempts, and the
    /// outcome. Returns `None` if none of the last 64 suspicions in the cluster concerned this member.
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

    /// Broadcasts an event to all members, including this node. Each member delivers it once, as [`Event::Delivered`].
    ///
    /// This returns without waiting for delivery. A node that has just joined holds the event for up to a second, until its
    /// clock has caught up with the cluster's. The name must be 1 to 128 bytes long, and the payload at most 512 bytes unless
    /// [configured](crate::stacks::events::Config::payload) otherwise.
    ///
    /// The cluster as a whole is limited to bursts of 512 events or 128 KiB, and to 2,000 events or 512 KiB a second. Above that
    /// rate, packet loss could lose events permanently, so this call waits for capacity for up to five seconds.
    ///
    /// # Errors
    /// Returns [`CallError`] if the event is too large, the wait times out, or the node has stopped. Nothing is sent.
    ///
    /// # Cancel safety
    /// The event may or may not have been sent.
    #[doc(alias = "broadcast", alias = "disseminate")]
    pub async fn event(&self, name: &str, payload: impl AsRef<[u8]>) -> Result<EventId, CallError> {
        self.event_to(Filter::all(), name, payload).await
    }

    /// Broadcasts an event to the members that match `group`, such as `Filter::parse(["role=web"])`.
    ///
    /// # Errors
    /// Has the same limits and errors as [`event`](Node::event).
    ///
    /// # Cancel safety
    /// The event may or may not have been sent.
    pub async fn event_to(&self, group: Filter, name: &str, payload: impl AsRef<[u8]>) -> Result<EventId, CallError> {
        let (name, payload) = (name.to_owned(), payload.as_ref().to_vec());
        send_rate_limited(&self.handle, move |full, cx| full.event(cx, &name, &payload, group.clone())).await
    }

    /// Subscribes to future events. To miss no membership change, subscribe first and then read [`members`](Node::members).
    pub fn events(&self) -> Events<Event> {
        self.handle.events()
    }

    /// Returns the history of operator actions, oldest first: the last 10,000 joins, leaves and force-leaves, each with its
    /// requester and time. All nodes converge on the same history within seconds.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn history(&self) -> Result<Vec<Arc<history::Entry>>, Stopped> {
        self.handle.inspect(|full| full.history().log().iter().cloned().collect()).await
    }

    /// Returns a handle to [endpoint state](crate::state), which [`Builder::state`] enables.
    #[cfg(feature = "state")]
    pub fn state(&self) -> crate::state::State<'_> {
        crate::state::State(
            &self.handle,
            #[cfg(feature = "kv")]
            self.kv(),
        )
    }

    /// Returns a handle to [cluster-wide aggregates](crate::aggregate), which [`Builder::aggregate`] enables.
    #[cfg(feature = "aggregate")]
    pub fn aggregate(&self) -> crate::aggregate::Aggregates<'_> {
        crate::aggregate::Aggregates { handle: &self.handle, listeners: self.aggregate_subscribers.as_ref() }
    }

    /// Returns a handle to the [key-value store](crate::kv), which [`Builder::kv`] enables.
    #[cfg(feature = "kv")]
    pub fn kv(&self) -> crate::kv::Database<'_> {
        crate::kv::Database { handle: &self.handle, waiters: self.kv_waiters.as_ref() }
    }

    /// Returns a handle to the [hash ring](crate::ring), which [`Builder::ring`] enables.
    #[cfg(feature = "ring")]
    pub fn ring(&self) -> crate::ring::RingHandle<'_> {
        crate::ring::RingHandle { node: self, state: self.ring.as_ref() }
    }

    /// Returns the corruption found in the data directory at startup, if any. The damaged log was set aside, and the node runs
    /// with the intact records.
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

    /// Replaces this node's tags. Changes in quick succession are merged into one membership update.
    ///
    /// # Errors
    /// Returns [`CallError`] if the tags are too large, or the node is leaving or has stopped. Nothing is changed.
    ///
    /// # Cancel safety
    /// The tags may or may not have been replaced.
    pub async fn set_tags<K: Into<String>, V: Into<String>>(
        &self,
        tags: impl IntoIterator<Item = (K, V)>,
    ) -> Result<(), CallError> {
        let tags: Tags = tags.into_iter().collect();
        #[cfg(feature = "ring")]
        self.ring.iter().try_for_each(|ring| ring.config.check(&tags))?;
        Ok(self.handle.command(move |full, cx| full.set_tags(cx, tags)).await??)
    }

    /// Marks a failed member as left, and with `prune` also removes it from the member list. A live member refutes this.
    ///
    /// On return, the action is recorded in the history and any ring slots held for the member are released.
    ///
    /// # Errors
    /// Returns [`CallError`] and changes nothing if the member is unknown, or this node is leaving or has stopped. After
    /// [`CallError::NotRecorded`] the member is marked as left, but the history entry could not be written.
    ///
    /// # Cancel safety
    /// The member may or may not have been marked, and the action recorded.
    pub async fn force_leave(&self, name: &str, prune: bool) -> Result<(), CallError> {
        if self.is_partial().await? {
            return Err(CallError::Partial("a force-leave"));
        }
        let name = name.to_owned();
        let operation = if prune { Operation::Prune } else { Operation::ForceLeave };
        let departed = name.clone();
        self.handle.command(move |full, cx| full.force_leave(cx, &departed, prune)).await??;
        #[cfg(feature = "ring")]
        self.ring().release(PeerId::named(&name)).await?;
        self.record(operation, name).await.map(|_| ())
    }

    /// Pings a member directly, regardless of its status. Returns the round-trip time, or `None` if no reply arrives within a
    /// probe period. The result does not affect failure detection.
    ///
    /// # Errors
    /// Returns [`CallError`] if no other member has this name, too many pings are in flight, or this node has stopped.
    ///
    /// # Cancel safety
    /// The ping may or may not have been sent.
    pub async fn ping(&self, name: &str) -> Result<Option<Duration>, CallError> {
        let mut events = self.events();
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

    /// Leaves the cluster gracefully and stops the node.
    ///
    /// A node with a key-value store first hands its data over, for up to eight seconds, and then leaves even if that failed.
    /// Call `kv().hand_over()` beforehand to learn the outcome or to wait longer. It then calls [`leave_now`](Node::leave_now).
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node had already stopped.
    ///
    /// # Cancel safety
    /// The node may already be leaving, and keeps running until it is stopped.
    pub async fn leave(&self) -> Result<(), Stopped> {
        #[cfg(feature = "kv")]
        let _ = self.kv().hand_over(HANDOVER_TIMEOUT).await;
        self.leave_now().await
    }

    /// Leaves the cluster without handing data over, and stops the node.
    ///
    /// The request is recorded in the history and passed to another node, if that takes at most two seconds. The node then
    /// notifies its peers and waits up to ten seconds for their acknowledgement.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node had already stopped.
    ///
    /// # Cancel safety
    /// The node may already be leaving, and keeps running until it is stopped.
    pub async fn leave_now(&self) -> Result<(), Stopped> {
        // A full disk or a partition must not prevent the leave.
        let _ = timeout(LEAVE_RECORD_TIMEOUT, self.record_and_replicate(Operation::Leave)).await;
        let mut events = self.events();
        self.handle.command(|full, cx| full.leave(cx)).await?;
        let departed = async { while !matches!(events.next().await, None | Some(Event::Gone)) {} };
        // The leave has been sent, so stop even if it is not acknowledged.
        let _ = timeout(LEAVE_TIMEOUT, departed).await;
        self.stop().await;
        Ok(())
    }

    /// Stops the node immediately and waits until its sockets are closed. Peers are not notified and detect it as failed.
    ///
    /// # Cancel safety
    /// The node stops regardless.
    pub async fn stop(&self) {
        self.handle.stop().await;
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

    /// Returns the addresses that the node advertised at startup, in order of preference. A node bound to all interfaces follows
    /// address changes of its machine; the first entry of [`members`](Node::members) has the current addresses.
    pub fn advertised(&self) -> &[SocketAddr] {
        self.handle.record().addresses()
    }

    /// Returns whether `address` reaches this node. A node bound to all interfaces has every address of its machine.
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

    /// Returns the node's counters of received, sent and rejected input, with the reasons for rejections.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn counters(&self) -> Result<Counters, Stopped> {
        self.handle.counters().await
    }

    /// Returns the statistics of the [IP multicast group](Builder::multicast), or `None` if no group is configured.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn multicast_group(&self) -> Result<Option<Group>, Stopped> {
        self.handle.multicast_group().await
    }

    /// Returns the ids of the current encryption keys, starting with the one that encrypts. Empty if encryption is off.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn key_ids(&self) -> Result<Vec<KeyId>, Stopped> {
        self.handle.key_ids().await
    }

    /// Replaces the encryption mode and keys, to rotate keys or enable encryption without a restart. The first key encrypts.
    ///
    /// # Errors
    /// Returns [`CallError`] if the mode requires a key and `keys` is `None`, or if the node has stopped. Nothing is changed.
    ///
    /// # Cancel safety
    /// The change may or may not have been applied.
    pub async fn set_encryption(&self, encrypt: Encrypt, keys: Option<KeyRing>) -> Result<(), CallError> {
        self.handle.set_encryption(encrypt, keys).await
    }

    /// Returns a handle for injecting faults into this node, for testing.
    pub fn faults(&self) -> Faults<'_, Full> {
        self.handle.faults()
    }

    pub(crate) fn requester(&self) -> &Arc<str> {
        &self.requester
    }

    pub(crate) fn inboxes(&self) -> &Arc<Inboxes> {
        &self.inboxes
    }

    pub(crate) fn names(&self) -> &Arc<SeedNames> {
        &self.names
    }

    /// Returns the underlying [`Handle`], for low-level access to the protocol stack.
    pub fn handle(&self) -> &Handle<Full, Event> {
        &self.handle
    }
}
