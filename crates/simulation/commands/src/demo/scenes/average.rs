use super::super::cluster::LOAD;
use super::{Outcome, Result, Stage, scene};
use bruit::Node;

scene!(
    "average", 5 s,
    "each node publishes its load, and every node learns the cluster average",
    titled "Every node learns the average load of the cluster",
    given Healthy,
    until "every node has the new average",
    play
);

async fn play(stage: &mut Stage) -> Result<Outcome> {
    let loads = stage.cluster.change_loads().await?;
    let (min, max) = loads
        .iter()
        .fold((f64::MAX, f64::MIN), |(min, max), load| (min.min(*load), max.max(*load)));
    let expected = loads.iter().sum::<f64>() / loads.len() as f64;
    let nodes: Vec<Node> =
        stage.cluster.running().map(|i| stage.cluster.node(i).cloned()).collect::<Result<_>>()?;
    loop {
        let mut known = 0;
        for node in &nodes {
            known += usize::from(average(node).await? == Some(expected));
        }
        let seen = format!(
            "{known} of {} nodes have the average {expected:.2} % of loads from {min} to {max} %",
            nodes.len()
        );
        stage.show(vec![seen.clone()]);
        if known == nodes.len() || !stage.has_time_left() {
            stage.done();
            stage.show(Vec::new());
            let narration = format!(
                "Each node published only its own load, between {min} and {max} %. After {}, all \
                 had the same average.",
                stage.time()
            );
            return Ok(Outcome::new(known == nodes.len(), seen).narrated(narration));
        }
        tokio::time::sleep(super::super::stage::POLL_INTERVAL).await;
    }
}

/// Returns the node's current result for the average load.
async fn average(node: &Node) -> Result<Option<f64>> {
    let kept = node.aggregate().standing_results().await?;
    let load = kept.iter().find(|known| known.question.gauge().is_some_and(|name| **name == *LOAD));
    Ok(load.and_then(|known| known.summary.average))
}
