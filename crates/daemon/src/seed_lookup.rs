//! Whether anybody else is behind the seeds. It is looked up when somebody asks, and kept for a while.

use bruit::Node;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// An answer holds for so long: as long as a name server's records of pods.
const FRESH: Duration = Duration::from_secs(5);
/// Whoever asks waits so long for a name server, then takes the last answer: a probe of Kubernetes waits a second.
const PATIENCE: Duration = Duration::from_millis(500);

/// What is known of those behind the seeds.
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
            let due = !seen.looking && seen.at.is_none_or(|at| at.elapsed() > FRESH);
            seen.looking |= due;
            due
        });
        if due {
            let (seed_lookup, node, seeds) = (Arc::clone(self), node.clone(), seeds.to_vec());
            tokio::spawn(async move {
                let mut others = false;
                for seed in &seeds {
                    others |= match bruit::resolve(seed).await {
                        Ok(found) => found.iter().any(|address| !node.has_address(*address)),
                        Err(error) => error.kind() != ErrorKind::NotFound,
                    };
                }
                seed_lookup.0.send_replace(Cached { looking: false, at: Some(Instant::now()), others: Some(others) });
            });
        }
        let mut seen = self.0.subscribe();
        let _ = timeout(PATIENCE, seen.wait_for(|seen| !seen.looking)).await;
        seen.borrow().others
    }
}
