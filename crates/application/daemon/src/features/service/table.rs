//! The instances that run on this agent.

use super::LOG;
use super::check::{Check, Kind};
use super::check_state::CheckState;
use super::definition::Definition;
use super::monitor::{Monitor, Signals, now};
use super::saved::{Saved, SavedInstance};
use super::target::Reach;
use bruit::service::{Service, Status};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::time::Instant;
use tracing::warn;

/// The [key](Definition::ttl_keys) of the only TTL check that release 0.2.0 has.
const FIRST_TTL_KEY: &str = "0";

/// Definitions by id.
pub(crate) type Definitions = BTreeMap<String, Arc<Definition>>;

/// Where a service is defined.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Source {
    Settings,
    Api,
}

/// An instance on this agent. Clones share the checks, which run until the last one is dropped.
#[derive(Clone)]
pub(super) struct LocalInstance {
    pub(super) definition: Arc<Definition>,
    pub(super) source: Source,
    pub(super) is_draining: bool,
    /// One for each check of the definition.
    monitors: Vec<Arc<Monitor>>,
    registered: Instant,
}

impl LocalInstance {
    pub(super) fn checks(&self) -> impl Iterator<Item = (&Check, &Arc<Monitor>)> {
        self.definition.checks.iter().zip(&self.monitors)
    }

    /// Returns the monitors of the HTTP and TCP checks.
    pub(super) fn probes(&self) -> impl Iterator<Item = &Arc<Monitor>> {
        self.checks().filter(|(check, _)| check.probe().is_some()).map(|(_, monitor)| monitor)
    }

    /// Returns the reason of the first check that fails, and which one that is if there are
    /// several.
    fn failure(&self) -> Option<String> {
        self.checks().enumerate().find_map(|(index, (check, monitor))| {
            let reason = monitor.state().verdict.clone().err()?;
            let label = check.label(index);
            Some(if self.monitors.len() == 1 {
                reason
            } else {
                format!("{reason}, in check {label}")
            })
        })
    }

    pub(super) fn awaits_first_probe(&self) -> bool {
        self.probes().any(|monitor| !monitor.state().is_settled())
    }

    /// Returns when the instance is to be removed, if it keeps failing. A registration starts the
    /// time again.
    pub(super) fn removal_time(&self) -> Option<Instant> {
        let time = |(check, monitor): (&Check, &Arc<Monitor>)| {
            Some(monitor.failing_since()?.max(self.registered) + check.remove_after?)
        };
        self.checks().filter_map(time).min()
    }

    /// Returns when the TTL checks that pass expire, by their keys.
    fn expiries_ms(&self) -> BTreeMap<String, u64> {
        self.definition
            .ttl_keys()
            .zip(&self.monitors)
            .filter_map(|(key, monitor)| key.zip(monitor.state().expiry_ms))
            .collect()
    }

    fn saved(&self) -> SavedInstance {
        let service = &self.definition.service;
        let is_registered = self.source == Source::Api;
        let passes = |monitor: &Arc<Monitor>| monitor.state().verdict.is_ok();
        let is_passing = self.monitors.iter().any(passes) && self.probes().all(passes);
        let mut expiries_ms = self.expiries_ms();
        SavedInstance {
            name: (is_registered && service.name() != service.id()).then(|| service.name().into()),
            registration: is_registered.then(|| self.definition.registration.clone()),
            draining: self.is_draining,
            ttl_expiry_ms: expiries_ms.remove(FIRST_TTL_KEY),
            more_ttl_expiries_ms: expiries_ms,
            passing_port: is_passing.then(|| service.port()),
            passing_address: if is_passing {
                service.address().map(ToString::to_string)
            } else {
                None
            },
        }
    }
}

/// What the checks of an instance inherit from an earlier run, or from the instance that it
/// replaces.
#[derive(Default)]
struct Inheritance {
    is_draining: bool,
    /// Whether a probe passes until its first result.
    was_passing: bool,
    /// The expiries of the TTL checks, by their keys.
    expiries_ms: BTreeMap<String, u64>,
    /// The running checks, each with its key if it is a TTL check. The unchanged ones continue.
    running: Vec<(Option<String>, Kind, Arc<Monitor>)>,
    /// Whether the instance is being restored, so that the initial status of its checks no longer
    /// applies.
    is_restart: bool,
}

/// The agent's instances. A change is made to a clone, which replaces the table once it is saved.
#[derive(Clone)]
pub(super) struct Table {
    /// The instances by id.
    pub(super) instances: BTreeMap<String, LocalInstance>,
    /// Whether the whole node is drained.
    pub(super) is_draining: bool,
    pub(super) signals: Arc<Signals>,
    /// What the checks of registered instances may reach.
    pub(super) api_reach: Reach,
}

impl Table {
    pub(super) fn new(api_reach: Reach) -> Table {
        Table { instances: BTreeMap::new(), is_draining: false, signals: Arc::default(), api_reach }
    }

    /// Returns the instance with this id. The default id is in lower case, however the name was
    /// written.
    pub(super) fn find(&self, id: &str) -> Option<&LocalInstance> {
        self.instances.get(id).or_else(|| self.instances.get(&id.to_ascii_lowercase()))
    }

