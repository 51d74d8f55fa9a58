//! The agent's health and readiness checks, shared by `bruit health`, `/readyz`, the metrics and
//! the service manager status.

use crate::agent::{Agent, Phase};
use crate::features::FEATURES;
use bruit::{Stopped, lifecycle};
use bruit_api::health::HealthCheck;
use std::collections::BTreeMap;

/// The result of all checks.
#[derive(Default)]
pub(super) struct Health {
    /// The checks by name. A failed check has a description of its cause and remedy.
    checks: BTreeMap<&'static str, Option<String>>,
    /// Whether the agent should receive traffic. Only a local fault makes this false; a peer's
    /// fault does not.
    pub(super) ready: bool,
    /// The phase of the node's lifecycle.
    pub(super) phase: lifecycle::Phase,
    /// Whether the node or the agent has begun a graceful leave.
    pub(super) is_leaving: bool,
    /// Whether the agent uses manual bootstrap and has no cluster.
    pub(super) lacks_cluster: bool,
    /// Lifeguard's local health: 0 is healthy.
    pub(super) score: u8,
    /// The current write error of the data directory, if any.
    pub(super) disk: Option<String>,
    /// The problems of the key-value store, including those that fail no check.
    pub(super) database: Option<String>,
}

/// Whether a check waits for the upstream probe that it starts.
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
        let mut health = Health { ready: true, ..Health::default() };
        for feature in FEATURES {
            feature.health(&mut health, agent, freshness).await?;
        }
        let is_leaving = health.is_leaving || *agent.phase.borrow() != Phase::Running;
        health.is_leaving = is_leaving;
        health.require(HealthCheck::Running, is_leaving.then(|| "the agent is leaving".into()));
        Ok(health)
    }

    /// Returns whether the member list can be relied on.
    pub(super) fn is_synced(&self) -> bool {
        self.phase == lifecycle::Phase::Member && !self.is_leaving
    }

    /// Adds a check that does not affect readiness.
    pub(super) fn report(&mut self, check: HealthCheck, problem: Option<String>) {
        self.checks.insert(check.name(), problem);
    }

    /// Adds a check that must pass for the agent to be ready.
    pub(super) fn require(&mut self, check: HealthCheck, problem: Option<String>) {
        self.ready &= problem.is_none();
        self.report(check, problem);
    }

    /// Returns each check's name and whether it passes.
    pub(super) fn results(&self) -> impl Iterator<Item = (&'static str, bool)> {
        self.checks.iter().map(|(name, problem)| (*name, problem.is_none()))
    }

    /// Returns the name and problem of each failed check. The lack of a cluster is reported once.
    pub(super) fn problems(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let dependent = [
            HealthCheck::Catalog,
            HealthCheck::Counters,
            HealthCheck::Ring,
            HealthCheck::RingOwned,
            HealthCheck::Services,
            HealthCheck::KvSynced,
        ]
        .map(HealthCheck::name);
        self.checks
            .iter()
            .filter_map(|(name, problem)| Some((*name, problem.as_deref()?)))
            .filter(move |(name, _)| !(self.lacks_cluster && dependent.contains(name)))
    }

    /// Returns whether all checks pass.
    pub(super) fn is_ok(&self) -> bool {
        self.results().all(|(_, passes)| passes)
    }
}
