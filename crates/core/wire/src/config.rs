use crate::keys::KeyRing;
use std::fmt;
use std::sync::Arc;

/// Determines which traffic is encrypted and whether plaintext is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Encrypts to peers that have sent encrypted traffic, and accepts plaintext too. Use it while
    /// migrating a cluster to encryption.
    Permissive,
    /// Encrypts all traffic and rejects plaintext.
    Require,
}

/// Returns eight bytes of operating system entropy, for sessions and ephemeral stream keys. A
/// seeded RNG is unsuitable, because machines resumed from the same snapshot must draw different
/// values.
pub type EntropySource = Arc<dyn Fn() -> u64 + Send + Sync>;

/// The encryption settings of a node.
#[derive(Clone)]
pub struct EncryptionConfig {
    /// Whether encryption is required or optional.
    pub mode: Mode,
    /// The cluster's keys.
    pub keys: KeyRing,
    /// The initial session of this process, as published in the node's record. It must not be zero.
    pub session: u64,
    /// The entropy source for later sessions and for stream keys.
    pub fresh: EntropySource,
}

impl fmt::Debug for EncryptionConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncryptionConfig({:?}, {:?}, session {:x})", self.mode, self.keys, self.session)
    }
}

/// Counters of encryption session discovery and renewal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of hellos sent to discover a peer's session.
    pub asked: u64,
    /// The number of hellos suppressed by the rate limit.
    pub not_asked: u64,
    /// The number of empty packets and hellos sent in reply to received packets.
    pub answered: u64,
    /// The number of replies suppressed by the rate limit.
    pub not_answered: u64,
    /// The number of packets dropped while awaiting a reply to a hello, on timeout or beyond
    /// [`MAX_WAITING`](crate::MAX_WAITING).
    pub given_up: u64,
    /// The number of times that the local session was renewed.
    pub renewed: u64,
}
