//! The nodes of the studies that need the whole stack.

use bruit_cluster::{Builder, Cluster, Process};
use bruit_stacks::{Stack, state};
use std::sync::Arc;
use std::time::Duration;

/// Builds a library node that has endpoint state if `state` is given. As in the papers, a suspicion
/// is not prolonged to outlast an outage.
pub(crate) fn node(process: &Process, state: Option<Arc<state::Config>>) -> Stack {
    process.library(|parts| {
        parts.outage_tolerance = Some(Duration::ZERO);
        parts.state = state;
    })
}

/// Returns a builder for `n` unencrypted [`node`]s without endpoint state.
pub(crate) fn hosts(n: u32, seed: u64) -> Builder {
    Cluster::builder(n).seed(seed).encrypted(false).nodes(|process| node(&process, None))
}
