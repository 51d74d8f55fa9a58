//! An instance that runs on this agent.

use super::definition::Definition;
use super::running::{Placed, Runner, Running, Source};
use super::saved::{SavedInstance, SavedResult};
use std::sync::Arc;
use tokio::time::Instant;

/// The [key](Definition::ttl_keys) of the TTL check whose expiry is saved as `ttl_expiry_ms`.
const FIRST_TTL_KEY: &str = "0";

#[derive(Clone)]
pub(super) struct LocalInstance {
    pub(super) definition: Arc<Definition>,
    pub(super) source: Source,
    /// The note of the instance's drain, which may be empty.
    pub(super) drain: Option<String>,
    /// One for each check of the definition.
    listed: Vec<Running>,
    /// The checks that were registered separately.
    pub(super) separate: Vec<Running>,
    pub(super) registered: Instant,
}

impl LocalInstance {
    /// Creates an instance. `start` gets each of its checks, with the key of a TTL check.
    pub(super) fn new(
        definition: Arc<Definition>,
        source: Source,
        mut start: impl FnMut(Placed, Option<String>) -> Running,
    ) -> LocalInstance {
        let mut listed = Vec::new();
        for ((check, id), key) in
            definition.checks.iter().zip(definition.check_ids()).zip(definition.ttl_keys())
        {
            let instance = Some(definition.id().into());
            listed
                .push(start(Placed { id, instance, source, check: Arc::new(check.clone()) }, key));
        }
        LocalInstance {
            definition,
            source,
            drain: None,
            listed,
            separate: Vec::new(),
            registered: Instant::now(),
        }
    }

    /// Creates an instance with the state that an earlier run saved. Checks that were passing pass
    /// until their first result.
    pub(super) fn restore(
        definition: Arc<Definition>,
        source: Source,
        saved: &SavedInstance,
        runner: &Runner,
    ) -> LocalInstance {
        let service = &definition.service;
        let was_passing = saved.passing_port == Some(service.port())
            && saved.passing_address == service.address().map(ToString::to_string);
        let expiry_ms = |key: &str| match key {
            // The reports were about another listener.
            _ if saved.passing_port.is_some() && !was_passing => None,
            FIRST_TTL_KEY => saved.ttl_expiry_ms,
            _ => saved.more_ttl_expiries_ms.get(key).copied(),
        };
        let instance = LocalInstance::new(definition, source, |placed, key| {
            let expiry_ms = key.as_deref().and_then(expiry_ms);
            let result = SavedResult { warning: saved.warnings.contains(&placed.id), expiry_ms };
            runner.restore(placed, (was_passing || expiry_ms.is_some()).then_some(result))
        });
        LocalInstance { drain: saved.draining.then(|| saved.drain_note.clone()), ..instance }
    }

    /// Returns the instance that replaces this one. It keeps the drain and the separate checks and,
    /// at the same address and port, passes until a check fails.
    pub(super) fn replacement(
        &self,
        definition: Arc<Definition>,
        source: Source,
        runner: &Runner,
    ) -> LocalInstance {
        let has_moved = !self.definition.has_endpoint_of(&definition);
        let was_passing = !self.listed.iter().any(|check| check.verdict().is_failing());
        let mut previous: Vec<_> = self.definition.ttl_keys().zip(&self.listed).collect();
        let mut new = LocalInstance::new(definition, source, |placed, key| {
            if has_moved {
                return runner.replace(placed, None);
            }
            let unchanged = previous
                .iter()
                .position(|(other, old)| *other == key && old.can_continue_as(&placed));
            if let Some(at) = unchanged {
                return runner.replace(placed, Some(previous.remove(at).1));
            }
            let result = match key {
                Some(_) => previous
                    .iter()
                    .find(|(other, _)| *other == key)
                    .and_then(|(_, old)| old.saved_result()),
                None => was_passing.then(SavedResult::default),
            };
            if result.is_some() {
                runner.restore(placed, result)
            } else {
                runner.replace(placed, None)
            }
        });
        new.drain = self.drain.clone();
        if source == self.source {
            new.separate = self
                .separate
                .iter()
                .filter(|check| !new.lists(&check.placed.id))
                .cloned()
                .collect();
        }
        new
    }

    pub(super) fn checks(&self) -> impl Iterator<Item = &Running> {
        self.listed.iter().chain(&self.separate)
    }

    /// Returns the checks with their names in reasons and commands: the id, or the number of a
    /// listed check that was given none.
    pub(super) fn labelled_checks(&self) -> impl Iterator<Item = (String, &Running)> {
        self.checks().enumerate().map(|(index, check)| {
            let has_number = index < self.listed.len() && check.placed.check.given.id.is_none();
            (if has_number { (index + 1).to_string() } else { check.placed.id.clone() }, check)
        })
    }

    /// Returns whether the definition has a check with this id.
    pub(super) fn lists(&self, id: &str) -> bool {
        self.listed.iter().any(|check| check.placed.id == id)
    }

    /// Turns the checks of the definition into separate ones, which can be removed without changing
    /// each other's ids.
    pub(super) fn separate_checks(&mut self) {
        let definition = Arc::make_mut(&mut self.definition);
        definition.registration = std::mem::take(&mut definition.registration).without_checks();
        definition.checks.clear();
        self.separate.splice(..0, self.listed.drain(..));
    }

    /// Returns when the instance is to be removed, if it keeps failing. A registration starts the
    /// time again.
    pub(super) fn removal_time(&self) -> Option<Instant> {
        let time = |check: &Running| {
            Some(
                check.monitor.times().failing_since?.max(self.registered)
                    + check.placed.check.remove_after?,
            )
        };
        self.checks().filter_map(time).min()
    }

    pub(super) fn saved(&self) -> SavedInstance {
        let service = &self.definition.service;
        let is_registered = self.source == Source::Api;
        let mut saved = SavedInstance {
            name: (is_registered && service.name() != service.id()).then(|| service.name().into()),
            registration: is_registered.then(|| self.definition.registration.clone()),
            draining: self.drain.is_some(),
            drain_note: self.drain.clone().unwrap_or_default(),
            checks: self.separate.iter().map(Running::saved).collect(),
            ..SavedInstance::default()
        };
        for (key, check) in self.definition.ttl_keys().zip(&self.listed) {
            let SavedResult { warning, expiry_ms } = check.saved_result().unwrap_or_default();
            saved.warnings.extend(warning.then(|| check.placed.id.clone()));
            saved.more_ttl_expiries_ms.extend(key.zip(expiry_ms));
        }
        saved.ttl_expiry_ms = saved.more_ttl_expiries_ms.remove(FIRST_TTL_KEY);
        let passes = |check: &Running| !check.verdict().is_failing();
        if self.listed.iter().any(passes)
            && self.listed.iter().filter(|check| check.is_probe()).all(passes)
        {
            saved.passing_port = Some(service.port());
            saved.passing_address = service.address().map(ToString::to_string);
        }
        saved
    }
}
