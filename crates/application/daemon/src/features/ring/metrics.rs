//! Metrics for the ring and for request forwarding.

use super::{Forwarder, RingSettings};
use crate::agent::Agent;
use crate::health::Freshness;
use crate::metrics::Exposition;
use bruit::PeerId;
use bruit::ring::{Health, RingStatus};
use bruit_http::Problem;

/// The number of ring version bits that are exported, chosen so that a floating-point sample
/// represents them exactly.
const VERSION_BITS: u32 = 48;

pub(super) async fn write(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    if agent.settings().get::<RingSettings>().status.is_none() {
        return Ok(());
    }
    let snapshot = agent.node.ring().snapshot()?;
    let by_status = [RingStatus::Joining, RingStatus::Ready, RingStatus::Leaving, RingStatus::Left]
        .map(|standing| {
            let members =
                snapshot.members().iter().filter(|member| member.standing == standing).count();
            (format!("standing=\"{standing}\""), members)
        });
    page.family("ring_members", "gauge", "Ring members, by ring status.", by_status);
    let held = snapshot.members().iter().filter(|member| member.held).count();
    let health = agent.node.ring().health()?;
    page.gauge(
        "ring_held",
        "Ring members that are not serving and whose slots are held for them.",
        held,
    );
    page.gauge(
        "ring_alone",
        "1 if this agent has been serving all keys for at least five seconds.",
        u8::from(health == Health::Alone),
    );
    let differs = matches!(health, Health::Differs { .. });
    page.gauge(
        "ring_differs",
        "1 if a member's ring has differed from the local ring for at least five seconds.",
        u8::from(differs),
    );
    if let Ok(ring) = snapshot.ring() {
        let own =
            ring.slot_counts().get(&PeerId::named(agent.node.name())).map_or(0, |share| share.0);
        page.gauge("ring_slots", "Slots that this agent owns, out of 16,384.", own);
        page.gauge(
            "ring_version",
            "Hash of the ring, equal on all agents that have the same ring.",
            snapshot.version() >> (u64::BITS - VERSION_BITS),
        );
    }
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
