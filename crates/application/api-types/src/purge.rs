//! Purging the tombstones of the key-value store.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

/// A request to start a purge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct NewPurge {
    /// The age from which tombstones are removed, at least 1h. Defaults to 7d.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub older_than: Option<String>,
    /// Purge although members are lost.
    pub force: bool,
    /// Run the checks and count the tombstones, but change nothing.
    pub dry_run: bool,
}

keywords! {
    /// The step that a purge has reached.
    pub enum PurgeStage {
        Checking = "checking",
        Removing = "removing",
        Replicating = "replicating",
        Done = "done",
        Refused = "refused",
    }
}

/// The progress of a purge or a dry run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Purge {
    /// Counts the purges and dry runs since the agent started, from one.
    pub id: u32,
    /// The current step. A purge ends with `done`, when all live replicas have followed, or with
    /// `refused`, which changes nothing.
    pub stage: PurgeStage,
    /// Whether this is a dry run.
    pub dry_run: bool,
    /// The age from which tombstones are removed, in milliseconds.
    pub older_than_ms: u64,
    /// The number of tombstones that are old enough.
    pub tombstones: u64,
    /// Their size on each replica, in bytes.
    pub bytes: u64,
    /// The number of tombstones that were too young when the purge started.
    pub too_young: u64,
    /// The time of the newest tombstone that is old enough, as Unix time in milliseconds, or null
    /// if there is none.
    pub horizon_ms: Option<u64>,
    /// The progress of the removal on this agent.
    #[cfg_attr(test, schemars(range(min = 0, max = 1)))]
    pub progress: f64,
    /// The number of other replicas that take part. Once the purge is done, all of these have
    /// followed.
    pub replicas: usize,
    /// The replicas that have yet to report or to follow.
    pub waiting_for: Vec<String>,
    /// The members that have failed and have not been removed.
    pub lost_members: Vec<String>,
    /// In the stage `refused`: the cause, the members concerned and the remedy.
    pub refusal: Option<String>,
}

impl Purge {
    /// Returns `true` if the purge is done or was refused.
    pub fn is_finished(&self) -> bool {
        matches!(self.stage, PurgeStage::Done | PurgeStage::Refused)
    }
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("post", "/v1/database/purge")
            .id("start_purge")
            .scope("admin")
            .summary(
                "Start removing old tombstones from all replicas, which cannot be undone. Fails \
                 with the problem `purge-running` or `purge-refused` if a local check fails. The \
                 other replicas are checked afterwards, so poll the GET route for the outcome.",
            )
            .body::<NewPurge>()
            .json::<Purge>("The purge that has started."),
        Operation::new("get", "/v1/database/purge")
            .id("get_purge")
            .scope("read")
            .summary(
                "Get the progress of the last purge or dry run that was requested from this \
                 agent. Fails with the problem `no-purge` if there was none since it started.",
            )
            .json::<Purge>("The last purge."),
    ]
}
