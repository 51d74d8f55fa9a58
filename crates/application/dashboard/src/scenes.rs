//! Records the demo's scenes for the page.

use crate::{Observed, activity, lock};
use bruit_api::activity::{Activity, ActivityKind, Demo, Size};
use bruit_api::demo::{SceneCaption, SceneResult};

/// The state of the demo's scenes. It is empty in an agent.
#[derive(Clone, Default)]
pub(crate) struct Scenes {
    /// The names of all scenes, in order.
    pub(crate) names: Vec<String>,
    /// The current scene. It has finished if it has a result.
    pub(crate) caption: Option<SceneCaption>,
    /// At most one result for each scene, oldest first.
    pub(crate) results: Vec<SceneResult>,
}

impl Observed {
    /// Sets the names of the scenes that the page offers.
    pub fn set_scene_names(&self, names: Vec<String>) {
        lock(&self.scenes).names = names;
    }

    /// Records that a demo scene is being prepared or has begun, and discards its earlier result.
    /// `None` records that the scenes have ended.
    pub fn set_caption(&self, caption: Option<SceneCaption>) {
        let mut scenes = lock(&self.scenes);
        scenes.caption.clone_from(&caption);
        let activity = activity::now(ActivityKind::Caption);
        self.journal.add(&match caption {
            Some(SceneCaption { step, claim, goal, bound, preparation }) => {
                scenes.results.retain(|result| result.step != step);
                Activity {
                    demo: Demo {
                        step: Some(step),
                        claim: Some(claim),
                        goal: Some(goal),
                        bound: Some(bound),
                        preparation,
                        ..Demo::default()
                    },
                    ..activity
                }
            }
            None => activity,
        });
    }

    /// Records the result of the current demo scene.
    pub fn record_scene(&self, scene: SceneResult) {
        lock(&self.scenes).results.push(scene.clone());
        self.journal.add(&Activity {
            demo: Demo {
                step: Some(scene.step),
                claim: Some(scene.claim),
                goal: Some(scene.goal),
                seen: Some(scene.seen),
                bound: Some(scene.bound),
                done: Some(scene.done),
                ok: Some(scene.ok),
                ms: Some(scene.ms),
                ..Demo::default()
            },
            bytes: Some(Size::Total(scene.bytes)),
            ..activity::now(ActivityKind::Scene)
        });
    }

    /// Returns the results of the demo scenes played so far, oldest first.
    pub fn scenes(&self) -> Vec<SceneResult> {
        lock(&self.scenes).results.clone()
    }
}