    /// Returns an instance with its current status.
    pub(super) fn service(&self, instance: &LocalInstance) -> Service {
        let mut service = instance.definition.service.clone();
        if let Some(reason) = instance.failure() {
            service = service.with_status(Status::Failing).with_reason(&reason);
        }
        if instance.is_draining || self.is_draining {
            service.with_status(Status::Draining)
        } else {
            service
        }
    }

    /// Returns all instances with their current status.
    pub(super) fn services(&self) -> impl Iterator<Item = Service> {
        self.instances.values().map(|instance| self.service(instance))
    }

    /// Adds an instance with the state that an earlier run saved. Checks that were passing pass
    /// until their first result.
    pub(super) fn restore(&mut self, definition: Arc<Definition>, source: Source, saved: &Saved) {
        let saved = saved.services.get(definition.id()).cloned().unwrap_or_default();
        let service = &definition.service;
        let was_passing = saved.passing_port == Some(service.port())
            && saved.passing_address == service.address().map(ToString::to_string);
        let mut expiries_ms = saved.more_ttl_expiries_ms;
        expiries_ms.extend(saved.ttl_expiry_ms.map(|expiry| (FIRST_TTL_KEY.into(), expiry)));
        // The reports were about another listener.
        if saved.passing_port.is_some() && !was_passing {
            expiries_ms.clear();
        }
        let inheritance = Inheritance {
            is_draining: saved.draining,
            was_passing,
            expiries_ms,
            running: Vec::new(),
            is_restart: true,
        };
        self.start(definition, source, inheritance);
    }

    /// Adds or replaces an instance. A replacement keeps the drain and, at the same address and
    /// port, passes until a check fails.
    pub(super) fn insert(&mut self, definition: Arc<Definition>, source: Source) {
        let inheritance = match self.instances.get(definition.id()) {
            Some(old) if old.definition.has_endpoint_of(&definition) => {
                let mut running = Vec::new();
                if old.source == source {
                    for (key, (check, monitor)) in old.definition.ttl_keys().zip(old.checks()) {
                        running.push((key, check.kind.clone(), Arc::clone(monitor)));
                    }
                }
                Inheritance {
                    is_draining: old.is_draining,
                    was_passing: old.failure().is_none(),
                    expiries_ms: old.expiries_ms(),
                    running,
                    is_restart: false,
                }
            }
            old => Inheritance {
                is_draining: old.is_some_and(|old| old.is_draining),
                ..Inheritance::default()
            },
        };
        self.start(definition, source, inheritance);
    }

    fn start(&mut self, definition: Arc<Definition>, source: Source, inheritance: Inheritance) {
        let Inheritance { is_draining, was_passing, expiries_ms, mut running, is_restart } =
            inheritance;
        let reach = if source == Source::Api { self.api_reach.clone() } else { Reach::Anywhere };
        let mut monitors = Vec::new();
        for (key, check) in definition.ttl_keys().zip(&definition.checks) {
            if let Some(at) =
                running.iter().position(|(other, kind, _)| (other, kind) == (&key, &check.kind))
            {
                let (_, _, monitor) = running.remove(at);
                monitors.push(monitor);
                continue;
            }
            let expiry_ms = key.and_then(|key| expiries_ms.get(&key).copied());
            let starts_passing = check.is_initially_passing && !is_restart;
            let mut state = CheckState::default();
            match (&check.kind, expiry_ms) {
                (Kind::Probe(_), _) if was_passing || starts_passing => {
                    state = CheckState::with_verdict(Ok(()))
                }
                (Kind::Ttl(ttl), Some(expiry_ms)) => {
                    state = CheckState::restored(expiry_ms, *ttl, now())
                }
                (Kind::Ttl(ttl), None) if starts_passing => state.pass(*ttl, now()),
                _ => {}
            }
            monitors.push(Arc::new(Monitor::start(
                definition.id(),
                &check.kind,
                reach.clone(),
                state,
                &self.signals,
            )));
        }
        let id = definition.id().to_owned();
        self.instances.insert(
            id,
            LocalInstance { definition, source, is_draining, monitors, registered: Instant::now() },
        );
    }

    /// Replaces the instances of the settings, which supersede registrations with the same id.
    pub(super) fn configure(&mut self, configured: &Definitions) {
        self.instances
            .retain(|id, instance| instance.source == Source::Api || configured.contains_key(id));
        for (id, definition) in configured {
            if self.instances.get(id).is_some_and(|instance| instance.source == Source::Api) {
                log_superseded(id);
            }
            self.insert(Arc::clone(definition), Source::Settings);
        }
    }

    pub(super) fn saved(&self) -> Saved {
        let all = self.instances.iter().map(|(id, instance)| (id.clone(), instance.saved()));
        Saved {
            services: all.filter(|(_, saved)| *saved != SavedInstance::default()).collect(),
            draining: self.is_draining,
        }
    }
}

pub(super) fn log_superseded(service: &str) {
    warn!(
        target: LOG,
        service,
        "the settings define this instance, so its registration over the API is discarded"
    );
}
