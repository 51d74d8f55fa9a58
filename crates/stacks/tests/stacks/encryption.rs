//! The encryption settings of simulated nodes whose traffic is measured.

use bruit_node::{EncryptionConfig, KeyRing, Mode};
use bruit_proto::mix;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) fn keys() -> KeyRing {
    KeyRing::generate([7; 32])
}

/// Requires encryption with [`keys`], and derives all entropy from the `seed` of the process.
pub(crate) fn required(seed: u64) -> EncryptionConfig {
    let counter = AtomicU64::new(1);
    let fresh = Arc::new(move || mix(seed ^ mix(counter.fetch_add(1, Ordering::Relaxed))));
    EncryptionConfig { mode: Mode::Require, keys: keys(), session: seed, fresh }
}
