//! The replicated key-value store.

pub mod change;
mod health;
mod lost;
mod purge;
mod routes;
mod settings;
mod space;

pub(super) use health::handover_obstacles;
pub(super) use lost::exit_warning;
pub(super) use routes::large;
pub(super) use space::write_problem;

use super::{Feature, add_state};
use crate::api::Rule::{self, ReadsStore, WaitsForCluster};
use crate::settings::Settings;
use bruit::kv::Config;
use bruit::{Builder, Membership};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

const FULL_MEMBERSHIP: Rule = Rule::FullMembership("the key-value store");

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    paths: &[
        ("/v1/kv", &[FULL_MEMBERSHIP, WaitsForCluster, ReadsStore]),
        ("/v1/database", &[FULL_MEMBERSHIP]),
        ("/v1/database/stream", &[WaitsForCluster]),
        ("/v1/database/merge", &[WaitsForCluster]),
        ("/v1/database/purge", &[WaitsForCluster]),
    ],
    settings: settings::SETTINGS,
    warnings: |settings, values| settings::exceeds_memory(settings, values).into_iter().collect(),
    configure: |node, settings, _| configure(node, settings),
    start: add_state::<Replica>,
    spawn: |agent| {
        tokio::spawn(health::log_sync_state(agent.node.clone()));
        tokio::spawn(lost::save_continually(Arc::clone(agent)));
    },
    health: |health, agent, _| Box::pin(health::check(health, agent)),
    finish: |agent| Box::pin(lost::finish(agent)),
    listings: &["/v1/kv", "/v1/database"],
    ..Feature::EMPTY
};

/// What the agent records about its replica.
#[derive(Default)]
struct Replica {
    /// The file with the writes that an automatic merge or a purge has discarded.
    lost_file: lost::LostFile,
    /// Whether an operator has accepted the replica as complete.
    is_accepted: AtomicBool,
    /// The number of tombstones when the last purge started. It is locked while one starts.
    tombstones_before_purge: tokio::sync::Mutex<u64>,
}

fn configure(mut node: Builder, settings: &Settings) -> Builder {
    if settings.membership != Membership::Partial {
        node = node.kv(Config::clone(&settings.get()));
    }
    if let Some(limit) = &settings.memory_limit {
        node = node.memory_limit(limit.bytes);
    }
    node
}
