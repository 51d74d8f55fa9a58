//! Determines whether the seeds resolve to another node. They are resolved on demand, and the result is cached briefly.

use crate::health::Freshness;
use bruit::Node;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long an answer is cached, which matches the TTL of pod records in Kubernetes.
const CACHE_TTL: Duration = Duration::from_secs(5);
/// How long a caller waits for a lookup before it uses the previous answer. A Kubernetes probe times out after a second.
const LOOKUP_WAIT: Duration = Duration::from_millis(500);

/// The cached answer.
#[derive(Default)]
pub(super) struct SeedLookup(watch::Sender<Cached>);

#[derive(Default)]
struct Cached {
    in_progress: bool,
    at: Option<Instant>,
    others: Option<bool>,
}

impl SeedLookup {
    /// Returns whether the seeds may resolve to another node, or `None` until the first lookup ends. A nonexistent name, such as
    /// a headless Kubernetes service with no ready pod, resolves to no node. A failed lookup is inconclusive.
    pub(super) async fn others(self: &Arc<SeedLookup>, node: &Node, seeds: &[String], freshness: Freshness) -> Option<bool> {
        if seeds.is_empty() {
            return Some(false);
        }
        let due = self.0.send_if_modified(|cached| {
            let due = !cached.in_progress && cached.at.is_none_or(|at| at.elapsed() > CACHE_TTL);
            cached.in_progress |= due;
            due
        });
        if due {
            let (seed_lookup, node, seeds) = (Arc::clone(self), node.clone(), seeds.to_vec());
            tokio::spawn(async move {
                let others = !node.is_only_seed(&seeds).await;
                seed_lookup.0.send_replace(Cached { in_progress: false, at: Some(Instant::now()), others: Some(others) });
            });
        }
        let mut cached = self.0.subscribe();
        if freshness == Freshness::Wait {
            let _ = timeout(LOOKUP_WAIT, cached.wait_for(|cached| !cached.in_progress)).await;
        }
        cached.borrow().others
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The runtime has one thread, so the lookup can run only while the caller waits.
    #[tokio::test]
    async fn cached_answer_starts_a_lookup_without_waiting_for_it() {
        let node = Node::bind("127.0.0.1:0").start().await.unwrap();
        let (lookup, seeds) = (Arc::<SeedLookup>::default(), [node.local_addr().to_string()]);
        assert_eq!(lookup.others(&node, &seeds, Freshness::Cached).await, None);
        lookup.0.subscribe().wait_for(|cached| !cached.in_progress).await.unwrap();
        assert_eq!(lookup.others(&node, &seeds, Freshness::Cached).await, Some(false));
    }
}
