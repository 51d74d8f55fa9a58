//! Whether the seeds lead to another node. They are resolved on demand, and the answer is cached briefly.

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
    looking: bool,
    at: Option<Instant>,
    others: Option<bool>,
}

impl SeedLookup {
    /// Whether the seeds may lead to another node; `None` before the first lookup ends. A name that does not exist leads nowhere,
    /// as with a headless Kubernetes service that has no ready pod. A failed lookup proves nothing.
    pub(super) async fn others(self: &Arc<SeedLookup>, node: &Node, seeds: &[String]) -> Option<bool> {
        if seeds.is_empty() {
            return Some(false);
        }
        let due = self.0.send_if_modified(|seen| {
            let due = !seen.looking && seen.at.is_none_or(|at| at.elapsed() > CACHE_TTL);
            seen.looking |= due;
            due
        });
        if due {
            let (seed_lookup, node, seeds) = (Arc::clone(self), node.clone(), seeds.to_vec());
            tokio::spawn(async move {
                let others = !node.is_only_seed(&seeds).await;
                seed_lookup.0.send_replace(Cached { looking: false, at: Some(Instant::now()), others: Some(others) });
            });
        }
        let mut seen = self.0.subscribe();
        let _ = timeout(LOOKUP_WAIT, seen.wait_for(|seen| !seen.looking)).await;
        seen.borrow().others
    }
}
