//! The services whose last instance has gone. The catalog no longer lists them, so nothing else
//! would show the outage.

use bruit::service::{Catalog, Instance, Status};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long a service counts as vanished, since it may have been retired on purpose.
const RETENTION: Duration = Duration::from_secs(3_600);
const MAX_SERVICES: usize = 256;

/// For each service, the node of its last instance and when that was removed.
#[derive(Default)]
pub(super) struct Vanished(BTreeMap<String, (String, Instant)>);

impl Vanished {
    /// Handles a change of an instance that has led to `catalog`. A drained one is not missed.
    pub(super) fn on_change(
        &mut self,
        old: Option<&Instance>,
        new: Option<&Instance>,
        catalog: &Catalog,
    ) {
        if let Some(new) = new {
            self.0.remove(new.service());
        } else if let Some(old) = old
            && old.status() != Status::Draining
            && catalog.instances(old.service()).is_empty()
        {
            self.0.retain(|_, (_, at)| at.elapsed() < RETENTION);
            if self.0.len() < MAX_SERVICES {
                self.0.insert(old.service().into(), (old.node().into(), Instant::now()));
            }
        }
    }

    /// Returns the name and the last node of each service.
    pub(super) fn list(&self) -> Vec<(String, String)> {
        let recent = self.0.iter().filter(|(_, (_, at))| at.elapsed() < RETENTION);
        recent.map(|(service, (node, _))| (service.clone(), node.clone())).collect()
    }
}
