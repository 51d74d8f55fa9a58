//! `POST /v1/events`: broadcasts a user event from a watched node.

use crate::at::At;
use crate::left_out;
use axum::Json;
use bruit::lifecycle::Wait;
use bruit::{Coverage, DeliveryReport, Filter};
use bruit_api::bytes;
use bruit_api::events::{NewEvent, SentEvent};
use bruit_http::{Body, JsonResult, Problem, body_json};
use std::time::Duration;

/// The default and maximum time to wait for acknowledgements. The response must start before the
/// server's request timeout.
const DEFAULT_WAIT_MS: u64 = 10_000;
const MAX_WAIT_MS: u64 = 55_000;

pub(crate) async fn broadcast(At(node): At, body: Body) -> JsonResult<SentEvent> {
    let request: NewEvent = body_json(&body)?;
    let payload =
        bytes::decode("payload", request.payload.as_deref(), request.payload_base64.as_deref())
            .map_err(Problem::bad_request)?;
    let mut group = Filter::parse(request.to.iter().map(String::as_str))
        .map_err(|e| Problem::bad_request(e.to_string()))?;
    if let Some(glob) = &request.node {
        group = group.node(glob).map_err(|e| Problem::bad_request(e.to_string()))?;
    }
    let Some(share) = request.wait else {
        if request.timeout_ms.is_some() {
            return Err(Problem::bad_request("`timeout_ms` requires `wait`"));
        }
        let id = node.event_to(group, &request.name, payload).await?;
        // A new node holds the event while it listens for its cluster. The caller's next request
        // must find it sent.
        let status = node.wait_for_lifecycle(|status| !status.is_listening()).await?;
        return Ok(Json(SentEvent {
            name: request.name,
            id: id.to_string(),
            warning: status.wait.map(delay_warning),
            ..SentEvent::default()
        }));
    };
    let share: Coverage = share.parse().map_err(|e| Problem::bad_request(format!("wait: {e}")))?;
    let timeout = request.timeout_ms.unwrap_or(DEFAULT_WAIT_MS);
    if timeout > MAX_WAIT_MS {
        return Err(Problem::bad_request(format!(
            "`timeout_ms` is {timeout}, but must be at most {MAX_WAIT_MS} ms"
        )));
    }
    let waited = node
        .event_wait(group.clone(), &request.name, payload, share, Duration::from_millis(timeout))
        .await?;
    let DeliveryReport { id, addressed, covered, missing, took, met } = waited;
    Ok(Json(SentEvent {
        name: request.name,
        id: id.to_string(),
        addressed: Some(addressed),
        covered: Some(covered),
        left_out: left_out(&node, &group, missing.as_deref().unwrap_or_default()).await?,
        missing: Some(missing.map(|names| names.iter().map(ToString::to_string).collect())),
        took_ms: Some(took.as_millis() as u64),
        met: Some(met),
        warning: None,
    }))
}

/// Explains why an event may not reach the cluster soon.
fn delay_warning(wait: Wait) -> String {
    format!("this agent holds the event until it reaches its cluster: {wait} (see `bruit health`)")
}
