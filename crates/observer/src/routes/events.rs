//! A watched node sends an event.

use crate::at::At;
use axum::Json;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bruit::{Filter, Share, Waited};
use bruit_http::{Answer, Body, Problem, body_json};
use serde::Deserialize;
use serde_json::json;
use std::time::Duration;

/// How long one waits unless one says so, and at most: the answer must begin before the interface gives up.
const WAIT_MS: u64 = 10_000;
const MAX_WAIT_MS: u64 = 55_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewEvent {
    name: String,
    payload: Option<String>,
    payload_base64: Option<String>,
    /// Terms `key=glob`; to all without any.
    #[serde(default)]
    to: Vec<String>,
    /// A glob for names.
    node: Option<String>,
    /// `all`, a number or a percentage.
    wait: Option<String>,
    timeout_ms: Option<u64>,
}

pub(crate) async fn say(At(node): At, body: Body) -> Answer {
    let say: NewEvent = body_json(&body)?;
    let payload = match (say.payload, say.payload_base64) {
        (Some(_), Some(_)) => return Err(Problem::bad("give `payload` or `payload_base64`, not both")),
        (text, None) => text.unwrap_or_default().into_bytes(),
        (None, Some(text)) => BASE64_STANDARD.decode(text).map_err(|e| Problem::bad(format!("payload_base64: {e}")))?,
    };
    let mut group = Filter::parse(say.to.iter().map(String::as_str)).map_err(|e| Problem::bad(e.to_string()))?;
    if let Some(glob) = &say.node {
        group = group.node(glob).map_err(|e| Problem::bad(e.to_string()))?;
    }
    let Some(share) = say.wait else {
        if say.timeout_ms.is_some() {
            return Err(Problem::bad("`timeout_ms` is for `wait`"));
        }
        let id = node.event_to(group, &say.name, payload).await?;
        return Ok(Json(json!({ "name": say.name, "id": id.to_string() })));
    };
    let share: Share = share.parse().map_err(|e| Problem::bad(format!("wait: {e}")))?;
    let timeout = say.timeout_ms.unwrap_or(WAIT_MS);
    if timeout > MAX_WAIT_MS {
        return Err(Problem::bad(format!("wait at most {MAX_WAIT_MS} ms")));
    }
    let waited = node.event_wait(group, &say.name, payload, share, Duration::from_millis(timeout)).await?;
    let Waited { id, addressed, covered, missing, took, met } = waited;
    Ok(Json(json!({
        "name": say.name,
        "id": id.to_string(),
        "addressed": addressed,
        "covered": covered,
        "missing": missing.map(|names| names.iter().map(ToString::to_string).collect::<Vec<_>>()),
        "took_ms": took.as_millis() as u64,
        "met": met,
    })))
}
