//! An extractor that selects the watched node that handles a request.

use super::Observer;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use bruit::Node;
use bruit_api::observer::AtQuery;
use bruit_http::{Problem, Query};

/// The node named by `?at=NAME`, which defaults to the agent's local node. The node is neither
/// stopped nor paused.
pub(crate) struct At(pub(crate) Node);

impl FromRequestParts<Observer> for At {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, observer: &Observer) -> Result<At, Problem> {
        let Query(query) = Query::<AtQuery>::from_request_parts(parts, observer).await?;
        observer.node(query.at.as_deref()).map(At)
    }
}
