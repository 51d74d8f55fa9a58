//! Routes that change the tags.

use super::changes::TagError;
use crate::agent::Agent;
use crate::settings::read::RESERVED_TAG;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Json, routing};
use bruit_api::tags::{TagPatch, Tags};
use bruit_http::{Body, JsonResult, Problem, ProblemCode, Routes, body_json};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("PUT", "/v1/tags", routing::put(set_tags)),
        ("PATCH", "/v1/tags", routing::patch(merge_tags)),
    ]
}

/// Replaces all tags.
async fn set_tags(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult<Tags> {
    let Tags(tags) = body_json(&body)?;
    tags_answer(agent.state.tags.replace(tags).await)
}

/// Applies a JSON merge patch (RFC 7396) to the tags: a string sets a tag, null removes it, and
/// other tags are unchanged.
async fn merge_tags(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult<Tags> {
    let patch: TagPatch = body_json(&body)?;
    tags_answer(agent.state.tags.patch(patch).await)
}

fn tags_answer(outcome: Result<BTreeMap<String, String>, TagError>) -> JsonResult<Tags> {
    match outcome {
        Ok(tags) => Ok(Json(Tags(tags))),
        Err(TagError::Refused(error)) => Err(error.into()),
        Err(TagError::Reserved) => Err(Problem::bad_request(RESERVED_TAG)),
        Err(TagError::NotSaved(error)) => {
            let detail = format!(
                "the tags are changed, but a restart would undo that, because the data directory \
                 cannot be written ({error}): repair the disk and repeat the command"
            );
            Err(Problem::new(StatusCode::INSUFFICIENT_STORAGE, ProblemCode::DiskFailing, detail))
        }
    }
}
