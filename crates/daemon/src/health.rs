//! Whether an agent is well, and whether it is ready: one rule for `health`, `/readyz` and the service manager.

use crate::agent::{Agent, Phase};
use crate::kv_health::KvHealth;
use bruit::{Status, Stopped};

/// Each check, and what follows from them.
pub(super) struct Health {
    /// By name, in alphabetical order.
    pub(super) checks: [(&'static str, bool); 8],
    /// It is in contact with another member, or has nobody to be in contact with; its key-value store is ready; and it stays.
    pub(super) ready: bool,
    /// Local health of failure detection: 0 is healthy.
    pub(super) score: u8,
    /// Why the data directory cannot be written now.
    pub(super) disk: Option<String>,
    /// What is amiss with the database.
    pub(super) database: Option<String>,
}

impl Health {
    pub(super) async fn of(agent: &Agent) -> Result<Health, Stopped> {
        let look = agent.node.handle().look(|full| {
            let swim = full.swim();
            let me = swim.me().id();
            let others = |is: fn(Status) -> bool| swim.members().any(|m| m.id() != me && is(m.status));
            // While a cluster changes its membership, neighbours may be in nobody's table of members.
            let near = full.core().view().is_some_and(|view| view.neighbours().next().is_some());
            let others = (near || others(Status::is_live), others(|status| status == Status::Dead));
            (swim.is_isolated(), swim.health(), others)
        });
        let (isolated, score, (company, dead)) = look.await?;
        let kv = KvHealth::of(&agent.node).await?;
        let running = *agent.phase.borrow() == Phase::Running && !kv.is_leaving;
        let seeds = &agent.loaded().settings.join;
        // Who is alone has joined if there is nobody to join.
        let joined = company || agent.seed_lookup.others(&agent.node, seeds).await == Some(false);
        // All others are dead, or cut off: only names that lead to nobody say that they are gone.
        let connected = if company { !isolated } else { !dead || (joined && !seeds.is_empty()) };
        let disk = agent.node.handle().storage().failing;
        let stored = disk.is_none();
        Ok(Health {
            checks: [
                ("connected", connected),
                ("joined", joined),
                ("punctual", score == 0),
                ("running", running),
                ("space", kv.has_room),
                ("stored", stored),
                ("united", kv.is_united),
                ("whole", kv.is_ready),
            ],
            ready: running && joined && !(company && isolated) && kv.is_ready,
            score,
            disk,
            database: (!kv.problems.is_empty()).then(|| kv.problems.join(". ")),
        })
    }

    /// Whether all checks hold.
    pub(super) fn is_well(&self) -> bool {
        self.checks.iter().all(|check| check.1)
    }
}
