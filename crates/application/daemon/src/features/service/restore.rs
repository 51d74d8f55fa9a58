//! Restores the agent's services before its node starts, so that the node's first announcement has
//! their true status.

use super::check::Check;
use super::definition::Definition;
use super::instance::LocalInstance;
use super::running::{Placed, Source};
use super::saved::{Saved, SavedResult};
use super::table::{Definitions, Table, log_superseded};
use super::target::Reach;
use super::{LOG, ServiceSettings};
use crate::data_file;
use crate::launch::Permanent;
use crate::settings::Settings;
use anyhow::{Result, anyhow, bail};
use bruit::Membership;
use bruit::service::{Service, check_capacity};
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
    let remedy = match cause.kind() {
        ErrorKind::PermissionDenied => {
            "give the data directory and its files to the agent's user with `chown -R`"
        }
        _ => "repair the file, or delete it and register them again",
    };
    let message = format!("cannot restore the services from {path}: {cause}; {remedy}");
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

/// The validated contents of the file.
#[derive(Default)]
pub(super) struct Contents {
    saved: Saved,
    registered: Vec<Definition>,
    /// The checks that were registered separately.
    checks: Vec<(Placed, Option<SavedResult>)>,
}

impl Restored {
    /// Reads the saved services, which blocks, and runs the first checks. `listeners` are the
    /// agent's HTTP listeners.
    pub(crate) async fn start(
        settings: &Settings,
        listeners: Arc<[SocketAddr]>,
    ) -> Result<Restored> {
        let ServiceSettings { configured, node_checks, check_networks, .. } = &*settings.get();
        let networks = watch::Sender::new(check_networks.clone());
        let mut table = Table::new(Reach::ThisNode { listeners, networks: networks.subscribe() });
        let Some(Contents { saved, registered, checks }) = read(settings)? else {
            return Ok(Restored { table, saved: None, networks });
        };
        table.drain = saved.draining.then(|| saved.drain_note.clone());
        let configured = configured.values().map(|one| (Arc::clone(one), Source::Settings));
        let registered = registered.into_iter().map(|one| (Arc::new(one), Source::Api));
        for (definition, source) in configured.chain(registered) {
            let id = definition.id().to_owned();
            if definition.has_initial_status() && !saved.services.contains_key(&id) {
                table.insert(definition, source);
                continue;
            }
            let state = saved.services.get(&id).cloned().unwrap_or_default();
            let instance = LocalInstance::restore(definition, source, &state, &table.runner);
            table.instances.insert(id, instance);
        }
        for (placed, result) in checks {
            let owner = match placed.instance.as_ref().map(|id| table.instances.get_mut(id)) {
                Some(Some(instance)) if !instance.lists(&placed.id) => &mut instance.separate,
                None if !node_checks.contains_key(&placed.id) => &mut table.node_checks,
                // The settings have dropped the instance, or have superseded the check.
                _ => continue,
            };
            owner.push(table.runner.restore(placed, result));
        }
        for (id, check) in node_checks {
            let known = saved.checks.iter().find(|one| one.id == *id);
            let placed = Placed::separate(check.clone(), None, Source::Settings);
            table.node_checks.push(match known {
                None if check.initial_verdict().is_some() => table.runner.replace(placed, None),
                _ => table.runner.restore(placed, known.and_then(|one| one.result)),
            });
        }
        let first_results = join_all(table.probes().map(|probe| probe.monitor.first_result()));
        _ = timeout(FIRST_CHECK_WAIT, first_results).await;
        Ok(Restored { table, saved: Some(saved), networks })
    }

    /// Returns the services with their current status.
    pub(crate) fn services(&self) -> Vec<Service> {
        self.table.services().collect()
    }
}

/// Returns the contents of the file, or `None` if the agent must not use it.
/// This blocks.
pub(super) fn read(settings: &Settings) -> Result<Option<Contents>> {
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
    let checks =
        separate_checks(&saved, configured).map_err(|cause| restore_error(&path, &cause))?;
    let all = configured.values().map(Arc::as_ref).chain(&registered);
    if let Err(error) = check_capacity(all.map(|definition| &definition.service)) {
        bail!(Permanent(format!(
            "the settings have {} instances and {} has {} more, so remove some from the \
             settings ({error})",
            configured.len(),
            path.display(),
            registered.len()
        )));
    }
    Ok(Some(Contents { saved, registered, checks }))
}

/// Returns the saved registrations that the settings do not supersede.
fn registered(saved: &Saved, configured: &Definitions) -> io::Result<Vec<Definition>> {
    let invalid = |why: String| io::Error::new(ErrorKind::InvalidData, why);
    let mut all = Vec::new();
    for (id, instance) in &saved.services {
        let Some(registration) = instance.unpacked_registration(id) else { continue };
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

/// Returns the checks that were registered separately, except those of a superseded registration.
fn separate_checks(
    saved: &Saved,
    configured: &Definitions,
) -> io::Result<Vec<(Placed, Option<SavedResult>)>> {
    let instances = saved
        .services
        .iter()
        .filter(|(id, one)| one.registration.is_none() || !configured.contains_key(*id));
    let mut all = Vec::new();
    for (instance, checks) in
        instances.map(|(id, one)| (Some(id), &one.checks)).chain([(None, &saved.checks)])
    {
        for one in checks {
            let Some(given) = &one.check else { continue };
            let invalid =
                |why| io::Error::new(ErrorKind::InvalidData, format!("check {:?}: {why}", one.id));
            let check = Arc::new(Check::new(given).map_err(invalid)?);
            let placed = Placed {
                id: one.id.clone(),
                instance: instance.cloned(),
                source: Source::Api,
                check,
            };
            all.push((placed, one.result));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_of_another_user_is_not_to_be_deleted() {
        let error = restore_error(Path::new(FILE), &ErrorKind::PermissionDenied.into()).to_string();
        assert!(error.contains("chown") && !error.contains("delete"), "{error}");
    }
}
