//! Receives a handler's queries, and claims and answers them.

use super::agent::Agent;
use super::config::Handler;
use super::worker::Job;
use crate::client::follow::{RETRY_INTERVAL, is_transient, is_transient_at_first, retry};
use crate::client::http::{Connection, EventStream, decode};
use crate::client::process::{Captured, Outcome};
use crate::client::{AGENT_STOPPED, Failure, Request};
use crate::exit;
use bruit_api::bytes;
use bruit_api::query::{Answer, Answered, Claim, HandlerEvent, IncomingQuery, NewHandler};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::time::sleep;

/// Registers the handler for as long as the returned stream is open. Waits while the agent is down.
pub(super) async fn register(handler: &Handler, agent: &Agent) -> Result<EventStream, Failure> {
    let attempt = || async move {
        agent.check().await?;
        let request = Request::with_body(
            "POST",
            "/v1/query-handlers",
            &NewHandler { names: handler.filter.queries.listed() },
        );
        let mut stream = agent.followed.socket().await?.request_stream(&request, None).await?;
        // The first event is `ready`.
        stream.next().await?.ok_or_else(|| Failure::new(exit::UNREACHABLE, AGENT_STOPPED))?;
        Ok(stream)
    };
    // A read-only listener will never accept the registration.
    retry(attempt, is_transient_at_first, |problem| {
        handler.log(format_args!("waiting to register for queries: {problem}"))
    })
    .await
}

/// Queues the handler's queries, and registers again whenever the stream ends.
pub(super) async fn receive(
    handler: Arc<Handler>,
    agent: Arc<Agent>,
    queue: mpsc::Sender<Job>,
    mut stream: EventStream,
) -> Result<Infallible, Failure> {
    loop {
        while let Some(event) = stream
            .next()
            .await
            .or_else(|failure| if failure.is_permanent { Err(failure) } else { Ok(None) })?
        {
            if let HandlerEvent::Query(query) = decode(&event)?
                && let Err(refused) = queue.try_send(Job::Query(query))
                && let Job::Query(query) = refused.into_inner()
            {
                handler.log(format_args!(
                    "query:{}: refused, because the queue of {} is full",
                    query.name, handler.queue
                ));
                // If this fails, the asking node reports this member as silent.
                _ = agent
                    .followed
                    .request::<Answered>(&answer_request(
                        &query,
                        &Answer { busy: true, ..Answer::default() },
                    ))
                    .await;
            }
        }
        drop(stream);
        sleep(RETRY_INTERVAL).await;
        // Unlike the first registration, this one also waits while a starting agent denies access.
        retry(
            || agent.check(),
            is_transient,
            |problem| handler.log(format_args!("waiting for the agent: {problem}")),
        )
        .await?;
        stream = register(&handler, &agent).await?;
    }
}

/// The permission to start a query now.
pub(super) struct Claimed {
    /// The time until the deadline.
    pub(super) remaining: Duration,
    pub(super) claim: Claim,
    /// The connection is kept for the answer. Connecting is much of the cost of a short query.
    pub(super) connection: Connection,
}

pub(super) async fn claim(agent: &Agent, query: &IncomingQuery) -> Result<Claimed, Failure> {
    let mut connection = agent.followed.socket().await?.into_connection().await?;
    // Counting from before the request means that no delay can extend the deadline.
    let sent = Instant::now();
    let claim: Claim = connection
        .request(&Request::new("POST", format!("/v1/queries/{}/claim", query.id)))
        .await?
        .decode()?;
    match Duration::from_millis(
        claim.remaining_ms.saturating_sub(sent.elapsed().as_millis() as u64 + 1),
    ) {
        Duration::ZERO => Err(Failure::new(exit::TIMEOUT, "its deadline has passed")),
        remaining => Ok(Claimed { remaining, claim, connection }),
    }
}

pub(super) async fn answer(
    agent: &Agent,
    mut connection: Connection,
    query: &IncomingQuery,
    outcome: &Outcome,
    output: &Captured,
) -> Result<(), Failure> {
    let (exit_code, error) = outcome.code_or_error();
    // Escaped as JSON text, the output could exceed the limit of a request.
    let output_base64 = Some(bytes::to_base64(&output.bytes));
    let request = answer_request(
        query,
        &Answer {
            exit_code,
            error,
            output_base64,
            truncated: output.is_truncated,
            ..Answer::default()
        },
    );
    let answered: Result<Answered, Failure> = match connection.request(&request).await {
        Ok(reply) => reply.decode(),
        // The agent has closed the connection during a long run. Only the first answer counts, so
        // repeating it is safe.
        Err(_) => agent.followed.request(&request).await,
    };
    answered.map(drop)
}

fn answer_request(query: &IncomingQuery, answer: &Answer) -> Request {
    Request::with_body("POST", format!("/v1/queries/{}/answer", query.id), answer)
}
