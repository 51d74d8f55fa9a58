//! Consul's JSON for checks: each one on its own agent, and their combined result in the catalog.

use super::answer::Fingerprint;
use super::model::{self, Indexes};
use crate::features::service::consul_format::{
    CRITICAL, LIVENESS_ID, NODE_MAINTENANCE_ID, PASSING, SERVICE_MAINTENANCE_PREFIX, WARNING,
    default_name, is_reserved_id,
};
use crate::features::service::is_due_to;
use bruit::service::{Catalog, Instance, Service, Status};
use bruit_api::check::{CheckStatus, LocalCheck};
use serde::Serialize;

/// The type of a check that stands for a drain, and the combined status of any list that has one.
pub(super) const MAINTENANCE: &str = "maintenance";

const LIVENESS_NAME: &str = "Serf Health Status";

/// Returns whether the id is that of a check in the catalog. One with a further colon, such as
/// `service:web:1`, may mean a single check, which the catalog lacks.
pub(super) fn is_catalog_id(id: &str) -> bool {
    is_reserved_id(id) || id.strip_prefix("service:").is_some_and(|rest| !rest.contains(':'))
}

/// Returns whether a check in the catalog can have this name.
pub(super) fn is_catalog_name(name: &str) -> bool {
    name == LIVENESS_NAME
        || matches!(name.strip_suffix(" Maintenance Mode"), Some("Node" | "Service"))
        || (name.starts_with("Service '") && name.ends_with("' check"))
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Check<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    pub(super) id: String,
    name: String,
    pub(super) status: &'static str,
    notes: &'a str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: Vec<String>,
    #[serde(rename = "Type")]
    kind: String,
    definition: Definition,
    #[serde(flatten)]
    indexes: Indexes,
}

/// Consul fills it only for checks that no agent runs.
#[derive(Clone, Default, Serialize)]
struct Definition {}

impl<'a> Check<'a> {
    /// Returns the fields that all checks of an instance, or of the node itself, have in common.
    fn on(node: &'a str, service: Option<&'a Service>) -> Check<'a> {
        let Some(service) = service else { return Check { node, ..Check::default() } };
        Check {
            node,
            name: default_name(model::name(service)),
            service_id: service.id(),
            service_name: model::name(service),
            service_tags: service.tag_list(),
            ..Check::default()
        }
    }

    /// Returns a check that this agent runs.
    pub(super) fn local(
        node: &'a str,
        service: Option<&'a Service>,
        check: &'a LocalCheck,
    ) -> Check<'a> {
        let common = Check::on(node, service);
        Check {
            id: check.id.clone(),
            name: check.name.clone().unwrap_or(common.name),
            status: match check.status {
                CheckStatus::Passing => PASSING,
                CheckStatus::Warning => WARNING,
                _ => CRITICAL,
            },
            notes: check.notes.as_deref().unwrap_or_default(),
            output: &check.output,
            kind: check.kind.to_string(),
            ..common
        }
    }

    /// Returns the check of a drained instance, or of a drained node.
    pub(super) fn of_maintenance(
        node: &'a str,
        service: Option<&'a Service>,
        reason: &'a str,
    ) -> Check<'a> {
        let (id, subject) = match service {
            Some(service) => (format!("{SERVICE_MAINTENANCE_PREFIX}{}", service.id()), "Service"),
            None => (NODE_MAINTENANCE_ID.into(), "Node"),
        };
        Check {
            id,
            name: format!("{subject} Maintenance Mode"),
            status: CRITICAL,
            notes: reason,
            kind: MAINTENANCE.into(),
            ..Check::on(node, service)
        }
    }

    /// Returns a node's maintenance, if there is a reason for one, its own checks and its liveness.
    pub(super) fn of_node(
        catalog: &'a Catalog,
        node: &'a str,
        is_up: bool,
        drain_reason: Option<&'a str>,
    ) -> impl Iterator<Item = Check<'a>> {
        let (status, output) = if is_up {
            (PASSING, "Agent alive and reachable")
        } else {
            (CRITICAL, "Agent not live or unreachable")
        };
        let liveness = Check {
            id: LIVENESS_ID.into(),
            name: LIVENESS_NAME.into(),
            status,
            output,
            indexes: Fingerprint::of(&(node, is_up)).into(),
            ..Check::on(node, None)
        };
        let maintenance = drain_reason.map(|reason| Check {
            indexes: Fingerprint::of(&(node, reason)).into(),
            ..Check::of_maintenance(node, None, reason)
        });
        let own = catalog.node_checks(node).iter().map(move |check| {
            let status = match check.status {
                Status::Passing => PASSING,
                Status::Warning => WARNING,
                _ => CRITICAL,
            };
            Check {
                id: check.id.clone(),
                name: check.id.clone(),
                status,
                output: &check.reason,
                indexes: Fingerprint::of(&(node, &check.id, status, &check.reason)).into(),
                ..Check::on(node, None)
            }
        });
        maintenance.into_iter().chain(own).chain([liveness])
    }

    /// Returns the combined result of an instance's checks, which even one without checks has, and
    /// its own drain.
    ///
    /// Traefik and Fabio watch only the checks, and read a service when one changes. So their index
    /// covers all that the routes of a service show or select by.
    pub(super) fn of_instance(
        catalog: &'a Catalog,
        instance: &'a Instance,
    ) -> impl Iterator<Item = Check<'a>> {
        let service = instance.definition();
        let reason = service.reason().unwrap_or_default();
        let is_due_to_node =
            catalog.node_checks(instance.node()).iter().any(|check| is_due_to(reason, check));
        let output = if is_due_to_node { "" } else { reason };
        let status = match service.status() {
            _ if is_due_to_node => PASSING,
            _ if service.has_warning() => WARNING,
            Status::Passing => PASSING,
            Status::Draining if output.is_empty() => PASSING,
            _ => CRITICAL,
        };
        let member = instance.member();
        let indexes = model::fingerprint(instance)
            .and(&(status, output, service.status() == Status::Passing))
            .and(&(instance.is_member_up(), service.node_drain_reason()))
            .and(&(member.addresses(), Vec::from_iter(member.tags().iter())))
            .into();
        let combined = Check {
            id: format!("service:{}", service.id()),
            status,
            output,
            indexes,
            ..Check::on(instance.node(), Some(service))
        };
        // A drain without any reason does not tell whose it is, and counts as the instance's.
        let is_drained = service.status() == Status::Draining
            && (service.drain_reason().is_some() || service.node_drain_reason().is_none());
        let drain = is_drained.then(|| {
            let reason = service.drain_reason().unwrap_or_default();
            Check { indexes, ..Check::of_maintenance(instance.node(), Some(service), reason) }
        });
        [combined].into_iter().chain(drain)
    }

    /// Returns the status with which the check counts in a combined one.
    pub(super) fn effect(&self) -> &'static str {
        if self.kind == MAINTENANCE { MAINTENANCE } else { self.status }
    }
}
