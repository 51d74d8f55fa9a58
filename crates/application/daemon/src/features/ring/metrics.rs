//! Metrics for request forwarding.

use super::Forwarder;
use crate::agent::Agent;
use crate::health::Freshness;
use crate::metrics::Exposition;
use bruit_http::Problem;

pub(super) async fn write(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    if let Some(Forwarder { forward, upstream, .. }) = agent.state.get().as_deref() {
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
            "what",
            forward.counts(),
        );
    }
    Ok(())
}
