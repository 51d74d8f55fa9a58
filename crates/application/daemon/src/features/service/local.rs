//! This agent's instances, as its APIs read and change them.

use super::catalog::{problem, status};
use super::check::Check;
use super::check_state::{Outcome, Verdict};
use super::definition::Definition;
use super::output;
use super::refusal::{Refusal, refused, unsaved};
use super::registry::{Changed, Checks, Registry, Reported};
use super::running::{REPORTED_WARNING, Running};
use super::table::{OtherChecks, Removable};
use crate::agent::Agent;
use bruit::service::{Service, ServiceError};
use bruit_api::check::{self as api, CheckReport, CheckStatus, LocalCheck, MAX_OUTPUT_BYTES};
use bruit_api::service::{LocalService, NodeDrain, Registration};
use bruit_http::{Audience, Audit, Problem, abridge};
use std::sync::Arc;

/// The instances of an agent at one moment.
pub(crate) struct Overview {
    pub(crate) is_node_draining: bool,
    pub(crate) drain_note: String,
    pub(crate) node_checks: Vec<LocalCheck>,
    pub(crate) instances: Vec<InstanceOverview>,
}

impl Overview {
    /// Leaves out what `audience` [may not see](hide_details).
    pub(crate) fn shown_to(mut self, audience: Audience) -> Overview {
        let of_instances = self.instances.iter_mut().flat_map(|instance| &mut instance.checks);
        hide_details(self.node_checks.iter_mut().chain(of_instances), audience);
        self
    }
}

/// Removes each target, and replaces each output with the reason, unless `audience` may change services.
///
/// An output comes from a script or a private port, and can hold secrets that no mask recognises.
/// So can the path of a URL.
pub(super) fn hide_details<'a>(
    checks: impl Iterator<Item = &'a mut LocalCheck>,
    audience: Audience,
) {
    if !audience.may_change_services {
        for check in checks {
            check.target = None;
            check.output = check.reason.clone().unwrap_or_default();
        }
    }
}

pub(crate) struct InstanceOverview {
    pub(crate) service: Service,
    /// Whether this instance is drained, regardless of the node.
    pub(crate) is_draining: bool,
    pub(crate) drain_note: String,
    pub(crate) checks: Vec<LocalCheck>,
}

/// A handle to the instances of an agent. A change runs in a task of its own, so a client that
/// disconnects cannot leave it half applied.
pub(crate) struct Local(Arc<Registry>);

impl Local {
    pub(crate) fn of(agent: &Agent) -> Local {
        Local(Arc::clone(&agent.state.registry))
    }

    pub(crate) fn overview(&self) -> Overview {
        let table = self.0.table();
        let instances = table.instances.values().map(|instance| InstanceOverview {
            service: table.service(instance),
            is_draining: instance.drain.is_some(),
            drain_note: instance.drain.clone().unwrap_or_default(),
            checks: describe(instance.checks()),
        });
        Overview {
            is_node_draining: table.drain.is_some(),
            drain_note: table.drain.clone().unwrap_or_default(),
            node_checks: describe(&table.node_checks),
            instances: instances.collect(),
        }
    }

    pub(super) fn checks(&self) -> Vec<LocalCheck> {
        describe(self.0.table().checks())
    }

    /// Returns the id that a request to the native API means. There, the default id is in lower
    /// case, however the name was written. All other methods take exact ids.
    pub(super) fn resolve(&self, id: String) -> String {
        let instances = &self.0.table().instances;
        let lower = id.to_ascii_lowercase();
        if !instances.contains_key(&id) && instances.contains_key(&lower) { lower } else { id }
    }

    pub(super) async fn get(&self, id: &str) -> Result<LocalService, Problem> {
        self.change(id, |registry, id| async move { registry.current(&id) }).await
    }

    /// Returns why the instances could not be written to the data directory.
    pub(crate) fn write_error(&self) -> Option<String> {
        self.0.write_error.borrow().clone()
    }

    /// Adds an instance, or replaces the one with its id, together with the checks that it lists.
    pub(crate) async fn add(
        &self,
        name: &str,
        registration: Registration,
    ) -> Result<LocalService, Problem> {
        self.put(name, registration, None).await
    }

    /// Like [`add`](Self::add), but each check replaces the one with its id, and takes its status.
    pub(crate) async fn register(
        &self,
        name: &str,
        registration: Registration,
        others: OtherChecks,
    ) -> Result<LocalService, Problem> {
        self.put(name, registration, Some(others)).await
    }

    async fn put(
        &self,
        name: &str,
        registration: Registration,
        merge: Option<OtherChecks>,
    ) -> Result<LocalService, Problem> {
        let definition = Definition::new(name, registration).map_err(Problem::bad_request)?;
        let id = definition.id().to_owned();
        self.change(&id, |registry, _| async move { registry.add(definition, merge).await }).await
    }

    pub(crate) async fn remove(&self, id: &str) -> Result<LocalService, Problem> {
        self.change(id, |registry, id| async move { registry.remove(&id).await }).await
    }

