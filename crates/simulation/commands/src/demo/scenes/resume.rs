use super::{Outcome, Result, Stage, Symbol, paused_node, scene};
use bruit::PeerId;
use std::time::Duration;
use tokio::time::sleep;

scene!(
    "resume", 5 s,
    "the node resumes and refutes its death, without suspecting others because of its own pause",
    titled "The frozen node resumes, and refutes its death",
    given After(&super::pause::SCENE),
    until "every node is alive in every view",
    play
);

/// Three protocol periods of the failure detector.
const OBSERVATION_TIME: Duration = Duration::from_secs(3);

/// Checks that the resumed node suspects no peer, either immediately or in the following periods.
async fn play(stage: &mut Stage) -> Result<Outcome> {
    let paused_node = paused_node(stage);
    stage.cluster.resume(paused_node).await?;
    stage.point_at([paused_node]);
    stage.note(Symbol::Paused, "was paused");
    stage.note(Symbol::Dead, "was declared dead");
    stage.note(Symbol::Started, "resumed");
    let mut outcome = stage.until(|stage, views| stage.all_alive(views)).await;
    stage.note_success(&outcome, Symbol::Alive, "alive again, without a restart");
    sleep(OBSERVATION_TIME).await;
    stage.collect_suspicions();
    let name = stage.name(paused_node);
    let by_it = |by: Option<PeerId>| by.is_none_or(|by| by == PeerId::named(name));
    let accused: Vec<&str> =
        stage.accused.iter().filter(|x| x.0 != *name && by_it(x.1)).map(|x| x.0.as_str()).collect();
    let suspects_none = accused.is_empty();
    let accused = if suspects_none {
        "it suspects no peer".into()
    } else {
        format!("it suspects {}", accused.join(", "))
    };
    outcome.seen = format!("{}, {accused}", outcome.seen);
    outcome.has_false_suspicion = !suspects_none;
    let others = if suspects_none {
        "It did not mistake its own pause for a failure of the others."
    } else {
        "Running nodes were suspected meanwhile, which can happen on a busy machine."
    };
    let time = stage.time();
    Ok(outcome.narrated(format!("After {time}, every peer had {name} as alive again. {others}")))
}
