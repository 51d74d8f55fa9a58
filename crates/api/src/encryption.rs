//! Encryption of the gossip traffic.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

keywords! {
    /// Whether traffic is encrypted, and whether plaintext is accepted.
    pub enum EncryptMode {
        Off = "off",
        Permissive = "permissive",
        Require = "require",
    }
}

/// The encryption mode and the keys in use.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Keys {
    /// The encryption mode.
    pub encrypt: EncryptMode,
    /// The ids of the keys. The first key encrypts.
    #[cfg_attr(test, schemars(inner(pattern(r"^[0-9a-f]{8}$"))))]
    pub keys: Vec<String>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/keys")
            .scope("read")
            .summary("List the ids of the encryption keys in use.")
            .json::<Keys>("The encryption mode and the key ids. The first key encrypts."),
    ]
}
