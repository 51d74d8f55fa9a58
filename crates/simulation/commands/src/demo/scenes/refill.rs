use super::{Outcome, Result, Stage, scene};
use crate::demo::neighbours::Neighbours;

scene!(
    "refill", 10 s,
    "the killed nodes restart and rejoin through three other nodes",
    given After(&super::halve::SCENE),
    until "the overlay connects all nodes",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let stopped: Vec<usize> =
        (0..stage.cluster.slots.len()).filter(|i| stage.cluster.node(*i).is_err()).collect();
    for i in stopped {
        stage.cluster.restart(i).await?;
    }
    Ok(Neighbours::connect(stage).await)
}
