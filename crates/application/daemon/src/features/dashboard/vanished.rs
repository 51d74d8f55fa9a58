//! The services whose last instance has gone. The catalog no longer lists them, so nothing else
//! would show the outage.

use bruit::Record;
use bruit::service::{Catalog, Instance, Status};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long a service counts as vanished, since its host may have been retired on purpose.
const RETENTION: Duration = Duration::from_secs(3_600);
const MAX_SERVICES: usize = 256;

/// The removal of a service's last instance.
#[derive(Clone)]
pub(super) struct Removal {
    pub(super) service: String,
    pub(super) node: String,
    /// Whether its agent was asked to remove it. Otherwise the instance went with its agent, or
    /// failed for too long.
    pub(super) is_deregistered: bool,
    at: Instant,
}

/// By the name of the service.
#[derive(Default)]
pub(super) struct Vanished(BTreeMap<String, Removal>);

impl Vanished {
    pub(super) fn on_listed(&mut self, instance: &Instance) {
        self.0.remove(instance.service());
    }

    /// Handles the removal of an instance that has led to `catalog`. A drained one is not missed.
    /// Only an instance's own agent knows whether it `has_expired`, so the others count it as
    /// deregistered. So does an agent that receives the state of a restarted member before its
    /// record, if no instance in that state names the new process. The alert therefore takes the
    /// maximum over all agents.
    pub(super) fn on_removed(&mut self, old: &Instance, has_expired: bool, catalog: &Catalog) {
        if old.status() == Status::Draining || !catalog.instances(old.service()).is_empty() {
            return;
        }
        let is_same_process = |member: &Record| {
            member.name() == old.node() && member.session() == old.member().session()
        };
        let removal = Removal {
            service: old.service().into(),
            node: old.node().into(),
            is_deregistered: !has_expired && catalog.members().any(is_same_process),
            at: Instant::now(),
        };
        self.0.retain(|_, removal| removal.at.elapsed() < RETENTION);
        if self.0.len() >= MAX_SERVICES && !removal.is_deregistered {
            // Batch jobs must not crowd out a loss.
            self.0.retain(|_, other| !other.is_deregistered);
        }
        if self.0.len() < MAX_SERVICES {
            self.0.insert(removal.service.clone(), removal);
        }
    }

    pub(super) fn list(&self) -> Vec<Removal> {
        self.0.values().filter(|removal| removal.at.elapsed() < RETENTION).cloned().collect()
    }
}
