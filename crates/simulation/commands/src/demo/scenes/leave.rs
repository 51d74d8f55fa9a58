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
    let outcome = stage
        .until(move |stage, views| {
            let (done, seen) = stage.all_see(views, leaver, |seen| seen.left);
            let accused = stage.accused.iter().any(|x| x.0 == stage.name(leaver));
            (done && !accused, if accused { format!("{seen}, and was suspected") } else { seen })
        })
        .await;
    stage.note_success(&outcome, Symbol::Left, "left, and was never suspected");
    Ok(outcome.narrated(format!(
        "{} announced its departure before it stopped. After {}, every peer had marked it as \
         left.",
        stage.name(leaver),
        stage.time()
    )))
}
