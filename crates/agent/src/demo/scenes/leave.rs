use super::{Outcome, Result, Stage, leaver, scene};

scene!("leave", 2 s, "who says goodbye has left, and is suspected by nobody", play);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let leaver = leaver(stage);
    stage.calm().await;
    stage.cluster.leave(leaver).await?;
    Ok(stage
        .until(move |stage, views| {
            let (done, seen) = stage.all_see(views, leaver, |seen| seen.left);
            let accused = stage.accused.iter().any(|x| x.0 == stage.name(leaver));
            (done && !accused, if accused { format!("{seen}, and was accused") } else { seen })
        })
        .await)
}
