//! Enables aggregates on a node.

use super::{Aggregates, Listeners};
use crate::features::state::setup::{Announced, is_in_use};
use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions, FeatureSettings};
use crate::node::settings::Builder;
use crate::runtime::driver::Local;
use crate::runtime::subscribers::Notification;
use crate::types::error::StartError;
use bruit_stacks::aggregate::Config;
use bruit_stacks::parts::{AggregatePart, Parts};
use std::sync::Arc;

impl FeatureSettings {
    pub(crate) fn enable_aggregate(&mut self, config: Arc<Config>) {
        self.set(config);
        self.set(Announced);
    }
}

impl Builder {
    /// Enables aggregates, [`Node::aggregate`], with these settings. With full membership this also
    /// enables [`state`](Builder::state), in which the node announces the feature. A query leaves
    /// out the [members without the feature](Aggregates::members_without).
    pub fn aggregate(mut self, config: impl Into<Arc<Config>>) -> Builder {
        self.features.enable_aggregate(config.into());
        self
    }
}

impl Node {
    /// Returns a handle to [cluster-wide aggregates](crate::aggregate), which
    /// [`Builder::aggregate`] enables.
    pub fn aggregate(&self) -> Aggregates<'_> {
        Aggregates { node: self, listeners: self.extension() }
    }
}

impl Extension for Listeners {}

struct Setup {
    config: Arc<Config>,
    /// Whether queries also go to members that have not said whether they run aggregates.
    queries_all_members: bool,
}

pub(in crate::features) fn prepare(plan: &Plan<'_>) -> Prepared {
    let Some(config) = plan.settings.get::<Arc<Config>>().cloned() else { return Ok(None) };
    config.check().map_err(|error| StartError::Aggregate(error.to_string()))?;
    Ok(Some(Box::new(Setup { config, queries_all_members: !is_in_use(plan.settings) })))
}

impl Feature for Setup {
    fn install(&mut self, parts: &mut Parts, local: &Local, extensions: &mut Extensions) {
        let sender = EventSender(Listeners::default());
        extensions.add(Arc::clone(&sender.0));
        parts.aggregate = Some(AggregatePart {
            queries_all_members: self.queries_all_members,
            listener: Box::new(move |event| sender.0.publish(&Notification::Event(event))),
            ..AggregatePart::new(&local.record, Arc::clone(&self.config))
        });
    }
}

/// Owned by the protocol stack. Closes all subscriptions when the node stops.
struct EventSender(Listeners);

impl Drop for EventSender {
    fn drop(&mut self) {
        self.0.close();
    }
}
