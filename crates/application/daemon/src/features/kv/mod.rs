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

use super::{
    Agent, Builder, Fault, Feature, Freshness, Health, Launch, Outcome, Paths, Prepared, Routes,
    Setting, Settings, Stopped, Values, async_trait,
};
use crate::LOG;
use crate::api::Rule::{self, ReadsStore, WaitsForCluster};
use bruit::Membership;
use bruit::kv::Config;
use bruit::stacks::Stack;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tracing::info;

const FULL_MEMBERSHIP: Rule = Rule::FullMembership("the key-value store");

pub(super) struct KvFeature;

#[async_trait]
impl Feature for KvFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[
            ("/v1/kv", &[FULL_MEMBERSHIP, WaitsForCluster, ReadsStore]),
            ("/v1/database", &[FULL_MEMBERSHIP]),
            ("/v1/database/stream", &[WaitsForCluster]),
            ("/v1/database/digests", &[WaitsForCluster]),
            ("/v1/database/lookup", &[WaitsForCluster]),
            ("/v1/database/copy", &[WaitsForCluster]),
            ("/v1/database/merge", &[WaitsForCluster]),
            ("/v1/database/purge", &[WaitsForCluster]),
        ]
    }

    fn listings(&self) -> &'static [&'static str] {
        &["/v1/database"]
    }

    fn settings(&self) -> &'static [Setting] {
        settings::SETTINGS
    }

    fn warnings(&self, settings: &Settings, values: &Values) -> Vec<Fault> {
        settings::exceeds_memory(settings, values).into_iter().collect()
    }

    fn configure(&self, mut node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        if launch.settings.membership != Membership::Partial {
            node = node.kv(Config::clone(&launch.settings.get()));
        }
        if let Some(limit) = &launch.settings.memory_limit {
            node = node.memory_limit(limit.bytes);
        }
        node
    }

    fn spawn(&self, agent: &Arc<Agent>) {
        tokio::spawn(health::log_sync_state(agent.node.clone()));
        tokio::spawn(lost::save_continually(Arc::clone(agent)));
    }

    async fn health(&self, health: &mut Health, agent: &Agent, _: Freshness) -> Outcome<Stopped> {
        health::check(health, agent).await
    }

    async fn finish(&self, agent: &Agent) -> Outcome<Stopped> {
        let is_empty = agent.node.handle().inspect(has_no_user_keys).await?;
        agent.state.replica.was_empty.store(is_empty, Ordering::Relaxed);
        if let Some(notice) = last_replica_notice(agent) {
            info!(target: LOG, "{notice}");
        }
        lost::finish(agent).await
    }
}

fn has_no_user_keys(stack: &Stack) -> bool {
    stack
        .kv()
        .is_none_or(|kv| kv.table().scan("", None).all(|row| Stack::is_reserved_in_kv(row.key())))
}

/// Tells what remains of the cluster, if the agent has left as its last replica and had anything
/// to keep.
pub(super) fn last_replica_notice(agent: &Agent) -> Option<String> {
    if !agent.node.lifecycle().was_last_replica {
        return None;
    }
    let remains = match agent.settings().data_dir {
        Some(dir) => format!(
            "its data is in {}, so keep that directory to resume it",
            std::path::absolute(&dir).unwrap_or(dir).display()
        ),
        None if agent.state.replica.was_empty.load(Ordering::Relaxed) => return None,
        None => "it has no data directory, so its copy of the keys is gone".into(),
    };
    Some(format!("this agent was the last replica, so its leave ends the cluster; {remains}"))
}

/// Records that an operator has vouched for the replica, so that running watches follow it.
pub(super) fn note_accepted(agent: &Agent) {
    agent.state.replica.is_accepted.store(true, Ordering::Relaxed);
}

/// What the agent records about its replica.
#[derive(Default)]
pub(super) struct Replica {
    /// The file with the writes that an automatic merge or a purge has discarded.
    lost_file: lost::LostFile,
    /// Whether an operator has created the replica, or accepted it as complete.
    is_accepted: AtomicBool,
    /// Whether the replica had no keys of users when the node stopped.
    was_empty: AtomicBool,
    /// The number of tombstones when the last purge started. It is locked while one starts.
    tombstones_before_purge: tokio::sync::Mutex<u64>,
}
