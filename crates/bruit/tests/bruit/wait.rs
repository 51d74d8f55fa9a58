//! Helpers for waiting on nodes, in real or virtual time.

use bruit::{Builder, Event, Events, Node, StartError};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// Far longer than any step takes on a loaded machine. It only turns a hang into a failure.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls until `holds` returns true.
pub(crate) async fn until(holds: impl AsyncFnMut() -> bool) {
    until_that("the condition holds", holds).await;
}

/// Like [`until`], with a description for the timeout.
pub(crate) async fn until_that(description: &str, mut holds: impl AsyncFnMut() -> bool) {
    let wait = async {
        while !holds().await {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, wait).await.expect(description);
}

/// Waits for the first event for which `select` returns a value.
pub(crate) async fn next_event<R>(
    events: &mut Events<Event>,
    mut select: impl FnMut(&Event) -> Option<R>,
) -> R {
    let found = async {
        loop {
            let event = events.next().await.expect("the node runs");
            if let Some(found) = select(&event) {
                return found;
            }
        }
    };
    timeout(TIMEOUT, found).await.expect("timed out")
}

/// Waits for the first event that satisfies `condition`.
pub(crate) async fn until_event(events: &mut Events<Event>, condition: impl Fn(&Event) -> bool) {
    next_event(events, |event| condition(event).then_some(())).await;
}

/// Starts a node on the port of a stopped one, as soon as it is free. A child process that another
/// test is spawning holds copies of all sockets until it executes.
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
