//! Why the registry refuses a change, and how the APIs say so.

use super::catalog::problem;
use super::check::GRPC_QUERY;
use super::target::TargetError;
use axum::http::StatusCode;
use bruit::service::ServiceError;
use bruit_http::{Problem, ProblemCode, abridge};
use std::io;

/// Why a command was refused. Nothing was changed.
#[derive(Debug)]
pub(super) enum Refusal {
    /// No instance has the id. It may be the name of a service, whose instances have these ids.
    Unknown(Vec<String>),
    /// The instance belongs to the settings.
    Configured,
    NoTtlCheck,
    UnknownCheck,
    /// The check with this id belongs to the settings.
    ConfiguredCheck(String),
    /// Another owner has a check with this id.
    CheckIdTaken(String),
    /// Consul's API may not remove the check.
    ImmovableCheck,
    /// The check takes no reports.
    IsProbe,
    /// A check that removes its instance has no registered one.
    NothingToRemove,
    /// The target of a gRPC check has a `?`.
    GrpcQuery,
    CheckLimit {
        amount: usize,
        what: &'static str,
        limit: usize,
    },
    Target(TargetError),
    Node(ServiceError),
    Disk(io::Error),
}

/// Returns the answer to a report that has taken effect while the file cannot be written.
pub(super) fn unsaved(error: &str) -> Problem {
    let detail = format!(
        "the report is applied, but a restart may undo it, because the data directory cannot be \
         written ({error}): repair the disk"
    );
    Problem::new(StatusCode::GATEWAY_TIMEOUT, ProblemCode::TooFewAcks, detail)
}

/// Returns the answer to a command for the instance or check with this id.
pub(super) fn refused(id: &str, refusal: Refusal) -> Problem {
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
        Refusal::UnknownCheck => (
            StatusCode::NOT_FOUND,
            ProblemCode::UnknownCheck,
            format!("this agent has no check {id:?}"),
        ),
        Refusal::ConfiguredCheck(id) => (
            StatusCode::CONFLICT,
            ProblemCode::ConfiguredService,
            format!(
                "the check {:?} is defined in the agent's settings: change it there and reload",
                abridge(&id)
            ),
        ),
        Refusal::CheckIdTaken(id) => (
            StatusCode::CONFLICT,
            ProblemCode::CheckIdTaken,
            format!(
                "the check {:?} has another owner: remove it, or choose another id",
                abridge(&id)
            ),
        ),
        Refusal::ImmovableCheck => (
            StatusCode::CONFLICT,
            ProblemCode::CheckIdTaken,
            format!(
                "the check {id:?} came from the native API or an earlier release: remove it with \
                 the native API"
            ),
        ),
        Refusal::IsProbe => (
            StatusCode::CONFLICT,
            ProblemCode::NoTtlCheck,
            format!("the check {id:?} has no TTL, so it takes no reports"),
        ),
        Refusal::NothingToRemove => {
            return Problem::bad_request("removal after a failure requires a registered instance");
        }
        Refusal::GrpcQuery => return Problem::bad_request(GRPC_QUERY),
        Refusal::CheckLimit { amount, what, limit } => {
            return Problem::bad_request(format!(
                "there would be {amount} {what}, but the limit is {limit}"
            ));
        }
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
