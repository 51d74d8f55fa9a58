use super::{Outcome, Result, Stage, Symbol, scene};

scene!(
    "start", 1 s,
    "all nodes start in one process, each with its own sockets",
    titled "The nodes start, and each is alone",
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
    let n = slots.len();
    stage.note(Symbol::Started, format!("{n} nodes started"));
    stage.note(Symbol::Unknown, "none has a peer yet");
    Outcome::new(true, format!("{n} nodes, the first on {}", slots[0].at))
        .narrated(format!("{n} real nodes run in this process, each with its own sockets."))
}
