//! Blocking queries without a leader.
//!
//! An index of the catalog is a counter in its high bits and the fingerprint of the answer in its
//! low 32. It rises for each client, needs no stored state, and is valid on every agent.
//!
//! Clients also compare the indexes of keys and events with those in the body, so these are the
//! agent's own: see [`CountedSource`].

use super::Consul;
use super::answer::{Answer, Body, Fingerprint};
use super::interest::Subscription;
use super::parameters::Parameters;
use crate::agent::Phase;
use crate::api::await_start;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bruit::{Node, Stopped, lifecycle};
use bruit_http::{Problem, ProblemCode};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

const DEFAULT_WAIT: Duration = Duration::from_secs(300);
const MAX_WAIT: Duration = Duration::from_secs(600);
/// The wait for an index that is ahead of this agent's. A full wait could hide a change. Without
/// any, a client would spin if it alternates between agents, or keeps the highest index it has
/// seen.
const FOREIGN_INDEX_WAIT: Duration = Duration::from_secs(1);
/// The counter wraps here, so that an index stays below 2^53, which JavaScript and Lua represent
/// exactly.
const COUNTER_LIMIT: u64 = 1 << 21;

/// A query whose index follows from its answer.
pub(super) trait Source {
    async fn read(&mut self) -> Result<Answer, Problem>;
    /// Completes when the answer may have changed since the last read.
    async fn changed(&mut self);
}

/// A query whose index is known without rendering its answer.
pub(super) trait CountedSource {
    /// Returns the index, and a subscription to the changes that follow.
    async fn subscribe(&self) -> Result<(u64, Subscription<'_>), Problem>;
    /// Returns the answer at `index` or a later one, with its own index.
    async fn read(&self, index: u64) -> Result<(u64, Body), Problem>;
}

pub(super) fn require_cluster(node: &Node) -> Result<(), Problem> {
    if node.lifecycle().phase == lifecycle::Phase::Searching {
        let detail = "this agent has not found its cluster yet; `bruit health` shows why";
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced, detail));
    }
    Ok(())
}

fn is_cut_off(status: lifecycle::Status) -> bool {
    status.phase == lifecycle::Phase::CutOff
}

fn cut_off() -> Problem {
    let detail = "this agent is cut off from its cluster, so it cannot answer a `consistent` read; \
                  use `stale`, or ask another agent";
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced, detail)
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
    let given = parameters.get("wait").map(bruit_api::duration::parse).transpose();
    let given = given
        .map_err(|_| Problem::bad_request("Invalid wait time: expected a duration such as 30s"))?;
    Ok(given.filter(|wait| !wait.is_zero()).unwrap_or(DEFAULT_WAIT).min(MAX_WAIT))
}

/// The wait of one request.
struct Wait<'a> {
    consul: &'a Consul,
    /// The request's index.
    seen: u64,
    deadline: Instant,
    is_over: bool,
    /// Whether the client prefers an error to an answer that is known to be stale.
    is_consistent: bool,
    permit: Option<SemaphorePermit<'a>>,
}

impl<'a> Wait<'a> {
    async fn begin(consul: &'a Consul, parameters: &Parameters) -> Result<Wait<'a>, Problem> {
        let is_consistent = parameters.has("consistent");
        if is_consistent && parameters.has("stale") {
            return Err(Problem::bad_request("`stale` and `consistent` exclude each other"));
        }
        let seen = parameters.get("index").map_or(Ok(0), str::parse);
        let seen = seen.map_err(|_| Problem::bad_request("Invalid index"))?;
        let deadline = Instant::now() + wait_time(parameters)?;
        await_start(&consul.agent).await;
        if is_consistent && is_cut_off(consul.agent.node.lifecycle()) {
            return Err(cut_off());
        }
        Ok(Wait { consul, seen, deadline, is_over: false, is_consistent, permit: None })
    }

    /// Waits for `changed` or the deadline.
    async fn until(&mut self, changed: impl Future<Output = ()>) -> Result<(), Problem> {
        if self.permit.is_none() {
            self.permit = Some(self.consul.waiters.admit()?);
        }
        let mut phase = self.consul.agent.phase.subscribe();
        let stopping = async { drop(phase.wait_for(|phase| *phase != Phase::Running).await) };
        tokio::select! {
            biased;
            () = stopping => return Err(Stopped.into()),
            Ok(_) = self.consul.agent.node.wait_for_lifecycle(is_cut_off), if self.is_consistent => {
                return Err(cut_off());
            }
            () = sleep_until(self.deadline) => self.is_over = true,
            () = changed => {}
        }
        Ok(())
    }
}

/// Responds once the answer differs from the one that the request's index stands for, or when its
/// wait is over.
pub(super) async fn respond(
    consul: &Consul,
    parameters: &Parameters,
    mut source: impl Source,
) -> Result<Response, Problem> {
    let mut wait = Wait::begin(consul, parameters).await?;
    loop {
        let answer = source.read().await?;
        let index = next_index(wait.seen, answer.fingerprint);
        if index != wait.seen || wait.is_over {
            return Ok(response(consul, answer.body, index));
        }
        drop(answer);
        wait.until(source.changed()).await?;
    }
}

/// Responds once the index is above the request's or has changed, or when the wait is over.
pub(super) async fn respond_counted(
    consul: &Consul,
    parameters: &Parameters,
    source: impl CountedSource,
) -> Result<Response, Problem> {
    let mut wait = Wait::begin(consul, parameters).await?;
    let (first, mut subscription) = source.subscribe().await?;
    if first < wait.seen {
        wait.deadline = wait.deadline.min(Instant::now() + FOREIGN_INDEX_WAIT);
    }
    let mut index = first;
    while index == first && index <= wait.seen && !wait.is_over {
        wait.until(subscription.changed()).await?;
        (index, subscription) = source.subscribe().await?;
    }
    let (index, body) = source.read(index).await?;
    Ok(response(consul, body, index))
}

fn response(consul: &Consul, body: Body, index: u64) -> Response {
    let cut_off_for = consul.contact.lost_for(&consul.agent.node);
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
