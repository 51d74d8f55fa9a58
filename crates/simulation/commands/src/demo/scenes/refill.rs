use super::{Outcome, Result, Stage, Symbol, scene};
use crate::demo::neighbours::Neighbours;

scene!(
    "refill", 10 s,
    "the killed nodes restart and rejoin through three other nodes",
    titled "The crashed nodes restart, and find new neighbours",
    given After(&super::halve::SCENE),
    until "the overlay connects all nodes",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let stopped: Vec<usize> =
        (0..stage.cluster.slots.len()).filter(|i| stage.cluster.node(*i).is_err()).collect();
    Neighbours::remember(stage).await;
    stage.point_at(stopped.iter().copied());
    stage.note(Symbol::Started, format!("{} restarted", stopped.len()));
    for i in stopped {
        stage.cluster.restart(i).await?;
    }
    let outcome = Neighbours::connect(stage).await;
    stage.note_success(&outcome, Symbol::Link, "they make new links");
    stage.note_success(&outcome, Symbol::Alive, "all connected again");
    Ok(outcome.narrated(format!(
        "They rejoined through running nodes. After {}, the overlay connected all nodes again.",
        stage.time()
    )))
}
