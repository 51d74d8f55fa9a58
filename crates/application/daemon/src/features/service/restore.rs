//! Restores the agent's services before its node starts, so that the node's first announcement has
//! their true status.

use super::definition::Definition;
use super::saved::Saved;
use super::table::{Definitions, Source, Table, log_superseded};
use super::target::Reach;
use super::{LOG, ServiceSettings};
use crate::data_file;
use crate::launch::Permanent;
use crate::settings::Settings;
use anyhow::{Result, anyhow, bail};
use bruit::Membership;
use bruit::service::{MAX_SERVICES_PER_NODE, Service};
use futures_util::future::join_all;
use ipnet::IpNet;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::timeout;
use tracing::warn;

/// The file in the data directory that stores registrations, drains and TTLs.
pub(super) const FILE: &str = "services.json";
/// How long the start waits for the first checks. The agent's own probes are not answered
/// meanwhile, and Kubernetes gives them a second. A slower check delays only readiness.
const FIRST_CHECK_WAIT: Duration = Duration::from_millis(750);

/// Returns the error for saved services that cannot be used. Starting without them would lose
/// registrations and end drains.
fn restore_error(path: &Path, cause: &io::Error) -> anyhow::Error {
    let path = path.display();
    let message = format!(
        "cannot restore the services from {path}: {cause}; repair the file, or delete it and \
         register them again"
    );
    match cause.kind() {
        ErrorKind::InvalidData | ErrorKind::PermissionDenied | ErrorKind::IsADirectory => {
            anyhow!(Permanent(message))
        }
        _ => anyhow!(message),
    }
}

/// The services that an agent starts with. Their checks are running.
pub(crate) struct Restored {
    pub(super) table: Table,
    /// The contents of the file, or `None` if the agent must not write it.
    pub(super) saved: Option<Saved>,
    /// Sets the further networks that the checks of registered instances may reach.
    pub(super) networks: watch::Sender<Vec<IpNet>>,
}

impl Restored {
    /// Reads the saved services, which blocks, and runs the first checks. `listeners` are the
    /// agent's HTTP listeners.
    pub(crate) async fn start(
        settings: &Settings,
        listeners: Arc<[SocketAddr]>,
    ) -> Result<Restored> {
        let ServiceSettings { configured, check_networks, .. } = &*settings.get();
        let networks = watch::Sender::new(check_networks.clone());
        let mut table = Table::new(Reach::ThisNode { listeners, networks: networks.subscribe() });
        let Some((saved, registered)) = read(settings)? else {
            return Ok(Restored { table, saved: None, networks });
        };
        table.is_draining = saved.draining;
        for definition in configured.values() {
            table.restore(Arc::clone(definition), Source::Settings, &saved);
        }
        for definition in registered {
            table.restore(Arc::new(definition), Source::Api, &saved);
        }
        let probes = table.instances.values().flat_map(|instance| instance.probes());
        _ = timeout(FIRST_CHECK_WAIT, join_all(probes.map(|monitor| monitor.first_result()))).await;
        Ok(Restored { table, saved: Some(saved), networks })
    }

    /// Returns the services with their current status.
    pub(crate) fn services(&self) -> Vec<Service> {
        self.table.services().collect()
    }
}

/// Returns the contents of the file and its registrations, or `None` if the agent must not use it.
/// This blocks.
pub(super) fn read(settings: &Settings) -> Result<Option<(Saved, Vec<Definition>)>> {
    let Some(path) = settings.data_dir.as_ref().map(|dir| dir.join(FILE)) else {
        return Ok(Some(Default::default()));
    };
    if settings.membership == Membership::Partial {
        if path.exists() {
            warn!(
                target: LOG,
                file = %path.display(),
                "services require full membership, so the saved ones are ignored"
            );
        }
        return Ok(None);
    }
    let saved = data_file::read(&path).map_err(|cause| restore_error(&path, &cause))?;
    let configured = &settings.get::<ServiceSettings>().configured;
    let registered =
        registered(&saved, configured).map_err(|cause| restore_error(&path, &cause))?;
    if registered.len() + configured.len() > MAX_SERVICES_PER_NODE {
        bail!(Permanent(format!(
            "the settings have {} instances and {} has {} more, but the limit is \
             {MAX_SERVICES_PER_NODE}; remove some from the settings",
            configured.len(),
            path.display(),
            registered.len()
        )));
    }
    Ok(Some((saved, registered)))
}

/// Returns the saved registrations that the settings do not supersede.
fn registered(saved: &Saved, configured: &Definitions) -> io::Result<Vec<Definition>> {
    let invalid = |why: String| io::Error::new(ErrorKind::InvalidData, why);
    let mut all = Vec::new();
    for (id, instance) in &saved.services {
        let Some(registration) = instance.registration.clone() else { continue };
        let name = instance.name.as_ref().unwrap_or(id);
        let definition = Definition::new(name, registration)
            .map_err(|why| invalid(format!("service {id:?}: {why}")))?;
        if configured.contains_key(definition.id()) {
            log_superseded(id)
        } else {
            all.push(definition)
        }
    }
    Ok(all)
}
