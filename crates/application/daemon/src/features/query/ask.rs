//! `POST /v1/queries`: runs a query, and streams its results as server-sent events.

use super::{LOG, event, problem};
use crate::agent::Agent;
use axum::Extension;
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use bruit::query::{Query, Replies, Reply};
use bruit_api::bytes;
use bruit_api::query::{
    NewQuery, OutcomeCounts, QueryEvent, QueryResult, QueryStart, QuerySummary,
};
use bruit_dashboard::StreamPermit;
use bruit_http::{Body, Caller, Problem, body_json};
use futures_util::{Stream, StreamExt, stream};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tracing::info;

/// The state of one open stream. Dropping it cancels the query.
struct Results {
    replies: Replies,
    /// The number of addressed members without a result.
    missing: usize,
    /// `None` once the summary has been sent.
    counts: Option<OutcomeCounts>,
    _permit: StreamPermit,
}

pub(super) async fn ask(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let request: NewQuery = body_json(&body)?;
    let permit = bruit_dashboard::permit(&agent.observer)?;
    let replies =
        agent.node.query(query(&request)?).await.map_err(problem).inspect_err(|problem| {
            info!(target: LOG, by = %caller, reason = problem.detail(), "query not started");
        })?;
    let start = QueryStart {
        id: replies.id().to_string(),
        nodes: replies.addressed().into(),
        down: replies.down().into(),
    };
    info!(
        target: LOG,
        id = start.id,
        name = request.name,
        members = start.nodes.len(),
        by = %caller,
        "query started"
    );
    let results = Results {
        missing: start.nodes.len(),
        replies,
        counts: Some(OutcomeCounts::default()),
        _permit: permit,
    };
    let events =
        stream::unfold(
            results,
            |mut results| async move { Some((results.next().await?, results)) },
        );
    Ok(Sse::new(stream::iter([event("start", &QueryEvent::Start(start))]).chain(events).map(Ok))
        .keep_alive(KeepAlive::default()))
}

fn query(request: &NewQuery) -> Result<Query, Problem> {
    let mut query =
        Query::new(&request.name).payload(request.payload().map_err(Problem::bad_request)?);
    query = request.nodes.iter().fold(query, Query::node);
    query = request.tags.iter().fold(query, Query::tag);
    if let Some(timeout) = request.timeout_ms {
        query = query.timeout(Duration::from_millis(timeout));
    }
    if let Some(members) = request.parallel {
        query = query.parallel(members as usize);
    }
    Ok(if request.stop_on_failure { query.stop_on_failure() } else { query })
}

impl Results {
    /// Returns the next event. If the node stops, the stream ends without a summary.
    async fn next(&mut self) -> Option<Event> {
        if self.missing == 0 {
            return Some(event(
                "summary",
                &QueryEvent::Summary(QuerySummary { counts: self.counts.take()? }),
            ));
        }
        let result = describe(self.replies.next().await?);
        self.missing -= 1;
        self.counts.as_mut()?.add(&result.outcome);
        Some(event("result", &QueryEvent::Result(result)))
    }
}

impl Drop for Results {
    fn drop(&mut self) {
        if self.missing > 0 {
            info!(
                target: LOG,
                id = %self.replies.id(),
                without_result = self.missing,
                "query cancelled"
            );
        }
    }
}

fn describe(Reply { node, outcome, cause, elapsed, .. }: Reply) -> QueryResult {
    let answer = outcome.answer();
    let (output, output_base64) =
        answer.map(|answer| bytes::encode(&answer.output, usize::MAX)).unwrap_or_default();
    QueryResult {
        node,
        outcome: outcome.name().into(),
        cause: cause.map(|cause| cause.name().into()),
        exit_code: answer.and_then(|answer| answer.exit_code),
        error: answer.and_then(|answer| answer.error.clone()),
        output,
        output_base64,
        truncated: answer.is_some_and(|answer| answer.truncated),
        elapsed_ms: elapsed.as_millis() as u64,
    }
}
