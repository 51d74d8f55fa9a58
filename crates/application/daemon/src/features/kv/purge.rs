//! Explains purges to the operator: why one was refused, and their progress in the log.

use super::health::MAX_NAMES;
use crate::LOG;
use bruit::Node;
use bruit::kv::{PurgeError, PurgeProgress, PurgeRefusal, PurgeStage};
use bruit::text::name_some;
use std::time::Duration;
use tracing::{info, warn};

/// How often a running purge is checked for its outcome.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Describes the cause of a refusal, the members concerned and the remedy.
pub(super) fn describe_refusal(error: &PurgeError) -> String {
    let PurgeError::Refused { reason, members, .. } = error else {
        return error.to_string();
    };
    let names = name_some(members, MAX_NAMES);
    let cause = match reason {
        PurgeRefusal::NotSynced => "this agent has not found its cluster, is not synced, or is \
                                    leaving; see `bruit health`, or use another agent"
            .into(),
        PurgeRefusal::LostMembers(_) => format!(
            "a missing member may have writes that no other has; start {names}, or use `bruit \
             force-leave` for a member that will not return (`bruit members --missing` lists \
             all); --force skips this check"
        ),
        PurgeRefusal::UnreachedSeed => {
            "this agent is alone and cannot reach a seed; if its cluster runs elsewhere, a purge \
             here would separate this agent's data from the cluster's; restore the connection, or \
             use --force if this is the last replica"
                .into()
        }
        PurgeRefusal::Clocks(_) => format!(
            "the time on {names} differs from this agent's by more than a minute; correct the \
             wrong clock"
        ),
        PurgeRefusal::Unanswered(_) | PurgeRefusal::TooOld(_) => format!(
            "no answer from {names}; a silent member is paused or unreachable (see `bruit why`)"
        ),
        PurgeRefusal::Differing(_) => format!(
            "the data on {names} has diverged, is not synced with this agent's, or cannot be \
             written to disk; retry once `bruit health` passes here and there"
        ),
        _ => error.to_string(),
    };
    format!("cannot purge: {cause}")
}

/// Logs the start of a purge on this agent, and then its outcome.
pub(super) async fn log_outcome(node: Node, mut progress: PurgeProgress) {
    let older_than = humantime::format_duration(progress.status.options.older_than);
    info!(target: LOG, %older_than, "purge requested");
    if !progress.lost_members.is_empty() {
        let members = name_some(&progress.lost_members, MAX_NAMES);
        warn!(target: LOG, members, "purge forced although members are missing");
    }
    while !progress.status.is_finished() {
        tokio::time::sleep(POLL_INTERVAL).await;
        match node.kv().purge_progress().await {
            Ok(Some(next)) if next.status.id == progress.status.id => progress = next,
            _ => return,
        }
    }
    match &progress.refusal {
        Some(refusal) => warn!(target: LOG, "{}", describe_refusal(refusal)),
        None => info!(
            target: LOG,
            tombstones = progress.status.tombstones,
            bytes = progress.status.bytes,
            replicas = progress.status.replicas + 1,
            "purge finished"
        ),
    }
}

/// Logs when the replica starts to follow a purge, when it has applied one, and when it diverges.
#[derive(Default)]
pub(super) struct GenerationLog {
    generation: Option<u64>,
    was_following: bool,
    had_diverged: bool,
}

impl GenerationLog {
    /// Logs what has changed since the last call.
    pub(super) async fn update(&mut self, node: &Node) {
        let Ok(tombstones) = node.kv().tombstones().await else { return };
        let known = self.generation.get_or_insert(tombstones.generation);
        if tombstones.following {
            if !self.was_following && !is_removing(node).await {
                info!(target: LOG, "following a purge of tombstones");
            }
        } else if *known != tombstones.generation {
            *known = tombstones.generation;
            info!(
                target: LOG,
                generation = %format_args!("{:016x}", tombstones.generation),
                tombstones_left = tombstones.count,
                "this replica has applied a purge"
            );
        }
        self.was_following = tombstones.following;
        let has_diverged = !tombstones.diverged_peers.is_empty();
        if has_diverged && !self.had_diverged {
            warn!(target: LOG, "replicas have diverged after a purge; see `bruit health`");
        }
        self.had_diverged = has_diverged;
    }
}

async fn is_removing(node: &Node) -> bool {
    let progress = node.kv().purge_progress().await.ok().flatten();
    progress.is_some_and(|progress| progress.status.stage == PurgeStage::Removing)
}
