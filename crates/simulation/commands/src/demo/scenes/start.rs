use super::{Outcome, Result, Stage, scene};

scene!(
    "start", 1 s,
    "all nodes start in one process, each with its own sockets",
    given Stopped,
    until "every node is listening",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    stage.cluster.start_stopped().await?;
    Ok(outcome(stage))
}

/// Describes the nodes that have started.
pub(in crate::demo) fn outcome(stage: &Stage) -> Outcome {
    let slots = &stage.cluster.slots;
    Outcome::new(true, format!("{} nodes, the first on {}", slots.len(), slots[0].at))
}
