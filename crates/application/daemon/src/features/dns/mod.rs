//! An authoritative DNS server for the service catalog.
//!
//! [`answer`] turns a request into a response without I/O, and [`server`] runs it on the sockets.

mod answer;
mod datagram;
mod directory;
mod hosts;
mod metrics;
mod request;
mod response;
mod server;
mod settings;
mod targets;
mod zone;

use super::Feature;
use server::DnsServer;
use settings::DnsSettings;
use std::future::ready;

const LOG: &str = "bruit::agent::dns";

pub(super) const FEATURE: Feature = Feature {
    settings: settings::SETTINGS,
    errors: settings::errors,
    listen: |launch| Box::pin(ready(DnsServer::start(launch))),
    start: |launch, node| {
        if let Some(server) = launch.state.get::<DnsServer>() {
            server.attach(node);
        }
        Box::pin(ready(Ok(())))
    },
    reload: |agent, settings, _| {
        if let Some(server) = agent.state.get::<DnsServer>() {
            server.reconfigure(&settings.get());
        }
        Box::pin(ready(Ok(())))
    },
    metrics: |page, agent| {
        if let Some(server) = agent.state.get::<DnsServer>() {
            server.counters.write(page);
        }
        Box::pin(ready(Ok(())))
    },
    ..Feature::EMPTY
};
