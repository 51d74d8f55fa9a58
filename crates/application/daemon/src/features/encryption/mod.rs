//! Encryption of the gossip traffic: the key ring, the mode, and key rotation. The library carries
//! a rotation out.

mod routes;

use super::{
    Agent, Builder, CallError, Feature, Launch, Outcome, Paths, Prepared, Routes, Settings,
    async_trait,
};
use crate::api::Rule::{FullMembership, WaitsForCluster};
use bruit::rotation::agent as rotation;

const LOG: &str = "bruit::agent::keys";

pub(super) struct EncryptionFeature;

#[async_trait]
impl Feature for EncryptionFeature {
    fn routes(&self) -> Routes {
        routes::routes()
    }

    fn paths(&self) -> Paths {
        &[
            ("/v1/keys/members", &[FullMembership("listing the members' keys")]),
            ("/v1/keys/rotation", &[FullMembership("key rotation"), WaitsForCluster]),
        ]
    }

    fn restore(&self, launch: &mut Launch) -> Outcome<String> {
        match &launch.settings.data_dir {
            Some(dir) => rotation::check_stored_keys(dir).map_err(|error| error.to_string()),
            None => Ok(()),
        }
    }

    fn configure(&self, mut node: Builder, launch: &Launch, _: &Prepared) -> Builder {
        // Without an explicit mode, the node decides from the address it actually binds: a host
        // name may resolve differently by then.
        if let Some(encrypt) = launch.settings.encrypt {
            node = node.encrypt(encrypt);
        }
        if let Some(keys) = &launch.settings.keys {
            node = node.keys(keys.clone());
        }
        rotation::enable(node)
    }

    async fn reload(&self, agent: &Agent, new: &Settings, changed: &[&str]) -> Outcome<CallError> {
        if changed.iter().any(|name| ["key_file", "encrypt"].contains(name)) {
            agent.node.set_encryption(new.encrypt_mode(), new.keys.clone()).await?;
        }
        Ok(())
    }
}
