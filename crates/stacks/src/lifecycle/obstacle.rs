//! The mistakes in a setup that keep a node from its cluster.

use bruit_wire::Mismatch;
use std::net::SocketAddr;

const HUNG_UP: &str = "closed the connection during the handshake";
const STAY_APART: &str = "A test copy or another cluster must stay apart";
const OTHER_CAUSES: &str = "That node's log has the cause. It may also be a TCP proxy without a \
                            backend, or Serf or Consul, which bruit cannot join but `bruit \
                            observe` can inspect";

/// A mistake in the setup of a node or of its seed. The `Display` form includes the remedy.
///
/// A seed does not tell an unauthenticated caller why it rejects it. Only the seed's log separates
/// the causes that [`WrongKey`](Obstacle::WrongKey) or [`NoKey`](Obstacle::NoKey) covers. Both
/// take two rejections in a row, which a TCP proxy without a backend also causes. For a node that
/// has lost its cluster, a former member counts as a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Obstacle {
    /// This node has a key, and a seed rejects it. The seed has another key, no key, or another
    /// cluster label.
    #[error(
        "the node at {seed} {HUNG_UP}: the keys or cluster labels differ, or it has no key. \
         {STAY_APART}. Otherwise use the same key and label (a key file from before a rotation no \
         longer works). {OTHER_CAUSES}"
    )]
    WrongKey {
        /// The address of the seed.
        seed: SocketAddr,
    },
    /// This node has no key, and a seed rejects it. The seed requires a key, or has another cluster
    /// label.
    #[error(
        "the node at {seed} {HUNG_UP}: it requires a key and this node has none, or the cluster \
         labels differ. {STAY_APART}. Otherwise give this node the cluster's key and label. \
         {OTHER_CAUSES}"
    )]
    NoKey {
        /// The address of the seed.
        seed: SocketAddr,
    },
    /// Another running node has the name of this one.
    #[error(
        "{} {}",
        .by.map_or("a running member".into(), |by| format!("the node at {by}")), Mismatch::Name
    )]
    NameTaken {
        /// The address of that node, if it is known.
        by: Option<SocketAddr>,
    },
    /// A seed has sent a reply that this node cannot accept.
    #[error("the node at {seed} {why}")]
    Incompatible {
        /// The address of the seed.
        seed: SocketAddr,
        /// What its reply shows.
        why: Mismatch,
    },
    /// This node is bound to loopback, and a seed is on another machine.
    #[error(
        "this node is bound to the loopback address {bound} and cannot reach other machines; set \
         `bind` to an address of this machine's network"
    )]
    Loopback {
        /// The address of this node.
        bound: SocketAddr,
    },
    /// The name of a seed does not exist, and this node knows no other member. It forms a new
    /// cluster only if its `bootstrap_expect` is set to 1.
    #[error("the name of a seed does not exist; check the seeds and DNS")]
    UnknownSeed,
    /// This node is in contact with a part of its cluster, and another part encrypts with a key
    /// that it lacks. That part includes a seed, or is at least as large. Both keep running, as in
    /// a partition, and neither can tell which key is the current one.
    #[error(
        "the cluster is split: the node at {peer} encrypts with a key that this node does not \
         have, so one side has probably missed a key rotation; compare `bruit keys ls`, and give \
         that side the current key"
    )]
    SplitByKey {
        /// The address of a node in the other part.
        peer: SocketAddr,
    },
}
