use super::{Outcome, Result, Stage, Symbol, scene, victim};
use crate::demo::stage::POLL_INTERVAL;
use crate::demo::text::duration;
use bruit::{PeerId, Status};
use std::time::Duration;

scene!(
    "kill", 12 s,
    "a killed node is suspected by several peers and declared dead; its phi also rises above 8",
    titled "A node crashes, and its peers detect the failure",
    given Healthy,
    until "the node is dead in every view and its phi has reached 8",
    play
);

/// The phi above which a node counts as failed. This is Cassandra's default.
const PHI_THRESHOLD: f64 = 8.0;
/// How long the scene waits for the cluster to settle. A node gives up settling after 30 s.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(35);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let victim = victim(stage);
    let name = stage.name(victim).to_owned();
    settle(stage, PeerId::named(&name)).await?;
    stage.cluster.kill(victim).await;
    stage.point_at([victim]);
    stage.note(Symbol::Stopped, "killed");
    let mut phi = 0.0f64;
    let mut accusers = 0;
    let mut dead_after = None;
    let mut phi_after = None;
    let mut by = None;
    let mut outcome = stage
        .until(|stage, views| {
            let seen = stage.seen(victim, views);
            phi = phi.max(seen.phi.unwrap_or_default());
            accusers = accusers.max(seen.accusers);
            by = by.or_else(|| stage.accused.iter().find(|x| x.0 == name).and_then(|x| x.1));
            stage.show_accusers(victim);
            if seen.dead == seen.total() && dead_after.is_none() {
                dead_after = Some(stage.elapsed());
                stage.note(Symbol::Dead, format!("declared dead after {}", stage.time()));
            }
            if phi >= PHI_THRESHOLD {
                phi_after = phi_after.or(Some(stage.elapsed()));
            }
            let first = by.map(|by: PeerId| stage.name_of(by)).unwrap_or_else(|| "no node".into());
            let count_status = |status| Stage::count_status(views, &name, status);
            stage.show(vec![
                format!(
                    "alive {}  suspect {}  dead {}",
                    count_status(Status::Alive),
                    count_status(Status::Suspect),
                    count_status(Status::Dead)
                ),
                format!("SWIM: first suspected by {first}, {accusers} accusers"),
                format!(
                    "missing heartbeats: phi {phi:.1} of {PHI_THRESHOLD}  {}",
                    "▉".repeat((phi * 2.0) as usize)
                ),
            ]);
            let summary = format!(
                "{name} is {seen} {}, first suspected by {first}, {accusers} accusers; phi \
                 reached 8 {}",
                after(dead_after),
                after(phi_after)
            );
            (dead_after.is_some() && phi_after.is_some(), summary)
        })
        .await;
    outcome.detail = format!(
        "That is SWIM, which finished {}. The phi accrual detector runs beside it: its value, phi, \
         grows while heartbeats are missing.",
        after(dead_after)
    );
    Ok(outcome.narrated(format!(
        "{name} stopped answering probes, so its peers suspected it. It did not refute the \
         suspicion, and all of them declared it dead."
    )))
}

fn after(time: Option<Duration>) -> String {
    time.map_or("not yet".into(), |time| format!("after {}", duration(time.as_millis() as f64)))
}

/// Waits until a peer watches the victim's port and no node is suspect, and then restarts the timer.
/// Any earlier, the peers would treat the crash as a network outage, and wait for it to end.
async fn settle(stage: &mut Stage, victim: PeerId) -> Result<()> {
    while stage.elapsed() < SETTLE_TIMEOUT {
        let mut is_watched = false;
        let mut has_suspects = false;
        for i in stage.cluster.running() {
            let node = stage.cluster.node(i)?.handle();
            is_watched |= node
                .inspect(move |stack| stack.swim().diagnostics().watches_port_of(victim))
                .await?;
            has_suspects |= node.inspect(|stack| stack.swim().diagnostics().has_suspects()).await?;
        }
        if is_watched && !has_suspects {
            break;
        }
        stage.show(vec!["the new cluster is still settling".into()]);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    stage.start_timer(SCENE.caption.bound);
    Ok(())
}
