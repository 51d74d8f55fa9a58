//! Queries: asking members, and passing this node's queries to the handlers that are connected to
//! the HTTP API.

mod ask;
mod handlers;
mod metrics;
mod pending;

use super::{Feature, add_state};
use crate::agent::Agent;
use crate::api::Rule::WaitsForCluster;
use axum::extract::DefaultBodyLimit;
use axum::http::StatusCode;
use axum::response::sse::Event;
use axum::routing::post;
use bruit::query::{InvalidQuery, MAX_PAYLOAD, QueryError};
use bruit_http::{MAX_BODY, Problem, ProblemCode, Routes};
use pending::PendingQueries;
use serde::Serialize;
use std::sync::Arc;

const LOG: &str = "bruit::agent::query";

/// The size limit of a body with a payload or an output, of which JSON may escape each byte as six.
const MAX_DATA_BODY: usize = 6 * MAX_PAYLOAD + MAX_BODY;

pub(super) const FEATURE: Feature = Feature {
    routes,
    paths: &[("/v1/queries", &[WaitsForCluster])],
    start: add_state::<PendingQueries>,
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("POST", "/v1/queries", post(ask::ask).layer(DefaultBodyLimit::max(MAX_DATA_BODY))),
        ("POST", "/v1/query-handlers", post(handlers::register)),
        ("POST", "/v1/queries/{id}/claim", post(handlers::claim)),
        (
            "POST",
            "/v1/queries/{id}/answer",
            post(handlers::answer).layer(DefaultBodyLimit::max(MAX_DATA_BODY)),
        ),
    ]
}

fn problem(error: QueryError) -> Problem {
    let (status, code) = match &error {
        QueryError::Stopped(stopped) => return (*stopped).into(),
        QueryError::Invalid(InvalidQuery::Filter(_)) => {
            (StatusCode::BAD_REQUEST, ProblemCode::BadRequest)
        }
        QueryError::Invalid(InvalidQuery::NoMatch { .. }) => {
            (StatusCode::NOT_FOUND, ProblemCode::UnknownMember)
        }
        QueryError::Invalid(InvalidQuery::NoCluster) => {
            (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced)
        }
        QueryError::Invalid(InvalidQuery::PartialMembership) => {
            (StatusCode::CONFLICT, ProblemCode::NeedsAllMembers)
        }
        QueryError::Invalid(InvalidQuery::PayloadTooLarge(_)) => {
            (StatusCode::PAYLOAD_TOO_LARGE, ProblemCode::TooLarge)
        }
        QueryError::Invalid(InvalidQuery::TooManyQueries) => {
            (StatusCode::TOO_MANY_REQUESTS, ProblemCode::Busy)
        }
        _ => (StatusCode::UNPROCESSABLE_ENTITY, ProblemCode::OutOfBounds),
    };
    Problem::new(status, code, error.to_string())
}

/// Creates a server-sent event. `kind` repeats the `type` of `data`.
fn event(kind: &str, data: &impl Serialize) -> Event {
    Event::default().event(kind).json_data(data).expect("plain data serializes to JSON")
}
