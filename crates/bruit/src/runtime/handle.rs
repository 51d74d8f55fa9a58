//! The handle through which other tasks control a running node.

use crate::runtime::clock::Clock;
use crate::runtime::disk::{SmallFiles, Storage, StorageMonitor};
use crate::runtime::driver::{Stack, SubscriberEvent};
use crate::runtime::encrypt::{Encrypt, EncryptionSwitch, KeyOwner, Process};
use crate::runtime::faults::Faults;
use crate::runtime::owned_task::OwnedTask;
use crate::runtime::platform::Platform;
use crate::runtime::subscribers::{Events, Notification, Subscribers};
use crate::runtime::task::{ControlMessage, TICK_PRECISION};
use crate::runtime::traffic::{Meter, Traffic};
use crate::runtime::watch;
use crate::types::error::{CallError, Stopped};
use bruit_disk_log::Damage;
use bruit_node::{Counters, Group, KeyId, KeyRing, Mismatch, Node, Now, Tally, Tapped};
use bruit_proto::{Context, PeerId, Protocol, Record, Time};
use std::any::Any;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::runtime;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};
use tracing::{Instrument, Span};

/// How long [`Handle::stop`] waits for pending disk writes.
const DISK_FLUSH_TIMEOUT: Duration = Duration::from_secs(10);

/// A handle to a running node with any protocol, returned by [`Driver::run`](crate::Driver::run).
///
/// Clones refer to the same node. When the last clone is dropped, the node stops without notifying
/// its peers.
#[must_use = "the node stops when its last clone is dropped"]
pub struct Handle<P: Stack, E: SubscriberEvent = Notification<<P as Protocol>::Event>>(
    Arc<Inner<P, E>>,
);

pub(super) struct Inner<P: Stack, E: SubscriberEvent> {
    pub(super) commands: CommandSender<P>,
    pub(super) subscribers: Arc<Subscribers<E>>,
    pub(super) meter: Arc<Meter>,
    pub(super) clock: Arc<Clock>,
    pub(super) local: SocketAddr,
    pub(super) record: Arc<Record>,
    pub(super) label: String,
    /// Closes once the writer threads have exited and unlocked the data directory.
    pub(super) disk: mpsc::Sender<()>,
    pub(super) damage: Option<Damage>,
    pub(super) storage: StorageMonitor,
    pub(super) small_files: Option<SmallFiles>,
    pub(super) key_owner: OnceLock<Arc<dyn KeyOwner>>,
    pub(super) task: OwnedTask,
    pub(super) platform: Arc<dyn Platform>,
    /// Names the node in the log lines of its tasks.
    pub(super) span: Span,
}

impl<P: Stack, E: SubscriberEvent> Clone for Handle<P, E> {
    fn clone(&self) -> Self {
        Handle(Arc::clone(&self.0))
    }
}

impl<P: Stack, E: SubscriberEvent> std::fmt::Debug for Handle<P, E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Handle({:?})", self.0.record)
    }
}

impl<P: Stack, E: SubscriberEvent> Handle<P, E> {
    pub(super) fn new(inner: Inner<P, E>) -> Self {
        Handle(Arc::new(inner))
    }

    pub(crate) fn platform(&self) -> &Arc<dyn Platform> {
        &self.0.platform
    }

    pub(crate) fn span(&self) -> &Span {
        &self.0.span
    }

