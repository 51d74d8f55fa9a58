//! Which watched node a request is for.

use super::Observer;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use bruit::Node;
use bruit_http::{Problem, Query};
use serde::Deserialize;

/// The node that `?at=NAME` names, or an agent's own. It runs and is not paused.
pub(crate) struct At(pub(crate) Node);

#[derive(Deserialize)]
struct Named {
    at: Option<String>,
}

impl FromRequestParts<Observer> for At {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, observer: &Observer) -> Result<At, Problem> {
        let Query(named) = Query::<Named>::from_request_parts(parts, observer).await?;
        observer.node(named.at.as_deref()).map(At)
    }
}
