//! The agent's health and readiness checks, shared by `bruit health`, `/readyz`, the metrics and the service manager status.

use crate::agent::{Agent, Phase};
use crate::kv_health::KvHealth;
use crate::network_health::NetworkHealth;
use bruit::Stopped;
use std::collections::BTreeMap;

/// The result of all checks.
pub(super) struct Health {
    /// The checks by name. A failed check has a description of its cause and remedy.
    pub(super) checks: BTreeMap<&'static str, Option<String>>,
    /// Whether the agent should receive traffic. Only a local fault makes this false; a peer's fault does not.
    pub(super) ready: bool,
    /// Lifeguard's local health: 0 is healthy.
    pub(super) score: u8,
    /// The current write error of the data directory, if any.
    pub(super) disk: Option<String>,
    /// The problems of the key-value store, including those that fail no check.
    pub(super) database: Option<String>,
}

/// Whether a check waits for the seed lookup or upstream probe that it starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Freshness {
    /// The check waits briefly for the new result.
    Wait,
    /// The check uses the previous result.
    Cached,
}

impl Health {
    pub(super) async fn of(agent: &Agent) -> Result<Health, Stopped> {
        Health::with(agent, Freshness::Wait).await
    }

    pub(super) async fn with(agent: &Agent, freshness: Freshness) -> Result<Health, Stopped> {
        let (network, kv) = (NetworkHealth::of(agent, freshness).await?, KvHealth::of(&agent.node).await?);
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
            let problem = upstream.problem(freshness).await;
            ready &= problem.is_none();
            checks.insert("upstream", problem);
        }
        Ok(Health { checks, ready, score: network.score, disk, database })
    }

    /// Returns each check's name and whether it passes.
    pub(super) fn results(&self) -> impl Iterator<Item = (&'static str, bool)> {
        self.checks.iter().map(|(name, problem)| (*name, problem.is_none()))
    }

    /// Returns the name and problem of each failed check.
    pub(super) fn problems(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.checks.iter().filter_map(|(name, problem)| Some((*name, problem.as_deref()?)))
    }

    /// Returns whether all checks pass.
    pub(super) fn is_ok(&self) -> bool {
        self.problems().next().is_none()
    }
}
