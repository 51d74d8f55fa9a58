//! The form of the agent's instances on disk. A field is omitted while it has its default, so that
//! release 0.2.0 can read a file that uses none of the later ones.

use bruit_api::service::Registration;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The contents of the saved file.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Saved {
    /// The instances by id.
    pub(super) services: BTreeMap<String, SavedInstance>,
    /// Whether the whole node is drained.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) draining: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedInstance {
    /// The service of a registration, unless the id is its name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<String>,
    /// Absent for an instance of the settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) registration: Option<Registration>,
    pub(super) draining: bool,
    /// The expiry of the first TTL check without an id, and those of the other passing ones by
    /// their keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ttl_expiry_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) more_ttl_expiries_ms: BTreeMap<String, u64>,
    /// The port and the own address of the instance, if it has a passing check, and no HTTP or TCP
    /// check that fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) passing_port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) passing_address: Option<String>,
}
