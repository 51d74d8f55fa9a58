//! The form of the agent's instances on disk. A field is omitted while it has its default, so that
//! release 0.2.0 can read a file that uses none of the later ones.

use bruit_api::service::{Check, Registration};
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
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) drain_note: String,
    /// The checks of the node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) checks: Vec<SavedCheck>,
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
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(super) drain_note: String,
    /// The expiry of the first TTL check without an id, and those of the other passing ones by
    /// their keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ttl_expiry_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) more_ttl_expiries_ms: BTreeMap<String, u64>,
    /// The port and the own address of the instance, if it has a passing check, and no probe
    /// that fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) passing_port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) passing_address: Option<String>,
    /// The ids of the listed checks that have a warning. The fields above count them as passing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
    /// The checks that were registered separately.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) checks: Vec<SavedCheck>,
}

/// A check that no registration of an instance lists.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedCheck {
    pub(super) id: String,
    /// Absent for a check of the settings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) check: Option<Check>,
    /// Absent while the check is failing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) result: Option<SavedResult>,
}

/// The state of a check that is not failing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedResult {
    pub(super) warning: bool,
    /// The expiry of a TTL check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) expiry_ms: Option<u64>,
}
