//! Encryption of the gossip traffic: the key ring and the mode.

use super::Feature;
use crate::agent::Agent;
use crate::settings::{ENCRYPT_MODES, Settings, word};
use axum::extract::State;
use axum::{Json, routing};
use bruit::{Builder, CallError};
use bruit_api::encryption::Keys;
use bruit_http::{JsonResult, Routes};
use std::sync::Arc;

pub(super) const FEATURE: Feature = Feature {
    routes,
    configure: |node, settings, _| configure(node, settings),
    reload: |agent, new, changed| Box::pin(reload(agent, new, changed)),
    ..Feature::EMPTY
};

fn routes() -> Routes<Arc<Agent>> {
    vec![("GET", "/v1/keys", routing::get(keys))]
}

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
        agent.node.set_encryption(new.encrypt_mode(), new.keys.clone()).await?;
    }
    Ok(())
}

/// Returns the encryption mode and the ids of the encryption keys, primary key first.
async fn keys(State(agent): State<Arc<Agent>>) -> JsonResult<Keys> {
    let keys = agent.node.key_ids().await?.iter().map(ToString::to_string).collect();
    Ok(Json(Keys { encrypt: word(&ENCRYPT_MODES, &agent.settings().encrypt_mode()).into(), keys }))
}
