//! Brings the cluster from any state into the one that a scene presupposes.

use super::neighbours::Neighbours;
use super::scenes::Scene;
use super::stage::{POLL_INTERVAL, Stage, Views};
use anyhow::{Result, ensure};
use bruit::Membership;
use std::time::Duration;
use tokio::time::sleep;

/// The time limit for a cluster to become healthy once its faults are removed. Like a scene, it
/// also gets overtime.
const RECOVERY_LIMIT: Duration = Duration::from_secs(10);

/// The state of the cluster that a scene presupposes.
#[derive(Clone, Copy)]
pub(super) enum Precondition {
    /// No node is running.
    Stopped,
    /// All nodes are running, and none has a peer.
    Unjoined,
    /// All nodes are running and form one cluster, without faults.
    Healthy,
    /// This scene has just been played on a healthy cluster.
    After(&'static Scene),
}

impl Precondition {
    /// Describes what [`establish`](Precondition::establish) does.
    pub(super) fn description(self) -> String {
        match self {
            Precondition::Stopped => "stopping all nodes".into(),
            Precondition::Unjoined => "restarting all nodes without peers".into(),
            Precondition::Healthy => "restoring a healthy cluster".into(),
            Precondition::After(Scene { caption, .. }) => {
                format!(
                    "restoring a healthy cluster, then playing \"{}\" until {}",
                    caption.step, caption.goal
                )
            }
        }
    }

    /// Brings the cluster into this state.
    pub(super) async fn establish(self, stage: &mut Stage) -> Result<()> {
        match self {
            Precondition::Stopped => stage.cluster.reset().await,
            Precondition::Unjoined => {
                stage.cluster.reset().await;
                stage.cluster.start_stopped().await?;
                // This also lets the user see the nodes before they join.
                stage.wait_until_quiet().await;
            }
            Precondition::Healthy => restore(stage).await?,
            Precondition::After(scene) => {
                restore(stage).await?;
                stage.start_timer(scene.caption.bound);
                let outcome = (scene.play)(stage).await?;
                ensure!(outcome.done, outcome.seen);
            }
        }
        Ok(())
    }
}

/// Forms the cluster if the scenes were interrupted before they did. A fault would otherwise have
/// no peer to observe it.
pub(super) async fn ensure_joined(stage: &mut Stage) -> Result<()> {
    if stage.cluster.is_joined() { Ok(()) } else { recover(stage).await }
}

/// Makes the cluster healthy, and waits until the suspicions that its faults caused have subsided.
async fn restore(stage: &mut Stage) -> Result<()> {
    recover(stage).await?;
    if stage.cluster.membership == Membership::Full {
        wait_for_replicas(stage).await?;
    }
    stage.wait_until_quiet().await;
    Ok(())
}

/// Waits until every node serves the key-value store. A restarted replica refuses requests while it
/// is bootstrapping.
async fn wait_for_replicas(stage: &Stage) -> Result<()> {
    for i in stage.cluster.running() {
        while let Err(error) = stage.cluster.node(i)?.kv().get("any").await {
            ensure!(
                stage.has_time_left(),
                "{} cannot read the key-value store: {error}",
                stage.name(i)
            );
            sleep(POLL_INTERVAL).await;
        }
    }
    Ok(())
}

/// Removes all faults, starts the stopped nodes, and waits until they form one cluster.
async fn recover(stage: &mut Stage) -> Result<()> {
    stage.start_timer(RECOVERY_LIMIT);
    stage.cluster.remove_faults().await;
    stage.cluster.start_stopped().await?;
    let (is_healthy, _) = health(stage, &stage.views().await);
    if !is_healthy {
        stage.cluster.join_all();
    }
    let outcome = stage.until(|stage, views| health(stage, views)).await;
    ensure!(outcome.done, outcome.seen);
    Ok(())
}

/// Returns whether the nodes form one healthy cluster, and a description.
fn health(stage: &Stage, views: &Views) -> (bool, String) {
    if stage.cluster.membership == Membership::Partial {
        return Neighbours::among(stage, views).is_connected();
    }
    // The phi of a node rises after a crash only if it has sent heartbeats before.
    match stage.cluster.running().find(|i| stage.seen(*i, views).phi.is_none()) {
        Some(i) => (false, format!("no peer has received a heartbeat from {}", stage.name(i))),
        None => stage.all_alive(views),
    }
}
