//! The routes below `/v1/event`, and the recent events that selected this agent.

mod event;
mod filters;

use super::answer::{Answer, Body};
use super::blocking::{CountedSource, require_cluster, respond_counted};
use super::interest::{Interest, Subscription, Subscriptions};
use super::parameters::Parameters;
use super::{Consul, LOG, unsupported};
use crate::agent::Agent;
use crate::api::await_start;
use crate::features::service::Local;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bruit::stacks::Stack;
use bruit::{Delivered, EventId, Node, Stopped};
use bruit_http::{Caller, Path, Problem, ProblemCode, Rendered, Room, abridge, body_bytes};
use event::{Content, Event};
use filters::Filters;
use std::collections::VecDeque;
use std::future::ready;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::timeout;
use tracing::{debug, warn};

/// The length of the list, as in Consul. An event has about a kilobyte at most.
const MAX_EVENTS: usize = 256;
/// The index of an empty list, as in Consul.
const EMPTY_INDEX: u64 = 1;
/// Twice the time for which a new member holds its events until it has the cluster's clock.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// The event with which `consul exec` starts a command.
const REMOTE_EXEC: &str = "_rexec";

#[derive(Default)]
pub(super) struct Events {
    recent: Mutex<VecDeque<Event>>,
    waiting: Subscriptions,
}

impl Events {
    fn recent(&self) -> MutexGuard<'_, VecDeque<Event>> {
        self.recent.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records the delivered events until the node stops.
    pub(super) async fn follow(&self, agent: &Agent, mut source: bruit::Events<bruit::Event>) {
        while let Some(next) = source.next().await {
            match next {
                bruit::Event::Delivered(event) | bruit::Event::Late(event) => {
                    match select(agent, &event).await {
                        Ok(Some(content)) => self.push(Event::new(event.id, event.ltime, content)),
                        Ok(None) => {}
                        Err(why) => debug!(target: LOG, id = %event.id, why, "ignoring an event"),
                    }
                }
                bruit::Event::Lagged(count) => {
                    warn!(target: LOG, count, "the list of events fell behind, and may lack some");
                }
                _ => {}
            }
        }
    }

    fn push(&self, event: Event) {
        let mut recent = self.recent();
        if recent.len() == MAX_EVENTS
            && let Some(oldest) = recent.pop_front()
        {
            self.waiting.wake(&oldest.content.name);
        }
        self.waiting.wake(&event.content.name);
        recent.push_back(event);
    }
}

/// Returns the content of an event if its filters select this agent.
async fn select(agent: &Agent, event: &Delivered) -> Result<Option<Content>, String> {
    let content = Content::decode(&event.name, &event.payload).ok_or("malformed filters")?;
    if content.filters.is_empty() {
        return Ok(Some(content));
    }
    let node = agent.node.name().to_owned();
    let instances = Local::of(agent).overview().instances;
    let instances = Vec::from_iter(instances.into_iter().map(|instance| instance.service));
    // A large expression takes long on many tags, and must not delay gossip.
    let apply =
        move || Ok(content.filters.compile()?.selects(&node, &instances).then_some(content));
    spawn_blocking(apply).await.map_err(|error| error.to_string())?
}

pub(super) async fn fire(
    State(consul): State<Arc<Consul>>,
    Extension(caller): Extension<Caller>,
    Path(captures): Path<Vec<String>>,
    parameters: Parameters,
    body: bruit_http::Body,
) -> Result<Response, Problem> {
    let content = Content {
        name: captures.concat(),
        payload: body_bytes(&body)?.to_vec(),
        filters: Filters::of(&parameters),
    };
    if content.name.is_empty() {
        return Err(Problem::bad_request("Missing name"));
    }
    if content.name == REMOTE_EXEC {
        return Err(unsupported("`consul exec` is not supported: use `bruit query`"));
    }
    content.filters.compile().map_err(Problem::bad_request)?;
    await_start(&consul.agent).await;
    let node = &consul.agent.node;
    require_cluster(node)?;
    let (name, payload) = content.encode(matches!(caller, Caller::Token { .. }));
    let id = node.event(&name, payload).await.map_err(|error| {
        Problem::from(error).context(&format!("cannot send the event as {:?}", abridge(&name)))
    })?;
    let ltime = timeout(SEND_TIMEOUT, lamport_time(node, id)).await.map_err(|_| {
        let detail = "the event is accepted, but held until this agent reaches its cluster";
        Problem::new(StatusCode::GATEWAY_TIMEOUT, ProblemCode::NotSynced, detail)
    })??;
    let mut event = Event::new(id, ltime, content);
    // Consul reports the time only in the list.
    event.ltime = 0;
    Ok(Json(event).into_response())
}

/// Waits until the node has sent its event, which gives it a time.
async fn lamport_time(node: &Node, id: EventId) -> Result<u64, Stopped> {
    let mut activity = node.events();
    let find = move |stack: &Stack| {
        stack.events().store().stamps().rfind(|stamp| stamp.id == id).map(|stamp| stamp.ltime)
    };
    loop {
        if let Some(ltime) = node.handle().inspect(find).await? {
            return Ok(ltime);
        }
        activity.next().await.ok_or(Stopped)?;
    }
}

pub(super) async fn list(
    State(consul): State<Arc<Consul>>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let query = Query { consul: &consul, name: parameters.get("name") };
    respond_counted(&consul, &parameters, query).await
}

struct Query<'a> {
    consul: &'a Consul,
    name: Option<&'a str>,
}

impl Query<'_> {
    fn admits(&self, event: &Event) -> bool {
        self.name.is_none_or(|name| name == event.content.name)
    }

    fn index(&self, recent: &VecDeque<Event>) -> u64 {
        recent.iter().rfind(|event| self.admits(event)).map_or(EMPTY_INDEX, |event| event.index)
    }

    fn render(&self, room: &Room) -> Result<Rendered, Problem> {
        let recent = self.consul.events.recent();
        let events = Vec::from_iter(recent.iter().filter(|event| self.admits(event)));
        Ok(Rendered { tag: self.index(&recent), ..Answer::json(&events)?.hold(room)? })
    }
}

impl CountedSource for Query<'_> {
    async fn subscribe(&self) -> Result<(u64, Subscription<'_>), Problem> {
        require_cluster(&self.consul.agent.node)?;
        let events = &self.consul.events;
        let recent = events.recent();
        let interest = self.name.map_or(Interest::ALL, Interest::name);
        let mut subscription = events.waiting.subscribe(interest);
        Ok((subscription.index(|_| self.index(&recent)), subscription))
    }

    /// The index is no version of the list, which also loses its oldest events.
    async fn read(&self, _: u64) -> Result<(u64, Body), Problem> {
        let name = format!("consul-events {}", self.name.unwrap_or_default());
        let budget = &self.consul.agent.http.budget;
        let list = budget.coalesce(&name, |room| ready(self.render(&room))).await?;
        Ok((list.tag, Body::Json(list.body)))
    }
}
