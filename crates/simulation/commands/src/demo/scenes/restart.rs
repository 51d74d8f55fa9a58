use super::{Outcome, Result, Stage, Symbol, scene, victim};
use bruit::PeerId;

scene!(
    "restart", 4 s,
    "the node restarts and is alive again everywhere, with a higher generation",
    titled "The crashed node restarts, and the cluster takes it back",
    given After(&super::kill::SCENE),
    until "every node has the new generation",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let victim = victim(stage);
    let id = PeerId::named(stage.name(victim));
    let observer = stage.cluster.node(0)?.clone();
    let name = stage.name(victim).to_owned();
    let before = observer
        .state()
        .endpoint(&name)
        .await?
        .map_or(0, |endpoint| endpoint.heart_beat.generation);
    stage.cluster.restart(victim).await?;
    stage.point_at([victim]);
    stage.note(Symbol::Dead, "was dead after a crash");
    stage.note(Symbol::Started, "restarted");
    let mut outcome = stage.until(|stage, views| stage.all_alive(views)).await;
    let nodes: Vec<_> =
        stage.cluster.running().map(|i| stage.cluster.node(i).cloned()).collect::<Result<_>>()?;
    while stage.has_time_left() {
        let mut generations = Vec::new();
        for node in &nodes {
            generations.push(
                node.handle()
                    .inspect(move |stack| Some(stack.state()?.endpoint(id)?.heart_beat.generation))
                    .await?,
            );
        }
        let min = generations.iter().flatten().min();
        let max = generations.iter().flatten().max();
        let known = generations.iter().filter(|g| g.is_some_and(|g| g > before)).count();
        stage.show(vec![format!(
            "generation {before} before, now {} on {known} of {} nodes",
            max.unwrap_or(&0),
            nodes.len()
        )]);
        if known == nodes.len() {
            let new = min.copied().unwrap_or_default();
            stage.done();
            outcome.seen =
                format!("{}, {name} went from generation {before} to {new}", outcome.seen);
            stage.note_success(&outcome, Symbol::Alive, "alive, in a new generation");
            return Ok(outcome.narrated(format!(
                "{name} returned with a higher generation number, which replaces its old state. \
                 Every node had it after {}.",
                stage.time()
            )));
        }
        tokio::time::sleep(super::super::stage::POLL_INTERVAL).await;
    }
    Ok(Outcome::new(
        false,
        format!("{}, some nodes still have generation {before} of {name}", outcome.seen),
    ))
}
