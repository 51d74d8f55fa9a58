//! The routes below `/v1/counters`. No error that they log contains a key.

use crate::agent::Agent;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{self, MethodRouter};
use axum::{Extension, Json};
use bruit::counters::{Counter, Error, Limit, Usage};
use bruit_api::counters::{CounterCall, CounterUsage};
use bruit_api::duration;
use bruit_http::{Audit, Body, JsonResult, Problem, ProblemCode, Routes, body_json};
use std::sync::Arc;

type Operation = fn(&Counter, &CounterCall) -> Result<Usage, Error>;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("POST", "/v1/counters/take", post(|counter, call| counter.take(&call.key, call.n))),
        ("POST", "/v1/counters/add", post(add)),
        ("POST", "/v1/counters/get", post(|counter, call| counter.get(&call.key))),
    ]
}

fn add(counter: &Counter, call: &CounterCall) -> Result<Usage, Error> {
    counter.add(&call.key, call.n)?;
    counter.get(&call.key)
}

fn post(operation: Operation) -> MethodRouter<Arc<Agent>> {
    routing::post(
        async move |State(agent): State<Arc<Agent>>,
                    Extension(audit): Extension<Audit>,
                    body: Body| {
            audit.set_routine();
            respond(&agent, &body, operation)
        },
    )
}

fn respond(agent: &Agent, body: &Body, operation: Operation) -> JsonResult<CounterUsage> {
    let call: CounterCall = body_json(body)?;
    let window = duration::parse(&call.window).map_err(|why| {
        Problem::bad_request(format!("invalid window: {why}; expected one such as `10s` or `1d`"))
    })?;
    let limit = if call.fixed { Limit::fixed } else { Limit::new }(call.limit, window);
    let counter = agent.node.counter(&call.name, limit).map_err(problem)?;
    let usage = operation(&counter, &call).map_err(problem)?;
    Ok(Json(CounterUsage {
        allowed: usage.allowed,
        used: usage.used,
        remaining: usage.remaining,
        retry_after_ms: duration::millis(usage.retry_after),
    }))
}

fn problem(error: Error) -> Problem {
    match error {
        Error::NotSynced => {
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced, error.to_string())
        }
        Error::Full => Problem::new(
            StatusCode::INSUFFICIENT_STORAGE,
            ProblemCode::Full,
            "the memory for counts is full; raise `counters.max` on all agents, or use fewer keys \
             or shorter windows",
        ),
        // Not 409, whose exit code would look like a refusal.
        Error::Disabled => Problem::new(
            StatusCode::NOT_IMPLEMENTED,
            ProblemCode::NoCounters,
            "this agent runs no counters; restart it with `--counters true`",
        ),
        Error::Stopped => bruit::Stopped.into(),
        _ => Problem::bad_request(error.to_string()),
    }
}
