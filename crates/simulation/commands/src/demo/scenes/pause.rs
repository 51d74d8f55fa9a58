use super::{Outcome, Result, Stage, Symbol, paused_node, scene};

scene!(
    "pause", 20 s,
    "a paused node still accepts connections, so it stays suspect for ten seconds before it is \
     declared dead",
    titled "A node freezes, and its peers give it ten seconds to recover",
    given Healthy,
    until "the node is dead in every view",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let paused_node = paused_node(stage);
    stage.cluster.pause(paused_node).await?;
    stage.point_at([paused_node]);
    stage.note(Symbol::Paused, "paused");
    let outcome = stage
        .until(|stage, views| {
            stage.show_accusers(paused_node);
            stage.all_see(views, paused_node, |seen| seen.dead)
        })
        .await;
    stage.note_success(&outcome, Symbol::Dead, &format!("declared dead after {}", stage.time()));
    Ok(outcome.narrated(format!(
        "{} still accepted connections, so its peers waited longer than after a crash before they \
         declared it dead.",
        stage.name(paused_node)
    )))
}
