//! `bruit members`, and the selection of members by name and tags.

use super::http::{decode, escape};
use super::{AGENT_TOO_OLD, Failure, Reply, Request, find, print_reply};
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

/// Fails if the agent ignored the request for round trips, which would look as if no member had a
/// sample.
pub(super) fn require_rtt(reply: &Reply) -> Result<(), Failure> {
    let members = reply.value.as_array().map_or(std::slice::from_ref(&reply.value), Vec::as_slice);
    if reply.status == 200 && members.iter().any(|member| member.get("rtt").is_none()) {
        return Err(Failure::new(
            exit::FAILED,
            format!("no round-trip times were reported; {AGENT_TOO_OLD}"),
        ));
    }
    Ok(())
}

/// Prints the members that match `filter`. The filter is applied here, so that it works with agents
/// of every version.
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn an_agent_that_ignores_the_rtt_parameter_is_reported() {
        let accepts = |status, value| require_rtt(&Reply { status, value }).is_ok();
        assert!(!accepts(200, json!([{ "name": "a" }])) && !accepts(200, json!({ "name": "a" })));
        assert!(
            accepts(200, json!([{ "name": "a", "rtt": { "us": null } }]))
                && accepts(200, json!([]))
        );
        assert!(
            accepts(404, json!({ "code": "unknown-member" })),
            "the agent's own error is printed"
        );
    }
}
