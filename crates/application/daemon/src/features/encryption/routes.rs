//! The routes under `/v1/keys`.

use super::LOG;
use crate::agent::Agent;
use crate::health::{Freshness, Health};
use crate::settings::{ENCRYPT_MODES, word};
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::{Extension, Json, routing};
use bruit::rotation::agent::{self as rotation, Coordinator, Status, StepOptions, parse_key_id};
use bruit::{CallError, Encrypt, KeyId, Member, Membership};
use bruit_api::encryption::{
    KeyExport, Keys, MemberKeys, NextRotationStep, Obstacle, RotationPhase, RotationStep,
};
use bruit_http::{Body, Caller, JsonResult, Problem, ProblemCode, Routes, body_json};
use std::sync::Arc;
use tracing::info;
use zeroize::Zeroizing;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/keys", routing::get(keys)),
        ("GET", "/v1/keys/members", routing::get(members)),
        ("POST", "/v1/keys/rotation", routing::post(take_step)),
        ("POST", "/v1/keys/export", routing::post(export)),
    ]
}

/// Returns the encryption mode and the ids of the encryption keys, primary key first.
async fn keys(State(agent): State<Arc<Agent>>) -> JsonResult<Keys> {
    let keys = agent.node.key_ids().await?.iter().map(ToString::to_string).collect();
    Ok(Json(Keys { encrypt: word(&ENCRYPT_MODES, &agent.settings().encrypt_mode()).into(), keys }))
}

/// Returns the key ids of the members, by name.
async fn members(State(agent): State<Arc<Agent>>) -> JsonResult<Vec<MemberKeys>> {
    let describe = |(member, status): (Member, Option<Status>)| MemberKeys {
        node: member.record.name().into(),
        status: format!("{:?}", member.status).to_lowercase().as_str().into(),
        keys: status.iter().flat_map(|status| &status.keys).map(KeyId::to_string).collect(),
        rotating_to: status
            .as_ref()
            .and_then(|status| status.proposal)
            .map(|proposal| proposal.key.to_string()),
        stored: status.as_ref().is_some_and(|status| !status.is_volatile),
        key_file_outdated: status.as_ref().is_some_and(|status| status.is_file_outdated),
        permissive: status.is_some_and(|status| status.is_permissive),
    };
    let mut members: Vec<MemberKeys> =
        rotation::member_statuses(&agent.node).await?.into_iter().map(describe).collect();
    members.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(Json(members))
}

async fn take_step(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> JsonResult<RotationStep> {
    let NextRotationStep { force, epoch, key } = body_json(&body)?;
    let mut coordinator = Coordinator { epoch, key: key.as_deref().map(key_id).transpose()? };
    let settings = agent.settings();
    // While a cluster migrates, some of its nodes may be in no member list.
    if settings.membership != Membership::Full {
        return Err(CallError::Partial("key rotation").into());
    }
    let detail = match settings.encrypt_mode() {
        Encrypt::Off => Some(
            "this agent does not encrypt, so it has no key to rotate; docs/encryption.md shows how \
             to enable encryption",
        ),
        Encrypt::Permissive => Some(
            "this agent accepts plaintext; set `encrypt = \"require\"` on all members to rotate \
             the key",
        ),
        Encrypt::Require => None,
    };
    if let Some(detail) = detail {
        return Err(Problem::new(StatusCode::CONFLICT, ProblemCode::NoKey, detail));
    }
    if epoch.is_none() {
        info!(target: LOG, force, by = %caller, "key rotation requested");
    }
    let is_leaving = Health::with(&agent, Freshness::Cached).await?.is_leaving;
    let options = StepOptions { is_forced: force, is_leaving };
    let Some(report) = rotation::step(&agent.node, &mut coordinator, options).await? else {
        let detail = "no rotation to this key is in progress";
        return Err(Problem::new(StatusCode::CONFLICT, ProblemCode::Changed, detail));
    };
    Ok(Json(RotationStep {
        phase: report.phase.map_or(RotationPhase::Blocked, |phase| phase.name().into()),
        epoch: coordinator.epoch,
        key: coordinator.key.map(|key| key.to_string()),
        resumes: report.resumes,
        members: report.members,
        obstacles: report.obstacles.into_iter().map(describe_obstacle).collect(),
        outdated_key_files: report.outdated_key_files,
    }))
}

fn describe_obstacle(obstacle: bruit::rotation::Obstacle) -> Obstacle {
    Obstacle { node: obstacle.node, reason: obstacle.reason.name().into(), detail: obstacle.detail }
}

/// Returns a key that came from a rotation. As a POST, this is never served in plaintext beyond
/// loopback.
async fn export(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> Result<impl IntoResponse, Problem> {
    caller.require_secrets()?;
    let id = key_id(&body_json::<KeyExport>(&body)?.key)?;
    let Some(key) = rotation::export(&agent.node, id).await else {
        let detail = format!(
            "this agent has no key {id} from a rotation; keys from a key file are never exported"
        );
        return Err(Problem::new(StatusCode::NOT_FOUND, ProblemCode::UnknownKey, detail));
    };
    info!(target: LOG, key = %id, by = %caller, "key exported");
    // Built by hand in one allocation, which is zeroed once it has been sent.
    let file = key.print();
    let start = format!(r#"{{"key":"{id}","secret":""#);
    let json = Zeroizing::new(
        [start.as_str(), file.lines().last().unwrap_or_default(), r#""}"#].concat().into_bytes(),
    );
    Ok((
        [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")],
        Bytes::from_owner(json),
    ))
}

/// The error omits the text, which may be a key that was given in place of its id.
fn key_id(text: &str) -> Result<KeyId, Problem> {
    parse_key_id(text).ok_or_else(|| Problem::bad_request("invalid key id: expected 8 hex digits"))
}
