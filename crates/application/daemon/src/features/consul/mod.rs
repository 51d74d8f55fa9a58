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
mod filter;
mod interest;
mod keys;
mod model;
mod parameters;
mod redirect;
mod router;
mod settings;
mod views;

pub(super) use keys::Keys;
pub use router::routes;
pub(super) use settings::{Trust, address, datacenter, trust};

use super::{
    Agent, Event, Exposition, Fault, Feature, Launch, Node, Outcome, Problem, Setting, Settings,
    Values, async_trait,
};
use crate::features::service::consul_format::unsupported;
use crate::launch::Api;
use crate::startup::{REQUEST_WAIT, delegate};
use axum::Router;
use blocking::Waiters;
use bruit_http::{ConnectionLimit, HeaderCase, raise_descriptors};
use contact::Contact;
use events::Events;
use interest::Subscriptions;
use settings::ConsulSettings;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::sync::watch;
use tracing::info;

const LOG: &str = "bruit::agent::consul";
/// The maximum number of connections. They take at most a sixth of the file descriptors.
const MAX_CONNECTIONS: usize = 2048;

pub(super) struct ConsulFeature;

#[async_trait]
impl Feature for ConsulFeature {
    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn errors(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::errors(settings, values)
    }

    fn has_access_rules(&self, settings: &Settings, listener: &Setting) -> bool {
        listener.name == "consul.address" && !trust(settings).networks.is_empty()
    }

    fn warnings(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::warnings(settings, values)
    }

    fn restore(&self, launch: &mut Launch) -> Outcome<String> {
        if launch.settings.get::<ConsulSettings>().address.is_some() {
            launch.state.consul_keys = Some(Keys::restore(launch.settings.data_dir.as_deref()));
        }
        Ok(())
    }

    async fn listen(&self, launch: &mut Launch) -> anyhow::Result<()> {
        let Some(keys) = launch.state.consul_keys.take() else { return Ok(()) };
        let address = launch.settings.get::<ConsulSettings>().address.clone();
        let Some(socket) = launch.listen(address).await? else { return Ok(()) };
        info!(target: LOG, address = %socket.local_addr()?, "serving Consul's API");
        let connections = (raise_descriptors() / 6).clamp(2, MAX_CONNECTIONS);
        let (router, routes) = delegate(router::loading(), REQUEST_WAIT);
        let listener = launch.http.listener(socket);
        let limit = ConnectionLimit::new(connections);
        // Clients such as nginx's upsync module find a header only in Consul's spelling.
        launch.other_apis.push(Api { listener, limit, router, header_case: HeaderCase::Title });
        // The other connections stay free for requests that do not wait.
        launch.state.consul = Some(Listening {
            keys: Arc::new(keys),
            routes,
            events: Mutex::default(),
            waiters: Arc::new(Waiters::new(connections * 3 / 4)),
        });
        Ok(())
    }

    fn subscribe(&self, launch: &Launch, node: &Node) {
        if let Some(listening) = &launch.state.consul {
            *listening.events.lock().unwrap_or_else(PoisonError::into_inner) = Some(node.events());
        }
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        let Some(listening) = &agent.state.consul else { return };
        let consul = Arc::new(Consul {
            agent: Arc::clone(agent),
            datacenter: datacenter(&agent.loaded().settings),
            hashes_keys: agent.loaded().settings.get::<ConsulSettings>().hashes_keys,
            service_queries: Subscriptions::default(),
            keys: Arc::clone(&listening.keys),
            events: Events::default(),
            contact: Contact::default(),
            waiters: Arc::clone(&listening.waiters),
        });
        listening.routes.send_replace(Some(router::router(Arc::clone(&consul))));
        let delivered = listening.events.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(delivered) = delivered else { return };
        tokio::spawn(async move {
            tokio::join!(
                catalog::wake_queries(consul.agent.node.services(), &consul.service_queries),
                consul.keys.run(&consul.agent.node),
                consul.events.follow(&consul.agent, delivered),
                consul.contact.follow(&consul.agent.node)
            )
        });
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        let Some(listening) = &agent.state.consul else { return Ok(()) };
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
        Ok(())
    }
}

/// The listener, which answers 503 until it is given its routes.
pub(super) struct Listening {
    keys: Arc<Keys>,
    routes: watch::Sender<Option<Router>>,
    /// The node's events, until their task takes them.
    events: Mutex<Option<bruit::Events<Event>>>,
    waiters: Arc<Waiters>,
}

/// The state of the handlers.
pub struct Consul {
    agent: Arc<Agent>,
    datacenter: String,
    /// Whether the indexes of keys are fingerprints, like those of the catalog.
    hashes_keys: bool,
    /// The blocking queries of single services, by name.
    service_queries: Subscriptions,
    keys: Arc<Keys>,
    events: Events,
    contact: Contact,
    waiters: Arc<Waiters>,
}
