//! This agent's instances, as its APIs read and change them.

use super::catalog::{problem, status};
use super::definition::Definition;
use super::registry::{Changed, Refusal, Registry, Report};
use super::target::TargetError;
use crate::agent::Agent;
use axum::http::StatusCode;
use bruit::service::{Service, ServiceError};
use bruit_api::service::{Check, LocalService, NodeDrain, Registration};
use bruit_http::{Problem, ProblemCode, abridge};
use std::sync::Arc;

/// The instances of an agent at one moment.
pub(crate) struct Overview {
    pub(crate) is_node_draining: bool,
    pub(crate) instances: Vec<InstanceOverview>,
}

pub(crate) struct InstanceOverview {
    pub(crate) service: Service,
    /// Whether this instance is drained, regardless of the node.
    pub(crate) is_draining: bool,
    pub(crate) checks: Vec<CheckOverview>,
}

pub(crate) struct CheckOverview {
    pub(crate) id: Option<String>,
    pub(crate) failure: Option<String>,
}

/// A handle to the instances of an agent. A change runs in a task of its own, so a client that
/// disconnects cannot leave it half applied.
pub(crate) struct Local(Arc<Registry>);

impl Local {
    pub(crate) fn of(agent: &Agent) -> Local {
        Local(agent.state())
    }

    pub(crate) fn overview(&self) -> Overview {
        let table = self.0.table();
        let instances = table.instances.values().map(|instance| {
            let checks = instance.checks();
            let checks = checks.map(|(check, monitor)| CheckOverview {
                id: check.id.clone(),
                failure: monitor.state().verdict.clone().err(),
            });
            InstanceOverview {
                service: table.service(instance),
                is_draining: instance.is_draining,
                checks: checks.collect(),
            }
        });
        Overview { is_node_draining: table.is_draining, instances: instances.collect() }
    }

    /// Returns why the instances could not be written to the data directory.
    pub(crate) fn write_error(&self) -> Option<String> {
        self.0.write_error.borrow().clone()
    }

    /// Returns the checks with which the instance with this id is registered.
    pub(crate) fn checks_of(&self, id: &str) -> Vec<Check> {
        self.0
            .table()
            .find(id)
            .map(|instance| instance.definition.registration.all_checks())
            .unwrap_or_default()
    }

    pub(crate) async fn add(
        &self,
        name: &str,
        registration: Registration,
    ) -> Result<LocalService, Problem> {
        let definition = Definition::new(name, registration).map_err(Problem::bad_request)?;
        let id = definition.id().to_owned();
        self.change(&id, |registry, _| async move { registry.add(definition).await }).await
    }

    pub(crate) async fn remove(&self, id: &str) -> Result<LocalService, Problem> {
        self.change(id, |registry, id| async move { registry.remove(&id).await }).await
    }

    pub(crate) async fn set_draining(
        &self,
        id: &str,
        is_draining: bool,
    ) -> Result<LocalService, Problem> {
        self.change(id, |registry, id| async move { registry.set_draining(&id, is_draining).await })
            .await
    }

    pub(crate) async fn report(&self, id: &str, report: Report) -> Result<LocalService, Problem> {
        let failure = report.failure.as_deref().map(|reason| match reason.trim() {
            "" => "reported as failing".into(),
            reason => abridge(reason).replace(char::is_control, " "),
        });
        let report = Report { failure, ..report };
        self.change(id, |registry, id| async move { registry.report(&id, &report).await }).await
    }

    pub(crate) async fn set_node_draining(&self, is_draining: bool) -> Result<NodeDrain, Problem> {
        self.run("", |registry, _| async move { registry.set_node_draining(is_draining).await })
            .await?;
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
            node_draining: self.0.table().is_draining,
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

fn refused(id: &str, refusal: Refusal) -> Problem {
    let (status, code, detail) = match refusal {
        Refusal::Node(error) => return problem(error),
        Refusal::Unknown(ids) if ids.is_empty() => (
            StatusCode::NOT_FOUND,
            ProblemCode::UnknownService,
            format!("this agent has no service {id:?}"),
        ),
        Refusal::Unknown(ids) => (
            StatusCode::NOT_FOUND,
            ProblemCode::UnknownService,
            format!(
                "this agent has no instance with the id {id:?}; give one of that service's ids: {}",
                ids.join(", ")
            ),
        ),
        Refusal::Configured => (
            StatusCode::CONFLICT,
            ProblemCode::ConfiguredService,
            format!(
                "the instance {id:?} is defined in the agent's settings: change it there and \
                 reload, or drain it"
            ),
        ),
        Refusal::NoTtlCheck => (
            StatusCode::CONFLICT,
            ProblemCode::NoTtlCheck,
            format!("the instance {id:?} has no TTL check that this report names"),
        ),
        Refusal::Target(error) => {
            let remedy = match error {
                TargetError::AgentListener => "give the address of the service",
                _ => {
                    "add its network to the setting `check_networks`, or define the instance in \
                     the agent's settings"
                }
            };
            let detail = format!("cannot register the check: {}; {remedy}", error.reason());
            (StatusCode::FORBIDDEN, ProblemCode::ForbiddenTarget, detail)
        }
        Refusal::Disk(error) => (
            StatusCode::INSUFFICIENT_STORAGE,
            ProblemCode::DiskFailing,
            format!(
                "nothing was changed, because the data directory cannot be written ({error}): \
                 repair the disk and try again"
            ),
        ),
    };
    Problem::new(status, code, detail)
}
