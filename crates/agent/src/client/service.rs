//! The requests of `bruit service`. The command line has validated the names, so they need no escaping.

use super::{AGENT_TOO_OLD, Failure, Reply, Request};
use crate::cli::{AddOptions, ServiceCommand};
use crate::exit;
use bruit_api::problem::ProblemCode;
use bruit_api::service::{FailureReport, Registration};
use std::time::Duration;

pub(super) fn path(name: &str) -> String {
    format!("/v1/services/{name}")
}

pub(super) fn request(command: &ServiceCommand) -> Request {
    match command {
        ServiceCommand::Add(options) => Request::with_body("PUT", path(&options.service.name), &registration(options)),
        ServiceCommand::Rm(service) => Request::new("DELETE", path(&service.name)),
        ServiceCommand::Ls { name: Some(name) } => Request::get(path(name)),
        ServiceCommand::Ls { name: None } => Request::get("/v1/instances"),
        ServiceCommand::Drain(service) => Request::new("POST", path(&service.name) + "/drain"),
        ServiceCommand::Resume(service) => Request::new("POST", path(&service.name) + "/resume"),
        ServiceCommand::Pass(service) => Request::new("POST", path(&service.name) + "/pass"),
        ServiceCommand::Fail { service, reason } => {
            Request::with_body("POST", path(&service.name) + "/fail", &FailureReport { reason: reason.clone() })
        }
    }
}

/// Fails if the agent lacks the routes, which would otherwise look as if the service did not exist.
pub(super) fn require_support(reply: Reply) -> Result<Reply, Failure> {
    if reply.status == 405 || reply.has_code(&ProblemCode::NoSuchRoute) {
        return Err(Failure::new(exit::CONFLICT, AGENT_TOO_OLD));
    }
    Ok(reply)
}

fn registration(options: &AddOptions) -> Registration {
    let millis = |time: Option<Duration>| time.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
    Registration {
        port: options.port,
        tags: options.tags.iter().cloned().collect(),
        check_http: options.check_http.clone(),
        check_tcp: options.check_tcp.clone(),
        check_ttl_ms: millis(options.check_ttl),
        interval_ms: millis(options.interval),
        timeout_ms: millis(options.timeout),
        success_threshold: options.success_threshold,
        failure_threshold: options.failure_threshold,
        tls_skip_verify: options.tls_skip_verify,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_agent_without_the_routes_is_too_old() {
        let reply = |code: ProblemCode| Reply { status: 404, value: json!({ "status": 404, "code": code, "detail": "" }) };
        assert_eq!(require_support(reply(ProblemCode::NoSuchRoute)).err().map(|failure| failure.code), Some(exit::CONFLICT));
        assert!(require_support(Reply { status: 404, value: json!({}) }).is_ok());
    }
}
