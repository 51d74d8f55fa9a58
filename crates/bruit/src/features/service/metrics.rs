//! Metrics for the catalog and the local instances.

use super::Status::{self, Draining, Failing, Passing, Warning};
use super::{Catalog, ServiceError};
use crate::node::Node;
use crate::types::error::Stopped;
use crate::types::exposition::{Exposition, escaped};
use bruit_stacks::lifecycle::Unready;
use std::collections::BTreeMap;
use tokio::task::coop::consume_budget;

pub(in crate::features) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let catalog = match node.services().catalog() {
        Err(ServiceError::PartialMembership | ServiceError::Disabled) => return Ok(()),
        catalog => catalog.ok(),
    };
    page.gauge(
        "services_synced",
        "1 if the node answers queries for services.",
        u8::from(catalog.is_some()),
    );
    let is_stale = catalog.as_ref().is_some_and(Catalog::is_stale);
    page.gauge(
        "services_stale",
        "1 if the node has lost all its peers and answers from its last list.",
        u8::from(is_stale),
    );

    // There may be thousands of services, so other tasks run in between.
    let mut services = Vec::new();
    if let Some(catalog) = &catalog {
        for name in Vec::from_iter(catalog.names()) {
            let all = catalog.instances(name);
            let healthy = all.iter().filter(|one| one.is_healthy()).count();
            services.push((label(name), all.len(), healthy));
            consume_budget().await;
        }
    }
    let all = services.iter().map(|(label, all, _)| (label.clone(), *all));
    page.family(
        "service_instances",
        "gauge",
        "Instances of the service in the cluster. Omitted until synced.",
        all,
    );
    let healthy = services.into_iter().map(|(label, _, healthy)| (label, healthy));
    page.family(
        "service_healthy_instances",
        "gauge",
        "Healthy instances of the service. Omitted until synced.",
        healthy,
    );
    page.check("catalog", catalog.is_some());
    local_instances(page, node).await
}

async fn local_instances(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let read = node.handle().inspect(|stack| {
        let mut local: BTreeMap<String, Vec<Status>> = BTreeMap::new();
        for service in stack.local_services() {
            local.entry(label(service.name())).or_default().push(service.status());
        }
        local
    });
    let local = read.await?;
    if !local.is_empty() {
        let unready = node.handle().call(|node, now| node.protocol().unready(now.mono)).await?;
        page.check("services", !unready.contains(&Unready::Services));
    }
    let statuses = local.iter().flat_map(|(label, all)| {
        [Passing, Warning, Failing, Draining].map(|one| {
            (format!("{label},status=\"{one}\""), all.iter().filter(|it| **it == one).count())
        })
    });
    page.family(
        "service_local_status",
        "gauge",
        "This node's instances of the service that have the status.",
        statuses,
    );
    Ok(())
}

fn label(service: &str) -> String {
    format!("service=\"{}\"", escaped(service))
}
