use super::super::faults::Direction;
use super::{Outcome, Result, Stage, scene};
use crate::demo::stage::POLL_INTERVAL;
use bruit::PeerId;
use bruit_api::state::StateValue;
use std::time::Duration;
use tokio::time::sleep;

scene!(
    "cut", 15 s,
    "in a partition, each half keeps running and declares the other dead; then both write the same \
     key",
    titled "The network splits in two, and each half keeps running",
    given Healthy,
    until "each half has declared the other dead and has its own write",
    play
);

/// The shared key that both sides write.
pub(super) const KEY: (&str, &str) = ("bucket", "photos");
/// The delay between the two writes. Hybrid clocks have millisecond resolution, so this orders
/// them.
const WRITE_GAP: Duration = Duration::from_millis(20);

/// Returns the earlier and the later value, one for each side. No node has them from an earlier
/// partition.
pub(super) fn written_values(stage: &Stage) -> [String; 2] {
    [0, 1].map(|side| format!("n_val={}", 2 * stage.cuts + side))
}

/// Shows each node's value of the key, and marks the nodes that have the later write.
pub(super) fn show_key(stage: &Stage) {
    let [_, value] = written_values(stage);
    let written = StateValue {
        node: stage.name(stage.cluster.slots.len() - 1).into(),
        namespace: Some(KEY.0.into()),
        key: KEY.1.into(),
        value,
        ..StateValue::default()
    };
    stage.illustrate(|story| story.written = Some(written));
}

async fn play(stage: &mut Stage) -> Result<Outcome> {
    stage.cuts += 1;
    let written = written_values(stage);
    let n = stage.cluster.slots.len();
    let half = n / 2;
    stage.cluster.cut((half..n).collect(), Direction::Both).await;
    let ids: Vec<PeerId> =
        stage.cluster.slots.iter().map(|slot| PeerId::named(&slot.name)).collect();
    let mut outcome = stage
        .until(|stage, views| {
            let sees_dead = |i: usize, j: usize| {
                let entry = views[i].as_ref().and_then(|view| view.get(&ids[j]));
                entry.is_some_and(|entry| !entry.status.is_live())
            };
            let low = 0..half;
            let high = half..n;
            let left = low
                .clone()
                .flat_map(|i| high.clone().map(move |j| (i, j)))
                .filter(|(i, j)| sees_dead(*i, *j))
                .count();
            let right = high
                .clone()
                .flat_map(|i| low.clone().map(move |j| (i, j)))
                .filter(|(i, j)| sees_dead(*i, *j))
                .count();
            let all = half * (n - half);
            let of = |i: usize| {
                format!(
                    "{} to {}",
                    stage.name(i),
                    stage.name(if i == 0 { half - 1 } else { n - 1 })
                )
            };
            stage.show(vec![
                format!("{} have declared {} nodes dead", of(0), left / half),
                format!("{} have declared {} nodes dead", of(half), right / (n - half)),
            ]);
            (
                left == all && right == all,
                format!(
                    "{left} of {all} remote entries are dead on one side, {right} on the other"
                ),
            )
        })
        .await;
    // The broadcast tree now spans only the writer's half. An earlier write would reach some nodes
    // only through anti-entropy.
    stage.cluster.node(0)?.state().set_in(KEY.0, KEY.1, &written[0]).await?;
    sleep(WRITE_GAP).await;
    stage.cluster.node(n - 1)?.state().set_in(KEY.0, KEY.1, &written[1]).await?;
    show_key(stage);
    let mut values = stage.values(KEY).await;
    while values != written && stage.has_time_left() {
        sleep(POLL_INTERVAL).await;
        values = stage.values(KEY).await;
    }
    stage.done();
    outcome.done &= values == written;
    outcome.seen = format!("{}; {}/{} is {}", outcome.seen, KEY.0, KEY.1, values.join(" and "));
    Ok(outcome.narrated(format!(
        "Each half declared the other dead, and accepted a write to the same key. The key now has \
         two values: {}.",
        values.join(" and ")
    )))
}
