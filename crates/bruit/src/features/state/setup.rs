//! Enables endpoint state on a node.

use super::{State, operations};
use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions, FeatureSettings};
use crate::node::settings::Builder;
use crate::runtime::driver::Local;
use crate::types::error::StartError;
use crate::types::event::Event;
use bruit_proto::Context;
use bruit_stacks::Membership;
use bruit_stacks::Stack;
use bruit_stacks::parts::Parts;
use bruit_stacks::state::{Config, Key};
use std::sync::Arc;

/// Set by a feature that peers learn about from the node's endpoint state. Without state they would
/// leave the node out.
#[derive(Debug)]
pub(crate) struct Announced;

/// Set by a feature that keeps its data in endpoint state.
#[derive(Debug)]
pub(crate) struct Required;

/// The keys with which a node starts, and their values.
#[derive(Clone, Debug, Default)]
struct InitialKeys(Vec<(Key, String)>);

impl Extension for InitialKeys {
    fn on_start(&self, stack: &mut Stack, cx: &mut Context<'_, Stack>) -> Result<(), StartError> {
        for (key, value) in &self.0 {
            operations::set(stack, cx, key, value).map_err(|source| StartError::StateKey {
                key: key.name.to_string(),
                source: Box::new(source),
            })?;
        }
        Ok(())
    }
}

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
    /// Enables [endpoint state](crate::state), which costs nothing while disabled. It has the
    /// default settings, unless [`state`](Builder::state) gives others.
    pub fn enable_state(mut self) -> Builder {
        if self.features.get::<Arc<Config>>().is_none() {
            self.features.enable_state(Arc::default());
        }
        self
    }

    /// Enables [endpoint state](crate::state), and adds one of the keys with which the node starts.
    /// A key that [`State::set`] would refuse fails the start with [`StartError::StateKey`].
    pub fn state_key(mut self, key: impl AsRef<str>, value: impl Into<String>) -> Builder {
        let mut initial = self.features.get::<InitialKeys>().cloned().unwrap_or_default();
        initial.0.push((Key::own(key.as_ref()), value.into()));
        self.features.set(initial);
        self.enable_state()
    }

    /// Enables [endpoint state](crate::state) with these settings. Nodes in one process can share
    /// `config`.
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
    /// Returns a handle to [endpoint state](crate::state), which [`Builder::enable_state`] and
    /// [`Builder::state_key`] enable.
    pub fn state(&self) -> State<'_> {
        State(self)
    }
}

struct Setup {
    config: Arc<Config>,
    initial: Option<InitialKeys>,
}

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
    Ok(Some(Box::new(Setup { config, initial: plan.settings.get().cloned() })))
}

impl Feature for Setup {
    fn install(&mut self, parts: &mut Parts, _: &Local, extensions: &mut Extensions) {
        parts.state = Some(Arc::clone(&self.config));
        if let Some(initial) = self.initial.take() {
            extensions.add(initial);
        }
    }
}

/// Converts an endpoint state event. Liveness changes are dropped, because membership already
/// reports them.
pub(crate) fn from_state_event(stack: &Stack, event: bruit_stacks::state::Event) -> Option<Event> {
    let bruit_stacks::state::Event::Changed { node, key, value } = event else { return None };
    if bruit_stacks::state::is_marker(&key, &value) {
        return None;
    }
    let has_value = |state: &bruit_stacks::state::State| {
        if key.is_shared() {
            state.get_in(&key.namespace, &key.name).is_some()
        } else {
            state.get(node, &key.name).is_some()
        }
    };
    let removed = value.is_empty() && !stack.state().is_some_and(has_value);
    Some(if removed {
        Event::StateRemoved { node, key }
    } else {
        Event::State { node, key, value }
    })
}
