use super::{Caption, Outcome, Result, Scene, Stage, scene};
use crate::demo::text::duration;
use std::time::Duration;

scene!(
    "event", 2 s,
    "an event spreads as a rumor: each node goes from susceptible to infective to removed",
    titled "An event spreads like a rumor: each node passes it to a few others",
    given Healthy,
    until "every node has stopped forwarding the event",
    play_rumor
);

/// The scene for direct mail.
pub(super) const MAIL: Scene = Scene {
    caption: Caption {
        title: "An event spreads by direct mail: its origin sends it to every node",
        claim: "an event spreads by direct mail: only its origin sends it",
        ..SCENE.caption
    },
    play: |stage| {
        let lesson = "The other nodes only check that their ring neighbours have it, and count as \
                      forwarding until then.";
        Box::pin(play(stage, lesson))
    },
    ..SCENE
};

/// The scene for multicast along a spanning tree.
pub(super) const TREE: Scene = Scene {
    caption: Caption {
        title: "An event spreads along a tree: each node passes it to its children",
        claim: "an event spreads along a spanning tree that is rooted at its origin",
        ..SCENE.caption
    },
    play: |stage| {
        let lesson = "All nodes compute the same tree from the member list, so each needs \
                      only one copy.";
        Box::pin(play(stage, lesson))
    },
    ..SCENE
};

/// The scene for Plumtree, which carries the events under partial membership.
pub(super) const PLUMTREE: Scene = Scene {
    caption: Caption {
        title: "An event spreads between neighbours, whose fastest links form a tree",
        claim: "an event spreads by Plumtree: the links that deliver it first form a spanning tree",
        ..SCENE.caption
    },
    play: |stage| {
        let lesson = "A link that delivers a duplicate only announces later events. This is \
                      Plumtree.";
        Box::pin(play(stage, lesson))
    },
    ..SCENE
};

/// The width of the curve, in characters.
const COLUMNS: usize = 60;

async fn play_rumor(stage: &mut Stage) -> Result<Outcome> {
    let lesson = "A node is susceptible until it receives the event, infective while it forwards \
                  it, and then removed.";
    play(stage, lesson).await
}

/// Sends an event. `lesson` ends the narration, and explains the protocol.
async fn play(stage: &mut Stage, lesson: &str) -> Result<Outcome> {
    let id = stage.cluster.node(0)?.event("hello", b"world").await?.to_string();
    let mut curve = Vec::new();
    let outcome = stage
        .until(|stage, _| {
            let spread = stage.cluster.observer.coverage(&id);
            let total = stage.cluster.running().count();
            let received = spread.infective + spread.removed;
            curve.push(received);
            let drawn: String =
                curve.iter().take(COLUMNS).map(|received| level(*received, total)).collect();
            let hops: Vec<String> = spread
                .hops
                .iter()
                .enumerate()
                .map(|(hop, n)| format!("{n} at hop {hop}"))
                .collect();
            stage.show(vec![
                format!(
                    "susceptible {}  infective {}  removed {}",
                    total.saturating_sub(received),
                    spread.infective,
                    spread.removed
                ),
                format!("received: {drawn}"),
            ]);
            let delivery = duration(spread.delivery_ms);
            let summary = format!(
                "{received} of {total} nodes received it, the last after {delivery}: {}",
                hops.join(", ")
            );
            (spread.removed == total, summary)
        })
        .await;
    let spread = stage.cluster.observer.coverage(&id);
    if outcome.done {
        // Polling notices the end late. The page's event box uses these same timestamps.
        stage.set_duration(Duration::from_millis(spread.forwarding_ms.round() as u64));
    }
    stage.illustrate(|story| story.event = Some(id));
    Ok(outcome.narrated(format!(
        "It reached all {} nodes in {}. {lesson}",
        spread.removed,
        duration(spread.delivery_ms)
    )))
}

/// Returns a block character whose height is proportional to `received / total`.
fn level(received: usize, total: usize) -> char {
    const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    LEVELS[(received * 7 / total.max(1)).min(7)]
}
