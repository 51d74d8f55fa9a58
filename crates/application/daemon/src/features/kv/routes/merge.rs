//! The operator's merge, and its preview.

use crate::agent::Agent;
use crate::features::kv::health::{MAX_NAMES, PURGED_DONOR, awaited_sides};
use crate::features::kv::lost::OVERWRITTEN_FILE;
use crate::features::kv::note_accepted;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::CallError;
use bruit::kv::{Awaiting, MergeEffect, Status};
use bruit::text::name_some;
use bruit_api::kv::{MergePreview, MergeQuery, Merged};
use bruit_dashboard::Names;
use bruit_http::{JsonResult, Problem, ProblemCode, Query};
use std::sync::Arc;

/// What a merge would do now.
enum Plan {
    Refuse(ProblemCode, String),
    Apply(MergeEffect, Merged),
}

async fn plan(agent: &Agent, force: bool) -> Result<Plan, Problem> {
    let effect = agent.node.kv().merge_effect().await?;
    if effect == MergeEffect::RefusedWhileDiverged {
        let why = agent.node.handle().inspect(awaited_sides).await?;
        return Ok(Plan::Refuse(ProblemCode::MergeRefused, why));
    }
    if let Some(error) = CallError::of_merge(effect) {
        return Ok(Plan::Refuse(ProblemCode::MergeRefused, error.to_string()));
    }
    let Status { apart, state, with, .. } = agent.node.kv().status().await?;
    let awaiting = agent.node.kv().sync_status().await?.awaiting;
    let tombstones = agent.node.kv().tombstones().await?;
    let names = Names::of(&agent.node).await?;
    if apart.is_empty() && state.is_readable() {
        let why = "no member has an independently created database to merge with: join the other \
                   cluster first";
        return Ok(Plan::Refuse(ProblemCode::NothingToMerge, why.into()));
    }
    if !with.is_empty() && awaiting == Some(Awaiting::Room) {
        let why = "a complete replica is reachable, but its data does not fit on this agent: \
                   raise kv.max or the memory limit";
        return Ok(Plan::Refuse(ProblemCode::NothingToMerge, why.into()));
    }
    if awaiting == Some(Awaiting::PurgedDonor) && !force {
        let why = format!("this agent's copy is incomplete, and {PURGED_DONOR}");
        return Ok(Plan::Refuse(ProblemCode::NeedsForce, why));
    }
    let mut merged = Merged { purged: tombstones.generation != 0, ..Merged::default() };
    if state.is_readable() {
        merged.with = apart.iter().map(|peer| names.name(*peer)).collect();
        merged.diverged = tombstones.diverged_peers.iter().map(|peer| names.name(*peer)).collect();
    }
    Ok(Plan::Apply(effect, merged))
}

/// Merges this database with the independently created databases of other members, or accepts an
/// incomplete copy as complete.
pub(super) async fn merge(
    State(agent): State<Arc<Agent>>,
    Query(MergeQuery { force }): Query<MergeQuery>,
) -> JsonResult<Merged> {
    match plan(&agent, force).await? {
        Plan::Refuse(code, why) => Err(Problem::new(StatusCode::CONFLICT, code, why)),
        Plan::Apply(_, merged) => {
            if merged.with.is_empty() {
                note_accepted(&agent);
            }
            agent.node.kv().merge().await?;
            Ok(Json(merged))
        }
    }
}

pub(super) async fn preview(
    State(agent): State<Arc<Agent>>,
    Query(MergeQuery { force }): Query<MergeQuery>,
) -> JsonResult<MergePreview> {
    let detail = match plan(&agent, force).await? {
        Plan::Refuse(_, detail) => return Ok(Json(MergePreview { refused: true, detail })),
        Plan::Apply(MergeEffect::CreateDatabase, _) => {
            "this agent would stop waiting for its cluster's data, and serve an empty database; to \
             create a new cluster, use `bruit init`, which asks the seeds first"
                .into()
        }
        Plan::Apply(MergeEffect::AcceptCopy, _) => format!(
            "this agent would stop waiting for its cluster's data, and serve its incomplete copy \
             (keys: {}) as complete",
            agent.node.kv().status().await?.keys
        ),
        Plan::Apply(_, Merged { diverged, .. }) if !diverged.is_empty() => format!(
            "this agent would merge its data with that of {}, and keep the keys of both sides, so \
             deleted keys may return; the last write to each key wins",
            name_some(&diverged, MAX_NAMES)
        ),
        Plan::Apply(_, Merged { with, .. }) => format!(
            "this agent would merge its database with that of {}; the last write to each key \
             wins, and each agent saves the values that it loses in {OVERWRITTEN_FILE}",
            name_some(&with, MAX_NAMES)
        ),
    };
    Ok(Json(MergePreview { refused: false, detail }))
}
