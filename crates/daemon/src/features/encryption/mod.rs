//! Encryption of the gossip traffic: the key ring, the mode, and key rotation. `bruit_rotation` makes a rotation's decisions.

mod departures;
mod member;
mod messenger;
mod rotate;
mod routes;
mod store;
mod survey;

use super::Feature;
use crate::agent::Agent;
use crate::settings::Settings;
use bruit::{Builder, CallError};
use std::sync::Arc;

pub(crate) use member::AgentKeys;
pub(crate) use store::Restored;

const LOG: &str = "bruit::agent::keys";

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    cluster_paths: &["/v1/keys/rotation"],
    full_membership_paths: &[("/v1/keys/members", "listing the members' keys"), ("/v1/keys/rotation", "key rotation")],
    configure: |node, settings, _| configure(node, settings),
    spawn: |agent| _ = tokio::spawn(Arc::clone(&agent.keys).retry_failed_writes()),
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    ..Feature::EMPTY
};

fn configure(mut node: Builder, settings: &Settings) -> Builder {
    // Without an explicit mode, the node decides from the address it actually binds: a host name may resolve differently by then.
    if let Some(encrypt) = settings.encrypt {
        node = node.encrypt(encrypt);
    }
    if let Some(keys) = &settings.keys {
        node = node.keys(keys.clone());
    }
    node
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.iter().any(|name| ["key_file", "encrypt"].contains(name)) {
        agent.keys.reconfigure(new).await?;
    }
    Ok(())
}
