//! Helpers for waiting on real nodes.

use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Far longer than any step takes on a loaded machine. It only turns a hang into a failure.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until `holds` returns true.
pub(crate) async fn until(mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, wait).await.expect("timed out");
}
