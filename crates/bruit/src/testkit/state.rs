//! Endpoint state on simulated nodes.

use super::{Cluster, SimNode};
use crate::features::state::{SharedValue, operations};
use crate::types::error::{CallError, Stopped};
use bruit_proto::{Context, PeerId};
use bruit_stacks::Stack;
use bruit_stacks::state::{Config, Endpoint, Key, Value};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Cluster<Stack> {
    /// Enables endpoint state on every node, as [`Builder::state`](crate::Builder::state) does.
    ///
    /// # Panics
    /// Panics if the cluster is already running. An invalid configuration causes a panic when the
    /// cluster is first used.
    #[must_use]
    pub fn state(self, config: impl Into<Arc<Config>>) -> Cluster<Stack> {
        self.with_features(|settings| settings.enable_state(config.into()))
    }
}

impl SimNode<'_> {
    /// Returns a handle to the node's endpoint state, which [`Cluster::state`] enables.
    pub fn state(&mut self) -> SimState<'_> {
        SimState(self.reborrow())
    }
}

/// The endpoint state of a simulated node. It mirrors [`State`](crate::State), and
/// [`Cluster::events`] reports its changes.
#[derive(Debug)]
pub struct SimState<'a>(SimNode<'a>);

impl SimState<'_> {
    /// Sets one of this node's own keys, and returns the new version.
    ///
    /// # Errors
    /// Fails like [`State::set`](crate::State::set).
    pub fn set(&mut self, key: &str, value: &str) -> Result<u64, CallError> {
        self.0.command(|stack, cx| operations::set(stack, cx, &Key::own(key), value))?
    }

    /// Sets a shared key, and returns its version. With the key-value store, this waits until the
    /// write is on disk.
    ///
    /// # Errors
    /// Fails like [`State::set_in`](crate::State::set_in).
    pub fn set_in(&mut self, namespace: &str, key: &str, value: &str) -> Result<u64, CallError> {
        let key = Key::shared(namespace, key);
        self.write_shared((&key, Some(value)), |stack, cx| {
            operations::set_in(stack, cx, &key, value)
        })
    }

    /// Removes one of this node's own keys.
    ///
    /// # Errors
    /// Fails like [`State::remove`](crate::State::remove).
    pub fn remove(&mut self, key: &str) -> Result<(), CallError> {
        self.0.command(|stack, cx| operations::remove(stack, cx, &Key::own(key)))?
    }

    /// Removes a shared key.
    ///
    /// # Errors
    /// Fails like [`State::remove_in`](crate::State::remove_in).
    pub fn remove_in(&mut self, namespace: &str, key: &str) -> Result<(), CallError> {
        let key = Key::shared(namespace, key);
        self.write_shared((&key, None), |stack, cx| operations::remove_in(stack, cx, &key))
    }

    #[cfg_attr(not(feature = "kv"), allow(unused_variables))]
    fn write_shared<R>(
        &mut self,
        write: (&Key, Option<&str>),
        change: impl FnOnce(&mut Stack, &mut Context<'_, Stack>) -> Result<R, CallError>,
    ) -> Result<R, CallError> {
        #[cfg(feature = "kv")]
        if self.0.stack()?.kv().is_some() {
            return self.0.kv().write_shared(write, change);
        }
        self.0.command(change)?
    }

    /// Returns the value of one of the named node's own keys, from this node's copy of its state.
    ///
    /// # Errors
    /// Fails like [`State::get`](crate::State::get).
    pub fn get(&self, node: &str, key: &str) -> Result<Option<Value>, Stopped> {
        Ok(self.0.stack()?.own_key(PeerId::named(node), key).cloned())
    }

    /// Returns the latest value of a shared key.
    ///
    /// # Errors
    /// Fails like [`State::get_in`](crate::State::get_in).
    pub fn get_in(&self, namespace: &str, key: &str) -> Result<Option<SharedValue>, Stopped> {
        Ok(operations::get_in(self.0.stack()?, namespace, key))
    }

    /// Returns the endpoint state of all known nodes, including this one.
    ///
    /// # Errors
    /// Fails like [`State::nodes`](crate::State::nodes).
    pub fn nodes(&self) -> Result<BTreeMap<PeerId, Endpoint>, Stopped> {
        Ok(self.0.stack()?.endpoint_snapshots())
    }

    /// Returns all shared keys with their latest values.
    ///
    /// # Errors
    /// Fails like [`State::shared`](crate::State::shared).
    pub fn shared(&self) -> Result<BTreeMap<Key, SharedValue>, Stopped> {
        Ok(operations::shared(self.0.stack()?))
    }
}
