//! Former names of public items, kept as deprecated aliases.

use crate::{
    Builder, CallError, CustomProtocol, Driver, Encrypt, Faults, Filter, Group, Handle, KeyRing,
    Local, MemberWatch,
};
use crate::{Node, Partition, PeerId, Stack, Stopped, Storage, SubscriberEvent};
use bruit_stacks::swim::SuspicionRecord;
use std::sync::Arc;

/// Former name of [`Partition`].
#[deprecated(since = "0.2.0", note = "renamed to `Partition`")]
pub use crate::Partition as Cut;

/// Former name of [`Notification`](crate::Notification).
#[deprecated(since = "0.2.0", note = "renamed to `Notification`")]
pub use crate::Notification as News;

/// Former name of [`SubscriberEvent`].
#[deprecated(since = "0.2.0", note = "renamed to `SubscriberEvent`")]
pub use crate::SubscriberEvent as Told;

/// Former name of [`Coverage`](crate::Coverage).
#[deprecated(since = "0.2.0", note = "renamed to `Coverage`")]
pub use crate::Coverage as Share;

/// Former name of [`ParseCoverageError`](crate::ParseCoverageError).
#[deprecated(since = "0.2.0", note = "renamed to `ParseCoverageError`")]
pub use crate::ParseCoverageError as BadShare;

/// Former name of [`EncryptionStats`](crate::EncryptionStats).
#[deprecated(since = "0.2.0", note = "renamed to `EncryptionStats`")]
pub use bruit_node::Tally as Sealing;

/// Former name of [`CustomProtocol`].
#[deprecated(since = "0.2.0", note = "renamed to `CustomProtocol`")]
pub type Own<'a, P> = CustomProtocol<'a, P>;

/// Former name of [`MemberWatch`].
#[deprecated(since = "0.2.0", note = "renamed to `MemberWatch`")]
pub type Live = MemberWatch;

/// Former name of [`DeliveryReport`](crate::DeliveryReport).
#[deprecated(since = "0.2.0", note = "renamed to `DeliveryReport`")]
pub type Waited = crate::DeliveryReport;

/// Former name of [`RecentEvents`](crate::RecentEvents).
#[deprecated(since = "0.2.0", note = "renamed to `RecentEvents`")]
pub type Recent = crate::RecentEvents;

/// Former name of [`EVENT_QUEUE_CAPACITY`](crate::EVENT_QUEUE_CAPACITY).
#[deprecated(since = "0.2.0", note = "renamed to `EVENT_QUEUE_CAPACITY`")]
pub const EVENTS_KEPT: usize = 4096;

impl Node {
    /// Former name of [`send_to`](Self::send_to).
    #[deprecated(since = "0.2.0", note = "renamed to `send_to`")]
    pub async fn tell(&self, member: PeerId, payload: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.send_to(member, payload).await
    }

    /// Former name of [`custom_protocol`](Self::custom_protocol).
    #[deprecated(since = "0.2.0", note = "renamed to `custom_protocol`")]
    pub fn beside<P: Stack<Event: Clone>>(&self) -> Option<CustomProtocol<'_, P>> {
        self.custom_protocol()
    }

    /// Former name of [`on_behalf_of`](Self::on_behalf_of).
    #[deprecated(since = "0.2.0", note = "renamed to `on_behalf_of`")]
    pub fn asked_by(&self, requester: impl Into<Arc<str>>) -> Node {
        self.on_behalf_of(requester)
    }

    /// Former name of [`last_suspicion`](Self::last_suspicion).
    #[deprecated(since = "0.2.0", note = "renamed to `last_suspicion`")]
    pub async fn why(&self, name: &str) -> Result<Option<SuspicionRecord>, Stopped> {
        self.last_suspicion(name).await
    }

    /// Former name of [`watch_members`](Self::watch_members).
    #[deprecated(since = "0.2.0", note = "renamed to `watch_members`")]
    pub fn live(&self, group: Filter) -> MemberWatch {
        self.watch_members(group)
    }

    /// Former name of [`multicast_group`](Self::multicast_group).
    #[deprecated(since = "0.2.0", note = "renamed to `multicast_group`")]
    pub async fn group(&self) -> Result<Option<Group>, Stopped> {
        self.multicast_group().await
    }

    /// Former name of [`set_encryption`](Self::set_encryption).
    #[deprecated(since = "0.2.0", note = "renamed to `set_encryption`")]
    pub async fn reseal(&self, encrypt: Encrypt, keys: Option<KeyRing>) -> Result<(), CallError> {
        self.set_encryption(encrypt, keys).await
    }
}

