//! Queries: asking members, and passing this node's queries to the handlers that are connected to
//! the HTTP API.

mod ask;
mod handlers;
mod pending;

use super::{Agent, Exposition, Feature, Outcome, Paths, Problem, Routes, async_trait};
use crate::api::Rule::WaitsForCluster;
use axum::extract::DefaultBodyLimit;
use axum::http::StatusCode;
use axum::response::sse::Event;
use axum::routing::post;
use bruit::query::{InvalidQuery, MAX_PAYLOAD, QueryError};
use bruit_http::{MAX_BODY, ProblemCode};
use pending::Statistics;
use serde::Serialize;

pub(super) use pending::PendingQueries;

const LOG: &str = "bruit::agent::query";

/// The size limit of a body with a payload or an output, of which JSON may escape each byte as six.
const MAX_DATA_BODY: usize = 6 * MAX_PAYLOAD + MAX_BODY;

pub(super) struct QueryFeature;

#[async_trait]
impl Feature for QueryFeature {
    fn routes(&self) -> Routes {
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

    fn paths(&self) -> Paths {
        &[("/v1/queries", &[WaitsForCluster])]
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        let Statistics { handlers, pending, drops } = agent.state.pending_queries.statistics();
        page.gauge("query_handlers", "Connected query handlers.", handlers);
        page.gauge(
            "queries_pending",
            "Queries that were sent to a handler and are not answered yet.",
            pending,
        );
        let drops = [
            ("overflow", drops.overflow),
            ("refused", drops.refused),
            ("unclaimed", drops.unclaimed),
            ("unanswered", drops.unanswered),
            ("disconnected", drops.disconnected),
        ];
        page.counters(
            "query_handler_drops_total",
            "Queries that ended without their handler's answer, by reason.",
            "reason",
            drops,
        );
        Ok(())
    }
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
