//! Stores the copies that a mirror brings from another cluster.

use super::{body, compare};
use crate::agent::Agent;
use crate::features::kv::write_problem;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use bruit::kv::{Refused, Version};
use bruit::stacks::kv::{CopyOrigin, CopyOutcome, KeyState};
use bruit_api::bytes;
use bruit_api::mirror::{Copied, Copies, Offer, Outcome};
use bruit_http::{Audit, Body, Caller, JsonResult, Problem, ProblemCode, abridge};
use std::sync::Arc;
use std::time::Duration;

/// An offer whose version and value have been decoded.
struct Decoded {
    key: String,
    version: Version,
    value: Option<Vec<u8>>,
    ttl: Option<Duration>,
    keep: Option<Duration>,
}

impl Decoded {
    fn of(offer: Offer) -> Result<Decoded, Problem> {
        let invalid = |why: &str| {
            Problem::bad_request(format!("{:?}: {}", abridge(&offer.key), abridge(why)))
        };
        let version = offer.version.parse::<Version>().map_err(|e| invalid(&e.to_string()))?;
        // Nobody may pose as a member, or as a purge.
        if CopyOrigin::of_writer(version.by).is_none() {
            return Err(invalid("the version is not a copy's: its writer must start with bits 10"));
        }
        let value = match (offer.value, offer.value_base64, offer.deleted) {
            (Some(text), None, false) => Some(text.into_bytes()),
            (None, Some(text), false) => Some(
                bytes::from_base64(&text).map_err(|e| invalid(&format!("value_base64: {e}")))?,
            ),
            (None, None, true) if offer.left_ms.is_none() => None,
            _ => return Err(invalid("give one of `value`, `value_base64` and `deleted`")),
        };
        let ttl = offer.left_ms.map(Duration::from_millis);
        let keep = offer.keep_ms.map(Duration::from_millis);
        Ok(Decoded { key: offer.key, version, value, ttl, keep })
    }

    fn as_offer(&self) -> (&str, KeyState<'_>) {
        let Decoded { ref key, version, ref value, ttl, keep } = *self;
        (key, KeyState { version, value: value.as_deref(), ttl, keep })
    }
}

pub(super) async fn copy(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Extension(audit): Extension<Audit>,
    body: Body,
) -> JsonResult<Copied> {
    let Copies { cluster, force, keys } = body::batch(body)?;
    let deletes = keys.iter().filter(|offer| offer.deleted).count();
    audit.keys(keys.iter().map(|offer| offer.key.as_str()), deletes);
    for Offer { key, .. } in &keys {
        caller.require_key(key)?;
        caller.require_readable(key)?;
    }
    let offers = keys.into_iter().map(Decoded::of).collect::<Result<Vec<_>, _>>()?;
    let (replica, id) = compare::read(&agent, |kv| kv.id()).await?;
    if replica.cluster != cluster {
        let expected = abridge(&cluster);
        let detail = format!("it belongs to the cluster {}, not {expected:?}", replica.cluster);
        return Err(Problem::new(StatusCode::CONFLICT, ProblemCode::WrongCluster, detail));
    }
    let store = agent.node.kv();
    let copied = store.copy(move |kv, cx| {
        if kv.id() != id {
            return Err(Refused::ReplicaUnavailable);
        }
        kv.copy(cx, &Vec::from_iter(offers.iter().map(Decoded::as_offer)), force)
    });
    let outcomes = match copied.await {
        Ok(outcomes) => outcomes,
        Err(error) => return Err(write_problem(&agent.node, error).await),
    };
    let detail = match outcomes.iter().find_map(|outcome| outcome.clone().err()) {
        Some(refused) => Some(write_problem(&agent.node, refused.into()).await.detail().into()),
        None => None,
    };
    let keys: Vec<_> = outcomes.into_iter().map(describe).collect();
    audit.has_changed(keys.iter().any(Outcome::is_stored));
    Ok(Json(Copied { replica, keys, detail }))
}

fn describe(outcome: Result<CopyOutcome, Refused>) -> Outcome {
    match outcome {
        Ok(CopyOutcome::Stored) => Outcome::Stored,
        Ok(CopyOutcome::Overwritten) => Outcome::Overwritten,
        Ok(CopyOutcome::Skipped) => Outcome::Skipped,
        Ok(CopyOutcome::Ahead) => Outcome::Ahead,
        Err(refused) => Problem::from(bruit::CallError::from(refused)).code().as_str().into(),
    }
}
