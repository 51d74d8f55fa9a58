use super::{Outcome, Result, Stage, scene};

scene!("event", 2 s, "an event spreads as a rumor: each node goes from susceptible to infective to removed", play);

/// The width of the curve, in characters.
const COLUMNS: usize = 60;

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let id = stage.cluster.node(0)?.event("hello", b"from n1").await?.to_string();
    let mut curve = Vec::new();
    Ok(stage
        .until(move |stage, _| {
            let (spread, total) = (stage.cluster.observer.coverage(&id), stage.cluster.running().count());
            let received = spread.infective + spread.removed;
            curve.push(received);
            let drawn: String = curve.iter().take(COLUMNS).map(|received| level(*received, total)).collect();
            let hops: Vec<String> = spread.hops.iter().enumerate().map(|(hop, n)| format!("{n} at hop {hop}")).collect();
            stage.show(vec![
                format!("S {}  I {}  R {}", total.saturating_sub(received), spread.infective, spread.removed),
                format!("received: {drawn}"),
                hops.join(", "),
            ]);
            let within = spread.within_ms().map_or(String::new(), |ms| format!(" within {ms} ms"));
            let summary = format!("{received} of {total} received it{within}: {}; {} removed", hops.join(", "), spread.removed);
            (spread.removed == total, summary)
        })
        .await)
}

/// Returns a block character whose height is proportional to `received / total`.
fn level(received: usize, total: usize) -> char {
    const LEVELS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    LEVELS[(received * 7 / total.max(1)).min(7)]
}
