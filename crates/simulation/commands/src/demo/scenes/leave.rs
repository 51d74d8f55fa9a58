use super::{Outcome, Result, Stage, Symbol, leaver, scene};

scene!(
    "leave", 2 s,
    "a node that leaves gracefully is marked as left and never suspected",
    titled "A node leaves gracefully, and no peer takes that for a failure",
    given Healthy,
    until "every view has the node as left",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let leaver = leaver(stage);
    stage.wait_until_quiet().await;
    stage.point_at([leaver]);
    stage.note(Symbol::Arrow, "announced that it leaves");
    stage.cluster.leave(leaver)?.wait().await?;
    let mut outcome =
        stage.until(|stage, views| stage.all_see(views, leaver, |seen| seen.left)).await;
    outcome.has_false_suspicion = stage.accused.iter().any(|x| x.0 == stage.name(leaver));
    if outcome.has_false_suspicion {
        outcome.seen += ", and was suspected";
        outcome.detail = "It was suspected first, which can happen on a busy machine.".into();
    } else {
        stage.note_success(&outcome, Symbol::Left, "left, and was never suspected");
    }
    Ok(outcome.narrated(format!(
        "{} announced its departure before it stopped. After {}, every peer had marked it as \
         left.",
        stage.name(leaver),
        stage.time()
    )))
}
