use super::{Outcome, Result, Stage, paused_node, scene};

scene!(
    "pause", 20 s,
    "a paused node still accepts connections, so it stays suspect for ten seconds before it is \
     declared dead",
    given Healthy,
    until "the node is dead in every view",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let paused_node = paused_node(stage);
    stage.cluster.pause(paused_node).await?;
    Ok(stage.until(move |stage, views| stage.all_see(views, paused_node, |seen| seen.dead)).await)
}
