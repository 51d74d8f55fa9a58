//! Direct pings, which test UDP reachability without affecting failure detection.

use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::CallError;
use bruit::stacks::swim::{MAX_PINGS, Refused};
use bruit_api::failure_detection::{Pong, Reachability, RoundTrips};
use bruit_http::{JsonResult, Path, Problem, ProblemCode};
use futures_util::{StreamExt, stream};
use std::sync::Arc;
use std::time::Duration;

/// A member counts as unresponsive after this many unanswered pings. At 5 % loss each way, the
/// false positive rate is 1 in 1,000. A live member behind a full, slow link can also answer too
/// late, and is then reported as not responding.
const PING_ATTEMPTS: u32 = 3;
/// The maximum number of pings in flight for one request, which is half of the node's limit.
const MAX_CONCURRENT_PINGS: usize = MAX_PINGS / 2;

pub(super) async fn ping(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
) -> JsonResult<Pong> {
    if name == agent.node.name() {
        return Err(Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            ProblemCode::Itself,
            "an agent cannot ping itself; specify another member",
        ));
    }
    match agent.node.ping(&name).await? {
        Some(rtt) => Ok(Json(Pong { name, rtt_us: rtt.as_micros() as u64 })),
        None => Err(Problem::new(
            StatusCode::GATEWAY_TIMEOUT,
            ProblemCode::Silent,
            format!("{name} did not respond to a direct ping"),
        )),
    }
}

/// Pings every live member and lists those that do not respond.
pub(super) async fn reachability(State(agent): State<Arc<Agent>>) -> JsonResult<Reachability> {
    let members = agent.node.members().await?;
    let live = members.iter().filter(|m| m.is_live()).map(|m| m.record.name().to_owned());
    let others: Vec<String> = live.filter(|name| name != agent.node.name()).collect();
    if let Some(wait) = agent.node.lifecycle().wait
        && others.is_empty()
    {
        return Err(Problem::new(
            StatusCode::SERVICE_UNAVAILABLE,
            ProblemCode::NotSynced,
            wait.to_string(),
        ));
    }
    let pings = others.into_iter().map(|name| ping_with_retries(Arc::clone(&agent), name));
    let results: Vec<_> =
        stream::iter(pings).buffer_unordered(MAX_CONCURRENT_PINGS).collect().await;
    let mut rtts = Vec::new();
    let mut silent = Vec::new();
    for (name, outcome) in results {
        match outcome? {
            Some(Some(rtt)) => rtts.push(rtt.as_micros() as u64),
            Some(None) => silent.push(name),
            None => {}
        }
    }
    rtts.sort_unstable();
    silent.sort_unstable();
    let rtt_us =
        RoundTrips { median: rtts.get(rtts.len() / 2).copied(), max: rtts.last().copied() };
    Ok(Json(Reachability {
        asked: rtts.len() + silent.len(),
        answered: rtts.len(),
        silent,
        rtt_us,
    }))
}

/// Pings a member with retries. Yields `Some(Some(rtt))` on success, `Some(None)` if the member did
/// not respond, and `None` if it was removed from the member list in the meantime.
async fn ping_with_retries(
    agent: Arc<Agent>,
    name: String,
) -> (String, Result<Option<Option<Duration>>, CallError>) {
    for _ in 0..PING_ATTEMPTS {
        match agent.node.ping(&name).await {
            Ok(None) => {}
            Ok(outcome) => return (name, Ok(Some(outcome))),
            Err(CallError::Membership(Refused::Unknown(_))) => return (name, Ok(None)),
            Err(error) => return (name, Err(error)),
        }
    }
    (name, Ok(Some(None)))
}
