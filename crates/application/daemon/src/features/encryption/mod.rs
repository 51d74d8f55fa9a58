//! Encryption of the gossip traffic: the key ring, the mode, and key rotation. The library carries
//! a rotation out.

mod routes;

use super::Feature;
use crate::agent::Agent;
use crate::api::Rule::{FullMembership, WaitsForCluster};
use crate::settings::Settings;
use crate::type_map::TypeMap;
use bruit::rotation::agent as rotation;
use bruit::{Builder, CallError};

const LOG: &str = "bruit::agent::keys";

pub(super) const FEATURE: Feature = Feature {
    routes: routes::routes,
    paths: &[
        ("/v1/keys/members", &[FullMembership("listing the members' keys")]),
        ("/v1/keys/rotation", &[FullMembership("key rotation"), WaitsForCluster]),
    ],
    restore: |launch| match &launch.settings.data_dir {
        Some(dir) => rotation::check_stored_keys(dir).map_err(|error| error.to_string()),
        None => Ok(()),
    },
    configure,
    start: |_, node| Box::pin(async move { Ok(rotation::flush(node).await?) }),
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    ..Feature::EMPTY
};

fn configure(mut node: Builder, settings: &Settings, _: &TypeMap) -> Builder {
    // Without an explicit mode, the node decides from the address it actually binds: a host name
    // may resolve differently by then.
    if let Some(encrypt) = settings.encrypt {
        node = node.encrypt(encrypt);
    }
    if let Some(keys) = &settings.keys {
        node = node.keys(keys.clone());
    }
    rotation::enable(node)
}

async fn reload(agent: &Agent, new: &Settings, changed: &[&str]) -> Result<(), CallError> {
    if changed.iter().any(|name| ["key_file", "encrypt"].contains(name)) {
        agent.node.set_encryption(new.encrypt_mode(), new.keys.clone()).await?;
    }
    Ok(())
}
