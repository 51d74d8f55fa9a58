//! The routes with which a handler receives, claims and answers queries.

use super::pending::Registration;
use super::{LOG, event, problem};
use crate::agent::Agent;
use crate::features::access::protects_changes;
use crate::settings::{ENCRYPT_MODES, word};
use axum::extract::State;
use axum::response::sse::{Event, KeepAlive, Sse};
use axum::{Extension, Json};
use bruit::query::{Answer, Handler, IncomingQuery};
use bruit_api::bytes;
use bruit_api::query::{self as api, Answered, Claim, HandlerEvent, NewHandler};
use bruit_dashboard::StreamPermit;
use bruit_http::{Body, Caller, JsonResult, Path, Problem, abridge, body_json};
use futures_util::{Stream, StreamExt, stream};
use std::convert::Infallible;
use std::sync::Arc;
use tracing::info;

/// The state of one open stream. Dropping it unregisters the handler, and then fails its unanswered
/// queries.
struct Connection {
    handler: Handler,
    registration: Registration,
    _permit: StreamPermit,
}

pub(super) async fn register(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> Result<Sse<impl Stream<Item = Result<Event, Infallible>>>, Problem> {
    let NewHandler { names } = body_json(&body)?;
    let connection = Connection::open(&agent, &names).inspect_err(|problem| {
        info!(target: LOG, by = %caller, reason = problem.detail(), "query handler not registered");
    })?;
    info!(
        target: LOG,
        names = &*abridge(&names.join(",")),
        by = %caller,
        "query handler registered"
    );
    let events = stream::unfold(connection, |mut connection| async move {
        Some((connection.next().await?, connection))
    });
    Ok(Sse::new(stream::iter([event("ready", &HandlerEvent::Ready)]).chain(events).map(Ok))
        .keep_alive(KeepAlive::default()))
}

impl Connection {
    fn open(agent: &Agent, names: &[String]) -> Result<Connection, Problem> {
        let permit = bruit_dashboard::permit(&agent.observer)?;
        let registration = agent.state.pending_queries.register()?;
        Ok(Connection {
            handler: agent.node.handle_queries(names).map_err(problem)?,
            registration,
            _permit: permit,
        })
    }

    /// Returns the next query, or `None` when the node has stopped.
    async fn next(&mut self) -> Option<Event> {
        loop {
            let query = self.handler.next().await?;
            let description = describe(&query);
            if self.registration.admit(query) {
                return Some(event("query", &HandlerEvent::Query(description)));
            }
        }
    }
}

fn describe(query: &IncomingQuery) -> api::IncomingQuery {
    let (payload, payload_base64) = bytes::encode(query.payload(), usize::MAX);
    api::IncomingQuery {
        id: query.id().to_string(),
        name: query.name().into(),
        from: query.from().into(),
        ltime: query.ltime(),
        payload,
        payload_base64,
        remaining_ms: query.remaining().as_millis() as u64,
    }
}

pub(super) async fn claim(
    State(agent): State<Arc<Agent>>,
    Path(id): Path<String>,
) -> JsonResult<Claim> {
    let tags = bruit_dashboard::tags(&agent.node.tags().await?);
    let settings = &agent.loaded().settings;
    let encrypt = word(&ENCRYPT_MODES, &settings.encrypt_mode()).into();
    let http_auth = protects_changes(settings);
    Ok(Json(Claim {
        remaining_ms: agent.state.pending_queries.claim(&id)?.as_millis() as u64,
        tags,
        encrypt,
        http_auth,
    }))
}

pub(super) async fn answer(
    State(agent): State<Arc<Agent>>,
    Path(id): Path<String>,
    body: Body,
) -> JsonResult<Answered> {
    let request: api::Answer = body_json(&body)?;
    if request.busy {
        agent.state.pending_queries.refuse(&id)?;
    } else {
        let mut answer = Answer::ok(request.output().map_err(Problem::bad_request)?);
        answer.exit_code = request.exit_code;
        answer.error = request.error;
        answer.truncated = request.truncated;
        if answer.truncated {
            drop_split_character(&mut answer.output);
        }
        agent.state.pending_queries.answer(&id, answer)?;
    }
    Ok(Json(Answered { id }))
}

/// Removes the start of a character from the end of a text that was cut, so that the text remains
/// valid UTF-8.
fn drop_split_character(output: &mut Vec<u8>) {
    if let Err(error) = std::str::from_utf8(output)
        && error.error_len().is_none()
    {
        output.truncate(error.valid_up_to());
    }
}
