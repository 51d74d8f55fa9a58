//! Encryption of the gossip traffic.

use crate::membership::MemberStatus;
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

/// The keys of a member. They may be a few seconds out of date.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MemberKeys {
    /// The member's name.
    pub node: String,
    /// Its status.
    pub status: MemberStatus,
    /// The ids of its keys. The first key encrypts. Empty if the member is too old, does not
    /// encrypt, or is a library node that has not opted in to rotation or does not answer.
    pub keys: Vec<String>,
    /// The id of the new key, if a rotation is unfinished at this member.
    pub rotating_to: Option<String>,
    /// Whether the member stores the keys of a rotation in a data directory.
    pub stored: bool,
    /// Whether it also accepts plaintext.
    pub permissive: bool,
    /// Whether its key file, as last read, would not let it rejoin without its data directory.
    pub key_file_outdated: bool,
}

/// A request for the next step of a key rotation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NextRotationStep {
    /// Go on despite obstacles, which may lock those members out.
    pub force: bool,
    /// The `epoch` of the previous response. Without it, an unfinished rotation is continued, or
    /// else a new one begins.
    pub epoch: Option<u32>,
    /// The `key` of the previous response. In a first request, it only permits continuing the
    /// rotation to this key.
    pub key: Option<String>,
}

keywords! {
    /// What a step of a key rotation did. `decided` only reports the key, before any other is
    /// retired.
    pub enum RotationPhase {
        Install = "install",
        Use = "use",
        Decided = "decided",
        Retire = "retire",
        Done = "done",
        Blocked = "blocked",
    }
}

/// The result of a step of a key rotation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RotationStep {
    /// What the step did. Request another unless it is `done` or `blocked`.
    pub phase: RotationPhase,
    /// The number of the rotation.
    pub epoch: Option<u32>,
    /// The id of the new key, once no concurrent rotation can replace it.
    pub key: Option<String>,
    /// Whether the rotation had begun before this step.
    pub resumes: bool,
    /// The number of members that take part.
    pub members: usize,
    /// The members that stop the rotation, unless it is forced.
    pub obstacles: Vec<Obstacle>,
    /// The members whose key files were outdated before this step.
    pub outdated_key_files: Vec<String>,
}

keywords! {
    /// Why a member stops a key rotation.
    pub enum ObstacleReason {
        Dead = "dead",
        Suspect = "suspect",
        Left = "left",
        Unresponsive = "unresponsive",
        Unsupported = "unsupported",
        Permissive = "permissive",
        NotStored = "not-stored",
        UnknownMembers = "unknown-members",
    }
}

/// A member that stops a key rotation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Obstacle {
    /// The member's name.
    pub node: String,
    /// The cause.
    pub reason: ObstacleReason,
    /// The cause and its remedy, as words that follow the member's name.
    pub detail: String,
}

/// A request for the bytes of a key.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct KeyExport {
    /// The key's id.
    pub key: String,
}

/// A key with its bytes.
#[derive(Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ExportedKey {
    /// The key's id.
    pub key: String,
    /// The key as 64 hex digits, which is a line of a key file.
    pub secret: String,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/keys")
            .id("list_encryption_keys")
            .scope("read")
            .summary("List the ids of the encryption keys in use.")
            .json::<Keys>("The encryption mode and the key ids. The first key encrypts."),
        Operation::new("get", "/v1/keys/members")
            .id("list_member_encryption_keys")
            .scope("read")
            .summary("List the key ids of all members.")
            .json::<Vec<MemberKeys>>("The members, by name."),
        Operation::new("post", "/v1/keys/rotation")
            .id("advance_rotation")
            .scope("admin")
            .summary("Take the next step of a key rotation.")
            .body::<NextRotationStep>()
            .json::<RotationStep>("The step.")
            .problem(
                409,
                "The agent does not require encryption, lacks full membership, or is not rotating \
                 to `key`.",
            ),
        Operation::new("post", "/v1/keys/export")
            .id("export_encryption_key")
            .scope("admin")
            .summary("Return the bytes of a key that came from a rotation.")
            .body::<KeyExport>()
            .json::<ExportedKey>("The key.")
            .problem(404, "The agent has no such key, or has it from its key file."),
    ]
}
