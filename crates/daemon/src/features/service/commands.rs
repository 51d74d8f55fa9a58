//! Routes that change this agent's services.

use super::catalog::{service_name, status};
use super::definition::Definition;
use super::registry::{Refusal, Registry};
use super::target::TargetError;
use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::service::{Service, ServiceError};
use bruit_api::service::{FailureReport, LocalService};
use bruit_http::{Body, JsonResult, Path, Problem, ProblemCode, abridge, body_bytes, body_json};
use std::sync::Arc;

type Answer = JsonResult<LocalService>;

pub(super) async fn add(State(agent): State<Arc<Agent>>, Path(name): Path<String>, body: Body) -> Answer {
    let definition = Definition::new(&name, body_json(&body)?).map_err(Problem::bad_request)?;
    run(&agent, &name, |registry, _| async move { registry.add(definition).await }).await
}

pub(super) async fn remove(State(agent): State<Arc<Agent>>, Path(name): Path<String>) -> Answer {
    run(&agent, &name, |registry, name| async move { registry.remove(&name).await }).await
}

pub(super) async fn drain(State(agent): State<Arc<Agent>>, Path(name): Path<String>) -> Answer {
    run(&agent, &name, |registry, name| async move { registry.set_draining(&name, true).await }).await
}

pub(super) async fn resume(State(agent): State<Arc<Agent>>, Path(name): Path<String>) -> Answer {
    run(&agent, &name, |registry, name| async move { registry.set_draining(&name, false).await }).await
}

pub(super) async fn pass(State(agent): State<Arc<Agent>>, Path(name): Path<String>) -> Answer {
    run(&agent, &name, |registry, name| async move { registry.report(&name, None).await }).await
}

pub(super) async fn fail(State(agent): State<Arc<Agent>>, Path(name): Path<String>, body: Body) -> Answer {
    let report: FailureReport = if body_bytes(&body)?.is_empty() { FailureReport::default() } else { body_json(&body)? };
    let reason = report.reason.as_deref().map(str::trim).filter(|reason| !reason.is_empty()).unwrap_or("reported as failing");
    let reason = abridge(reason).replace(char::is_control, " ");
    run(&agent, &name, |registry, name| async move { registry.report(&name, Some(&reason)).await }).await
}

/// Runs a command in a task of its own, so that a client that disconnects cannot leave it half applied.
async fn run<F>(agent: &Agent, name: &str, command: impl FnOnce(Arc<Registry>, String) -> F) -> Answer
where
    F: Future<Output = Result<Service, Refusal>> + Send + 'static,
{
    let name = service_name(name)?;
    let outcome = tokio::spawn(command(agent.state(), name.clone())).await;
    let service = outcome.map_err(|_| problem(ServiceError::Stopped))?.map_err(|refusal| refused(&name, refusal))?;
    Ok(Json(LocalService {
        name,
        port: service.port(),
        status: status(service.status()),
        reason: service.reason().map(Into::into),
        persistent: agent.state::<Registry>().is_persistent(),
    }))
}

fn refused(name: &str, refusal: Refusal) -> Problem {
    let (status, code, detail) = match refusal {
        Refusal::Node(error) => return problem(error),
        Refusal::Unknown => (StatusCode::NOT_FOUND, ProblemCode::UnknownService, format!("this agent has no service {name:?}")),
        Refusal::Configured => (
            StatusCode::CONFLICT,
            ProblemCode::ConfiguredService,
            format!("the service {name:?} is defined in the agent's settings: change it there and reload, or drain it"),
        ),
        Refusal::NoTtlCheck => (StatusCode::CONFLICT, ProblemCode::NoTtlCheck, format!("the service {name:?} has no TTL check")),
        Refusal::Target(error) => {
            let remedy = match error {
                TargetError::AgentListener => "give the address of the service",
                _ => "a check of another host must be defined in the agent's settings",
            };
            (
                StatusCode::FORBIDDEN,
                ProblemCode::ForbiddenTarget,
                format!("cannot register the check: {}; {remedy}", error.reason()),
            )
        }
        Refusal::Disk(error) => (
            StatusCode::INSUFFICIENT_STORAGE,
            ProblemCode::DiskFailing,
            format!("nothing was changed, because the data directory cannot be written ({error}): repair the disk and try again"),
        ),
    };
    Problem::new(status, code, detail)
}

pub(super) fn problem(error: ServiceError) -> Problem {
    let (status, code) = match error {
        ServiceError::NotSynced => (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced),
        ServiceError::PartialMembership => (StatusCode::CONFLICT, ProblemCode::NeedsAllMembers),
        ServiceError::Stopped => (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Stopped),
        _ => (StatusCode::UNPROCESSABLE_ENTITY, ProblemCode::OutOfBounds),
    };
    Problem::new(status, code, error.to_string())
}
