//! The features that extend a node. Each module holds the feature's methods of `Builder` and
//! `Node`, its handle and its errors.
//!
//! A feature keeps its settings in [`FeatureSettings`], adds its protocol to the stack as a
//! [`Feature`], and has a row in [`ALL`].

#[cfg(feature = "aggregate")]
pub mod aggregate;
mod aggregate_relay;
#[cfg(feature = "counters")]
pub mod counters;
pub(crate) mod custom;
pub mod inbox;
#[cfg(feature = "kv")]
pub mod kv;
pub(crate) mod kv_core;
mod metrics;
pub mod query;
#[cfg(feature = "ring")]
pub mod ring;
pub mod rotation;
#[cfg(feature = "service")]
pub mod service;
#[cfg(feature = "state")]
pub mod state;

use crate::node::Node;
use crate::node::events::{from_core_event, from_history_event};
use crate::node::extension::{Extensions, FeatureSettings};
use crate::runtime::driver::{Bound, Local};
use crate::types::error::StartError;
use crate::types::event::Event;
use bruit_proto::{PeerId, Restored, Tags};
use bruit_stacks::parts::Parts;
use bruit_stacks::{Event as StackEvent, Membership, Stack};
use std::future::ready;
use std::pin::Pin;

/// Every feature, in the order in which they start.
const ALL: &[fn(&Plan<'_>) -> Prepared] = &[
    inbox::prepare,
    query::prepare,
    rotation::setup::prepare,
    #[cfg(feature = "state")]
    state::setup::prepare,
    #[cfg(feature = "ring")]
    ring::setup::prepare,
    #[cfg(feature = "service")]
    service::setup::prepare,
    #[cfg(feature = "aggregate")]
    aggregate::setup::prepare,
    aggregate_relay::prepare,
    #[cfg(feature = "kv")]
    kv::setup::prepare,
    #[cfg(feature = "counters")]
    counters::setup::prepare,
    custom::prepare,
];

/// The outcome of validating a feature's settings. `None` means that the feature has nothing to add
/// to this node.
type Prepared = Result<Option<Box<dyn Feature>>, StartError>;

type Opening<'a> = Pin<Box<dyn Future<Output = Result<(), StartError>> + Send + 'a>>;

/// The description of a node that is about to start.
#[cfg_attr(not(all(feature = "kv", feature = "ring")), allow(dead_code))]
pub(crate) struct Plan<'a> {
    pub(crate) settings: &'a FeatureSettings,
    pub(crate) membership: Membership,
    pub(crate) tags: &'a Tags,
    pub(crate) seeds: &'a [String],
    pub(crate) has_disk: bool,
}

/// A feature of a node that is starting. The methods are called once, in this order.
trait Feature: Send {
    /// Adjusts the node once it has locked its data directory and bound its sockets. The simulator
    /// does not call this.
    fn open<'a>(&'a mut self, _bound: &'a mut Bound) -> Opening<'a> {
        Box::pin(ready(Ok(())))
    }

    /// Does slow work on the restored rows, and may take them. It runs outside the runtime, so it
    /// can block.
    fn restore(&mut self, _me: PeerId, _restored: &mut Restored) {}

    /// Adds the feature's protocol to `parts`, and the state that its handle needs to
    /// `extensions`.
    fn install(&mut self, parts: &mut Parts, local: &Local, extensions: &mut Extensions);

    /// Completes the state that needs the node's handle, before the program sees the node. The
    /// simulator does not call this.
    fn attach(&mut self, _node: &Node) {}

    /// Spawns the feature's tasks, which must not keep the node running. The simulator does not
    /// call this.
    fn start(self: Box<Self>, _node: &Node) {}
}

/// The features of a node that is starting, on real sockets or in the simulator.
pub(crate) struct Features(Vec<Box<dyn Feature>>);

impl Features {
    /// Validates the settings of all features.
    pub(crate) fn prepare(plan: &Plan<'_>) -> Result<Features, StartError> {
        ALL.iter()
            .filter_map(|prepare| prepare(plan).transpose())
            .collect::<Result<_, _>>()
            .map(Features)
    }

    pub(crate) async fn open(&mut self, bound: &mut Bound) -> Result<(), StartError> {
        for feature in &mut self.0 {
            feature.open(bound).await?;
        }
        Ok(())
    }

    pub(crate) fn restore(&mut self, me: PeerId, restored: &mut Restored) {
        for feature in self.0.iter_mut() {
            feature.restore(me, restored);
        }
    }

    pub(crate) fn install(
        &mut self,
        base: Stack,
        mut parts: Parts,
        local: &Local,
        extensions: &mut Extensions,
    ) -> Stack {
        for feature in &mut self.0 {
            feature.install(&mut parts, local, extensions);
        }
        base.with_parts(parts, &local.restored)
    }

    pub(crate) fn attach(&mut self, node: &Node) {
        for feature in &mut self.0 {
            feature.attach(node);
        }
    }

    pub(crate) fn start(self, node: &Node) {
        for feature in self.0 {
            feature.start(node);
        }
    }
}

/// Converts an event of the stack into the one that subscribers receive, if there is one.
pub(crate) fn from_stack_event(stack: &Stack, event: StackEvent) -> Option<Event> {
    match event {
        StackEvent::History(event) => from_history_event(stack, event),
        #[cfg(feature = "state")]
        StackEvent::State(event) => state::setup::from_state_event(stack, event),
        event => from_core_event(stack, event),
    }
}
