//! Helpers for waiting on real nodes.

use bruit::{Builder, Node, StartError};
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

/// Starts a node on the port of a stopped one, as soon as it is free. A child process that another test is spawning holds copies
/// of all sockets until it executes.
pub(crate) async fn restart(builder: impl Fn() -> Builder) -> Node {
    let start = async {
        loop {
            match builder().start().await {
                Err(StartError::InUse { .. }) => sleep(Duration::from_millis(20)).await,
                result => return result.expect("the node starts"),
            }
        }
    };
    timeout(TIMEOUT, start).await.expect("the port is still in use")
}
