use super::cut::{KEY, show_key, written_values};
use super::{Outcome, Result, Stage, scene};

scene!(
    "heal", 10 s,
    "the partition heals: all nodes are alive again, and the last write wins everywhere",
    titled "The network heals, and the later write wins",
    given After(&super::cut::SCENE),
    until "every node is alive in every view and has the last write",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let [first, last] = written_values(stage);
    show_key(stage);
    stage.illustrate(|story| {
        story.healed.clone_from(&stage.cluster.sides.borrow());
        story.replaced = Some(first.clone());
    });
    stage.cluster.heal().await;
    let mut outcome = stage.until(|stage, views| stage.all_alive(views)).await;
    while stage.has_time_left() {
        let values = stage.values(KEY).await;
        stage.show(vec![format!("{}/{}: {}", KEY.0, KEY.1, values.join(" and "))]);
        if values == [last.as_str()] {
            stage.done();
            outcome.seen = format!("{}; {}/{} is {last} everywhere", outcome.seen, KEY.0, KEY.1);
            return Ok(outcome.narrated(format!(
                "The halves found each other again. After {}, {last} had replaced {first} on \
                 every node.",
                stage.time()
            )));
        }
        tokio::time::sleep(super::super::stage::POLL_INTERVAL).await;
    }
    Ok(Outcome::new(
        false,
        format!("{}; {}/{} is not {last} everywhere", outcome.seen, KEY.0, KEY.1),
    ))
}
