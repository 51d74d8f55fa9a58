//! `bruit members`, and the selection of members by name and tags.

use super::http::{decode, escape};
use super::{Failure, Reply, Request, find, print_reply};
use crate::cli::{Client, MemberFilter, Output};
use crate::exit;
use bruit::Filter;
use bruit_api::membership::{Member, MembershipMode};
use bruit_api::process::Info;
use serde_json::Value;
use std::process::ExitCode;

/// Returns the path and query for one member or the member list.
pub(super) fn path(name: Option<&str>, status: Option<&str>, rtt: bool) -> String {
    let name = name.map(|name| format!("/{}", escape(name))).unwrap_or_default();
    let parameters =
        [status.map(|status| format!("status={}", escape(status))), rtt.then(|| "rtt=true".into())];
    let query = parameters.into_iter().flatten().collect::<Vec<_>>().join("&");
    format!("/v1/members{name}{}{query}", if query.is_empty() { "" } else { "?" })
}

/// Prints the members that match `filter`.
pub(super) async fn list(
    command: &Client,
    filter: &MemberFilter,
    mut reply: Reply,
    agent: Option<&str>,
    format: Output,
) -> Result<ExitCode, Failure> {
    let filter = parse(filter)?;
    if let Value::Array(members) = &mut reply.value {
        // A member that cannot be decoded is kept, so that printing reports the error.
        members.retain(|member| decode(member).map_or(true, |member| matches(&filter, &member)));
    }
    let done = print_reply(command, reply, format)?;
    if format == Output::Text && is_partial(agent).await {
        println!(
            "Only neighbours are listed: this agent uses partial membership. `bruit peers` shows \
             the cluster size."
        );
    }
    Ok(done)
}

pub(super) fn parse(filter: &MemberFilter) -> Result<Filter, Failure> {
    filter.parse().map_err(|why| Failure::new(exit::USAGE, why))
}

pub(super) fn matches(filter: &Filter, member: &Member) -> bool {
    filter.matches(
        &member.name,
        &member.tags.0.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect(),
    )
}

/// Returns whether the agent uses partial membership.
async fn is_partial(agent: Option<&str>) -> bool {
    let Ok(socket) = find::agent(agent).await else { return false };
    let info = socket.request(&Request::get("/v1/info")).await;
    info.and_then(Reply::decode::<Info>)
        .is_ok_and(|info| info.membership == MembershipMode::Partial)
}
