//! Key rotation: lets `bruit keys rotate` replace this node's encryption key along with those of
//! the agents.
//!
//! No cargo feature is needed. The node opts in with [`Builder::key_rotation`], and keeps the keys
//! that it receives in its data directory.
//!
//! ```no_run
//! # use bruit::Node;
//! # async fn run() -> Result<(), bruit::StartError> {
//! let builder = Node::bind("0.0.0.0:7946").key_file("cluster.key").data_dir("data");
//! let node = builder.key_rotation().start().await?;
//! if node.key_status().is_some_and(|status| status.is_configured_key_outdated) {
//!     eprintln!("the key was rotated: update cluster.key");
//! }
//! # Ok(()) }
//! ```
//!
//! `testkit::KeyRotation` runs a rotation in the tests of your program.

#[doc(hidden)]
pub mod agent;
mod coordinator;
mod departures;
mod member;
mod messenger;
pub(super) mod metrics;
mod obstacle;
mod publication;
pub(super) mod setup;
mod store;
mod survey;

use crate::node::Node;
use crate::node::settings::Builder;
use crate::runtime::encrypt::Encrypt;
use crate::types::error::CallError;
use bruit_node::{KeyId, KeyRing};
use member::NodeKeys;
use setup::Participation;

pub use coordinator::Phase;
pub use obstacle::{Obstacle, ObstacleReason};

/// The log target. It names the agent because operators' filters depend on it.
const LOG: &str = "bruit::agent::keys";

/// The keys of a node that takes part in rotations, returned by [`Node::key_status`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyStatus {
    /// The ids of the keys that the node accepts. The first key encrypts.
    pub keys: Vec<KeyId>,
    /// The id of the new key, while a rotation is unfinished at this node.
    pub rotating_to: Option<KeyId>,
    /// Whether the configured keys would not let the node rejoin without its data directory.
    pub is_configured_key_outdated: bool,
    /// Why the keys in use are not in the data directory. The node retries every second.
    pub write_error: Option<String>,
}

impl Builder {
    /// Lets the node take part in [key rotations](crate::rotation). A member without this setting
    /// stops `bruit keys rotate` for the whole cluster.
    ///
    /// The node stores the keys of a rotation in the file `keyring` of its
    /// [data directory](Builder::data_dir), so protect that like a key file. At the next start they
    /// take the place of the configured key that they have replaced. [`Node::key_status`], the log
    /// and the metric `bruit_key_file_outdated` then report the old key, until you restart with the
    /// new one or pass it to [`Node::set_encryption`].
    ///
    /// A node without this setting ignores the stored keys, so configure the current key before you
    /// remove it. If the file is damaged, the start fails with
    /// [`StartError::StoredKeys`](crate::StartError::StoredKeys).
    ///
    /// The start fails without a data directory, an encryption key or full membership.
    pub fn key_rotation(mut self) -> Builder {
        self.features.set(Participation::Required);
        self
    }
}

impl Node {
    /// Returns the state of the node's keys, or `None` if it was started without
    /// [`Builder::key_rotation`] or has turned encryption off.
    pub fn key_status(&self) -> Option<KeyStatus> {
        let keys = NodeKeys::of(self)?;
        let status = keys.status()?;
        Some(KeyStatus {
            keys: status.keys,
            rotating_to: status.proposal.map(|proposal| proposal.key),
            is_configured_key_outdated: status.is_file_outdated,
            write_error: keys.write_error(),
        })
    }

    /// Replaces the encryption mode and keys, to rotate keys or enable encryption without a
    /// restart. The first key encrypts.
    ///
    /// With [`Builder::key_rotation`], this has the effect of a restart with `keys` in the
    /// configuration: a key that a rotation has replaced stands for the current keys, and is not
    /// used again.
    ///
    /// # Errors
    /// Returns [`CallError`] if the mode requires a key and `keys` is `None`, or if the node has
    /// stopped. Nothing is changed.
    ///
    /// # Cancel safety
    /// The change may or may not have been applied.
    pub async fn set_encryption(
        &self,
        encrypt: Encrypt,
        keys: Option<KeyRing>,
    ) -> Result<(), CallError> {
        match NodeKeys::of(self) {
            Some(_) => self.handle().set_encryption(encrypt, keys).await,
            None => member::set_encryption(&self.handle().encryption_switch(), encrypt, keys).await,
        }
    }
}
