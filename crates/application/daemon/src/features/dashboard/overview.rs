//! Summaries of the catalog, which spare the page from reading every instance.

use super::status_of;
use super::vanished::Removal;
use crate::agent::Agent;
use crate::features::failure_detection::packet_loss;
use crate::features::service::{problem, render};
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use bruit::service::{Catalog, Instance};
use bruit::text::name_some;
use bruit::{Member, Status, Stopped};
use bruit_api::dashboard::{
    ChangeStatus, InstanceCounts, MemberOverview, Notice, Overview, ServiceOverview,
    ServicesOverview,
};
use bruit_http::Problem;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const MAX_NAMED: usize = 5;

pub(super) async fn failures(State(agent): State<Arc<Agent>>) -> Result<Response, Problem> {
    let all = agent.node.members().await?;
    let catalog = agent.node.services().catalog().ok();
    let notices = notices(&agent, catalog.as_ref()).await?;
    let count = catalog.as_ref().map_or(0, Catalog::len);
    Ok(render(count, move || Json(overview(&all, catalog.as_ref(), notices))).await)
}

fn overview(all: &[Member], catalog: Option<&Catalog>, notices: Vec<Notice>) -> Overview {
    let mut by_node: BTreeMap<&str, Vec<&Instance>> = BTreeMap::new();
    for instance in catalog.into_iter().flat_map(Catalog::iter) {
        by_node.entry(instance.node()).or_default().push(instance);
    }
    let mut members = Vec::new();
    for member in all {
        let instances = by_node.remove(member.record.name()).unwrap_or_default();
        if !instances.is_empty() || matches!(member.status, Status::Suspect | Status::Dead) {
            members.push(describe_member(member, &instances));
        }
    }
    Overview {
        members,
        services: catalog.map(impaired_services),
        stale: catalog.is_some_and(Catalog::is_stale),
        notices,
    }
}

async fn notices(agent: &Agent, catalog: Option<&Catalog>) -> Result<Vec<Notice>, Stopped> {
    let loss = packet_loss(&agent.node).await?;
    let all = [
        ("reload", agent.reload_error.borrow().clone()),
        ("checks", catalog.and_then(failing_node_checks)),
        ("vanished", describe_vanished(&agent.state.recorder.vanished())),
        ("network", loss),
    ];
    Ok(all
        .into_iter()
        .filter_map(|(subject, text)| Some(Notice { subject: subject.into(), text: text? }))
        .collect())
}

/// A host without services has no instance that would show the failure.
fn failing_node_checks(catalog: &Catalog) -> Option<String> {
    let mut failing = Vec::new();
    for node in catalog.nodes() {
        for check in catalog
            .node_checks(node)
            .iter()
            .filter(|check| check.status == bruit::service::Status::Failing)
        {
            failing.push(format!("{} (on {node})", check.id));
        }
    }
    failing.sort_unstable();
    let names = (!failing.is_empty()).then(|| name_some(&failing, MAX_NAMED))?;
    Some(format!("failing: {names}; `bruit service ls` on that node shows why"))
}

fn describe_vanished(removals: &[Removal]) -> Option<String> {
    let mut clauses = Vec::new();
    for (is_deregistered, fate) in
        [(false, "went with its agent, or was removed for failing,"), (true, "was deregistered")]
    {
        let selected = removals.iter().filter(|removal| removal.is_deregistered == is_deregistered);
        let names = Vec::from_iter(selected.map(|it| format!("{} (on {})", it.service, it.node)));
        if !names.is_empty() {
            let names = name_some(&names, MAX_NAMED);
            clauses.push(format!("the last instance of {names} {fate} within the last hour"));
        }
    }
    (!clauses.is_empty()).then(|| clauses.join("; "))
}

pub(super) async fn services(State(agent): State<Arc<Agent>>) -> Result<Response, Problem> {
    let catalog = agent.node.services().catalog().map_err(problem)?;
    Ok(render(catalog.len(), move || Json(describe_services(&catalog))).await)
}

fn describe_services(catalog: &Catalog) -> ServicesOverview {
    let describe = |name: &str| {
        let all = catalog.instances(name);
        let mut tags = BTreeSet::new();
        for instance in all {
            tags.extend(instance.definition().tag_list());
        }
        ServiceOverview { name: name.into(), instances: count(all), tags: Vec::from_iter(tags) }
    };
    let services = catalog.names().map(describe).collect();
    ServicesOverview { stale: catalog.is_stale(), services }
}

fn describe_member(member: &Member, instances: &[&Instance]) -> MemberOverview {
    let failing: BTreeSet<&str> = instances
        .iter()
        .filter(|one| matches!(status_of(one), ChangeStatus::Failing | ChangeStatus::Dead))
        .map(|one| one.service())
        .collect();
    MemberOverview {
        name: member.record.name().into(),
        status: bruit_dashboard::status(member.status),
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
