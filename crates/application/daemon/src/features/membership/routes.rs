//! Routes that list the members, and that join or leave the cluster.

use super::peers;
use crate::agent::{Agent, Phase};
use crate::settings::seed;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing;
use axum::{Extension, Json};
use bruit::proto::Time;
use bruit::stacks::lifecycle::{self, Departure};
use bruit::stacks::swim;
use bruit::{CallError, Node, Status, Stopped};
use bruit_api::membership::{
    ForceLeave, ForceLeaveUnlisted, ForcedLeave, Join, Joined, Leave, Left, Member, MemberQuery,
    MemberStatus, MembersQuery, Rtt,
};
use bruit_api::observer::AtQuery;
use bruit_dashboard::status;
use bruit_http::{Body, Caller, JsonResult, Path, Problem, ProblemCode, Query, Routes, body_json};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// The maximum number of seeds in one join request.
const MAX_SEEDS: usize = 256;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/members", routing::get(members)),
        ("GET", "/v1/members/{name}", routing::get(member)),
        ("GET", "/v1/peers", routing::get(peers::all)),
        ("POST", "/v1/join", routing::post(join)),
        ("POST", "/v1/leave", routing::post(leave)),
        ("POST", "/v1/force-leave", routing::post(force_leave)),
        ("POST", "/v1/force-leave/unlisted", routing::post(force_leave_unlisted)),
        ("POST", "/v1/force-leave/left", routing::post(prune_left)),
    ]
}

/// Lists the members, sorted by name so that responses can be compared.
async fn members(
    State(agent): State<Arc<Agent>>,
    Query(query): Query<MembersQuery>,
) -> JsonResult<Vec<Member>> {
    let mut members = if query.missing {
        agent.node.missing_members().await?
    } else {
        agent.node.members().await?
    };
    if let Some(wanted) = &query.status {
        if matches!(wanted, MemberStatus::Other(_)) {
            return Err(Problem::bad_request("`status` must be one of alive, suspect, dead, left"));
        }
        members.retain(|m| status(m.status) == *wanted);
    }
    members.sort_by(|a, b| a.record.name().cmp(b.record.name()));
    let now = agent.node.now();
    Ok(Json(members.iter().map(|m| describe(m, now, query.rtt)).collect()))
}

async fn member(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
    Query(query): Query<MemberQuery>,
) -> JsonResult<Member> {
    let found = agent.node.member(&name).await?.ok_or_else(|| Problem::unknown_member(&name))?;
    Ok(Json(describe(&found, agent.node.now(), query.rtt)))
}

fn describe(member: &bruit::Member, now: Time, with_rtt: bool) -> Member {
    let (us, age_ms) = member
        .rtt()
        .map(|(rtt, at)| (rtt.as_micros() as u64, now.since(at).as_millis() as u64))
        .unzip();
    Member { rtt: with_rtt.then_some(Rtt { us, age_ms }), ..bruit_dashboard::member(member, now) }
}

