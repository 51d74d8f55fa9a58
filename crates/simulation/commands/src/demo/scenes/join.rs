use super::{Outcome, Result, Stage, Symbol, scene};

scene!(
    "join", 2 s,
    "nodes join through one seed and discover each other",
    titled "The nodes join through one seed, and gossip introduces them to each other",
    given Unjoined,
    until "every node is alive in every view",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    stage.cluster.join_all();
    let n = stage.cluster.slots.len();
    stage.point_at([0]);
    stage.illustrate(|story| story.arrows = stage.cluster.names(1..n));
    stage.note(Symbol::Arrow, format!("seed for {} joining nodes", n - 1));
    let outcome = stage.until(|stage, views| stage.all_alive(views)).await;
    stage.note_success(&outcome, Symbol::Alive, "all have found each other");
    Ok(outcome.narrated(format!(
        "Each node was given only the address of n1. After {}, all {n} had the full list of \
         members.",
        stage.time()
    )))
}
