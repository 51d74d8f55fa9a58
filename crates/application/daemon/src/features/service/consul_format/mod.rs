//! Consul's JSON for services and checks, which `services_dir` and Consul's API both accept, and
//! the names that it reserves.

mod definitions;
mod fields;
mod file_syntax;
mod registration;

pub(super) use definitions::Definitions;
pub(crate) use registration::{SeparateCheck, translate};

use axum::http::StatusCode;
use bruit_api::check::CheckStatus;
use bruit_api::service::Registration;
use bruit_http::{Problem, ProblemCode, abridge};

pub(crate) const PASSING: &str = "passing";
pub(crate) const WARNING: &str = "warning";
pub(crate) const CRITICAL: &str = "critical";

pub(crate) const LIVENESS_ID: &str = "serfHealth";
pub(crate) const NODE_MAINTENANCE_ID: &str = "_node_maintenance";
/// The id of the instance follows it.
pub(crate) const SERVICE_MAINTENANCE_PREFIX: &str = "_service_maintenance:";

/// The start of the metadata keys that hold an instance's tagged addresses, as `PORT ADDRESS`.
/// Consul's own keys have no dots.
const TAGGED_ADDRESS: &str = "address.";
/// The key of the metadata that holds a service's name as it was registered, if that has capitals.
pub(crate) const SPELLING: &str = "consul.name";
/// The key of the metadata that is present if `EnableTagOverride` was set.
pub(crate) const TAG_OVERRIDE: &str = "consul.tag-override";

pub(crate) fn default_name(service: &str) -> String {
    format!("Service '{service}' check")
}

/// Returns the name of an unnamed check in a registration, whose service is given in lower case.
pub(super) fn default_check_name(service: &str, registration: &Registration) -> String {
    default_name(registration.meta.get(SPELLING).map_or(service, String::as_str))
}

/// Returns whether the id stands for liveness or maintenance.
pub(crate) fn is_reserved_id(id: &str) -> bool {
    id == LIVENESS_ID || id == NODE_MAINTENANCE_ID || id.starts_with(SERVICE_MAINTENANCE_PREFIX)
}

pub(crate) fn parse_status(text: &str) -> Result<CheckStatus, Problem> {
    match text {
        PASSING | "pass" => Ok(CheckStatus::Passing),
        WARNING | "warn" => Ok(CheckStatus::Warning),
        CRITICAL | "fail" => Ok(CheckStatus::Failing),
        _ => Err(Problem::bad_request(format!(
            "Invalid check status {:?}: expected passing, warning or critical",
            abridge(text)
        ))),
    }
}

/// Returns the tag, the address and the port that an entry of the metadata holds, if any.
pub(crate) fn tagged_address<'a, 'b>(
    key: &'a str,
    value: &'b str,
) -> Option<(&'a str, &'b str, u16)> {
    let tag = key.strip_prefix(TAGGED_ADDRESS)?;
    let (port, address) = value.split_once(' ')?;
    Some((tag, address, port.parse().ok()?))
}

/// Returns whether an entry of the metadata holds another field of a registration.
pub(crate) fn is_reserved(key: &str, value: &str) -> bool {
    key == SPELLING || key == TAG_OVERRIDE || tagged_address(key, value).is_some()
}

/// Returns the error for a feature of Consul that is missing. Clients would read a 404 as "absent".
pub(crate) fn unsupported(reason: impl Into<String>) -> Problem {
    Problem::new(StatusCode::NOT_IMPLEMENTED, ProblemCode::NoSuchRoute, reason)
}
