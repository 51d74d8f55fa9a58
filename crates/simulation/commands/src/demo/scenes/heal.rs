use super::cut::{KEY, written_values};
use super::{Outcome, Result, Stage, scene};

scene!(
    "heal", 10 s,
    "the partition heals: all nodes are alive again, and the last write wins everywhere",
    given After(&super::cut::SCENE),
    until "every node is alive in every view and has the last write",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let [_, last] = written_values(stage);
    stage.cluster.heal().await;
    let mut outcome = stage.until(|stage, views| stage.all_alive(views)).await;
    while stage.has_time_left() {
        let values = stage.values(KEY).await;
        stage.show(vec![format!("{}/{}: {}", KEY.0, KEY.1, values.join(" and "))]);
        if values == [last.as_str()] {
            stage.done();
            outcome.seen = format!("{}; {}/{} is {last} everywhere", outcome.seen, KEY.0, KEY.1);
            return Ok(outcome);
        }
        tokio::time::sleep(super::super::stage::POLL_INTERVAL).await;
    }
    Ok(Outcome::new(
        false,
        format!("{}; {}/{} is not {last} everywhere", outcome.seen, KEY.0, KEY.1),
    ))
}
