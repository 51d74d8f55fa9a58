//! Deprecated aliases of renamed items.

use crate::{
    Directory, EncryptionConfig, Node, Now, PAUSE_THRESHOLD, Scratch, TAP_CAPACITY, Tally,
    TransportCounters,
};
use bruit_proto::{PeerId, Protocol};
use std::sync::Arc;
use std::time::Duration;

/// Former name of [`TransportCounters`].
#[deprecated(since = "0.2.0", note = "renamed to `TransportCounters`")]
pub type Lane = TransportCounters;

/// Former name of [`TAP_CAPACITY`].
#[deprecated(since = "0.2.0", note = "renamed to `TAP_CAPACITY`")]
pub const TAPPED: usize = 20;

/// Former name of [`PAUSE_THRESHOLD`].
#[deprecated(since = "0.2.0", note = "renamed to `PAUSE_THRESHOLD`")]
pub const PAUSE: Duration = PAUSE_THRESHOLD;

impl<P: Protocol> Node<P> {
    /// Former name of [`set_scratch`](Self::set_scratch).
    #[deprecated(since = "0.2.0", note = "renamed to `set_scratch`")]
    pub fn lend(&mut self, scratch: Box<Scratch<P::Event>>) {
        self.set_scratch(scratch)
    }

    /// Former name of [`take_scratch`](Self::take_scratch).
    #[deprecated(since = "0.2.0", note = "renamed to `take_scratch`")]
    pub fn take_back(&mut self) -> Option<Box<Scratch<P::Event>>> {
        self.take_scratch()
    }

    /// Former name of [`encryption_stats`](Self::encryption_stats).
    #[deprecated(since = "0.2.0", note = "renamed to `encryption_stats`")]
    pub fn sealing(&self) -> Option<Tally> {
        self.encryption_stats()
    }

    /// Former name of [`set_encryption`](Self::set_encryption).
    #[deprecated(since = "0.2.0", note = "renamed to `set_encryption`")]
    pub fn reseal(&mut self, label: &str, seal: Option<EncryptionConfig>) {
        self.set_encryption(label, seal)
    }

    /// Former name of [`tcp_blocked_peers`](Self::tcp_blocked_peers).
    #[deprecated(since = "0.2.0", note = "renamed to `tcp_blocked_peers`")]
    pub fn undialable(&self, now: Now) -> &[PeerId] {
        self.tcp_blocked_peers(now)
    }

    /// Former name of [`set_address_families`](Self::set_address_families).
    #[deprecated(since = "0.2.0", note = "renamed to `set_address_families`")]
    pub fn bound(&mut self, v4: bool, v6: bool) {
        self.set_address_families(v4, v6)
    }

    /// Former name of [`set_directory`](Self::set_directory).
    #[deprecated(since = "0.2.0", note = "renamed to `set_directory`")]
    pub fn directory(&mut self, directory: Arc<dyn Directory>) {
        self.set_directory(directory)
    }
}

const _: () = assert!(TAP_CAPACITY == 20, "`TAPPED` must keep the same value");