impl Builder {
    /// Former name of [`custom_protocol`](Self::custom_protocol).
    #[deprecated(since = "0.2.0", note = "renamed to `custom_protocol`")]
    pub fn beside<P: Stack<Event: Clone>>(
        self,
        name: impl Into<Arc<str>>,
        make: impl Fn(&Local) -> P + Send + Sync + 'static,
    ) -> Builder {
        self.custom_protocol(name, make)
    }

    /// Former name of [`max_packet_size`](Self::max_packet_size).
    #[deprecated(since = "0.2.0", note = "renamed to `max_packet_size`")]
    pub fn packet(self, bytes: usize) -> Builder {
        self.max_packet_size(bytes)
    }
}

impl Driver {
    /// Former name of [`max_packet_size`](Self::max_packet_size).
    #[deprecated(since = "0.2.0", note = "renamed to `max_packet_size`")]
    pub fn packet(self, bytes: usize) -> Driver {
        self.max_packet_size(bytes)
    }

    /// Former name of [`separate_log`](Self::separate_log).
    #[deprecated(since = "0.2.0", note = "renamed to `separate_log`")]
    pub fn apart(self, prefix: u8) -> Driver {
        self.separate_log(prefix)
    }
}

impl<P: Stack, E: SubscriberEvent> Handle<P, E> {
    /// Former name of [`inspect`](Self::inspect).
    #[deprecated(since = "0.2.0", note = "renamed to `inspect`")]
    pub async fn look<R: Send + 'static>(
        &self,
        f: impl FnOnce(&P) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.inspect(f).await
    }

    /// Former name of [`multicast_group`](Self::multicast_group).
    #[deprecated(since = "0.2.0", note = "renamed to `multicast_group`")]
    pub async fn group(&self) -> Result<Option<Group>, Stopped> {
        self.multicast_group().await
    }

    /// Former name of [`encryption_stats`](Self::encryption_stats).
    #[deprecated(since = "0.2.0", note = "renamed to `encryption_stats`")]
    pub async fn sealing(&self) -> Result<Option<bruit_node::Tally>, Stopped> {
        self.encryption_stats().await
    }

    /// Former name of [`set_encryption`](Self::set_encryption).
    #[deprecated(since = "0.2.0", note = "renamed to `set_encryption`")]
    pub async fn reseal(&self, encrypt: Encrypt, keys: Option<KeyRing>) -> Result<(), CallError> {
        self.set_encryption(encrypt, keys).await
    }

    /// Former name of [`wait_for_storage`](Self::wait_for_storage).
    #[deprecated(since = "0.2.0", note = "renamed to `wait_for_storage`")]
    pub async fn storage_turns(&self, failing: bool) -> Result<Storage, Stopped> {
        self.wait_for_storage(failing).await
    }
}

impl<P: Stack> Faults<'_, P> {
    /// Former name of [`partition`](Self::partition).
    #[deprecated(since = "0.2.0", note = "renamed to `partition`")]
    pub async fn cut(&self, partition: Partition) -> Result<(), Stopped> {
        self.partition(partition).await
    }

    /// Former name of [`set_packet_loss`](Self::set_packet_loss).
    #[deprecated(since = "0.2.0", note = "renamed to `set_packet_loss`")]
    pub async fn lose(&self, ppm: u32) -> Result<(), Stopped> {
        self.set_packet_loss(ppm).await
    }
}

impl<P: Stack<Event: Clone>> CustomProtocol<'_, P> {
    /// Former name of [`inspect`](Self::inspect).
    #[deprecated(since = "0.2.0", note = "renamed to `inspect`")]
    pub async fn look<R: Send + 'static>(
        &self,
        f: impl FnOnce(&P) -> R + Send + 'static,
    ) -> Result<R, Stopped> {
        self.inspect(f).await
    }
}

const _: () =
    assert!(crate::EVENT_QUEUE_CAPACITY == 4096, "`EVENTS_KEPT` must keep the same value");
