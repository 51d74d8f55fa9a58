//! Blocking queries without a leader.
//!
//! Clients only echo the index, and check whether it has changed or fallen. So an index is a
//! counter in its high bits and the fingerprint of the answer in its low 32. It rises for each
//! client, needs no stored state, and is valid on every agent.

use super::Consul;
use super::answer::{Answer, Body, Fingerprint};
use super::parameters::Parameters;
use crate::agent::Phase;
use crate::api::await_start;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bruit::Stopped;
use bruit_http::{Problem, ProblemCode};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::sleep;

const DEFAULT_WAIT: Duration = Duration::from_secs(300);
const MAX_WAIT: Duration = Duration::from_secs(600);
/// The counter wraps here, so that an index stays below 2^53, which JavaScript and Lua represent
/// exactly.
const COUNTER_LIMIT: u64 = 1 << 21;

/// What a query reads.
pub(super) trait Source {
    async fn read(&mut self) -> Result<Answer, Problem>;
    /// Completes when the answer may have changed since the last read.
    async fn changed(&mut self);
}

/// The limit on waiting requests.
pub(super) struct Waiters {
    max: usize,
    free: Semaphore,
    refused: AtomicU64,
}

impl Waiters {
    pub(super) fn new(max: usize) -> Waiters {
        Waiters { max, free: Semaphore::new(max), refused: AtomicU64::new(0) }
    }

    pub(super) fn count(&self) -> usize {
        self.max - self.free.available_permits()
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused.load(Ordering::Relaxed)
    }

    fn admit(&self) -> Result<SemaphorePermit<'_>, Problem> {
        self.free.try_acquire().map_err(|_| {
            self.refused.fetch_add(1, Ordering::Relaxed);
            let detail =
                format!("too many blocking queries are waiting: the limit is {}", self.max);
            Problem::new(StatusCode::TOO_MANY_REQUESTS, ProblemCode::Busy, detail)
        })
    }
}

/// Returns the index of an answer, given that of the request. They are equal if the client has the
/// answer already.
fn next_index(seen: u64, Fingerprint(fingerprint): Fingerprint) -> u64 {
    let counter = seen >> 32;
    if (1..COUNTER_LIMIT).contains(&counter) && seen as u32 == fingerprint {
        return seen;
    }
    let next = if counter + 1 < COUNTER_LIMIT { counter + 1 } else { 1 };
    next << 32 | u64::from(fingerprint)
}

fn wait_time(parameters: &Parameters) -> Result<Duration, Problem> {
    let given = parameters.get("wait").map(humantime::parse_duration).transpose();
    let given = given
        .map_err(|_| Problem::bad_request("Invalid wait time: expected a duration such as 30s"))?;
    Ok(given.filter(|wait| !wait.is_zero()).unwrap_or(DEFAULT_WAIT).min(MAX_WAIT))
}

/// Responds once the answer differs from the one that the request's index stands for, or when its
/// wait is over.
pub(super) async fn respond(
    consul: &Consul,
    parameters: &Parameters,
    mut source: impl Source,
) -> Result<Response, Problem> {
    let seen = parameters
        .get("index")
        .map_or(Ok(0), str::parse)
        .map_err(|_| Problem::bad_request("Invalid index"))?;
    let mut timeout = pin!(sleep(wait_time(parameters)?));
    let mut stopping = pin!(async {
        drop(consul.agent.phase.subscribe().wait_for(|phase| *phase != Phase::Running).await)
    });
    await_start(&consul.agent).await;
    let mut permit = None;
    let mut is_over = false;
    loop {
        let answer = source.read().await?;
        let index = next_index(seen, answer.fingerprint);
        if index != seen || is_over {
            return Ok(response(answer.body, index, consul.contact.lost_for(&consul.agent.node)));
        }
        drop(answer);
        if permit.is_none() {
            permit = Some(consul.waiters.admit()?);
        }
        tokio::select! {
            biased;
            () = &mut stopping => return Err(Stopped.into()),
            () = &mut timeout => is_over = true,
            () = source.changed() => {}
        }
    }
}

fn response(body: Body, index: u64, cut_off_for: Option<Duration>) -> Response {
    let text = HeaderValue::from_static;
    let headers = [
        (HeaderName::from_static("x-consul-index"), index.into()),
        (
            HeaderName::from_static("x-consul-knownleader"),
            text(if cut_off_for.is_none() { "true" } else { "false" }),
        ),
        (
            HeaderName::from_static("x-consul-lastcontact"),
            (cut_off_for.unwrap_or_default().as_millis() as u64).into(),
        ),
        (HeaderName::from_static("x-consul-effective-consistency"), text("stale")),
    ];
    // A browser must not render a stored value as a page.
    let opaque = [
        (header::CONTENT_TYPE, text("text/plain; charset=utf-8")),
        (header::X_CONTENT_TYPE_OPTIONS, text("nosniff")),
    ];
    match body {
        Body::Json(bytes) => {
            (headers, [(header::CONTENT_TYPE, text("application/json"))], bytes).into_response()
        }
        Body::Raw(bytes) => (headers, opaque, bytes).into_response(),
        Body::NotFound => (StatusCode::NOT_FOUND, headers).into_response(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_index_rises_with_each_change_and_stays_exact() {
        let first = next_index(0, Fingerprint(u32::MAX));
        assert_eq!(next_index(first, Fingerprint(u32::MAX)), first);
        assert!(next_index(first, Fingerprint(0)) > first);
        // An index of real Consul never blocks, even if it happens to equal the fingerprint.
        assert_eq!(next_index(7, Fingerprint(7)), 1 << 32 | 7);
        for seen in [(1 << 53) - 1, 1 << 53, u64::MAX] {
            assert_eq!(next_index(seen, Fingerprint(0)), 1 << 32);
        }
    }
}
