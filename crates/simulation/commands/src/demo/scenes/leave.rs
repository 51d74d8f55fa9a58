use super::{Outcome, Result, Stage, leaver, scene};

scene!(
    "leave", 2 s,
    "a node that leaves gracefully is marked as left and never suspected",
    given Healthy,
    until "every view has the node as left",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let leaver = leaver(stage);
    stage.wait_until_quiet().await;
    stage.cluster.leave(leaver)?.wait().await?;
    Ok(stage
        .until(move |stage, views| {
            let (done, seen) = stage.all_see(views, leaver, |seen| seen.left);
            let accused = stage.accused.iter().any(|x| x.0 == stage.name(leaver));
            (done && !accused, if accused { format!("{seen}, and was suspected") } else { seen })
        })
        .await)
}
