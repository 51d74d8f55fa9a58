//! The routes that describe this agent and its cluster: `agent/self`, `agent/members` and `status`.

use super::agent::json_response;
use super::filter::Shape;
use super::model::Node;
use super::parameters::Parameters;
use super::{Consul, unsupported};
use crate::api::await_start;
use crate::features::service::Local;
use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use bruit::{Member, Status};
use bruit_api::check::CheckKind;
use bruit_http::{JsonResult, Problem};
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

type Shared = State<Arc<Consul>>;

/// The release of Consul whose API this is. Clients choose their requests by it, and Nomad
/// requires at least this one.
const VERSION: &str = "1.8.0";
const REVISION: &str = concat!("bruit-", env!("CARGO_PKG_VERSION"));

/// A member as a client agent of Consul. Typed clients require the versions of Serf's protocols.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct MemberEntry<'a> {
    name: &'a str,
    addr: IpAddr,
    port: u16,
    tags: BTreeMap<&'a str, String>,
    status: u8,
    protocol_min: u8,
    protocol_max: u8,
    protocol_cur: u8,
    delegate_min: u8,
    delegate_max: u8,
    delegate_cur: u8,
}

impl<'a> MemberEntry<'a> {
    fn new(member: &'a Member, datacenter: &'a str) -> MemberEntry<'a> {
        let node = Node::new(&member.record, datacenter);
        let own = node.meta.into_iter().map(|(key, value)| (key, value.into()));
        // `consul members` prints these, so they win over tags with the same keys.
        let reserved = [
            ("build", format!("{VERSION}:bruit")),
            ("dc", datacenter.into()),
            ("id", node.id),
            ("role", "node".into()),
            ("segment", String::new()),
            ("vsn", "2".into()),
        ];
        MemberEntry {
            name: member.record.name(),
            addr: node.address,
            port: member.record.addresses()[0].port(),
            tags: own.chain(reserved).collect(),
            // Serf's codes, which have none for a suspect.
            status: match member.status {
                Status::Alive | Status::Suspect => 1,
                Status::Left => 3,
                Status::Dead => 4,
            },
            protocol_min: 1,
            protocol_max: 5,
            protocol_cur: 2,
            delegate_min: 2,
            delegate_max: 5,
            delegate_cur: 4,
        }
    }
}

/// Clients take a leader as the sign that the agent can answer, so it names itself once it does.
async fn leader_address(consul: &Consul) -> Option<String> {
    await_start(&consul.agent).await;
    let node = &consul.agent.node;
    node.services().catalog().ok()?;
    node.advertised().first().map(ToString::to_string)
}

pub(super) async fn leader(State(consul): Shared, _: Parameters) -> Json<String> {
    Json(leader_address(&consul).await.unwrap_or_default())
}

pub(super) async fn peers(State(consul): Shared, _: Parameters) -> Json<Vec<String>> {
    Json(Vec::from_iter(leader_address(&consul).await))
}

pub(super) async fn members(
    State(consul): Shared,
    parameters: Parameters,
) -> Result<Response, Problem> {
    if parameters.get("segment").is_some_and(|segment| segment != "_all") {
        return Err(unsupported("`segment` is not supported: a cluster is one network"));
    }
    let filter = &parameters.filter(Shape::MEMBER)?;
    if parameters.get("wan").is_some() {
        return Ok(Json(json!([])).into_response());
    }
    let Consul { agent, datacenter, .. } = &*consul;
    let render = |room| async move {
        let mut members = agent.node.members().await?;
        members.sort_by(|a, b| a.record.name().cmp(b.record.name()));
        let entries = members.iter().map(|member| MemberEntry::new(member, datacenter));
        json_response(room, &Vec::from_iter(entries.filter(|entry| filter.admits(entry))))
    };
    agent.http.budget.render(render).await
}

pub(super) async fn describe(State(consul): Shared) -> JsonResult<Value> {
    let members = consul.agent.node.members().await?;
    let own = &members[0];
    let node = Node::new(&own.record, &consul.datacenter);
    Ok(Json(json!({
        "Config": {
            "Datacenter": consul.datacenter,
            "NodeName": own.record.name(),
            "NodeID": node.id,
            "Server": false,
            "Version": VERSION,
            "Revision": REVISION,
        },
        "DebugConfig": {
            "Datacenter": consul.datacenter,
            "NodeName": own.record.name(),
            "AdvertiseAddrLAN": node.address,
            "BindAddr": consul.agent.node.local_addr().ip(),
        },
        "Member": MemberEntry::new(own, &consul.datacenter),
        "Stats": statistics(&consul, &members),
        "Meta": node.meta,
    })))
}

/// Returns what `consul info` prints. All values are strings.
fn statistics(consul: &Consul, members: &[Member]) -> Value {
    let overview = Local::of(&consul.agent).overview();
    let checks = overview.instances.iter().flat_map(|one| &one.checks).chain(&overview.node_checks);
    let ttls = checks.clone().filter(|check| check.kind == CheckKind::Ttl);
    let count = |status| members.iter().filter(|member| member.status == status).count();
    json!({
        "agent": {
            "check_monitors": "0",
            "check_ttls": ttls.count().to_string(),
            "checks": checks.count().to_string(),
            "services": overview.instances.len().to_string(),
        },
        "build": { "prerelease": "", "revision": REVISION, "version": VERSION },
        "consul": { "server": "false" },
        "serf_lan": {
            "failed": count(Status::Dead).to_string(),
            "left": count(Status::Left).to_string(),
            "members": members.len().to_string(),
        },
    })
}
