//! The consistent hash ring, and the forwarding of requests to the owners of their keys.

mod forward;
mod role;
mod routes;
mod settings;
mod upstream;

use super::{
    Agent, Builder, Exposition, Fault, Feature, Freshness, Health, Launch, Outcome, Paths,
    Prepared, Problem, Routes, Setting, Settings, Stopped, Values, async_trait,
};
use crate::api::Rule::{FullMembership, NeedsCluster, WaitsForCluster};
use bruit::ring::Config;
use bruit_api::health::HealthCheck;
use std::sync::Arc;

pub(super) use forward::{ForwardListener, Forwarder, start};
pub(super) use settings::RingSettings;

pub(super) struct RingFeature;

#[async_trait]
impl Feature for RingFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[
            ("/v1/ring", &[FullMembership("the ring"), WaitsForCluster]),
            // Without the other members, the list of the slots that would move is empty.
            ("/v1/ring/plan", &[NeedsCluster]),
        ]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn errors(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::errors(settings, values)
    }

    async fn listen(&self, launch: &mut Launch) -> anyhow::Result<()> {
        let address = launch.settings.get::<RingSettings>().forward.clone();
        if let Some(socket) = launch.listen(address).await? {
            launch.state.forward = Some(ForwardListener { address: socket.local_addr()?, socket });
        }
        Ok(())
    }

    fn configure(&self, node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        let ring = launch.settings.get::<RingSettings>();
        let Some(status) = ring.status else { return node };
        let serves = launch.state.forward.as_ref().map(|listener| listener.address);
        node.ring(Config { serves, on_crash: ring.on_crash, ..Config::default() })
            .ring_status(status)
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        if let Some(configured) = agent.loaded().settings.get::<RingSettings>().status {
            tokio::spawn(role::log_role(agent.node.clone(), configured));
        }
    }

    async fn health(
        &self,
        health: &mut Health,
        agent: &Agent,
        freshness: Freshness,
    ) -> Outcome<Stopped> {
        if let Ok(ring) = agent.node.ring().health() {
            let problem = "no running member of the ring owns any slot, so no key is served; start \
                           one, or run `bruit ring ready` on one";
            let is_unowned = ring == bruit::ring::Health::Unowned;
            health.report(HealthCheck::RingOwned, is_unowned.then(|| problem.into()));
        }
        if let Some(forwarder) = &agent.state.forwarder {
            health.require(HealthCheck::Upstream, forwarder.upstream.problem(freshness).await);
        }
        Ok(())
    }

    async fn metrics(&self, page: &mut Exposition, agent: &Agent) -> Outcome<Problem> {
        if let Some(Forwarder { forward, upstream, .. }) = &agent.state.forwarder {
            let help = "1 if the program at `upstream` accepts connections. If not, start it or \
                        correct the setting.";
            page.gauge(
                "upstream_up",
                help,
                u8::from(upstream.problem(Freshness::Cached).await.is_none()),
            );
            page.counters(
                "forwards_total",
                "Requests received on the forwarding port, by outcome.",
                "outcome",
                forward.counts(),
            );
        }
        Ok(())
    }
}
