use super::{Outcome, Result, Stage, scene};
use crate::demo::neighbours::Neighbours;

scene!(
    "meet", 5 s,
    "nodes join through one seed and form a connected overlay, with a few neighbours each",
    given Unjoined,
    until "the overlay is connected",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    stage.cluster.join_all();
    Ok(Neighbours::connect(stage).await)
}
