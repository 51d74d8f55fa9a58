use super::{Outcome, Result, Stage, Symbol, scene};
use crate::demo::neighbours::Neighbours;

scene!(
    "meet", 5 s,
    "nodes join through one seed and form a connected overlay, with a few neighbours each",
    titled "The nodes join through one seed, and each keeps only a few neighbours",
    given Unjoined,
    until "the overlay is connected",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    stage.cluster.join_all();
    stage.point_at([0]);
    stage
        .note(Symbol::Started, format!("seed for {} joining nodes", stage.cluster.slots.len() - 1));
    let outcome = Neighbours::connect(stage).await;
    stage.note_success(&outcome, Symbol::Alive, "all connected by a few links");
    Ok(outcome.narrated(format!(
        "No node needs the full list of members. After {}, their links connected all of them.",
        stage.time()
    )))
}
