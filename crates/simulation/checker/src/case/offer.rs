//! What a simulated mirror offers.

use super::is_default;
use serde::{Deserialize, Serialize};

/// A write in another cluster, which a mirror offers to a host. All times are virtual times in
/// milliseconds, so a repeated offer has the same version and deadlines.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Offer {
    /// The host that receives the offer.
    pub node: u32,
    /// The number of the key.
    pub key: u32,
    /// The id of the cluster that wrote it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cluster: u64,
    /// The timestamp of the write, which may be in the future.
    pub written_ms: u64,
    /// The size of the value in bytes, or `None` for a delete.
    #[serde(default, skip_serializing_if = "is_default")]
    pub bytes: Option<u32>,
    /// When the value expires, if it has a TTL. From then on, its tombstone is offered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub expires_ms: Option<u64>,
    /// When all earlier values of the key have expired, or `None` if one may be permanent.
    #[serde(default, skip_serializing_if = "is_default")]
    pub kept_until_ms: Option<u64>,
}
