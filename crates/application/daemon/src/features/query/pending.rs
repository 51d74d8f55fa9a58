//! The queries that were sent to a handler and are not answered yet.

use super::LOG;
use axum::http::StatusCode;
use bruit::query::{ANSWER_GRACE, Answer, IncomingQuery};
use bruit_http::{Problem, ProblemCode, abridge};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::sleep;
use tracing::{info, warn};

/// The maximum number of connected handlers. Each query is matched against all of them, and each
/// takes one of 1,024 streams.
const MAX_HANDLERS: usize = 256;
/// The maximum number of unanswered queries of one handler. With payloads of the maximum size they
/// take 8 MiB.
const MAX_PER_HANDLER: usize = 256;
/// The maximum number of unanswered queries: 32 MiB, of which one stalled handler takes at most a
/// quarter.
const MAX_PENDING: usize = 4 * MAX_PER_HANDLER;
/// How long after its deadline a claimed query is kept. The asking node has stopped waiting by
/// then, even if its deadline is a little later than the local one.
const RETENTION: Duration = ANSWER_GRACE.saturating_add(Duration::from_secs(1));

/// The unanswered queries of all handlers, by id.
#[derive(Clone, Default)]
pub(crate) struct PendingQueries(Arc<Mutex<Table>>);

#[derive(Default)]
struct Table {
    queries: BTreeMap<String, Pending>,
    last_handler: u64,
    handlers: usize,
    drops: Drops,
}

/// The numbers of queries that ended without a handler's answer, by reason.
#[derive(Clone, Copy, Default)]
pub(super) struct Drops {
    pub(super) overflow: u64,
    pub(super) refused: u64,
    pub(super) unclaimed: u64,
    pub(super) unanswered: u64,
    pub(super) disconnected: u64,
}

pub(super) struct Statistics {
    pub(super) handlers: usize,
    pub(super) pending: usize,
    pub(super) drops: Drops,
}

struct Pending {
    query: IncomingQuery,
    handler: u64,
    is_claimed: bool,
    _expiry: AbortOnDrop,
}

struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl PendingQueries {
    fn table(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn register(&self) -> Result<Registration, Problem> {
        let mut table = self.table();
        if table.handlers == MAX_HANDLERS {
            let detail = format!(
                "the limit of {MAX_HANDLERS} query handlers has been reached; let one handle \
                 several names"
            );
            return Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                ProblemCode::TooManyStreams,
                detail,
            ));
        }
        table.handlers += 1;
        table.last_handler += 1;
        Ok(Registration { handler: table.last_handler, pending: self.clone() })
    }

    /// Grants the only permission to start a query. Returns the time until its deadline.
    pub(super) fn claim(&self, id: &str) -> Result<Duration, Problem> {
        let mut table = self.table();
        let pending = table.unclaimed(id)?;
        if pending.query.is_cancelled() {
            if let Some(pending) = table.queries.remove(id) {
                refuse(pending.query, "it was cancelled");
            }
            return Err(unknown(id));
        }
        let remaining = pending.query.remaining();
        if remaining.as_millis() == 0 {
            table.expire_unclaimed(id);
            return Err(unknown(id));
        }
        pending.is_claimed = true;
        Ok(remaining)
    }

    pub(super) fn answer(&self, id: &str, answer: Answer) -> Result<(), Problem> {
        self.table().queries.remove(id).ok_or_else(|| unknown(id))?.query.answer(answer);
        Ok(())
    }

    /// Reports a query as not run, on behalf of its handler.
    pub(super) fn refuse(&self, id: &str) -> Result<(), Problem> {
        let mut table = self.table();
        table.unclaimed(id)?;
        if let Some(pending) = table.queries.remove(id) {
            table.drops.refused += 1;
            refuse(pending.query, "its handler is busy");
        }
        Ok(())
    }

    pub(super) fn statistics(&self) -> Statistics {
        let table = self.table();
        Statistics { handlers: table.handlers, pending: table.queries.len(), drops: table.drops }
    }

    /// Removes a query that is not claimed or not answered in time.
    async fn expire(self, id: String, remaining: Duration) {
        sleep(remaining).await;
        self.table().expire_unclaimed(&id);
        sleep(RETENTION).await;
        let mut table = self.table();
        if let Some(pending) = table.queries.remove(&id) {
            table.drops.unanswered += 1;
            fail(pending.query, "the handler did not answer before the deadline");
        }
    }
}

impl Table {
    fn unclaimed(&mut self, id: &str) -> Result<&mut Pending, Problem> {
        let pending = self.queries.get_mut(id).ok_or_else(|| unknown(id))?;
        if pending.is_claimed {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                ProblemCode::AlreadyClaimed,
                format!("query {id} was already claimed"),
            ));
        }
        Ok(pending)
    }

    fn expire_unclaimed(&mut self, id: &str) {
        if self.queries.get(id).is_some_and(|pending| !pending.is_claimed)
            && let Some(pending) = self.queries.remove(id)
        {
            self.drops.unclaimed += 1;
            refuse(pending.query, "its handler did not claim it before the deadline");
        }
    }
}

/// A connected handler. Dropping it fails the handler's unanswered queries.
pub(super) struct Registration {
    handler: u64,
    pending: PendingQueries,
}

impl Registration {
    /// Keeps a query until it is answered. Refuses it and returns `false` if too many are
    /// unanswered.
    pub(super) fn admit(&self, query: IncomingQuery) -> bool {
        let mut table = self.pending.table();
        let own = table.queries.values().filter(|pending| pending.handler == self.handler).count();
        if own == MAX_PER_HANDLER || table.queries.len() == MAX_PENDING {
            table.drops.overflow += 1;
            refuse(query, "too many queries are unanswered");
            return false;
        }
        let id = query.id().to_string();
        let expiry =
            tokio::spawn(self.pending.clone().expire(id.clone(), query.remaining())).abort_handle();
        table.queries.insert(
            id,
            Pending {
                query,
                handler: self.handler,
                is_claimed: false,
                _expiry: AbortOnDrop(expiry),
            },
        );
        true
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        info!(target: LOG, "query handler disconnected");
        let mut table = self.pending.table();
        table.handlers -= 1;
        let (own, others): (BTreeMap<_, _>, _) = std::mem::take(&mut table.queries)
            .into_iter()
            .partition(|(_, pending)| pending.handler == self.handler);
        table.queries = others;
        table.drops.disconnected += own.len() as u64;
        for Pending { query, is_claimed, .. } in own.into_values() {
            let when =
                if is_claimed { "while it ran the query" } else { "before it started the query" };
            fail(query, &format!("the handler disconnected {when}"));
        }
    }
}

fn refuse(query: IncomingQuery, reason: &str) {
    warn!(
        target: LOG,
        id = %query.id(),
        name = query.name(),
        from = query.from(),
        reason,
        "query refused"
    );
    query.refuse();
}

fn fail(query: IncomingQuery, reason: &str) {
    warn!(
        target: LOG,
        id = %query.id(),
        name = query.name(),
        from = query.from(),
        reason,
        "query failed"
    );
    query.answer(Answer::error(reason));
}

fn unknown(id: &str) -> Problem {
    let detail = format!(
        "query {:?} is not pending: it has expired, was answered or cancelled, or its handler has \
         disconnected",
        abridge(id)
    );
    Problem::new(StatusCode::NOT_FOUND, ProblemCode::UnknownQuery, detail)
}
