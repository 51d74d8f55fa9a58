//! What a viewer reads and sees of the current scene. Only the page reads its JSON, which is not
//! part of the API.

use bruit_api::state::{Exchange, StateValue};
use serde::Serialize;

/// The caption of a scene, and what the page draws in addition to the nodes.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Story {
    pub(super) step: &'static str,
    pub(super) title: &'static str,
    /// What happened, once the scene has ended.
    pub(super) result: Option<String>,
    /// The nodes that the scene is about.
    pub(super) subjects: Vec<String>,
    /// What has happened so far, oldest first.
    pub(super) trail: Vec<Milestone>,
    /// The nodes that have an arrow to the subject: those that join through it or suspect it.
    pub(super) arrows: Vec<String>,
    /// The overlay's links before the scene. The page highlights all others.
    pub(super) old_links: Option<Vec<[String; 2]>>,
    /// The id of the event to replay.
    pub(super) event: Option<String>,
    /// An exchange that the subject initiated.
    pub(super) exchange: Option<Exchange>,
    /// The last write.
    pub(super) written: Option<StateValue>,
    /// The nodes that have it. Without this list, the page reads their copies itself.
    pub(super) readers: Option<Vec<String>>,
    /// The sides of the partition that the scene has healed.
    pub(super) healed: Vec<Vec<String>>,
    /// The value that the first of them had.
    pub(super) replaced: Option<String>,
}

/// One line of a story's trail.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Milestone {
    pub(super) symbol: Symbol,
    pub(super) text: String,
}

/// The symbol beside a milestone.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Symbol {
    Alive,
    Suspect,
    Dead,
    Left,
    Unknown,
    Started,
    Stopped,
    Paused,
    Arrow,
    Link,
    Written,
}
