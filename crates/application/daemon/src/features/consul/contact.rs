//! How long the agent has been cut off, which clients read as the time since its last contact with
//! the leader.

use bruit::Node;
use bruit::lifecycle::Phase;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// When the node ceased to be in contact with its cluster.
#[derive(Default)]
pub(super) struct Contact(watch::Sender<Option<Instant>>);

impl Contact {
    /// Returns for how long the node has been without contact, or `None` if it is in contact.
    pub(super) fn lost_for(&self, node: &Node) -> Option<Duration> {
        (node.lifecycle().phase != Phase::Member)
            .then(|| self.0.borrow().map(|since| since.elapsed()).unwrap_or_default())
    }

    /// Follows the node until it stops.
    pub(super) async fn follow(&self, node: &Node) {
        let mut is_member = true;
        while node
            .wait_for_lifecycle(|status| (status.phase == Phase::Member) != is_member)
            .await
            .is_ok()
        {
            is_member = !is_member;
            self.0.send_replace((!is_member).then(Instant::now));
        }
    }
}
