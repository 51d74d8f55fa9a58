//! Summaries of the catalog, which spare the page from reading every instance.

use super::status_of;
use crate::agent::Agent;
use crate::features::failure_detection::packet_loss;
use crate::features::service::problem;
use axum::Json;
use axum::extract::State;
use bruit::service::{Catalog, Instance};
use bruit::text::name_some;
use bruit::{Member, Status, Stopped};
use bruit_api::dashboard::{
    ChangeStatus, InstanceCounts, MemberOverview, Notice, Overview, ServiceOverview,
    ServicesOverview,
};
use bruit_http::JsonResult;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) async fn failures(State(agent): State<Arc<Agent>>) -> JsonResult<Overview> {
    let all = agent.node.members().await?;
    let catalog = agent.node.services().catalog().ok();
    let mut by_node: BTreeMap<&str, Vec<&Instance>> = BTreeMap::new();
    for instance in catalog.iter().flat_map(Catalog::iter) {
        by_node.entry(instance.node()).or_default().push(instance);
    }
    let mut members = Vec::new();
    for member in &all {
        let instances = by_node.remove(member.record.name()).unwrap_or_default();
        if !instances.is_empty() || matches!(member.status, Status::Suspect | Status::Dead) {
            members.push(describe_member(member, &instances));
        }
    }
    Ok(Json(Overview {
        members,
        services: catalog.as_ref().map(impaired_services),
        stale: catalog.as_ref().is_some_and(Catalog::is_stale),
        notices: notices(&agent).await?,
    }))
}

async fn notices(agent: &Agent) -> Result<Vec<Notice>, Stopped> {
    const MAX_NAMED: usize = 5;
    let loss = packet_loss(&agent.node).await?;
    let vanished = agent.state.recorder.vanished().into_iter();
    let vanished: Vec<_> =
        vanished.map(|(service, node)| format!("{service} (on {node})")).collect();
    let vanished = (!vanished.is_empty()).then(|| {
        format!(
            "the last instance of {} was removed, or its agent has left, within the last hour",
            name_some(&vanished, MAX_NAMED)
        )
    });
    let all = [
        ("reload", agent.reload_error.borrow().clone()),
        ("vanished", vanished),
        ("network", loss),
    ];
    Ok(all
        .into_iter()
        .filter_map(|(subject, text)| Some(Notice { subject: subject.into(), text: text? }))
        .collect())
}

pub(super) async fn services(State(agent): State<Arc<Agent>>) -> JsonResult<ServicesOverview> {
    let catalog = agent.node.services().catalog().map_err(problem)?;
    let describe = |name: &str| {
        let all = catalog.instances(name);
        let mut tags = BTreeSet::new();
        for instance in all {
            tags.extend(instance.definition().tag_list());
        }
        ServiceOverview { name: name.into(), instances: count(all), tags: Vec::from_iter(tags) }
    };
    let services = catalog.names().map(describe).collect();
    Ok(Json(ServicesOverview { stale: catalog.is_stale(), services }))
}

fn describe_member(member: &Member, instances: &[&Instance]) -> MemberOverview {
    let failing: BTreeSet<&str> = instances
        .iter()
        .filter(|one| matches!(status_of(one), ChangeStatus::Failing | ChangeStatus::Dead))
        .map(|one| one.service())
        .collect();
    MemberOverview {
        name: member.record.name().into(),
        status: bruit_observer::status(member.status),
        instances: count(instances.iter().copied()),
        failing_services: failing.into_iter().map(Into::into).collect(),
    }
}

fn impaired_services(catalog: &Catalog) -> Vec<ServiceOverview> {
    let mut impaired = Vec::new();
    for name in catalog.names() {
        let instances = count(catalog.instances(name));
        if instances.failing > 0 || instances.warning > 0 || instances.passing == 0 {
            impaired.push(ServiceOverview { name: name.into(), instances, tags: Vec::new() });
        }
    }
    impaired
}

fn count<'a>(instances: impl IntoIterator<Item = &'a Instance>) -> InstanceCounts {
    let mut counts = InstanceCounts::default();
    for instance in instances {
        match status_of(instance) {
            ChangeStatus::Passing => counts.passing += 1,
            ChangeStatus::Warning => counts.warning += 1,
            ChangeStatus::Draining => counts.draining += 1,
            _ => counts.failing += 1,
        }
    }
    counts
}
