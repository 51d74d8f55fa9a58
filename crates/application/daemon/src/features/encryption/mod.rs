//! Encryption of the gossip traffic: the key ring, the mode, and key rotation. `bruit_rotation`
//! makes a rotation's decisions.

mod departures;
mod member;
mod messenger;
mod rotate;
mod routes;
mod store;
mod survey;

use super::Feature;
use crate::agent::Agent;
use crate::api::Rule::{FullMembership, WaitsForCluster};
use crate::metrics::Exposition;
use crate::settings::Settings;
use crate::type_map::TypeMap;
use bruit::{Builder, CallError};
use std::future::ready;
use std::sync::Arc;
use store::Restored;

pub(super) use member::AgentKeys;

const LOG: &str = "bruit::agent::keys";

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    paths: &[
        ("/v1/keys/members", &[FullMembership("listing the members' keys")]),
        ("/v1/keys/rotation", &[FullMembership("key rotation"), WaitsForCluster]),
    ],
    restore: |launch| {
        Restored::read(&launch.settings).map(|restored| launch.state.insert(Arc::new(restored)))
    },
    configure,
    start: |launch, node| Box::pin(AgentKeys::start(launch, node)),
    spawn: |agent| _ = tokio::spawn(agent.state::<AgentKeys>().retry_failed_writes()),
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    metrics: |page, agent| {
        write_metrics(page, agent);
        Box::pin(ready(Ok(())))
    },
    ..Feature::EMPTY
};

fn configure(mut node: Builder, settings: &Settings, state: &TypeMap) -> Builder {
    // Without an explicit mode, the node decides from the address it actually binds: a host name
    // may resolve differently by then.
    if let Some(encrypt) = settings.encrypt {
        node = node.encrypt(encrypt);
    }
    if let Some(keys) = state.get::<Restored>().and_then(|restored| restored.ring(settings)) {
        node = node.keys(keys);
    }
    node
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.iter().any(|name| ["key_file", "encrypt"].contains(name)) {
        agent.state::<AgentKeys>().reconfigure(new).await?;
    }
    Ok(())
}

fn write_metrics(page: &mut Exposition, agent: &Agent) {
    let status = agent.state::<AgentKeys>().published.borrow().clone();
    let sample = |is_set: bool| (String::new(), u8::from(is_set));
    let help =
        "1 if the key file, as last read, would not let an agent without its data directory join.";
    page.family(
        "key_file_outdated",
        "gauge",
        help,
        status.as_ref().map(|status| sample(status.is_file_outdated)),
    );
    let help = "1 if a key rotation has begun at this agent, and has not retired the old keys.";
    page.family(
        "key_rotation_unfinished",
        "gauge",
        help,
        status.map(|status| sample(status.proposal.is_some())),
    );
}