    /// Spawns a task that belongs to this node. The task must end by itself when the node stops.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) -> AbortHandle {
        self.0.platform.spawn(Box::pin(task.instrument(self.0.span.clone())))
    }

    /// Runs `f` in the node's task with mutable access to the protocol, and returns its result. `f`
    /// must not block.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// `f` may or may not run, and its result is discarded.
    pub async fn command<R: Send + 'static>(
        &self,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.call(move |node, now| node.command(now, f)).await
    }

    /// Runs `f` in the node's task with read-only access to the protocol, and returns its result.
    /// `f` must not block.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn inspect<R: Send + 'static>(
        &self,
        f: impl FnOnce(&P) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.call(move |node, _| f(node.protocol())).await
    }

    /// Returns a contact id for `address`. A protocol uses it to reach a node whose identity is
    /// still unknown, such as a seed.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// The contact may have been registered, which is harmless.
    pub async fn contact(&self, address: SocketAddr) -> Result<PeerId, Stopped> {
        self.call(move |node, _| node.contact(address)).await
    }

    /// Returns the incompatibility that made the last connection to this [contact](Handle::contact)
    /// fail, such as a different key or label or a duplicate name.
    /// [`Event::Mismatch`](crate::Event::Mismatch) reports the same to subscribers.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn mismatch(&self, contact: PeerId) -> Result<Option<Mismatch>, Stopped> {
        self.call(move |node, _| node.mismatch(contact)).await
    }

    pub(crate) async fn call<R: Send + 'static>(
        &self,
        f: impl FnOnce(&mut Node<P>, Now) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.0.commands.call(f).await
    }

    /// Captures up to `per_second` sent and received packets each second, for
    /// [`tapped`](Handle::tapped). Zero turns capturing off, after which it has no overhead.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// The rate may or may not have been set.
    pub async fn tap(&self, per_second: u32) -> Result<(), Stopped> {
        self.call(move |node, now| node.tap(now, per_second)).await
    }

    /// Returns the captured packets with a number above `after`, oldest first, and the number of
    /// packets skipped since [`tap`](Handle::tap) enabled capturing.
    ///
    /// Only the last [`TAP_CAPACITY`](crate::TAP_CAPACITY) packets are retained.
    /// [`notes`](crate::capture::notes) describes their messages.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn tapped(&self, after: u64) -> Result<(Vec<Tapped>, u64), Stopped> {
        self.call(move |node, _| (node.tapped(after).cloned().collect(), node.tap_counts().1)).await
    }

    /// Returns the protocol's pending timers, earliest first, each with its remaining time.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn timers(&self) -> Result<Vec<(P::Timer, Duration)>, Stopped> {
        self.call(|node, now| {
            node.timers().map(|(at, timer)| (timer, at.since(now.mono))).collect()
        })
        .await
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
        self.call(|node, _| node.counters().clone()).await
    }

    /// Returns the IP multicast group's statistics, or `None` if no group is configured.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn multicast_group(&self) -> Result<Option<Group>, Stopped> {
        self.call(|node, _| node.group().cloned()).await
    }

    /// Returns the encryption statistics, or `None` if encryption has never been enabled.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn encryption_stats(&self) -> Result<Option<Tally>, Stopped> {
        self.call(|node, _| node.encryption_stats()).await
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
        self.call(|node, _| node.key_ids()).await
    }

    /// Replaces the encryption mode and keys. The first key encrypts; any key can decrypt.
    ///
    /// Open streams end if their key is removed, or if they are plaintext and encryption is now
    /// required. With key rotation, this is [`Node::set_encryption`](crate::Node::set_encryption).
    ///
    /// # Errors
    /// Returns [`CallError`] if the mode requires a key and `keys` is `None`, or if the node has
    /// stopped. Nothing is changed.
    ///
    /// # Cancel safety
    /// The change may or may not have been applied.
    pub async fn set_encryption(
        &self,
        encrypt: Encrypt,
        keys: Option<KeyRing>,
    ) -> Result<(), CallError> {
        let Some(owner) = self.0.key_owner.get() else {
            return self.encryption_switch().set(encrypt, keys).await;
        };
        // In a task, so that a cancellation cannot separate the keys in use from the stored ones.
        let change = Arc::clone(owner).configure(encrypt, keys);
        let (respond, response) = oneshot::channel();
        self.spawn(async move { _ = respond.send(change.await) });
        response.await.map_err(|_| Stopped)?
    }

    pub(crate) fn set_key_owner(&self, owner: Arc<impl KeyOwner + 'static>) {
        _ = self.0.key_owner.set(owner);
    }

    pub(crate) fn encryption_switch(&self) -> EncryptionSwitch<P> {
        let process =
            Process { session: self.record().session(), platform: Arc::clone(self.platform()) };
        EncryptionSwitch { commands: self.0.commands.clone(), label: self.0.label.clone(), process }
    }

    /// Subscribes to the protocol's future events. Up to [`event_capacity`](Handle::event_capacity)
    /// are buffered, or more if the subscription [precedes the start](crate::Builder::start_with).
    pub fn events(&self) -> Events<E> {
        self.0.subscribers.add()
    }

    /// Returns the number of events that a subscription buffers:
    /// [`EVENT_QUEUE_CAPACITY`](crate::EVENT_QUEUE_CAPACITY), or more with
    /// [`Builder::max_event_rate`](crate::Builder::max_event_rate).
    pub fn event_capacity(&self) -> usize {
        self.0.subscribers.capacity
    }

    /// Subscribes like [`events`](Handle::events), but buffers up to `capacity` events. Memory is
    /// allocated as the buffer fills.
    ///
    /// # Panics
    /// Panics if `capacity` is zero.
    pub fn events_with_capacity(&self, capacity: usize) -> Events<E> {
        self.0.subscribers.add_with(capacity)
    }

    /// Returns the address that the node is bound to.
    pub fn local_addr(&self) -> SocketAddr {
        self.0.local
    }

    /// Returns the node's record as it was at startup: its name, session, advertised addresses and
    /// initial tags.
    pub fn record(&self) -> &Arc<Record> {
        &self.0.record
    }

    /// Returns the current time on the node's monotonic clock, which its protocol uses for
    /// timestamps. It includes the time for which the machine was suspended.
    pub fn now(&self) -> Time {
        self.0.clock.now()
    }

    /// Waits for about `interval` and at most twice as long, until the node wakes for a timer of
    /// its own or has stopped. A periodic check then adds no wake-up to an idle node. Not part of
    /// the stable API.
    #[doc(hidden)]
    pub async fn idle_for(&self, interval: Duration) {
        self.0.commands.idle_for(interval).await;
    }

    pub(crate) fn clock(&self) -> &Arc<Clock> {
        &self.0.clock
    }

    /// Returns the corruption found in the data directory at startup, if any. The damaged log was
    /// set aside, and the node runs with the intact records.
    pub fn damage(&self) -> Option<&Damage> {
        self.0.damage.as_ref()
    }

    /// Waits until compaction finds damaged records in the data directory. They are dropped, and
    /// the log is set aside.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped or has no data directory.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn next_damage(&self) -> Result<Damage, Stopped> {
        self.0.storage.next_damage().await
    }

    /// Returns the current health of the data directory.
    pub fn storage(&self) -> Storage {
        self.0.storage.now()
    }

    pub(crate) fn storage_monitor(&self) -> &StorageMonitor {
        &self.0.storage
    }

    /// Returns the small files of the data directory. Not part of the stable API.
    #[doc(hidden)]
    pub fn small_files(&self) -> Option<&SmallFiles> {
        self.0.small_files.as_ref()
    }

    /// Returns whether a log or the data directory is known to have been deleted or replaced.
    #[cfg(feature = "kv")]
    pub(crate) fn is_storage_displaced(&self) -> bool {
        self.0.storage.is_displaced()
    }

    /// Waits until writes to the data directory are failing (if `failing` is true) or working (if
    /// it is false).
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped or has no data directory.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn wait_for_storage(&self, failing: bool) -> Result<Storage, Stopped> {
        self.0.storage.wait_for_failing(failing).await
    }

    #[cfg(feature = "forward")]
    pub(crate) fn cluster_label(&self) -> &str {
        &self.0.label
    }

    pub(crate) fn subscribers(&self) -> &Arc<Subscribers<E>> {
        &self.0.subscribers
    }

    pub(crate) fn commands(&self) -> &CommandSender<P> {
        &self.0.commands
    }

    /// Returns the node's socket traffic counters.
    pub fn traffic(&self) -> Traffic {
        self.0.meter.read()
    }

    /// Returns a handle for injecting faults into this node, for testing.
    pub fn faults(&self) -> Faults<'_, P> {
        Faults(&self.0.commands.0)
    }

    /// Returns whether the node is still running.
    pub fn is_running(&self) -> bool {
        !self.0.commands.0.is_closed()
    }

    /// Stops the node like [`stop`](Handle::stop), but first publishes the events that wait for
    /// their write-ahead keys. The next process would take them for delivered.
    pub(crate) async fn finish(&self) {
        let commands = &self.0.commands.0;
        let _ = commands.send(ControlMessage::Finish).await;
        commands.closed().await;
        self.stop().await;
    }

    /// Stops the node immediately, without notifying its peers. Returns once the sockets are closed
    /// and pending writes are on disk.
    ///
    /// This waits at most ten seconds for a stalled disk. The data directory then stays locked
    /// until the disk responds.
    ///
    /// # Cancel safety
    /// The node stops regardless.
    pub async fn stop(&self) {
        self.0.task.cancel();
        // The task's end of the channel is dropped after its sockets.
        self.0.commands.0.closed().await;
        let unlocked = async {
            self.0.disk.closed().await;
            if let Some(files) = self.small_files() {
                files.finish_writes().await;
            }
        };
        let _ = timeout(DISK_FLUSH_TIMEOUT, unlocked).await;
    }
}

