use bruit_proto::Malformed;
use std::fmt;

/// The reason why a reachable peer cannot communicate with this node, inferred from the first bytes
/// of a stream.
///
/// The reason is never sent on the wire. A peer without the key or label only sees the connection
/// close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Mismatch {
    /// The peer encrypts with a key that this node does not have.
    Key,
    /// The peer uses encryption, and this node has no key.
    NoKeyHere,
    /// The peer sends plaintext, and this node requires encryption.
    NoKeyThere,
    /// The peer has a different cluster label.
    Label,
    /// The peer has a different label, or a different key with the same id bits on the wire (a
    /// chance of 1 in 32).
    LabelOrKey,
    /// The peer has the same name as this node.
    Name,
    /// The peer is this node itself.
    Itself,
    /// The peer accepted the connection, and closed it after the first message without replying.
    HungUp,
    /// The peer replied with something other than a handshake, as Serf and Consul do if they use
    /// encryption.
    OtherProtocol,
}

// The rejection reasons that indicate a configuration mismatch.
pub(crate) const UNKNOWN_KEY: Malformed = Malformed("encrypted with an unknown key");
pub(crate) const NO_LOCAL_KEY: Malformed = Malformed("encrypted stream, but this node has no key");
pub(crate) const PLAINTEXT_REFUSED: Malformed =
    Malformed("plaintext stream, but encryption is required");
pub(crate) const WRONG_LABEL: Malformed =
    Malformed("bad handshake checksum: corrupt, or for another cluster label");
pub(crate) const HANDSHAKE_FAILED: Malformed =
    Malformed("cannot decrypt the handshake: corrupt, or another key or cluster label");

impl Mismatch {
    /// Returns the mismatch indicated by the reason for rejecting a stream, or `None` if the reason
    /// does not indicate one.
    pub fn of(reason: Malformed) -> Option<Mismatch> {
        let all = [
            (UNKNOWN_KEY, Mismatch::Key),
            (NO_LOCAL_KEY, Mismatch::NoKeyHere),
            (PLAINTEXT_REFUSED, Mismatch::NoKeyThere),
            (WRONG_LABEL, Mismatch::Label),
            (HANDSHAKE_FAILED, Mismatch::LabelOrKey),
        ];
        all.into_iter().find(|x| x.0 == reason).map(|x| x.1)
    }
}

/// Formats the problem and its remedy as a predicate that follows the peer's address.
impl fmt::Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mismatch::Key => {
                "encrypts with a key that this node does not have; use the same key file on both \
                 nodes (`bruit keys ls` shows their keys; a file from before a key rotation no \
                 longer works)"
            }
            Mismatch::NoKeyHere => {
                "uses encryption, but this node has no key; give this node the cluster's key file"
            }
            Mismatch::NoKeyThere => {
                "sends plaintext, but this node requires encryption; if it has no key, give it the \
                 cluster's key file"
            }
            Mismatch::Label => {
                "has a different cluster label; unless one node is a test copy or of another \
                 cluster, use the same label"
            }
            Mismatch::LabelOrKey => {
                "has a different cluster label or key; unless one node is a test copy or of \
                 another cluster, use the same label and key file"
            }
            Mismatch::Name => "has the same name as this node; rename the newer of the two",
            Mismatch::Itself => "is this node itself",
            Mismatch::HungUp => {
                "closed the connection during the handshake: the keys or cluster labels differ, or \
                 only one node has a key; see its log for the cause; or it is a TCP proxy without \
                 a backend; or it is Serf or Consul, which bruit cannot join but `bruit observe` \
                 can inspect"
            }
            Mismatch::OtherProtocol => {
                "replied in another protocol; it may be Serf or Consul, which bruit cannot join \
                 but `bruit observe` can inspect"
            }
        })
    }
}
