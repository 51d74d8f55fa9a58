use super::cut::{KEY, VALUES};
use super::{Outcome, Result, Stage, scene};

scene!(
    "heal", 10 s,
    "the partition heals: all nodes are alive again, and the last write wins everywhere",
    until "every node is alive in every view and has the last write",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    stage.cluster.heal().await?;
    let mut outcome = stage.until(|stage, views| stage.all_alive(views)).await;
    while stage.has_time_left() {
        let values = stage.values(KEY).await;
        stage.show(vec![format!("{}/{}: {}", KEY.0, KEY.1, values.join(" and "))]);
        if values == VALUES[1..] {
            stage.done();
            outcome.seen = format!("{}; {}/{} is {} everywhere", outcome.seen, KEY.0, KEY.1, VALUES[1]);
            return Ok(outcome);
        }
        tokio::time::sleep(super::super::stage::POLL_INTERVAL).await;
    }
    Ok(Outcome::new(false, format!("{}; {}/{} is not {} everywhere", outcome.seen, KEY.0, KEY.1, VALUES[1])))
}
