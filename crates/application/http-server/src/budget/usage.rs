//! Counts bytes for as long as they are in memory.

use super::SMALL_BODY;
use axum::body::Bytes;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::Notify;

/// The sum of all live [`Charge`]s.
#[derive(Default)]
pub(super) struct Usage(Arc<Total>);

#[derive(Default)]
struct Total {
    bytes: AtomicUsize,
    released: Notify,
}

impl Usage {
    pub(super) fn bytes(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }

    /// Completes if a charge has ended since this last completed. Only one task may wait.
    pub(super) async fn released(&self) {
        self.0.released.notified().await;
    }

    pub(super) fn charge(&self, bytes: usize) -> Charge {
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed);
        Charge { total: Arc::clone(&self.0), bytes }
    }

    /// Charges for `body` while it lives, unless it is small.
    pub(super) fn hold(&self, body: Bytes) -> Bytes {
        if body.len() <= SMALL_BODY { body } else { attach(self.charge(body.len()), body) }
    }
}

pub(super) struct Charge {
    total: Arc<Total>,
    pub(super) bytes: usize,
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.total.bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.total.released.notify_one();
    }
}

/// Keeps `guard` until the last clone or slice of the result is dropped.
pub(super) fn attach(guard: impl Send + 'static, bytes: Bytes) -> Bytes {
    Bytes::from_owner(Guarded { bytes, _guard: guard })
}

struct Guarded<G> {
    bytes: Bytes,
    _guard: G,
}

impl<G> AsRef<[u8]> for Guarded<G> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}