    pub(crate) async fn set_draining(
        &self,
        id: &str,
        is_draining: bool,
    ) -> Result<LocalService, Problem> {
        self.set_drain(Some(id), is_draining.then(String::new)).await?;
        self.get(id).await
    }

    /// Drains an instance, or the node.
    pub(crate) async fn drain_with_note(
        &self,
        id: Option<&str>,
        note: &str,
    ) -> Result<(), Problem> {
        self.set_drain(id, Some(output::truncate(note, MAX_OUTPUT_BYTES).into())).await
    }

    async fn set_drain(&self, id: Option<&str>, note: Option<String>) -> Result<(), Problem> {
        let instance = id.map(str::to_owned);
        self.run(id.unwrap_or_default(), |registry, _| async move {
            registry.set_drain(instance.as_deref(), note).await
        })
        .await
    }

    /// Adds a check to an instance, or to the node. It replaces any with its id, and takes its
    /// status.
    pub(crate) async fn add_check(
        &self,
        id: &str,
        instance: Option<String>,
        check: api::Check,
    ) -> Result<LocalCheck, Problem> {
        let check = Check::with_id(id, check).map_err(Problem::bad_request)?;
        let owner = instance.clone().unwrap_or_default();
        let added = self.run(&owner, |registry, _| async move {
            registry.add_check(instance.as_deref(), check).await
        });
        Ok(added.await?.describe())
    }

    pub(crate) async fn remove_check(
        &self,
        id: &str,
        removable: Removable,
    ) -> Result<Vec<LocalCheck>, Problem> {
        let removed = self.run(id, |registry, id| async move {
            registry.change(|table| table.remove_check(&id, removable)).await
        });
        Ok(describe(&removed.await?))
    }

    pub(crate) async fn report_check(
        &self,
        id: &str,
        report: CheckReport,
        audit: &Audit,
    ) -> Result<Vec<LocalCheck>, Problem> {
        self.report(id, Checks::WithId, report, audit).await
    }

    pub(super) async fn report(
        &self,
        id: &str,
        checks: Checks,
        report: CheckReport,
        audit: &Audit,
    ) -> Result<Vec<LocalCheck>, Problem> {
        let outcome = outcome(&report)?;
        let reported =
            self.run(id, |registry, id| async move { registry.report(&id, checks, outcome).await });
        let Reported { checks, has_new_verdict } = reported.await?;
        audit.has_changed(has_new_verdict);
        // A repeated report writes nothing, but is no more durable than the first one.
        self.write_error().map_or_else(|| Ok(describe(&checks)), |error| Err(unsaved(&error)))
    }

    pub(crate) async fn set_node_draining(&self, is_draining: bool) -> Result<NodeDrain, Problem> {
        self.set_drain(None, is_draining.then(String::new)).await?;
        Ok(NodeDrain {
            draining: is_draining,
            instances: self.0.table().instances.len(),
            persistent: self.0.is_persistent(),
        })
    }

    async fn change<F>(
        &self,
        id: &str,
        command: impl FnOnce(Arc<Registry>, String) -> F,
    ) -> Result<LocalService, Problem>
    where
        F: Future<Output = Result<Changed, Refusal>> + Send + 'static,
    {
        let Changed { service, has_replaced } = self.run(id, command).await?;
        Ok(LocalService {
            name: service.name().into(),
            id: service.id().into(),
            replaced: has_replaced,
            node_draining: self.0.table().drain.is_some(),
            port: service.port(),
            status: status(service.status()),
            reason: service.reason().map(Into::into),
            persistent: self.0.is_persistent(),
        })
    }

    async fn run<T: Send + 'static, F>(
        &self,
        id: &str,
        command: impl FnOnce(Arc<Registry>, String) -> F,
    ) -> Result<T, Problem>
    where
        F: Future<Output = Result<T, Refusal>> + Send + 'static,
    {
        let outcome = tokio::spawn(command(Arc::clone(&self.0), id.into())).await;
        outcome
            .map_err(|_| problem(ServiceError::Stopped))?
            .map_err(|refusal| refused(&abridge(id), refusal))
    }
}

fn describe<'a>(checks: impl IntoIterator<Item = &'a Running>) -> Vec<LocalCheck> {
    checks.into_iter().map(Running::describe).collect()
}

fn outcome(report: &CheckReport) -> Result<Outcome, Problem> {
    let reason = |default: &str| match output::clean(&report.reason, &[]).trim() {
        "" => default.into(),
        reason => abridge(reason).replace(char::is_control, " "),
    };
    let verdict = match &report.status {
        CheckStatus::Passing => Verdict::Passing,
        CheckStatus::Warning => Verdict::Warning(reason(REPORTED_WARNING)),
        CheckStatus::Failing => Verdict::Failing(reason("reported as failing")),
        CheckStatus::Other(other) => {
            return Err(Problem::bad_request(format!(
                "the status is {:?}, but must be passing, warning or failing",
                abridge(other)
            )));
        }
    };
    Ok(Outcome { verdict, output: output::clean(&report.output, &[]) })
}
