//! What a member reports about its keys. It contains ids, and no key bytes.

use crate::{KeyId, KeyRing};
use std::fmt;

/// A key that is proposed for a rotation. Of two proposals, the higher epoch wins, and then the
/// higher id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Proposal {
    /// The number of the rotation, counted from 1.
    pub epoch: u32,
    /// The id of the key.
    pub key: KeyId,
}

impl Proposal {
    pub(super) fn parse(text: &str) -> Option<Proposal> {
        let (epoch, key) = text.split_once(':')?;
        Some(Proposal { epoch: epoch.parse().ok()?, key: parse_key_id(key)? })
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.epoch, self.key)
    }
}

/// A member's keys and its progress in a rotation. It is displayed as the member's value in
/// endpoint state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The keys that the member accepts, primary key first. It is not empty.
    pub keys: Vec<KeyId>,
    /// The last rotation whose key the member began to use, or 0.
    pub epoch: u32,
    /// The member's proposal, until it has retired the other keys.
    pub proposal: Option<Proposal>,
    /// Whether a restart would lose a change of the keys.
    pub is_volatile: bool,
    /// Whether the member accepts plaintext, in which case it takes no part in rotations.
    pub is_permissive: bool,
    /// Whether the key file alone would not let the member communicate with one that has its keys.
    pub is_file_outdated: bool,
}

impl Status {
    /// Returns the key that encrypts.
    pub fn primary(&self) -> KeyId {
        self.keys[0]
    }

    /// Parses a displayed status. Unknown fields are ignored.
    pub fn parse(text: &str) -> Option<Status> {
        let field = |name: &str| {
            text.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='))
        };
        Some(Status {
            keys: parse_ids(field("keys")?)
                .filter(|keys| (1..=KeyRing::MAX).contains(&keys.len()))?,
            epoch: field("epoch").map_or(Some(0), |epoch| epoch.parse().ok())?,
            proposal: field("proposal")
                .map_or(Some(None), |proposal| Proposal::parse(proposal).map(Some))?,
            is_volatile: field("stored") == Some("no"),
            is_permissive: field("encrypt") == Some("permissive"),
            is_file_outdated: field("file") == Some("outdated"),
        })
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "keys={}", format_ids(&self.keys))?;
        if self.epoch > 0 {
            write!(f, " epoch={}", self.epoch)?;
        }
        if let Some(proposal) = self.proposal {
            write!(f, " proposal={proposal}")?;
        }
        f.write_str(if self.is_volatile { " stored=no" } else { "" })?;
        f.write_str(if self.is_file_outdated { " file=outdated" } else { "" })?;
        f.write_str(if self.is_permissive { " encrypt=permissive" } else { "" })
    }
}

/// Parses a key id of eight hex digits.
pub fn parse_key_id(text: &str) -> Option<KeyId> {
    let is_hex = text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    if !is_hex {
        return None;
    }
    u32::from_str_radix(text, 16).ok().map(KeyId)
}

pub(super) fn parse_ids(text: &str) -> Option<Vec<KeyId>> {
    text.split_terminator(',').map(parse_key_id).collect()
}

pub(super) fn format_ids(ids: &[KeyId]) -> String {
    ids.iter().map(KeyId::to_string).collect::<Vec<_>>().join(",")
}
