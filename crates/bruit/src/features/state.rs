//! Endpoint state: key-value pairs that each node publishes to all others by gossip. Requires the
//! feature `state`.
//!
//! Give a node its first keys with [`Builder::state_key`](crate::Builder::state_key), and change
//! them through [`Node::state`](crate::Node::state). [`State::watch`] follows the live members with
//! their keys. A node that only reads calls
//! [`Builder::enable_state`](crate::Builder::enable_state).
//!
//! ```
//! use bruit::Node;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let worker = Node::bind("127.0.0.1:0").name("worker").state_key("rpc", "10.0.0.1:7000");
//! let worker = worker.start().await?;
//! let router = Node::bind("127.0.0.1:0").enable_state().seed_addrs([worker.local_addr()]);
//! let router = router.start().await?;
//!
//! worker.state().set("ready", "yes").await?;
//! let mut watch = router.state().watch("");
//! while let Some(members) = watch.next().await {
//!     let ready = members.iter().filter(|member| member.get("ready") == Some("yes"));
//!     let pool: Vec<&str> = ready.filter_map(|member| member.get("rpc")).collect();
//!     if pool == ["10.0.0.1:7000"] {
//!         break;
//!     }
//! }
//! # Ok(()) }
//! ```
//!
//! A member is identified by its name. If two processes run under one name, as when a replaced
//! worker resumes, one of them receives [`Event::NameTaken`] and must stop.
//!
//! # Limits
//!
//! A key has 1 to 64 bytes, and a value at most 512 unless
//! [configured](crate::StateConfig::value) otherwise. A node has at most 256 keys and 64 KiB,
//! including its services and a few reserved keys. The feature `kv` holds more.

pub(super) mod metrics;
pub(crate) mod operations;
pub(super) mod setup;
mod watch;

pub use watch::{MemberState, StateWatch};

use crate::node::Node;
use crate::types::error::{CallError, Stopped};
#[cfg(doc)]
use crate::types::event::Event;
use bruit_proto::{Context, PeerId};
use bruit_stacks::Stack;
pub use bruit_stacks::state::SuspicionRecord;
use bruit_stacks::state::{Disagreement, Endpoint, Exchange, HeartbeatStats, Key, Schema, Value};
use std::collections::{BTreeMap, BTreeSet};

/// A handle to a node's endpoint state, returned by [`Node::state`](crate::Node::state).
///
/// There are two kinds of keys:
///
/// * A node's **own keys** are written only by that node, and last as long as its process.
///   Once a member is alive again after a restart, reads omit the keys of its previous process.
///   Those of a member that has died or left stay readable.
/// * **Shared keys** belong to a namespace and can be written by any node. The last write wins, by
///   hybrid logical clock. If the key-value store is enabled they are stored in it, and any node
///   can remove them. Otherwise each node stores the keys that it wrote, also in its [data
///   directory](crate::Builder::data_dir), and other nodes retain those of a permanently departed
///   writer.
///
/// [`watch`](State::watch) follows the own keys of all live members. Single changes are reported as
/// [`Event::State`] and [`Event::StateRemoved`]. On a node that has not
/// [enabled](crate::Builder::enable_state) endpoint state, reads return nothing and writes fail
/// with [`CallError::NoState`].
#[derive(Clone, Copy, Debug)]
pub struct State<'a>(pub(crate) &'a Node);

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
    /// Watches the live members, including this node, with those of their own keys that begin with
    /// `prefix`. An empty prefix selects all, except the keys that bruit reserves.
    ///
    /// A member is listed as soon as it is alive, and its keys follow within milliseconds. It never
    /// has the keys of an earlier process. The [module](self) has an example.
    pub fn watch(&self, prefix: &str) -> StateWatch {
        StateWatch::new(self.0, prefix)
    }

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
        self.0.handle().command(move |stack, cx| operations::set(stack, cx, &key, &value)).await?
    }

    /// Sets a shared key, and returns its version on this node. With the key-value store, this
    /// returns once the write is on this node's disk. Without it, the write reaches the disk
    /// shortly afterwards.
    ///
    /// # Errors
    /// Fails in the same cases as [`set`](State::set). With the key-value store, it also fails like
    /// a write to the store: with `CallError::Kv` if the store refuses it, and with
    /// `CallError::TooFewAcks` if it was applied but could not be written to disk.
    ///
    /// # Cancel safety
    /// The key may or may not have been set.
    pub async fn set_in(&self, namespace: &str, key: &str, value: &str) -> Result<u64, CallError> {
        let key = Key::shared(namespace, key);
        let value = value.to_owned();
        let write = (key.clone(), Some(value.clone()));
        self.write_shared(write, move |stack, cx| operations::set_in(stack, cx, &key, &value)).await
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
        F: FnOnce(&mut Stack, &mut Context<'_, Stack>) -> Result<R, CallError> + Send + 'static,
    {
        #[cfg(feature = "kv")]
        if self.0.kv().waiters.is_some() {
            return self.0.kv().write_shared(write, change).await;
        }
        self.0.handle().command(change).await?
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
        self.0.handle().command(move |stack, cx| operations::remove(stack, cx, &key)).await?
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
        self.write_shared((key.clone(), None), move |stack, cx| {
            operations::remove_in(stack, cx, &key)
        })
        .await
    }

    /// Returns the value of one of the named node's own keys, from the local copy of its state.
    ///
    /// A member's keys can arrive after [`Event::Up`], or after
    /// [`wait_for_cluster`](Node::wait_for_cluster) has returned. Use [`watch`](State::watch) to
    /// wait for them.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn get(&self, node: &str, key: &str) -> Result<Option<Value>, Stopped> {
        let node = PeerId::named(node);
        let key = key.to_owned();
        self.0.handle().inspect(move |stack| stack.own_key(node, &key).cloned()).await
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
        self.0.handle().inspect(move |stack| operations::get_in(stack, &namespace, &key)).await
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
        self.0.handle().inspect(move |stack| stack.endpoint_snapshot(node)).await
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
        self.0.handle().inspect(|stack| stack.endpoint_snapshots()).await
    }

    /// Returns all shared keys with their latest values.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn shared(&self) -> Result<BTreeMap<Key, SharedValue>, Stopped> {
        self.0.handle().inspect(operations::shared).await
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
        let me = self.0.handle().record().id();
        let now = self.0.handle().now();
        self.0
            .handle()
            .inspect(move |stack| {
                let Some(state) = stack.state() else { return BTreeMap::new() };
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
        self.0.handle().inspect(move |stack| stack.state()?.phi_when_suspected(node)).await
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
        self.0.handle().inspect(move |stack| stack.state().map(alive).unwrap_or_default()).await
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
            .handle()
            .inspect(|stack| {
                stack.state().into_iter().flat_map(|state| state.disagreements().copied()).collect()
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
            .handle()
            .command(move |stack, cx| stack.in_state(cx, |state, cx| state.reset(cx, &namespace)))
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
        self.0.handle().inspect(|stack| stack.state().map_or(0, |state| state.rebuilding())).await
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
            .handle()
            .command(move |stack, cx| stack.in_state(cx, |state, _| state.set_schemas(schemas)))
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
        self.0.handle().inspect(|stack| stack.state()?.trace().cloned()).await
    }
}
