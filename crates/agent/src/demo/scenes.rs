//! The demo's scenes. Each has its own file, with a caption and a time limit.

mod average;
mod cut;
mod event;
mod exchange;
mod halve;
mod heal;
mod join;
mod kill;
mod leave;
mod meet;
mod pause;
mod refill;
mod restart;
mod resume;
mod stop;

use super::stage::{Outcome, SceneFuture, Stage};
use anyhow::Result;
use bruit::Membership;
use std::time::Duration;

/// A scripted step of the demo.
pub(super) struct Scene {
    pub(super) step: &'static str,
    pub(super) claim: &'static str,
    /// The time limit, in seconds.
    pub(super) bound: u64,
    pub(super) play: for<'a> fn(&'a mut Stage) -> SceneFuture<'a>,
}

impl Scene {
    pub(super) fn bound(&self) -> Duration {
        Duration::from_secs(self.bound)
    }
}

/// The scenes for full membership, in order. [`LAST`] is separate, because it leaves no nodes to interact with.
const FULL_SCENES: [Scene; 11] = [
    join::SCENE,
    event::SCENE,
    exchange::SCENE,
    average::SCENE,
    kill::SCENE,
    restart::SCENE,
    pause::SCENE,
    resume::SCENE,
    cut::SCENE,
    heal::SCENE,
    leave::SCENE,
];

/// The scenes for partial membership, in order.
const PARTIAL_SCENES: [Scene; 5] = [meet::SCENE, event::SCENE, average::SCENE, halve::SCENE, refill::SCENE];

/// Returns the scenes for a membership mode.
pub(super) fn of(membership: Membership) -> &'static [Scene] {
    if membership == Membership::Partial { &PARTIAL_SCENES } else { &FULL_SCENES }
}

/// The final scene of a scripted run.
pub(super) const LAST: Scene = stop::SCENE;

/// Returns the node that is killed and restarted.
fn victim(stage: &Stage) -> usize {
    stage.cluster.slots.len() / 2
}

/// Returns the node that is paused and resumed.
fn paused_node(stage: &Stage) -> usize {
    stage.cluster.slots.len() - 1
}

/// Returns the node that leaves.
fn leaver(stage: &Stage) -> usize {
    stage.cluster.slots.len() / 3
}

/// Defines `SCENE` from a name, a time limit, a caption and an `async fn`.
macro_rules! scene {
    ($step:literal, $bound:literal s, $claim:literal, $play:path) => {
        pub(super) const SCENE: super::Scene =
            super::Scene { step: $step, claim: $claim, bound: $bound, play: |stage| Box::pin($play(stage)) };
    };
}
use scene;