async fn join(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> JsonResult<Joined> {
    let Join { addresses } = body_json(&body)?;
    if addresses.is_empty() || addresses.len() > MAX_SEEDS {
        return Err(Problem::bad_request(format!(
            "`addresses` must contain 1 to {MAX_SEEDS} addresses"
        )));
    }
    let seeds = addresses.iter().map(|text| seed(text)).collect::<Result<Vec<_>, _>>();
    let seeds = seeds.map_err(|invalid| Problem::bad_request(invalid.to_string()))?;
    agent.node.on_behalf_of(caller.identity()).join(&seeds).await?;
    let live = agent.node.members().await?.iter().filter(|m| m.is_live()).count();
    Ok(Json(Joined { joined: true, live }))
}

/// Leaves the cluster, then responds. An agent that cannot complete its handover keeps running,
/// unless the leave is forced.
async fn leave(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Query(AtQuery { at }): Query<AtQuery>,
    body: Body,
) -> JsonResult<Left> {
    if let Some(name) = at.filter(|name| name != agent.node.name()) {
        let detail = format!(
            "this agent is {:?}, not {name:?}: send the request to that agent",
            agent.node.name()
        );
        return Err(Problem::new(StatusCode::NOT_FOUND, ProblemCode::UnknownNode, detail));
    }
    // The body is optional, and an invalid one is ignored.
    let Leave { force } = body_json(&body).unwrap_or_default();
    let timeout = agent.handover_timeout();
    let request = Departure {
        handover: (!force).then_some(timeout),
        stays_on_failure: true,
        requester: caller.identity().into(),
    };
    let leaving = Arc::clone(&agent);
    // Use a separate task, so that a completed handover always leads to the leave, even if the
    // client has disconnected.
    let started = tokio::spawn(async move {
        let status = leaving.depart(request).await?;
        if status.phase.is_departing() {
            leaving.transition_to(Phase::Leaving);
        }
        Ok::<_, Stopped>(status)
    });
    if let Ok(Ok(status)) = started.await
        && status.handover_failed
        && !force
    {
        let mut sentences = vec![describe_failed_handover(status, timeout)];
        if status.data_unconfirmed {
            sentences.extend(crate::features::kv::handover_obstacles(&agent.node).await);
        }
        return Err(Problem::new(
            StatusCode::GATEWAY_TIMEOUT,
            ProblemCode::TooFewAcks,
            sentences.join(". "),
        ));
    }
    let mut phase = agent.phase.subscribe();
    let _ = phase.wait_for(|phase| *phase == Phase::Gone).await;
    let unconfirmed =
        agent.node.lifecycle().leave_unconfirmed.then(|| crate::LEAVE_UNCONFIRMED.to_owned());
    let warnings = unconfirmed
        .into_iter()
        .chain(crate::features::kv::last_replica_notice(&agent))
        .chain(crate::features::kv::exit_warning(&agent));
    let warning = warnings.reduce(|all, next| all + ". " + &next);
    Ok(Json(Left { left: true, warning }))
}

/// Names what was not handed over, and the way out.
fn describe_failed_handover(status: lifecycle::Status, timeout: Duration) -> String {
    let mut errors = Vec::new();
    if status.data_unconfirmed {
        errors.push(CallError::NotHandedOver { timeout }.to_string());
    }
    if status.events_unconfirmed {
        errors.push(CallError::EventsNotHandedOver { timeout }.to_string());
    }
    let remedy = if status.phase.is_departing() {
        "The agent leaves all the same, because of a signal or another request".into()
    } else if status.data_unconfirmed {
        "The agent keeps running: retry when another replica of its database is reachable and \
         synced (see `bruit health`), raise leave_within, or use --force"
            .into()
    } else {
        let cause = status
            .wait
            .map_or("its seeds or members do not answer".into(), |wait| wait.to_string());
        format!(
            "The agent keeps running, but {cause}: retry when it reaches a member (see `bruit \
             health`), or use --force"
        )
    };
    format!("{}. {remedy}", errors.join("; "))
}

/// The timeout of each ping that checks whether the target of a force-leave is still alive.
const PING_TIMEOUT: Duration = Duration::from_millis(300);
/// The number of such pings. Two of the three may be lost.
const PING_ATTEMPTS: usize = 3;

/// Returns whether a member responds to a ping in time. A member that is unknown or has left is not
/// pinged.
async fn responds_to_ping(node: &Node, name: &str) -> Result<bool, Problem> {
    if node.member(name).await?.is_none_or(|member| member.status == Status::Left) {
        return Ok(false);
    }
    for _ in 0..PING_ATTEMPTS {
        match timeout(PING_TIMEOUT, node.ping(name)).await {
            Ok(Ok(Some(_))) => return Ok(true),
            // The ping went unanswered, or timed out here before the node reported a result.
            Ok(Ok(None)) | Err(_) => {}
            Ok(Err(invalid)) => return Err(invalid.into()),
        }
    }
    Ok(false)
}

async fn force_leave(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> JsonResult<ForcedLeave> {
    let ForceLeave { name, prune, force } = body_json(&body)?;
    let is_self = name == agent.node.name();
    if !force && !is_self && responds_to_ping(&agent.node, &name).await? {
        let remedy = "run `bruit leave` on its machine for a graceful leave, or use --force \
                      (\"force\": true) to mark it as left anyway";
        return Err(Problem::new(
            StatusCode::CONFLICT,
            ProblemCode::Answers,
            format!("{name} is alive and responds to pings: {remedy}"),
        ));
    }
    match agent.node.on_behalf_of(caller.identity()).force_leave(&name, prune).await {
        Ok(()) => Ok(Json(ForcedLeave { name, pruned: prune })),
        Err(CallError::Membership(swim::Refused::Unknown(_))) if is_self => {
            let detail = format!(
                "{name} is this agent, which can remove only other members: run `bruit leave` \
                 instead"
            );
            Err(Problem::new(StatusCode::NOT_FOUND, ProblemCode::UnknownMember, detail))
        }
        Err(error) => Err(error.into()),
    }
}

async fn force_leave_unlisted(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> JsonResult<Vec<ForcedLeave>> {
    let ForceLeaveUnlisted { prune } = body_json(&body)?;
    let names = agent.node.on_behalf_of(caller.identity()).force_leave_unlisted(prune).await?;
    Ok(Json(names.into_iter().map(|name| ForcedLeave { name, pruned: prune }).collect()))
}

async fn prune_left(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
) -> JsonResult<Vec<ForcedLeave>> {
    let names = agent.node.on_behalf_of(caller.identity()).prune_left().await?;
    Ok(Json(names.into_iter().map(|name| ForcedLeave { name, pruned: true }).collect()))
}
