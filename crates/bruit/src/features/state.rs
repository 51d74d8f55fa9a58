//! Endpoint state: key-value pairs that each node publishes to all others by gossip. Requires the
//! feature `state`.
//!
//! Enable it with [`Builder::state`](crate::Builder::state) and use it through
//! [`Node::state`](crate::Node::state).
//!
//! ```
//! use bruit::{Event, Node, StateConfig};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let one = Node::bind("127.0.0.1:0").name("one").state(StateConfig::default()).start().await?;
//! let two = Node::bind("127.0.0.1:0").name("two").state(StateConfig::default());
//! let (two, mut events) = two.start_with(Node::events).await?;
//! two.join([one.local_addr().to_string()]).await?;
//!
//! one.state().set("load", "0.7").await?;
//! while let Some(event) = events.next().await {
//!     if matches!(event, Event::State { key, .. } if &*key.name == "load") {
//!         break;
//!     }
//! }
//! let load = two.state().get("one", "load").await?.expect("the key has arrived");
//! assert_eq!(&*load.value, "0.7");
//! # Ok(()) }
//! ```

pub(crate) mod deprecated;
pub(super) mod metrics;
pub(crate) mod operations;
pub(super) mod setup;

use crate::runtime::handle::Handle;
use crate::types::error::{CallError, Stopped};
use crate::types::event::Event;
use bruit_proto::{Context, PeerId};
use bruit_stacks::Full;
pub use bruit_stacks::state::SuspicionRecord;
use bruit_stacks::state::{Disagreement, Endpoint, Exchange, HeartbeatStats, Key, Schema, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A handle to a node's endpoint state, returned by [`Node::state`](crate::Node::state).
///
/// There are two kinds of keys:
///
/// * A node's **own keys** are written only by that node, and are discarded when it restarts.
/// * **Shared keys** belong to a namespace and can be written by any node. The last write wins, by
///   hybrid logical clock. If the key-value store is enabled they are stored in it, and any node
///   can remove them. Otherwise each node stores the keys that it wrote, also in its [data
///   directory](crate::Builder::data_dir), and other nodes retain those of a permanently departed
///   writer.
///
/// Changes are reported as [`Event::State`] and [`Event::StateRemoved`]. On a node without
/// [`Builder::state`](crate::Builder::state), reads return nothing and writes fail with
/// [`CallError::NoState`].
#[derive(Clone, Copy, Debug)]
pub struct State<'a>(
    pub(crate) &'a Handle<Full, Event>,
    #[cfg(feature = "kv")] pub(crate) crate::features::kv::Database<'a>,
);

/// The latest value of a shared key, and its writer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct SharedValue {
    /// The node that wrote the value.
    pub writer: PeerId,
    /// The value and its version.
    pub value: Value,
}

