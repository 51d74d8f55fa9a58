//! A subset of Consul's HTTP API, on a listener of its own.
//!
//! It translates requests to those of the catalog, the agent's instances, the key-value store and
//! user events. Its own state is the indexes of keys and the list of recent events.

mod agent;
mod answer;
mod blocking;
mod catalog;
mod check;
mod cluster;
mod commands;
mod contact;
mod events;
mod fields;
mod filter;
mod interest;
mod keys;
mod model;
mod parameters;
mod redirect;
mod registration;
mod router;
mod settings;
mod views;

pub(super) use check::default_check_name;
pub use router::routes;
pub(super) use settings::datacenter;

use super::Feature;
use crate::agent::Agent;
use crate::launch::{Api, Launch};
use crate::metrics::Exposition;
use crate::startup::{REQUEST_WAIT, delegate};
use axum::Router;
use axum::http::StatusCode;
use blocking::Waiters;
use bruit::{Event, Node};
use bruit_http::{ConnectionLimit, Problem, ProblemCode, raise_descriptors};
use contact::Contact;
use events::Events;
use keys::Keys;
use settings::ConsulSettings;
use std::future::ready;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;
use tracing::info;

const LOG: &str = "bruit::agent::consul";
/// The maximum number of connections. They take at most a sixth of the file descriptors.
const MAX_CONNECTIONS: usize = 2048;

pub(super) const FEATURE: Feature = Feature {
    settings: settings::SETTINGS,
    errors: settings::errors,
    warnings: settings::warnings,
    restore,
    listen: |launch| Box::pin(listen(launch)),
    subscribe,
    spawn,
    metrics: |page, agent| {
        write_metrics(page, agent);
        Box::pin(ready(Ok(())))
    },
    ..Feature::EMPTY
};

/// The listener, which answers 503 until it is given its routes.
struct Listening {
    routes: watch::Sender<Option<Router>>,
    /// The node's events, until their task takes them.
    events: Mutex<Option<bruit::Events<Event>>>,
    waiters: Arc<Waiters>,
}

/// The state of the handlers.
pub struct Consul {
    agent: Arc<Agent>,
    datacenter: String,
    keys: Arc<Keys>,
    events: Events,
    contact: Contact,
    waiters: Arc<Waiters>,
}

fn restore(launch: &mut Launch) -> Result<(), String> {
    if launch.settings.get::<ConsulSettings>().address.is_some() {
        launch.state.insert(Arc::new(Keys::restore(launch.settings.data_dir.as_deref())));
    }
    Ok(())
}

async fn listen(launch: &mut Launch) -> anyhow::Result<()> {
    let address = launch.settings.get::<ConsulSettings>().address.clone();
    let Some(socket) = launch.listen(address).await? else { return Ok(()) };
    info!(target: LOG, address = %socket.local_addr()?, "serving Consul's API");
    let connections = (raise_descriptors() / 6).clamp(2, MAX_CONNECTIONS);
    let (router, routes) = delegate(router::loading(), REQUEST_WAIT);
    let listener = launch.http.listener(socket);
    launch.other_apis.push(Api { listener, limit: ConnectionLimit::new(connections), router });
    // The other connections stay free for requests that do not wait.
    launch.state.insert(Arc::new(Listening {
        routes,
        events: Mutex::default(),
        waiters: Arc::new(Waiters::new(connections * 3 / 4)),
    }));
    Ok(())
}

fn subscribe(launch: &Launch, node: &Node) {
    if let Some(listening) = launch.state.get::<Listening>() {
        *listening.events.lock().unwrap_or_else(PoisonError::into_inner) = Some(node.events());
    }
}

fn spawn(agent: &Arc<Agent>) {
    let Some(listening) = agent.state.get::<Listening>() else { return };
    let consul = Arc::new(Consul {
        agent: Arc::clone(agent),
        datacenter: datacenter(&agent.loaded().settings),
        keys: agent.state(),
        events: Events::default(),
        contact: Contact::default(),
        waiters: Arc::clone(&listening.waiters),
    });
    listening.routes.send_replace(Some(router::router(Arc::clone(&consul))));
    let delivered = listening.events.lock().unwrap_or_else(PoisonError::into_inner).take();
    let delivered = delivered.expect("`subscribe` has run");
    tokio::spawn(async move {
        tokio::join!(
            consul.keys.run(&consul.agent.node),
            consul.events.follow(&consul.agent, delivered),
            consul.contact.follow(&consul.agent.node)
        )
    });
}

fn write_metrics(page: &mut Exposition, agent: &Agent) {
    let Some(listening) = agent.state.get::<Listening>() else { return };
    page.gauge(
        "consul_waiting_requests",
        "Blocking queries that are waiting for a change.",
        listening.waiters.count(),
    );
    page.counter(
        "consul_refused_waits_total",
        "Blocking queries refused because too many were waiting.",
        listening.waiters.refused(),
    );
}

/// Returns the error for a feature that this API lacks. Clients would read a 404 as "absent".
fn unsupported(reason: impl Into<String>) -> Problem {
    Problem::new(StatusCode::NOT_IMPLEMENTED, ProblemCode::NoSuchRoute, reason)
}
