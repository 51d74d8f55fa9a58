use super::{Outcome, Result, Stage, scene};

scene!(
    "join", 2 s,
    "nodes join through one seed and discover each other",
    given Unjoined,
    until "every node is alive in every view",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    stage.cluster.join_all();
    Ok(stage.until(|stage, views| stage.all_alive(views)).await)
}
