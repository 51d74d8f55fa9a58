//! Reclaims the space of deleted keys.

use super::{Database, PurgeOptions, PurgeRefusal, PurgeStage, PurgeStatus};
use crate::types::error::{CallError, Stopped};
use bruit_node::text::name_some;
use bruit_proto::{Context, PeerId, Wall};
use bruit_stacks::Stack;
use bruit_stacks::kv::Kv;

/// The maximum number of members that an error message names. The rest are counted.
const MAX_NAMED: usize = 10;

/// An error from [`Database::purge`].
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum PurgeError {
    /// A check has failed, and nothing has changed.
    #[error("{reason}{}", in_parentheses(members))]
    Refused {
        /// The check that failed.
        reason: PurgeRefusal,
        /// The sorted names of the members that caused it, if any.
        members: Vec<String>,
    },
    /// The purge has ended, and another began on this node before its result was read.
    #[error("the result of the purge is unknown, because another has started: purge again")]
    Superseded,
    /// The store is not enabled, or the node has stopped. A purge that has begun to remove
    /// tombstones resumes when the node restarts.
    #[error(transparent)]
    Call(#[from] CallError),
}

impl From<Stopped> for PurgeError {
    fn from(stopped: Stopped) -> PurgeError {
        PurgeError::Call(stopped.into())
    }
}

impl PurgeError {
    fn refused(stack: &Stack, reason: PurgeRefusal) -> PurgeError {
        PurgeError::Refused { members: names(stack, reason.peers()), reason }
    }
}

fn in_parentheses(names: &[String]) -> String {
    if names.is_empty() { String::new() } else { format!(" ({})", name_some(names, MAX_NAMED)) }
}

/// Returns the sorted names of `peers`, with the id for a member that is no longer known.
fn names(stack: &Stack, peers: &[PeerId]) -> Vec<String> {
    let name = |peer: &PeerId| {
        let member = stack.swim().member(*peer).or_else(|| stack.swim().missing().get(*peer));
        member.map_or_else(|| peer.to_string(), |member| member.name().to_owned())
    };
    let mut names: Vec<_> = peers.iter().map(name).collect();
    names.sort_unstable();
    names
}

/// The progress or result of a purge, with the names of the members that it concerns.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct PurgeProgress {
    /// The stage of the purge, and what it frees.
    pub status: PurgeStatus,
    /// The replicas that have yet to report or to follow.
    pub waiting_for: Vec<String>,
    /// The members that have failed and were not force-left. One that returns after a forced purge
    /// [sets aside](Database::lost) the keys from before the horizon that no other replica has.
    pub lost_members: Vec<String>,
    /// The error, if the purge was refused.
    pub refusal: Option<PurgeError>,
}

impl PurgeProgress {
    pub(crate) fn of(stack: &Stack) -> Result<Option<PurgeProgress>, CallError> {
        let status = stack.kv().ok_or(CallError::NoKv)?.lineage().purge_status();
        Ok(status.map(|status| PurgeProgress {
            status: status.clone(),
            waiting_for: names(stack, &status.waiting_for),
            lost_members: stack.lost_members(),
            refusal: match &status.stage {
                PurgeStage::Refused(reason) => Some(PurgeError::refused(stack, reason.clone())),
                _ => None,
            },
        }))
    }
}

/// The tombstones of the local replica and the effects of purges, returned by
/// [`Database::tombstones`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tombstones {
    /// The number of tombstones.
    pub count: usize,
    /// Their share of [`Status::bytes`](super::Status::bytes).
    pub bytes: u64,
    /// The time up to which tombstones were purged, or `None` if there has been no purge.
    pub horizon: Option<Wall>,
    /// The id of the generation that the last purge began, or zero.
    pub generation: u64,
    /// Whether the replica is changing to a new generation.
    pub following: bool,
    /// The members that have yet to report their generation to this purged replica, and exchange no
    /// data with it until then. A member stays here only if its link is faulty.
    pub outdated_peers: Vec<PeerId>,
    /// The members with a part of this database that was purged without this one, or the other way
    /// round, including stopped ones. Both parts keep serving until you [merge](Database::merge) them, or empty one.
    pub diverged_peers: Vec<PeerId>,
}

