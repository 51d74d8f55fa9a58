//! The ring, and the requests that are forwarded by it.

use super::{Exposition, Problem};
use crate::agent::Agent;
use bruit::PeerId;
use bruit::ring::{Health, Standing};

/// Bits of a version that a floating-point number shows exactly.
const VERSION_BITS: u32 = 48;

pub(super) async fn write(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    if agent.settings().ring.is_none() {
        return Ok(());
    }
    let shares = agent.node.ring().shares()?;
    let standings = [Standing::Joining, Standing::Ready, Standing::Leaving, Standing::Left].map(|standing| {
        let members = shares.sharers().iter().filter(|sharer| sharer.standing == standing).count();
        (format!("standing=\"{standing}\""), members)
    });
    page.family("ring_members", "gauge", "Members of the ring, by how they stand.", standings);
    let (held, health) = (shares.sharers().iter().filter(|sharer| sharer.held).count(), agent.node.ring().health()?);
    page.gauge("ring_held", "Members that serve nothing and whose slots are held.", held);
    page.gauge("ring_alone", "1 if this agent has served all keys for five seconds.", u8::from(health == Health::Alone));
    let differs = matches!(health, Health::Differs { .. });
    page.gauge("ring_differs", "1 if a member has had another ring for five seconds.", u8::from(differs));
    if let Ok(ring) = shares.ring() {
        let own = ring.shares().get(&PeerId::named(agent.node.name())).map_or(0, |share| share.0);
        page.gauge("ring_slots", "Slots that this agent owns, of 16,384.", own);
        page.gauge(
            "ring_version",
            "Equal on all agents that have the same ring.",
            shares.version() >> (u64::BITS - VERSION_BITS),
        );
    }
    if let Some(upstream) = &agent.upstream {
        let help = "1 if the program at `upstream` accepts connections. If not, start it or correct the setting.";
        page.gauge("upstream_up", help, u8::from(upstream.problem().await.is_none()));
    }
    if let Some(forward) = &agent.forward {
        page.counters("forwards_total", "Requests to the port that forwards, by what became of them.", "what", forward.counts());
    }
    Ok(())
}
