//! The reasons for which a member stops a rotation, and their remedies.

use super::member::NO_DATA_DIR;
use bruit_node::rotation::Reply;
use std::fmt;

/// A member that stops a key rotation.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Obstacle {
    /// The member's name.
    pub node: String,
    /// The cause.
    pub reason: ObstacleReason,
    /// The cause and its remedy, as words that follow the member's name.
    pub detail: String,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.node, self.detail)
    }
}

/// Why a member stops a key rotation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ObstacleReason {
    /// It has failed, or runs without the new key.
    Dead,
    /// It is suspected of having failed.
    Suspect,
    /// It has left, perhaps for a restart.
    Left,
    /// It does not answer over TCP.
    Unresponsive,
    /// It has not [opted in](crate::Builder::key_rotation), is too old, or does not require
    /// encryption.
    Unsupported,
    /// It has published that it accepts plaintext.
    Permissive,
    /// It cannot store the key.
    NotStored,
    /// The node that runs the rotation may not know all members.
    UnknownMembers,
}

impl ObstacleReason {
    /// Returns the name of the reason in the output of `bruit keys rotate -o json`.
    pub fn name(self) -> &'static str {
        match self {
            ObstacleReason::Dead => "dead",
            ObstacleReason::Suspect => "suspect",
            ObstacleReason::Left => "left",
            ObstacleReason::Unresponsive => "unresponsive",
            ObstacleReason::Unsupported => "unsupported",
            ObstacleReason::Permissive => "permissive",
            ObstacleReason::NotStored => "not-stored",
            ObstacleReason::UnknownMembers => "unknown-members",
        }
    }
}

/// Describes an obstacle and its remedy.
pub(super) fn obstacle(node: &str, reason: ObstacleReason, reply: Option<&Reply>) -> Obstacle {
    const REMEDY: &str = "start it; if it runs but lacks the new key, put that first in its key \
                          file and reload it; if it will not return, remove it with `bruit \
                          force-leave --prune NAME`";
    let detail = match reason {
        ObstacleReason::Dead => {
            format!(
                "is dead or locked out: {REMEDY} (or `--prune --dead` for all dead members, which \
                 `bruit members --missing` lists)"
            )
        }
        ObstacleReason::Suspect => format!("is suspected to be dead or locked out: {REMEDY}"),
        ObstacleReason::Left => {
            "has left: start it, or if no member that has left will return, remove \
                         them all with `bruit force-leave --left`"
                .into()
        }
        ObstacleReason::Unsupported => {
            "takes no part in key rotations: if it is a library node, start it with \
             `Builder::key_rotation` and a data directory; otherwise upgrade it. It must also \
             require encryption"
                .into()
        }
        ObstacleReason::Permissive => "accepts plaintext: set `encrypt = \"require\"` on it".into(),
        ObstacleReason::NotStored => {
            let why = reply.and_then(|reply| reply.error.as_deref()).unwrap_or_default();
            let remedy = if why == NO_DATA_DIR {
                "give it a `data_dir`"
            } else {
                "free disk space, or make its `data_dir` writable"
            };
            format!("is unable to persist the key ({why}): {remedy}")
        }
        ObstacleReason::UnknownMembers => {
            "knows members that this agent does not: run the command there".into()
        }
        ObstacleReason::Unresponsive => {
            "does not answer: check that it runs and accepts TCP; if it has just joined with the \
             old key, add the new key to its key file; if it has only the new key, run the command \
             on another member"
                .into()
        }
    };
    Obstacle { node: node.into(), reason, detail }
}