/// Sends commands to a node's task. Unlike a [`Handle`], it does not keep the node running.
pub(crate) struct CommandSender<P: Stack>(
    pub(crate) mpsc::Sender<ControlMessage<P>>,
    runtime::Handle,
    watch::Receiver<Instant>,
);

impl<P: Stack> Clone for CommandSender<P> {
    fn clone(&self) -> Self {
        CommandSender(self.0.clone(), self.1.clone(), self.2.clone())
    }
}

impl<P: Stack> CommandSender<P> {
    pub(super) fn new(
        queue: mpsc::Sender<ControlMessage<P>>,
        ticks: watch::Receiver<Instant>,
    ) -> Self {
        CommandSender(queue, runtime::Handle::current(), ticks)
    }

    /// See [`Handle::idle_for`].
    pub(crate) async fn idle_for(&self, interval: Duration) {
        let end = Instant::now() + interval.saturating_sub(TICK_PRECISION);
        _ = timeout(2 * interval, self.2.clone().wait_for(|tick| *tick >= end)).await;
    }

    pub(crate) async fn call<R: Send + 'static>(
        &self,
        f: impl FnOnce(&mut Node<P>, Now) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        let response = self.call_erased(Box::new(move |node, now| Box::new(f(node, now)))).await?;
        Ok(*response.downcast().expect("the response has the return type of `f`"))
    }

    /// Queues a command without waiting, from any thread. The command is dropped if the node has
    /// stopped.
    pub(crate) fn send_detached(&self, command: ControlMessage<P>) {
        if let Err(TrySendError::Full(command)) = self.0.try_send(command) {
            // A task on the node's runtime waits for capacity. A future stored by the caller would
            // hold a slot of the queue while it is not polled.
            let queue = self.0.clone();
            self.1.spawn(async move { drop(queue.send(command).await) });
        }
    }

    /// Runs a type-erased call, so that the channel code is compiled once instead of for each of
    /// several hundred call sites.
    async fn call_erased(&self, f: ErasedCall<P>) -> Result<Box<dyn Any + Send>, Stopped> {
        let (response, receiver) = oneshot::channel();
        let command = Box::new(move |node: &mut Node<P>, now| drop(response.send(f(node, now))));
        self.0.send(ControlMessage::Command(command)).await.map_err(|_| Stopped)?;
        receiver.await.map_err(|_| Stopped)
    }
}

type ErasedCall<P> = Box<dyn FnOnce(&mut Node<P>, Now) -> Box<dyn Any + Send> + Send>;
