//! Whether an agent is healthy and ready: one rule for `health`, `/readyz`, the metrics and the service manager.

use crate::agent::{Agent, Phase};
use crate::kv_health::KvHealth;
use crate::network_health::NetworkHealth;
use bruit::Stopped;
use std::collections::BTreeMap;

/// The result of all checks.
pub(super) struct Health {
    /// Each check by name. One that fails has a description of its cause and remedy.
    pub(super) checks: BTreeMap<&'static str, Option<String>>,
    /// Whether the agent should get traffic. Only a fault of its own makes this false, not that of a peer.
    pub(super) ready: bool,
    /// Lifeguard's local health: 0 is healthy.
    pub(super) score: u8,
    /// Why the data directory cannot be written now.
    pub(super) disk: Option<String>,
    /// The problems of the key-value store, including those that fail no check.
    pub(super) database: Option<String>,
}

impl Health {
    pub(super) async fn of(agent: &Agent) -> Result<Health, Stopped> {
        let (network, kv) = (NetworkHealth::of(agent).await?, KvHealth::of(&agent.node).await?);
        let running = *agent.phase.borrow() == Phase::Running && !kv.is_leaving;
        let disk = agent.node.handle().storage().failing;
        let database =
            [&kv.sync, &kv.space, &kv.apart, &kv.clock].into_iter().flatten().cloned().reduce(|all, next| all + ". " + &next);
        let mut ready = running && !network.is_at_fault && kv.sync.is_none();
        let mut checks = BTreeMap::from([
            ("connected", network.connected),
            ("joined", network.joined),
            ("punctual", network.punctual),
            ("reachable", network.reachable),
            ("running", (!running).then(|| "the agent is leaving".into())),
            ("space", kv.space),
            ("stored", disk.as_ref().map(|why| format!("the data directory cannot be written: {why}"))),
            ("united", kv.apart),
            ("whole", kv.sync),
        ]);
        if let Some(upstream) = &agent.upstream {
            let problem = upstream.problem().await;
            ready &= problem.is_none();
            checks.insert("upstream", problem);
        }
        Ok(Health { checks, ready, score: network.score, disk, database })
    }

    /// Each check, and whether it holds.
    pub(super) fn results(&self) -> impl Iterator<Item = (&'static str, bool)> {
        self.checks.iter().map(|(name, problem)| (*name, problem.is_none()))
    }

    /// Each failed check, and its problem.
    pub(super) fn problems(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.checks.iter().filter_map(|(name, problem)| Some((*name, problem.as_deref()?)))
    }

    /// Whether all checks hold.
    pub(super) fn is_well(&self) -> bool {
        self.problems().next().is_none()
    }
}
