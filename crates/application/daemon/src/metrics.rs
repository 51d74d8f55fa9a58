//! `/metrics`: the metrics of the library's node, followed by those that only an agent has.

use crate::agent::Agent;
use crate::features::FEATURES;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bruit_http::Problem;

pub use bruit::exposition::{Exposition, escaped};

pub(super) async fn text(agent: &Agent) -> Result<String, Problem> {
    let mut page = agent.node.exposition().await?;
    for feature in FEATURES {
        feature.metrics(&mut page, agent).await?;
    }
    Ok(page.into_text())
}

/// Returns the metrics of an agent that is still loading its data directory.
pub(super) fn while_starting() -> String {
    let mut page = Exposition::with_version();
    page.readiness(false);
    page.into_text()
}

pub(super) fn response(text: String) -> Response {
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text).into_response()
}
