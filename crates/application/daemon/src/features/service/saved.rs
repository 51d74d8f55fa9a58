//! The form of the agent's instances on disk. A field is omitted while it has its default.

use super::consul_format::default_check_name;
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
    /// their keys. It may also hold [packed options](Self::unpacked_registration).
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

/// The packed option of a check that has the name which Consul gives it.
const DEFAULT_NAME: &str = "default_name";

/// Returns the switches that Consul's API sets without being asked.
fn switches(check: &mut Check) -> [(&'static str, &mut bool); 4] {
    [
        ("movable", &mut check.movable),
        ("follow_redirects", &mut check.follow_redirects),
        ("warn_on_429", &mut check.warn_on_429),
        ("verbatim_method", &mut check.verbatim_method),
    ]
}

impl SavedInstance {
    /// Returns the registration with its packed options. A stored file may have the defaults of
    /// Consul's API for the listed checks as keys `OPTION:INDEX` among the expiries.
    pub(super) fn unpacked_registration(&self, id: &str) -> Option<Registration> {
        let mut registration = self.registration.clone()?;
        let name = default_check_name(self.name.as_deref().unwrap_or(id), &registration);
        for (index, check) in registration.checks.iter_mut().enumerate() {
            let has =
                |option: &str| self.more_ttl_expiries_ms.contains_key(&format!("{option}:{index}"));
            if has(DEFAULT_NAME) {
                check.name = Some(name.clone());
            }
            for (option, is_on) in switches(check) {
                *is_on |= has(option);
            }
        }
        Some(registration)
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn options_among_the_expiries_are_restored_to_their_check() {
        let saved: SavedInstance = serde_json::from_value(json!({
            "registration": { "port": 80, "checks": [{ "ttl_ms": 1000 }, { "ttl_ms": 1000 }] },
            "draining": false,
            "more_ttl_expiries_ms": { "default_name:1": 0, "movable:1": 0, "warn_on_429:1": 0 },
        }))
        .unwrap();
        let plain = Check { ttl_ms: Some(1000), ..Check::default() };
        let name = Some("Service 'web' check".into());
        let unpacked = Check { name, movable: true, warn_on_429: true, ..plain.clone() };
        assert_eq!(saved.unpacked_registration("web").unwrap().checks, [plain, unpacked]);
    }
}
