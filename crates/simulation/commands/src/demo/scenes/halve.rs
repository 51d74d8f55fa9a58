use super::{Outcome, Result, Stage, scene};
use crate::demo::neighbours::Neighbours;

scene!(
    "halve", 15 s,
    "half of the nodes are killed at once; the survivors find new neighbours and stay connected",
    given Healthy,
    until "the survivors are connected",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    for i in (1..stage.cluster.slots.len()).step_by(2) {
        stage.cluster.kill(i).await;
    }
    Ok(Neighbours::connect(stage).await)
}