impl Tombstones {
    #[doc(hidden)]
    pub fn of(kv: &Kv) -> Tombstones {
        let generation = kv.generation();
        Tombstones {
            count: kv.table().tombstones(),
            bytes: kv.table().tombstone_bytes(),
            horizon: generation.is_purged().then(|| generation.horizon().wall()),
            generation: generation.id(),
            following: kv.store().is_following(),
            outdated_peers: kv.links().outdated_peers().collect(),
            diverged_peers: kv.store().diverged_members(),
        }
    }
}

pub(crate) fn start(
    stack: &mut Stack,
    cx: &mut Context<'_, Stack>,
    options: PurgeOptions,
) -> Result<PurgeProgress, PurgeError> {
    match stack.purge_kv(cx, options).ok_or(CallError::NoKv)? {
        Ok(id) => result(stack, id),
        Err(reason) => Err(PurgeError::refused(stack, reason)),
    }
}

pub(crate) fn has_ended(kv: &Kv, id: u32) -> bool {
    kv.lineage().purge_status().is_none_or(|status| status.id != id || status.is_finished())
}

/// Returns the progress of the purge `id`, or its refusal as an error.
pub(crate) fn result(stack: &Stack, id: u32) -> Result<PurgeProgress, PurgeError> {
    match PurgeProgress::of(stack)?.filter(|progress| progress.status.id == id) {
        None => Err(PurgeError::Superseded),
        Some(PurgeProgress { refusal: Some(error), .. }) => Err(error),
        Some(progress) => Ok(progress),
    }
}

impl Database<'_> {
    /// Removes old tombstones from the database, and waits until all live replicas have followed.
    /// Reads and writes continue meanwhile.
    ///
    /// A deleted key still never returns. A replica that was away drops its values from before the
    /// horizon that the others lack, and reports them in [`lost`](Database::lost). Replicas that
    /// have kept running elsewhere [diverge](Tombstones::diverged_peers) instead.
    ///
    /// The wait has no time limit. [`purge_progress`](Database::purge_progress) names the replicas
    /// that have yet to follow.
    ///
    /// ```
    /// use bruit::kv::{PurgeError, PurgeOptions};
    ///
    /// # async fn example(node: bruit::Node) -> Result<(), PurgeError> {
    /// let preview = node.kv().purge(PurgeOptions::default().dry_run(true)).await?;
    /// if preview.status.bytes > 1 << 20 {
    ///     node.kv().purge(PurgeOptions::default()).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns [`PurgeError::Refused`], with nothing changed, if a [check](PurgeRefusal) fails.
    /// Also fails if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// A purge that has started continues.
    pub async fn purge(&self, options: PurgeOptions) -> Result<PurgeProgress, PurgeError> {
        let id = self.start_purge(options).await?.status.id;
        self.wait_for(move |kv| has_ended(kv, id).then_some(())).await?;
        self.handle.inspect(move |stack| result(stack, id)).await?
    }

    /// Starts a [purge](Database::purge) without waiting for it.
    ///
    /// # Errors
    /// Fails like [`purge`](Database::purge). A refusal that depends on the answers of other
    /// replicas comes later, in [`PurgeProgress::refusal`].
    ///
    /// # Cancel safety
    /// The purge may or may not have started.
    pub async fn start_purge(&self, options: PurgeOptions) -> Result<PurgeProgress, PurgeError> {
        self.handle.command(move |stack, cx| start(stack, cx, options)).await?
    }

    /// Returns the progress of the last purge that was requested on this node since it started.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn purge_progress(&self) -> Result<Option<PurgeProgress>, CallError> {
        self.handle.inspect(PurgeProgress::of).await?
    }

    /// Returns the size of the tombstones, the purge horizon, and the members that do not follow.
    ///
    /// # Errors
    /// Returns [`CallError`] if the store is not enabled or the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn tombstones(&self) -> Result<Tombstones, CallError> {
        self.inspect(Tombstones::of).await
    }
}
