//! The demo's scenes. Each has its own file, with a caption, a precondition and a time limit.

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
pub(super) mod start;
mod stop;
mod write;

use super::preparation::Precondition;
use super::stage::{Outcome, SceneFuture, Stage};
use super::story::Symbol;
use anyhow::Result;
use bruit::Membership;
use bruit_daemon::Dissemination;
use std::time::Duration;

/// A scripted step of the demo.
pub(super) struct Scene {
    pub(super) caption: Caption,
    /// The state that the scene presupposes. In the tour, the previous scene leaves the cluster in
    /// it.
    pub(super) precondition: Precondition,
    pub(super) play: for<'a> fn(&'a mut Stage) -> SceneFuture<'a>,
}

impl Scene {
    /// Returns whether the tour on a terminal omits the scene. A pause is mostly waiting.
    pub(super) fn waits_for_click(&self) -> bool {
        matches!(self.caption.step, "pause" | "resume")
    }

    /// Returns how long a viewer needs for the result: about 35 words, and the picture.
    pub(super) fn reading_time(&self) -> Duration {
        Duration::from_secs(match self.caption.step {
            "start" => 5,
            // The replay takes nine seconds, and an exchange has three messages to read.
            "event" | "exchange" => 13,
            _ => 9,
        })
    }
}

/// The description of a scene.
#[derive(Clone, Copy, Debug)]
pub(super) struct Caption {
    /// The name of the scene.
    pub(super) step: &'static str,
    /// The sentence that introduces the scene to a viewer.
    pub(super) title: &'static str,
    /// The property that the scene demonstrates.
    pub(super) claim: &'static str,
    /// The condition that stops the timer, worded to follow "until".
    pub(super) goal: &'static str,
    /// The time limit for reaching the goal.
    pub(super) bound: Duration,
}

/// Returns the scenes for full membership, in order. [`LAST`] is separate, because it leaves no
/// nodes to interact with.
const fn full_scenes(event: Scene) -> [Scene; 13] {
    [
        start::SCENE,
        join::SCENE,
        event,
        exchange::SCENE,
        average::SCENE,
        kill::SCENE,
        restart::SCENE,
        pause::SCENE,
        resume::SCENE,
        cut::SCENE,
        heal::SCENE,
        write::SCENE,
        leave::SCENE,
    ]
}

/// The scenes for partial membership, in order.
const PARTIAL_SCENES: [Scene; 6] =
    [start::SCENE, meet::SCENE, event::PLUMTREE, average::SCENE, halve::SCENE, refill::SCENE];

/// Returns the scenes that describe these protocols. The first starts the nodes.
pub(super) fn of(membership: Membership, spread: Dissemination) -> &'static [Scene] {
    if membership == Membership::Partial {
        return &PARTIAL_SCENES;
    }
    match spread {
        Dissemination::Backlog | Dissemination::Rumor => &const { full_scenes(event::SCENE) },
        Dissemination::Mail => &const { full_scenes(event::MAIL) },
        Dissemination::Tree => &const { full_scenes(event::TREE) },
    }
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

/// Returns the node that crashes after its write.
fn writer(stage: &Stage) -> usize {
    2 * stage.cluster.slots.len() / 3
}

/// Returns the node that leaves.
fn leaver(stage: &Stage) -> usize {
    stage.cluster.slots.len() / 3
}

/// Defines `SCENE` from the fields of its [`Caption`], its [`Precondition`] and an `async fn`.
macro_rules! scene {
    (
        $step:literal, $bound:literal s,
        $claim:literal,
        titled $title:literal,
        given $state:ident $(($scene:expr))?,
        until $goal:literal,
        $play:path
    ) => {
        pub(super) const SCENE: super::Scene = super::Scene {
            caption: super::Caption {
                step: $step,
                title: $title,
                claim: $claim,
                goal: $goal,
                bound: std::time::Duration::from_secs($bound),
            },
            precondition: super::Precondition::$state $(($scene))?,
            play: |stage| Box::pin($play(stage)),
        };
    };
}
use scene;
