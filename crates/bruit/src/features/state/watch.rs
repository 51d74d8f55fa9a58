//! Watching the live members with their keys.

use crate::node::Node;
use crate::node::events::SETUP_LOG_TARGET;
use crate::node::member_watch::{Snapshots, affects_members};
use crate::types::event::Event;
use bruit_proto::{PeerId, Record, Tags};
use bruit_stacks::Stack;
use futures_core::Stream;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Once};
use std::task::{Context, Poll};
use tracing::warn;

/// A live member and its own keys, as a [`StateWatch`] returns it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberState {
    record: Arc<Record>,
    /// Sorted by name.
    keys: Vec<(Arc<str>, Arc<str>)>,
}

impl MemberState {
    /// Returns the member's name.
    pub fn name(&self) -> &str {
        self.record.name()
    }

    /// Returns the value of a key, given by its whole name. A key that does not begin with the
    /// prefix of the watch has none.
    pub fn get(&self, key: &str) -> Option<&str> {
        let index = self.keys.binary_search_by(|(name, _)| (**name).cmp(key)).ok()?;
        Some(&self.keys[index].1)
    }

    /// Returns the keys and their values, sorted by key.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &str)> {
        self.keys.iter().map(|(name, value)| (&**name, &**value))
    }

    /// Returns the member's id.
    pub fn id(&self) -> PeerId {
        self.record.id()
    }

    /// Returns the member's tags.
    pub fn tags(&self) -> &Tags {
        self.record.tags()
    }

    /// Returns the member's record, with its gossip addresses. Its `session` changes with each
    /// restart, which tells a pool to replace its connections.
    pub fn record(&self) -> &Record {
        &self.record
    }
}

/// A [`Stream`] of the live members with their keys, returned by
/// [`State::watch`](super::State::watch). It does not keep the node running.
#[must_use = "a watch does nothing unless it is polled"]
pub struct StateWatch {
    prefix: Arc<str>,
    snapshots: Snapshots<Vec<MemberState>>,
}

impl StateWatch {
    pub(super) fn new(node: &Node, prefix: &str) -> StateWatch {
        let prefix: Arc<str> = prefix.into();
        let wanted = Arc::clone(&prefix);
        let is_affected = move |event: &Event| match event {
            Event::State { key, .. } | Event::StateRemoved { key, .. } => {
                !key.is_shared() && key.name.starts_with(&*wanted)
            }
            _ => affects_members(event),
        };
        let wanted = Arc::clone(&prefix);
        let warning = Once::new();
        let read = move |stack: &Stack| {
            if stack.state().is_none() {
                warning.call_once(|| {
                    warn!(
                        target: SETUP_LOG_TARGET,
                        "a watch sees no keys; call `Builder::enable_state`"
                    );
                });
            }
            live_members(stack, &wanted)
        };
        StateWatch { prefix, snapshots: Snapshots::new(node, is_affected, read) }
    }

    /// Returns the members that are alive or suspect, sorted by name: immediately on the first
    /// call, and then after each change. Changes between two calls are merged, so a slow reader
    /// gets the latest state. Returns `None` once the node has stopped.
    ///
    /// # Cancel safety
    /// No change is lost, and this makes progress however often it is cancelled.
    pub async fn next(&mut self) -> Option<Vec<MemberState>> {
        poll_fn(|cx| self.snapshots.poll_next(cx)).await
    }
}

impl Stream for StateWatch {
    type Item = Vec<MemberState>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Vec<MemberState>>> {
        self.get_mut().snapshots.poll_next(cx)
    }
}

impl std::fmt::Debug for StateWatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "StateWatch({:?})", self.prefix)
    }
}

fn live_members(stack: &Stack, prefix: &str) -> Vec<MemberState> {
    let mut members = Vec::new();
    for member in stack.swim().members().filter(|member| member.is_live()) {
        let keys = stack.own_keys(member.id(), prefix);
        members.push(MemberState {
            record: Arc::clone(&member.record),
            keys: keys.map(|(key, it)| (Arc::clone(&key.name), Arc::clone(&it.value))).collect(),
        });
    }
    members.sort_by(|a, b| a.name().cmp(b.name()));
    members
}
