//! An authoritative DNS server for the service catalog.
//!
//! [`answer`] turns a request into a response without I/O, and [`server`] runs it on the sockets.

mod answer;
mod directory;
mod metrics;
mod request;
mod response;
mod server;
mod settings;
mod zone;

use super::Feature;
use std::future::ready;

pub(crate) use server::DnsServer;
pub(crate) use settings::DnsSettings;

const LOG: &str = "bruit::agent::dns";

pub(super) const FEATURE: Feature = Feature {
    settings: settings::SETTINGS,
    errors: settings::errors,
    reload: |agent, settings, _| {
        if let Some(server) = agent.dns.get() {
            server.reconfigure(&settings.dns);
        }
        Box::pin(ready(Ok(())))
    },
    metrics: |page, agent| {
        if let Some(server) = agent.dns.get() {
            server.counters.write(page);
        }
        Box::pin(ready(Ok(())))
    },
    ..Feature::EMPTY
};
