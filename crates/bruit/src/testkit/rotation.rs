//! Runs a key rotation without an agent.

use crate::features::rotation::agent::{self, Coordinator, StepOptions};
use crate::features::rotation::{Obstacle, Phase};
use crate::node::Node;
use crate::types::error::Stopped;
use bruit_node::KeyRing;

/// One run of `bruit keys rotate`, in which one of your nodes takes the place of the agent. Like
/// the command, it continues an unfinished rotation, or else begins a new one.
///
/// ```
/// use bruit::testkit::{KeyRotation, for_each_seed};
/// use bruit::{KeyRing, Node};
///
/// for_each_seed(0..3, async |network| {
///     let host = network.host("a");
///     let old = KeyRing::generate([7; 32]);
///     let builder = Node::bind("0.0.0.0:0").name("a").keys(old).data_dir("data").key_rotation();
///     let node = host.run(builder.clone().start()).await.unwrap();
///     let new = KeyRotation::new(&node).finish().await.unwrap();
///
///     host.cut_power().await;
///     let node = host.run(builder.start()).await.unwrap();
///     assert_eq!(node.key_ids().await.unwrap(), [new.primary_id()]);
/// });
/// ```
#[derive(Debug)]
#[must_use = "nothing happens until `step` or `finish` is called"]
pub struct KeyRotation {
    node: Node,
    coordinator: Coordinator,
    key: Option<KeyRing>,
}

/// An error from a [`KeyRotation`]. No member is locked out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RotationError {
    /// These members cannot take part. The rotation can be continued once they can.
    #[error("the rotation has stopped: {}", describe(.0))]
    Blocked(Vec<Obstacle>),
    /// The rotation is complete, but the node cannot return its key.
    #[error("the node has the new key from its configuration, or has replaced it already")]
    NotExported,
    /// The node that runs the rotation has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

fn describe(obstacles: &[Obstacle]) -> String {
    obstacles.iter().map(Obstacle::to_string).collect::<Vec<_>>().join("; ")
}

impl KeyRotation {
    /// Prepares a rotation that `node` runs.
    pub fn new(node: &Node) -> KeyRotation {
        KeyRotation { node: node.clone(), coordinator: Coordinator::default(), key: None }
    }

    /// Takes the next step, so that a test can inject faults between steps.
    ///
    /// # Errors
    /// Returns [`RotationError`] if a member cannot take part, or the node has stopped.
    ///
    /// # Cancel safety
    /// Some members may have taken the step. The next call continues from there.
    pub async fn step(&mut self) -> Result<Phase, RotationError> {
        let report = agent::step(&self.node, &mut self.coordinator, StepOptions::default()).await?;
        let report = report.expect("the coordinator has started without a key");
        if let Some(id) = self.coordinator.key
            && self.key.as_ref().is_none_or(|key| key.primary_id() != id)
        {
            self.key = agent::export(&self.node, id).await;
        }
        report.phase.ok_or(RotationError::Blocked(report.obstacles))
    }

    /// Takes all remaining steps, and returns the new key.
    ///
    /// # Errors
    /// Returns [`RotationError`] if a step fails, or the node cannot return the key.
    ///
    /// # Cancel safety
    /// The rotation stays unfinished. The next call continues it.
    pub async fn finish(&mut self) -> Result<KeyRing, RotationError> {
        while self.step().await? != Phase::Done {}
        self.key.clone().ok_or(RotationError::NotExported)
    }
}
