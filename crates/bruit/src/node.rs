//! [`Node`], the handle to a running node with the default protocol stack. Features add to it
//! through [`extension`].

// Rustdoc lists the methods of `Node` in the order of these modules.
mod basics;
pub(crate) mod broadcast;
pub(crate) mod join;
pub(crate) mod lifecycle;
mod readiness;

pub(crate) mod diagnosis;
pub(crate) mod disruption_log;
pub(crate) mod events;
pub(crate) mod extension;
pub(crate) mod health;
pub(crate) mod identity;
mod inspection;
pub(crate) mod local_record;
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

use crate::runtime::handle::Handle;
use crate::runtime::resolve::SeedNames;
use crate::runtime::subscribers::Events;
use crate::runtime::task::ControlMessage;
use crate::runtime::watch;
use crate::types::error::StartError;
use crate::types::event::Event;
use bruit_stacks::Stack;
use extension::{Extension, Extensions};
use std::sync::Arc;
use tokio::sync::oneshot;

/// A running node with the default protocol stack: membership, failure detection, events and the
/// operator history.
///
/// Clones refer to the same node. When the last clone is dropped, the node stops without notifying
/// its peers, which then detect it as failed. A process can run many nodes.
///
/// | To | Call |
/// |---|---|
/// | start and stop | [`bind`](Node::bind), [`wait_for_cluster`](Node::wait_for_cluster), [`leave`](Node::leave) |
/// | follow the members | [`members`](Node::members), [`watch_members`](Node::watch_members), [`events`](Node::events) |
/// | reach other members | [`event`](Node::event), [`send_to`](Node::send_to), [`query`](Node::query) |
/// | publish keys, and watch those of the members | [`state`](#method.state), with the feature `state` |
/// | offer and find services | [`services`](#method.services), with the feature `service` |
/// | replicate a database | [`kv`](#method.kv), with the feature `kv` |
/// | find the owner of a key | [`ring`](#method.ring), with the feature `ring` |
/// | monitor the node | [`metrics`](Node::metrics), [`obstacle`](Node::obstacle) |
#[derive(Clone, Debug)]
#[must_use = "the node stops when its last clone is dropped"]
pub struct Node {
    handle: Handle<Stack, Event>,
    /// The name under which this handle's actions are recorded in the history.
    requester: Arc<str>,
    lifecycle: watch::Receiver<bruit_stacks::lifecycle::Status>,
    names: Arc<SeedNames>,
    extensions: Arc<Extensions>,
}

impl Node {
    pub(crate) fn new(
        handle: Handle<Stack, Event>,
        lifecycle: watch::Receiver<bruit_stacks::lifecycle::Status>,
        extensions: Extensions,
    ) -> Node {
        let requester = handle.record().name().into();
        Node { handle, requester, lifecycle, names: Arc::default(), extensions: extensions.into() }
    }

    /// Queues [`Extension::on_start`] of all extensions, and returns the receiver of the outcome.
    pub(crate) fn start_extensions(&self) -> oneshot::Receiver<Result<(), StartError>> {
        let (respond, response) = oneshot::channel();
        let extensions = Arc::clone(&self.extensions);
        self.handle.commands().send_detached(ControlMessage::Command(Box::new(
            move |node, now| {
                let outcome = node.command(now, |stack, cx| {
                    extensions.iter().try_for_each(|extension| extension.on_start(stack, cx))
                });
                _ = respond.send(outcome);
            },
        )));
        response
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

    /// Subscribes for the library's own use, which does not count as receiving a user event.
    pub(crate) fn internal_events(&self) -> Events<Event> {
        self.handle.subscribers().add_internal()
    }
}
