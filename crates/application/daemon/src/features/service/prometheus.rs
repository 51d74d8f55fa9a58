//! `/v1/sd/prometheus`: the catalog in the format of Prometheus's HTTP service discovery.

use super::catalog::{Selection, describe, read, select, service_name};
use super::render;
use crate::agent::Agent;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use bruit::service::Address;
use bruit_api::service::{Instance, TargetGroup, TargetQuery};
use bruit_http::{Problem, Query};
use serde::Serializer;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Fails while the agent has not synced, so that Prometheus keeps the targets that it has.
pub(super) async fn targets(
    State(agent): State<Arc<Agent>>,
    Query(query): Query<TargetQuery>,
    Selection(selection): Selection,
) -> Result<Response, Problem> {
    let catalog = read(&agent)?;
    let service =
        query.service.map(|name| service_name(&catalog, &name, &selection)).transpose()?;
    let count = service.as_ref().map_or(catalog.len(), |name| catalog.instances(name).len());
    let build = move || {
        // The groups take several times the memory of their JSON, so they are not collected.
        let selected = select(&catalog, service.as_deref(), &selection, |instance| {
            instance.port() != 0 && instance.host().to_string().parse::<Address>().is_ok()
        });
        let groups =
            selected.iter().map(describe).map(|instance| group(instance, catalog.is_stale()));
        let mut body = Vec::new();
        serde_json::Serializer::new(&mut body).collect_seq(groups).expect("labels are text");
        ([(CONTENT_TYPE, "application/json")], body)
    };
    Ok(render(count, build).await)
}

fn group(instance: Instance, is_stale: bool) -> TargetGroup {
    let fixed = [
        ("service", instance.service.clone()),
        ("node", instance.node.clone()),
        ("id", instance.id.clone()),
        ("weight", instance.weight.to_string()),
        ("status", instance.status.to_string()),
        ("healthy", instance.healthy.to_string()),
        ("stale", is_stale.to_string()),
    ];
    let fixed = fixed.into_iter().chain(instance.zone.clone().map(|zone| ("zone", zone)));
    let fixed = fixed.map(|(name, value)| (format!("__meta_bruit_{name}"), value));
    let tags = label_names(&instance.tags)
        .into_iter()
        .map(|(name, value)| (format!("__meta_bruit_tag_{name}"), value.into()));
    let meta = label_names(&instance.meta)
        .into_iter()
        .map(|(name, value)| (format!("__meta_bruit_meta_{name}"), value.into()));
    TargetGroup {
        targets: vec![instance.endpoint()],
        labels: fixed.chain(tags).chain(meta).collect(),
    }
}

/// Replaces the characters that a label name cannot have with `_`. If that name is taken, appends
/// `_2`, `_3` and so on. A tag whose name is valid always keeps it.
fn label_names(tags: &BTreeMap<String, String>) -> BTreeMap<String, &str> {
    let mut labels = BTreeMap::new();
    for (tag, value) in tags {
        let base = tag.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let mut name = base.clone();
        let mut suffix = 1;
        while name != *tag && (tags.contains_key(&name) || labels.contains_key(&name)) {
            suffix += 1;
            name = format!("{base}_{suffix}");
        }
        labels.insert(name, value.as_str());
    }
    labels
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tag_names_become_distinct_valid_labels() {
        let tags = ["a-b", "a.b", "a_b", "a_b_2", "zoné"]
            .map(|name| (name.to_owned(), name.to_owned()))
            .into();
        let expected = [
            ("a_b", "a_b"),
            ("a_b_2", "a_b_2"),
            ("a_b_3", "a-b"),
            ("a_b_4", "a.b"),
            ("zon_", "zoné"),
        ];
        assert_eq!(label_names(&tags), expected.map(|(label, tag)| (label.to_owned(), tag)).into());
    }
}
