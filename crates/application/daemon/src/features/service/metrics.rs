//! The metrics of the local checks.

use super::Registry;
use crate::agent::Agent;
use crate::metrics::Exposition;
use bruit::service::ServiceError;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn write(page: &mut Exposition, agent: &Agent) {
    let registry = agent.state::<Registry>();
    if matches!(registry.services.catalog(), Err(ServiceError::PartialMembership)) {
        return;
    }
    let results = [
        ("pass", registry.signals.passed.load(Relaxed)),
        ("fail", registry.signals.failed.load(Relaxed)),
    ];
    page.counters(
        "service_checks_total",
        "Results of this agent's checks, including reports for TTL checks.",
        "result",
        results,
    );
}
