//! The replicated key-value store.

pub mod change;
mod health;
pub(crate) mod lost;
mod metrics;
mod routes;
mod settings;

use super::Feature;
use crate::settings::Settings;
use bruit::{Builder, Membership};
use std::sync::Arc;

pub(super) const FEATURE: Feature = Feature {
    cluster_paths: &["/v1/kv", "/v1/database/stream", "/v1/database/merge"],
    routes: routes::routes,
    full_membership_paths: &[("/v1/kv", "the key-value store"), ("/v1/database", "the key-value store")],
    settings: settings::SETTINGS,
    warnings: |settings, values| settings::exceeds_memory(settings, values).into_iter().collect(),
    configure: |node, settings, _| configure(node, settings),
    spawn: |agent| {
        tokio::spawn(health::log_sync_state(agent.node.clone()));
        tokio::spawn(lost::save_continually(Arc::clone(agent)));
    },
    health: |health, agent, _| Box::pin(health::check(health, agent)),
    metrics: |page, agent| Box::pin(metrics::write(page, agent)),
    ..Feature::EMPTY
};

fn configure(mut node: Builder, settings: &Settings) -> Builder {
    if settings.membership != Membership::Partial {
        node = node.kv(settings.kv.clone());
    }
    if let Some(limit) = &settings.memory_limit {
        node = node.memory_limit(limit.bytes);
    }
    node
}
