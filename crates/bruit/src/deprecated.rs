//! Former names of public items, kept as deprecated aliases.

use crate::{Builder, CallError, CustomProtocol, Driver, Encrypt, Faults, Filter, Group, Handle, KeyRing, Local, MemberWatch};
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
    pub async fn look<R: Send + 'static>(&self, f: impl FnOnce(&P) -> R + Send + 'static) -> Result<R, Stopped> {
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
    pub async fn look<R: Send + 'static>(&self, f: impl FnOnce(&P) -> R + Send + 'static) -> Result<R, Stopped> {
        self.inspect(f).await
    }
}

#[cfg(feature = "state")]
pub(crate) mod state {
    use crate::{Endpoint, SharedValue, State, Stopped};

    /// Former name of [`SharedValue`].
    #[deprecated(since = "0.2.0", note = "renamed to `SharedValue`")]
    pub type Shared = SharedValue;

    impl State<'_> {
        /// Former name of [`endpoint`](Self::endpoint).
        #[deprecated(since = "0.2.0", note = "renamed to `endpoint`")]
        pub async fn of(&self, node: &str) -> Result<Option<Endpoint>, Stopped> {
            self.endpoint(node).await
        }
    }
}

#[cfg(feature = "aggregate")]
pub(crate) mod aggregate {
    use crate::{Aggregates, CallError, NodeValue, Query, StandingResult, Stopped, Summary};
    use std::time::Duration;

    /// Former name of [`StandingResult`].
    #[deprecated(since = "0.2.0", note = "renamed to `StandingResult`")]
    pub type Known = StandingResult;

    /// Former name of [`NodeValue`].
    #[deprecated(since = "0.2.0", note = "renamed to `NodeValue`")]
    pub type Owned = NodeValue;

    impl Summary {
        /// Former name of [`expected`](Self::expected).
        #[deprecated(since = "0.2.0", note = "renamed to `expected`")]
        pub fn of(&self) -> u32 {
            self.expected()
        }
    }

    impl Aggregates<'_> {
        /// Former name of [`query`](Self::query).
        #[deprecated(since = "0.2.0", note = "renamed to `query`")]
        pub async fn ask(&self, query: Query, wait: Duration) -> Result<Summary, CallError> {
            self.query(query, wait).await
        }

        /// Former name of [`set_with`](Self::set_with).
        #[deprecated(since = "0.2.0", note = "renamed to `set_with`")]
        pub async fn offer(&self, name: &str, read: impl FnMut() -> f64 + Send + 'static) -> Result<(), CallError> {
            self.set_with(name, read).await
        }

        /// Former name of [`standing_results`](Self::standing_results).
        #[deprecated(since = "0.2.0", note = "renamed to `standing_results`")]
        pub async fn kept(&self) -> Result<Vec<StandingResult>, Stopped> {
            self.standing_results().await
        }
    }
}

#[cfg(feature = "kv")]
pub(crate) mod kv {
    use crate::kv::{Cursor, Watch, Write};
    use std::time::Duration;

    /// Former name of [`WatchEvent`](crate::kv::WatchEvent).
    #[deprecated(since = "0.2.0", note = "renamed to `WatchEvent`")]
    pub use crate::kv::WatchEvent as Seen;

    impl Watch {
        /// Former name of [`cursor`](Self::cursor).
        #[deprecated(since = "0.2.0", note = "renamed to `cursor`")]
        pub fn place(&self) -> Cursor {
            self.cursor()
        }
    }

    impl Write {
        /// Former name of [`ttl`](Self::ttl).
        #[deprecated(since = "0.2.0", note = "renamed to `ttl`")]
        pub fn for_only(self, ttl: Duration) -> Write {
            self.ttl(ttl)
        }

        /// Former name of [`wait_for_acks`](Self::wait_for_acks).
        #[deprecated(since = "0.2.0", note = "renamed to `wait_for_acks`")]
        pub fn at(self, nodes: u32, within: Duration) -> Write {
            self.wait_for_acks(nodes, within)
        }
    }
}

#[cfg(feature = "ring")]
pub(crate) mod ring {
    use crate::CallError;
    use crate::ring::{RingHandle, RingSnapshot, RingStatus};
    use std::sync::Arc;

    /// Former name of [`RingHandle`].
    #[deprecated(since = "0.2.0", note = "renamed to `RingHandle`")]
    pub type Sharing<'a> = RingHandle<'a>;

    impl RingHandle<'_> {
        /// Former name of [`snapshot`](Self::snapshot).
        #[deprecated(since = "0.2.0", note = "renamed to `snapshot`")]
        pub fn shares(&self) -> Result<Arc<RingSnapshot>, CallError> {
            self.snapshot()
        }

        /// Former name of [`set_status`](Self::set_status).
        #[deprecated(since = "0.2.0", note = "renamed to `set_status`")]
        pub async fn stand(&self, status: RingStatus) -> Result<(), CallError> {
            self.set_status(status).await
        }
    }
}

#[cfg(feature = "testkit")]
pub(crate) mod testkit {
    use crate::testkit::{Cluster, Join, RUN_TIMEOUT};
    use crate::{Full, Local, Stack};
    use bruit_proto::{Protocol, Wire};
    use std::time::Duration;

    /// Former name of [`RUN_TIMEOUT`].
    #[deprecated(since = "0.2.0", note = "renamed to `RUN_TIMEOUT`")]
    pub const PATIENCE: Duration = RUN_TIMEOUT;

    impl Cluster<Full> {
        /// Former name of [`with_custom_protocol`](Self::with_custom_protocol).
        #[deprecated(since = "0.2.0", note = "renamed to `with_custom_protocol`")]
        #[must_use]
        pub fn beside<P>(self, name: &'static str, make: impl FnMut(&Local) -> P + 'static) -> Cluster<Full>
        where
            P: Stack,
        {
            self.with_custom_protocol(name, make)
        }

        /// Former name of [`custom_protocol`](Self::custom_protocol).
        #[deprecated(since = "0.2.0", note = "renamed to `custom_protocol`")]
        pub fn own<P: Stack>(&mut self, i: u32) -> &P {
            self.custom_protocol(i)
        }

        /// Former name of [`custom_events`](Self::custom_events).
        #[deprecated(since = "0.2.0", note = "renamed to `custom_events`")]
        pub fn own_events<P: Stack>(&mut self, i: u32) -> Vec<P::Event> {
            self.custom_events::<P>(i)
        }
    }

    impl<P: Protocol<Message: Wire> + 'static> Cluster<P> {
        /// Former name of [`with_protocol`](Self::with_protocol).
        #[deprecated(since = "0.2.0", note = "renamed to `with_protocol`")]
        pub fn of(n: u32, make: impl FnMut(&Local) -> P + 'static, join: Join<P>) -> Cluster<P> {
            Cluster::with_protocol(n, make, join)
        }

        /// Former name of [`protocol_events`](Self::protocol_events).
        #[deprecated(since = "0.2.0", note = "renamed to `protocol_events`")]
        pub fn told(&mut self, i: u32) -> Vec<P::Event> {
            self.protocol_events(i)
        }
    }
}

const _: () = assert!(crate::EVENT_QUEUE_CAPACITY == 4096, "`EVENTS_KEPT` must keep the same value");