impl State<'_> {
    /// Sets one of this node's own keys, and returns the new version.
    ///
    /// # Errors
    /// Returns [`CallError`] if the key or value is invalid, the key is
    /// [reserved](CallError::ReservedKey), endpoint state is not enabled, or the node has stopped.
    /// Nothing is changed.
    ///
    /// # Cancel safety
    /// The key may or may not have been set.
    pub async fn set(&self, key: &str, value: &str) -> Result<u64, CallError> {
        let key = Key::own(key);
        let value = value.to_owned();
        self.0.command(move |full, cx| operations::set(full, cx, &key, &value)).await?
    }

    /// Sets a shared key, and returns its version on this node. With the key-value store, this
    /// returns once the write is on this node's disk. Without it, the write reaches the disk
    /// shortly afterwards.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](State::set). With the key-value store, it also fails like
    /// a write to the store: with `CallError::Kv` if the store refuses it, and with
    /// `CallError::NotSafe` if it was applied but could not be written to disk.
    ///
    /// # Cancel safety
    /// The key may or may not have been set.
    pub async fn set_in(&self, namespace: &str, key: &str, value: &str) -> Result<u64, CallError> {
        let key = Key::shared(namespace, key);
        let value = value.to_owned();
        let write = (key.clone(), Some(value.clone()));
        self.write_shared(write, move |full, cx| operations::set_in(full, cx, &key, &value)).await
    }

    /// Runs `change`, which makes `write` to a shared key, under the rules of the key-value store
    /// if there is one.
    #[cfg_attr(not(feature = "kv"), allow(unused_variables))]
    async fn write_shared<R, F>(
        &self,
        write: (Key, Option<String>),
        change: F,
    ) -> Result<R, CallError>
    where
        R: Send + 'static,
        F: FnOnce(&mut Full, &mut Context<'_, Full>) -> Result<R, CallError> + Send + 'static,
    {
        #[cfg(feature = "kv")]
        if self.1.waiters.is_some() {
            return self.1.write_shared(write, change).await;
        }
        self.0.command(change).await?
    }

    /// Removes one of this node's own keys. The removal is gossiped to all nodes, and the key
    /// immediately stops counting towards the limit of [`Endpoint::MAX_VALUES`].
    ///
    /// # Errors
    /// Returns [`CallError`] if the key is not set, endpoint state is not enabled, or the node has
    /// stopped. Nothing is changed.
    ///
    /// # Cancel safety
    /// The key may or may not have been removed.
    pub async fn remove(&self, key: &str) -> Result<(), CallError> {
        let key = Key::own(key);
        self.0.command(move |full, cx| operations::remove(full, cx, &key)).await?
    }

    /// Removes a shared key. The removal is stored like a write by [`set_in`](State::set_in), and
    /// can fail like one.
    ///
    /// Without the key-value store this withdraws only this node's write, and a later value from
    /// another node remains.
    ///
    /// # Errors
    /// Fails in the same cases as [`remove`](State::remove). In addition, [`CallError::NotRemoved`]
    /// names the node on which the key must be removed first: a writer without the key-value store
    /// or, if there is no store, any other writer.
    ///
    /// # Cancel safety
    /// The key may or may not have been removed.
    pub async fn remove_in(&self, namespace: &str, key: &str) -> Result<(), CallError> {
        let key = Key::shared(namespace, key);
        self.write_shared((key.clone(), None), move |full, cx| {
            operations::remove_in(full, cx, &key)
        })
        .await
    }

    /// Returns the value of one of the named node's own keys, from the local copy of its state.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn get(&self, node: &str, key: &str) -> Result<Option<Value>, Stopped> {
        let node = PeerId::named(node);
        let key = key.to_owned();
        self.0.inspect(move |full| full.state()?.get(node, &key).cloned()).await
    }

    /// Returns the latest value of a shared key.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn get_in(&self, namespace: &str, key: &str) -> Result<Option<SharedValue>, Stopped> {
        let namespace = namespace.to_owned();
        let key = key.to_owned();
        self.0.inspect(move |full| operations::get_in(full, &namespace, &key)).await
    }

    /// Returns the named node's complete endpoint state, including its generation, or `None` if the
    /// node is unknown.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn endpoint(&self, node: &str) -> Result<Option<Endpoint>, Stopped> {
        let node = PeerId::named(node);
        self.0.inspect(move |full| full.state()?.snapshot_of(node)).await
    }

    /// Returns the endpoint state of all known nodes, including this one, except those that have
    /// been silent for three days.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn nodes(&self) -> Result<BTreeMap<PeerId, Endpoint>, Stopped> {
        self.0.inspect(|full| full.state().map(|state| state.snapshot()).unwrap_or_default()).await
    }

    /// Returns all shared keys with their latest values.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn shared(&self) -> Result<BTreeMap<Key, SharedValue>, Stopped> {
        self.0.inspect(operations::shared).await
    }

    /// Returns the phi accrual statistics of every other known node. An entry is `None` if no
    /// heartbeat has been received from the node, which is always the case unless the
    /// [detector](crate::StateConfig::detector) uses heartbeats.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn phi(&self) -> Result<BTreeMap<PeerId, Option<HeartbeatStats>>, Stopped> {
        let me = self.0.record().id();
        let now = self.0.now();
        self.0
            .inspect(move |full| {
                let Some(state) = full.state() else { return BTreeMap::new() };
                let present = state.nodes().filter(|(_, endpoint)| {
                    endpoint.status != bruit_stacks::state::Status::Removed
                });
                let others = present.map(|(node, _)| node).filter(|node| *node != me);
                others.map(|node| (node, state.heartbeat_stats(node, now))).collect()
            })
            .await
    }

    /// Returns the named node's phi at the moment when the membership protocol last began to
    /// suspect it, or `None` if there were no heartbeats from it at that time.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn phi_when_suspected(&self, node: &str) -> Result<Option<SuspicionRecord>, Stopped> {
        let node = PeerId::named(node);
        self.0.inspect(move |full| full.state()?.phi_when_suspected(node)).await
    }

    /// Returns the nodes that the configured [detector](crate::StateConfig::detector) considers
    /// alive, including this one.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn alive(&self) -> Result<BTreeSet<PeerId>, Stopped> {
        let alive = |state: &bruit_stacks::state::State| {
            state.nodes().map(|(node, _)| node).filter(|node| state.is_alive(*node)).collect()
        };
        self.0.inspect(move |full| full.state().map(alive).unwrap_or_default()).await
    }

    /// Returns the last 256 cases in which SWIM and the phi accrual detector disagreed, oldest
    /// first. They are recorded only with [`Detector::Both`](crate::Detector::Both).
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn disagreements(&self) -> Result<Vec<Disagreement>, Stopped> {
        self.0
            .inspect(|full| {
                full.state().into_iter().flat_map(|state| state.disagreements().copied()).collect()
            })
            .await
    }

    /// Discards the values that other nodes wrote in a namespace and fetches them again from peers,
    /// at a limited rate. Values that violate the current schema are not accepted again. This
    /// node's own writes are kept.
    ///
    /// Returns the number of writers to fetch. [`rebuilding`](State::rebuilding) reports how many
    /// remain.
    ///
    /// # Errors
    /// Returns [`CallError`] if the namespace has no writers, another one is being rebuilt,
    /// endpoint state is not enabled, or the node has stopped. Nothing is discarded.
    ///
    /// # Cancel safety
    /// The rebuild may or may not have been started.
    pub async fn reset(&self, namespace: &str) -> Result<usize, CallError> {
        let namespace = namespace.to_owned();
        Ok(self
            .0
            .command(move |full, cx| full.in_state(cx, |state, cx| state.reset(cx, &namespace)))
            .await?
            .ok_or(CallError::NoState)??)
    }

    /// Returns the number of writers whose values have yet to be fetched after a
    /// [`reset`](State::reset).
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn rebuilding(&self) -> Result<usize, Stopped> {
        self.0.inspect(|full| full.state().map_or(0, |state| state.rebuilding())).await
    }

    /// Replaces the schemas against which local writes and incoming values are validated.
    ///
    /// # Errors
    /// Returns [`CallError`] if endpoint state is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// The schemas may or may not have been replaced.
    pub async fn set_schemas(&self, schemas: BTreeMap<Key, Schema>) -> Result<(), CallError> {
        self.0
            .command(move |full, cx| full.in_state(cx, |state, _| state.set_schemas(schemas)))
            .await?
            .ok_or(CallError::NoState)
    }

    /// Returns the digests, requests and updates of the last gossip exchange that this node
    /// initiated.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn trace(&self) -> Result<Option<Exchange>, Stopped> {
        self.0.inspect(|full| full.state()?.trace().cloned()).await
    }
}
