use super::{Outcome, Result, Stage, Symbol, scene};
use crate::demo::neighbours::Neighbours;

scene!(
    "halve", 15 s,
    "half of the nodes are killed at once; the survivors find new neighbours and stay connected",
    titled "Half of the nodes crash at once, and the rest repair the overlay",
    given Healthy,
    until "the survivors are connected",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let victims = (1..stage.cluster.slots.len()).step_by(2);
    Neighbours::remember(stage).await;
    stage.point_at(victims.clone());
    stage.note(Symbol::Dead, format!("{} killed at once", victims.len()));
    for i in victims {
        stage.cluster.kill(i).await;
    }
    let outcome = Neighbours::connect(stage).await;
    stage.note_success(&outcome, Symbol::Link, "survivors make new links");
    stage.note_success(&outcome, Symbol::Alive, "all survivors connected");
    Ok(outcome.narrated(format!(
        "The survivors replace lost neighbours from their lists of spare peers. They were \
         connected after {}.",
        stage.time()
    )))
}
