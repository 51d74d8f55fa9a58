//! The membership history: the joins and leaves that operators requested.

use super::{Agent, Feature, Paths, Routes};
use crate::api::Rule::FullMembership;
use axum::extract::State;
use axum::{Json, routing};
use bruit_api::history::HistoryEntry;
use bruit_http::JsonResult;
use std::sync::Arc;

pub(super) struct HistoryFeature;

impl Feature for HistoryFeature {
    fn routes(&self) -> Routes {
        vec![("GET", "/v1/history", routing::get(history))]
    }

    fn paths(&self) -> Paths {
        &[("/v1/history", &[FullMembership("the membership history")])]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/history"]
    }
}

/// Returns the membership commands that operators have issued, oldest first.
async fn history(State(agent): State<Arc<Agent>>) -> JsonResult<Vec<HistoryEntry>> {
    let all = agent.node.history().await?;
    let entry = |e: &Arc<bruit::HistoryEntry>| HistoryEntry {
        at_ms: e.at.0,
        what: e.what.to_string().as_str().into(),
        node: e.node.to_string(),
        by: e.by.to_string(),
        ltime: e.id.ltime,
    };
    Ok(Json(all.iter().map(entry).collect()))
}
