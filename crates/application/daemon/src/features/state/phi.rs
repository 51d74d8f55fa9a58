//! `/v1/phi`: the phi accrual failure detector's view of each remote node, alongside its SWIM
//! status.

use super::settings::DETECTORS;
use crate::agent::Agent;
use crate::settings::word;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::{Detector, Disagreement, HeartbeatStats, PeerId, StateConfig, Status};
use bruit_api::state::{self as api, Liveness, NodePhi, NodeQuery, PhiReport};
use bruit_dashboard::{Names, rounded, unix_ms};
use bruit_http::{JsonResult, Problem, ProblemCode, Query};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

/// Returns the phi of each remote node, sorted by name, and the recent disagreements between phi
/// and SWIM.
pub(super) async fn phi(
    State(agent): State<Arc<Agent>>,
    Query(query): Query<NodeQuery>,
) -> JsonResult<PhiReport> {
    let node = &agent.node;
    let only = query.node;
    let settings = agent.loaded().settings.get::<StateConfig>();
    if settings.detector == Detector::Swim {
        let detail = "heartbeats are disabled because the detector is swim: start all agents with \
                      `--state-detector both` or `phi`";
        return Err(Problem::new(StatusCode::CONFLICT, ProblemCode::NoHeartbeats, detail));
    }
    let names = Names::of(node).await?;
    let status: BTreeMap<PeerId, Status> =
        node.members().await?.iter().map(|m| (m.id(), m.status)).collect();
    let pulses = node.state().phi().await?;
    let mut nodes: Vec<_> = pulses
        .iter()
        .map(|(id, pulse)| node_phi(names.name(*id), *pulse, status.get(id).copied()))
        .collect();
    if let Some(only) = &only {
        nodes.retain(|entry| entry.node == *only);
        if nodes.is_empty() {
            return Err(Problem::unknown_member(only));
        }
    }
    nodes.sort_by(|a, b| a.node.cmp(&b.node));
    let disagreements = node.state().disagreements().await?;
    let disagreements: Vec<_> = disagreements
        .iter()
        .map(|d| (names.name(d.node), d))
        .filter(|(name, _)| only.as_ref().is_none_or(|only| only == name))
        .map(|(name, d)| disagreement(&agent, name, d))
        .collect();
    Ok(Json(PhiReport {
        detector: word(&DETECTORS, &settings.detector).into(),
        threshold: settings.threshold,
        nodes,
        disagreements,
    }))
}

fn node_phi(node: String, pulse: Option<HeartbeatStats>, status: Option<Status>) -> NodePhi {
    NodePhi {
        node,
        phi: pulse.map(|pulse| rounded(pulse.phi)),
        mean_ms: pulse.map(|pulse| pulse.mean.as_millis() as u64),
        samples: pulse.map_or(0, |pulse| pulse.samples),
        last_ms: pulse.map(|pulse| pulse.silence.as_millis() as u64),
        by_phi: pulse.map(|pulse| liveness(pulse.alive)),
        by_swim: status.map(bruit_dashboard::status),
    }
}

fn disagreement(agent: &Agent, node: String, d: &Disagreement) -> api::Disagreement {
    let ago = agent.node.now().since(d.at);
    api::Disagreement {
        node,
        at_ms: unix_ms(SystemTime::now()).saturating_sub(ago.as_millis() as u64),
        by_swim: liveness(d.alive),
        by_phi: liveness(!d.alive),
        phi: rounded(d.phi),
    }
}

fn liveness(alive: bool) -> Liveness {
    if alive { Liveness::Alive } else { Liveness::Unreachable }
}
