//! Enables counters on a node.

use super::{Config, Counter, Error, Limit, Problem};
use crate::features::state::setup::Announced;
use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions};
use crate::node::settings::Builder;
use crate::runtime::driver::Local;
use crate::types::error::StartError;
use bruit_stacks::Membership;
use bruit_stacks::counters::{Counters, SharedTally, Tally};
use bruit_stacks::parts::Parts;
use std::fmt;
use std::ops::DerefMut;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

impl Builder {
    /// Enables [counters](crate::counters). They have the default settings, unless
    /// [`counters`](Builder::counters) gives others.
    pub fn enable_counters(self) -> Builder {
        let config = self.features.get::<Config>().copied().unwrap_or_default();
        self.counters(config)
    }

    /// Enables [counters](crate::counters) with these settings. This also enables
    /// [`state`](Builder::state), in which the node announces them. Members without counters take
    /// no part.
    pub fn counters(mut self, config: Config) -> Builder {
        self.features.set(config);
        self.features.set(Announced);
        self
    }
}

impl Node {
    /// Returns a handle to the [counter](crate::counters) `name`. All nodes share the counts of a
    /// name and a window's length. The limit is only the caller's, so a new one applies at once.
    ///
    /// # Errors
    /// Fails if the limit or its window is invalid, or without [`Builder::enable_counters`].
    pub fn counter(&self, name: &str, limit: Limit) -> Result<Counter, Error> {
        limit.check()?;
        Ok(Counter {
            name: name.into(),
            limit,
            tally: self.extension::<LockedTally>().ok_or(Error::Disabled)?.clone(),
            platform: Arc::clone(self.handle().platform()),
            commands: self.handle().commands().clone(),
        })
    }

    /// Returns why the node's counts are missing or may be too low, which fails the health check
    /// `counters`. Returns `None` if they are in order, or are not enabled.
    pub fn counter_problem(&self) -> Option<Problem> {
        self.extension::<LockedTally>()?.guard().problem(self.handle().platform().wall_clock())
    }
}

/// The tally that the handles share with the node's task.
#[derive(Clone)]
pub(super) struct LockedTally(Arc<Mutex<Tally>>);

impl LockedTally {
    pub(super) fn guard(&self) -> MutexGuard<'_, Tally> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Extension for LockedTally {}

impl fmt::Debug for LockedTally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("counters")
    }
}

/// Owned by the protocol stack. Makes the handles fail when the node stops.
struct ProtocolSide(LockedTally);

impl SharedTally for ProtocolSide {
    fn lock(&mut self) -> Box<dyn DerefMut<Target = Tally> + '_> {
        Box::new(self.0.guard())
    }
}

impl Drop for ProtocolSide {
    fn drop(&mut self) {
        self.0.guard().stop();
    }
}

pub(in crate::features) fn prepare(plan: &Plan<'_>) -> Prepared {
    let Some(config) = plan.settings.get::<Config>().copied() else { return Ok(None) };
    if plan.membership == Membership::Partial {
        return Err(StartError::Partial("the feature `counters`"));
    }
    config.check().map_err(|error| StartError::Counters(error.to_string()))?;
    Ok(Some(Box::new(config)))
}

impl Feature for Config {
    fn install(&mut self, parts: &mut Parts, local: &Local, extensions: &mut Extensions) {
        let tally = LockedTally(Arc::new(Mutex::new(Tally::new(*self, local.seed))));
        extensions.add(tally.clone());
        parts.counters = Some(Counters::new(local.record.id(), ProtocolSide(tally)));
    }
}
