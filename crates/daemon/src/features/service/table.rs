//! The instances that run on this agent, and their form on disk.

use super::LOG;
use super::check_state::CheckState;
use super::definition::{Check, Definition};
use super::monitor::{Monitor, Signals, now};
use super::target::Reach;
use bruit::service::{Service, Status};
use bruit_api::service::Registration;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use tracing::warn;

/// Definitions by name.
pub(crate) type Definitions = BTreeMap<String, Arc<Definition>>;

/// Where a service is defined.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Source {
    Settings,
    Api,
}

/// The contents of the saved file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Saved {
    pub(super) services: BTreeMap<String, SavedInstance>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedInstance {
    /// Absent for a service of the settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) registration: Option<Registration>,
    draining: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_expiry_ms: Option<u64>,
    /// The port of the instance, if its HTTP or TCP check is passing.
    #[serde(skip_serializing_if = "Option::is_none")]
    passing_port: Option<u16>,
}

/// A service on this agent. Clones share the check, which runs until the last one is dropped.
#[derive(Clone)]
pub(super) struct LocalInstance {
    pub(super) definition: Arc<Definition>,
    pub(super) source: Source,
    pub(super) is_draining: bool,
    pub(super) monitor: Arc<Monitor>,
}

impl LocalInstance {
    /// Returns the service with its current status.
    pub(super) fn service(&self) -> Service {
        let service = self.definition.service.clone();
        let service = match &self.monitor.state().verdict {
            Ok(()) => service,
            Err(reason) => service.with_status(Status::Failing).with_reason(reason),
        };
        if self.is_draining { service.with_status(Status::Draining) } else { service }
    }

    pub(super) fn awaits_first_probe(&self) -> bool {
        matches!(self.definition.check, Check::Probe(_)) && !self.monitor.state().has_result
    }

    fn saved(&self) -> SavedInstance {
        let state = self.monitor.state();
        let is_probe_passing = matches!(self.definition.check, Check::Probe(_)) && state.verdict.is_ok();
        SavedInstance {
            registration: (self.source == Source::Api).then(|| self.definition.registration.clone()),
            draining: self.is_draining,
            ttl_expiry_ms: state.expiry_ms,
            passing_port: is_probe_passing.then(|| self.definition.service.port()),
        }
    }
}

/// The agent's instances. A change is made to a clone, which replaces the table once it is saved.
#[derive(Clone)]
pub(super) struct Table {
    pub(super) instances: BTreeMap<String, LocalInstance>,
    pub(super) signals: Arc<Signals>,
    /// The agent's HTTP listeners.
    listeners: Arc<[SocketAddr]>,
}

impl Table {
    pub(super) fn new(listeners: Arc<[SocketAddr]>) -> Table {
        Table { instances: BTreeMap::new(), signals: Arc::default(), listeners }
    }

    pub(super) fn reach(&self, source: Source) -> Reach {
        match source {
            Source::Settings => Reach::Anywhere,
            Source::Api => Reach::ThisNode { listeners: Arc::clone(&self.listeners) },
        }
    }

    /// Adds an instance with the state that an earlier run saved. A check that was passing passes until its first result.
    pub(super) fn restore(&mut self, definition: Arc<Definition>, source: Source, saved: &Saved) {
        let saved = saved.services.get(definition.name()).cloned().unwrap_or_default();
        let was_passing = saved.passing_port == Some(definition.service.port());
        self.start(definition, source, &saved, was_passing);
    }

    /// Adds or replaces an instance. A replacement keeps the drain and, on the same port, passes until its check fails.
    pub(super) fn insert(&mut self, definition: Arc<Definition>, source: Source) {
        let Some(old) = self.instances.get_mut(definition.name()) else {
            return self.start(definition, source, &SavedInstance::default(), false);
        };
        let is_same_port = old.definition.service.port() == definition.service.port();
        if is_same_port && old.source == source && old.definition.check == definition.check {
            old.definition = definition;
            return;
        }
        let was_passing = is_same_port && old.monitor.state().verdict.is_ok();
        let mut saved = old.saved();
        saved.ttl_expiry_ms = saved.ttl_expiry_ms.filter(|_| is_same_port);
        self.start(definition, source, &saved, was_passing);
    }

    fn start(&mut self, definition: Arc<Definition>, source: Source, saved: &SavedInstance, was_passing: bool) {
        let state = match (&definition.check, saved.ttl_expiry_ms) {
            (Check::None, _) => CheckState::with_verdict(Ok(())),
            (Check::Probe(_), _) if was_passing => CheckState::with_verdict(Ok(())),
            (Check::Ttl(ttl), Some(expiry_ms)) => CheckState::restored(expiry_ms, *ttl, now()),
            _ => CheckState::default(),
        };
        let name = definition.name().to_owned();
        let monitor = Arc::new(Monitor::start(&name, &definition.check, self.reach(source), state, &self.signals));
        self.instances.insert(name, LocalInstance { definition, source, is_draining: saved.draining, monitor });
    }

    /// Replaces the services of the settings, which supersede registrations of the same name.
    pub(super) fn configure(&mut self, configured: &Definitions) {
        self.instances.retain(|name, instance| instance.source == Source::Api || configured.contains_key(name));
        for (name, definition) in configured {
            if self.instances.get(name).is_some_and(|instance| instance.source == Source::Api) {
                log_superseded(name);
            }
            self.insert(Arc::clone(definition), Source::Settings);
        }
    }

    pub(super) fn saved(&self) -> Saved {
        let all = self.instances.iter().map(|(name, instance)| (name.clone(), instance.saved()));
        Saved { services: all.filter(|(_, saved)| *saved != SavedInstance::default()).collect() }
    }
}

pub(super) fn log_superseded(service: &str) {
    warn!(target: LOG, service, "the settings define this service, so its registration over the API is discarded");
}
