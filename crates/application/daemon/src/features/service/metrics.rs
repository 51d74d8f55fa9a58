//! The metrics of the catalog and of the local checks.

use super::Registry;
use super::catalog::{status, summaries};
use crate::agent::Agent;
use crate::metrics::{Exposition, escaped};
use bruit::service::{Catalog, ServiceError};
use bruit_api::service::InstanceStatus::{self, Draining, Failing, Passing, Warning};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn write(page: &mut Exposition, agent: &Agent) {
    let registry = agent.state::<Registry>();
    let catalog = match registry.services.catalog() {
        Err(ServiceError::PartialMembership) => return,
        catalog => catalog.ok(),
    };
    page.gauge(
        "services_synced",
        "1 if the agent answers queries for services.",
        u8::from(catalog.is_some()),
    );
    let is_stale = catalog.as_ref().is_some_and(Catalog::is_stale);
    page.gauge(
        "services_stale",
        "1 if the agent has lost all its peers and answers from its last list.",
        u8::from(is_stale),
    );

    let label = |service: &str| format!("service=\"{}\"", escaped(service));
    let services = catalog.as_ref().map(summaries).unwrap_or_default();
    let all = services.iter().map(|service| (label(&service.name), service.instances));
    page.family(
        "service_instances",
        "gauge",
        "Instances of the service in the cluster. Omitted until synced.",
        all,
    );
    let healthy = services.iter().map(|service| (label(&service.name), service.healthy));
    page.family(
        "service_healthy_instances",
        "gauge",
        "Healthy instances of the service. Omitted until synced.",
        healthy,
    );

    let mut local: BTreeMap<String, Vec<InstanceStatus>> = BTreeMap::new();
    for service in registry.table().services() {
        local.entry(label(service.name())).or_default().push(status(service.status()));
    }
    let statuses = local.iter().flat_map(|(label, all)| {
        [Passing, Warning, Failing, Draining].map(|one| {
            (format!("{label},status=\"{one}\""), all.iter().filter(|it| **it == one).count())
        })
    });
    page.family(
        "service_local_status",
        "gauge",
        "This agent's instances of the service that have the status.",
        statuses,
    );
    let results = [
        ("pass", registry.signals.passed.load(Relaxed)),
        ("fail", registry.signals.failed.load(Relaxed)),
    ];
    page.counters(
        "service_checks_total",
        "Results of this agent's checks, including reports for TTL checks.",
        "result",
        results,
    );
}
