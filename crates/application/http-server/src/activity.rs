//! A timeout that measures silence, so that a transfer on a slow link may take any time.

use super::connection_limit::lock;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The time at which a transfer last moved a byte. Clones share it.
#[derive(Clone)]
pub struct Activity(Arc<Mutex<Instant>>);

impl Default for Activity {
    fn default() -> Activity {
        Activity(Arc::new(Mutex::new(Instant::now())))
    }
}

impl Activity {
    /// Records that a byte has moved.
    pub fn record(&self) {
        *lock(&self.0) = Instant::now();
    }

    /// Awaits `work`. Returns `None` if meanwhile no byte moves for `limit`.
    pub async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let mut deadline = Instant::now() + limit;
        loop {
            if let Ok(output) = timeout_at(deadline, &mut work).await {
                return Some(output);
            }
            deadline = *lock(&self.0) + limit;
            if deadline <= Instant::now() {
                return None;
            }
        }
    }
}
