//! Enables endpoint state on a node.

use super::State;
use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extensions, FeatureSettings};
use crate::node::settings::Builder;
use crate::runtime::driver::Local;
use crate::types::error::StartError;
use crate::types::event::Event;
use bruit_stacks::Full;
use bruit_stacks::Membership;
use bruit_stacks::parts::Parts;
use bruit_stacks::state::Config;
use std::sync::Arc;

/// Set by a feature that peers learn about from the node's endpoint state. Without state they would
/// leave the node out.
#[derive(Debug)]
pub(crate) struct Announced;

/// Set by a feature that keeps its data in endpoint state.
#[derive(Debug)]
pub(crate) struct Required;

/// Returns whether endpoint state is enabled for more than announcements.
pub(crate) fn is_in_use(settings: &FeatureSettings) -> bool {
    settings.get::<Arc<Config>>().is_some() || settings.get::<Required>().is_some()
}

impl FeatureSettings {
    pub(crate) fn enable_state(&mut self, config: Arc<Config>) {
        self.set(config);
    }
}

impl Builder {
    /// Enables endpoint state, [`Node::state`], which costs nothing while disabled. Nodes in one
    /// process can share `config`.
    ///
    /// The member list and its addresses always come from the membership protocol, whichever
    /// [`detector`](crate::StateConfig::detector) is configured. With
    /// [`Detector::Phi`](crate::Detector::Phi), heartbeats determine which peers endpoint state
    /// gossips with and what [`State::alive`](crate::State::alive) returns.
    pub fn state(mut self, config: impl Into<Arc<Config>>) -> Builder {
        self.features.enable_state(config.into());
        self
    }
}

impl Node {
    /// Returns a handle to [endpoint state](crate::state), which [`Builder::state`] enables.
    pub fn state(&self) -> State<'_> {
        State(
            self.handle(),
            #[cfg(feature = "kv")]
            self.kv(),
        )
    }
}

struct Setup(Arc<Config>);

pub(in crate::features) fn prepare(plan: &Plan<'_>) -> Prepared {
    let config = plan.settings.get::<Arc<Config>>();
    if plan.membership == Membership::Partial {
        return config.map_or(Ok(None), |_| Err(StartError::Partial("endpoint state")));
    }
    if !is_in_use(plan.settings) && plan.settings.get::<Announced>().is_none() {
        return Ok(None);
    }
    let config = config.cloned().unwrap_or_default();
    config.check()?;
    Ok(Some(Box::new(Setup(config))))
}

impl Feature for Setup {
    fn install(&mut self, parts: &mut Parts, _: &Local, _: &mut Extensions) {
        parts.state = Some(Arc::clone(&self.0));
    }
}

/// Converts an endpoint state event. Liveness changes are dropped, because membership already
/// reports them.
pub(crate) fn from_state_event(full: &Full, event: bruit_stacks::state::Event) -> Option<Event> {
    let bruit_stacks::state::Event::Changed { node, key, value } = event else { return None };
    if bruit_stacks::state::is_revision_marker(&key, &value) {
        return None;
    }
    let has_value = |state: &bruit_stacks::state::State| {
        if key.is_shared() {
            state.get_in(&key.namespace, &key.name).is_some()
        } else {
            state.get(node, &key.name).is_some()
        }
    };
    let removed = value.is_empty() && !full.state().is_some_and(has_value);
    Some(if removed {
        Event::StateRemoved { node, key }
    } else {
        Event::State { node, key, value }
    })
}
