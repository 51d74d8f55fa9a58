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
mod selection;
mod server;
mod settings;
mod targets;
mod zone;

use super::{
    Agent, CallError, Exposition, Fault, Feature, Launch, Outcome, Problem, Setting, Settings,
    Values, async_trait,
};
use settings::DnsSettings;

pub(super) use server::DnsServer;

const LOG: &str = "bruit::agent::dns";

pub(super) struct DnsFeature;

#[async_trait]
impl Feature for DnsFeature {
    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn errors(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::errors(settings, values)
    }

    async fn listen(&self, launch: &mut Launch) -> anyhow::Result<()> {
        DnsServer::start(launch)
    }

    async fn reload(&self, agent: &Agent, new: &Settings, _: &[&str]) -> Outcome<CallError> {
        if let Some(server) = &agent.state.dns {
            server.reconfigure(&new.get());
        }
        Ok(())
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        if let Some(server) = &agent.state.dns {
            server.counters.write(page);
        }
        Ok(())
    }
}
