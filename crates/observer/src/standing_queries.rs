//! Questions that are kept, and what each watched node has of them: its own number, and the average that it knows.

use super::Watched;
use bruit::proto::Time;
use bruit::{Full, Node, Question};
use futures_util::future::join_all;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;

/// A node that stands still is not waited for.
const ANSWERS: Duration = Duration::from_millis(500);
/// All are told an average each second. Who heard one so long ago is cut off, or nobody asks any more.
const OLD: Duration = Duration::from_secs(5);

/// What one node has of one question.
struct Estimate {
    /// The number's name, and whose are asked for.
    asked: (String, String),
    own: Option<f64>,
    average: Option<f64>,
}

/// What is kept, each with the nodes that have something of it.
pub(super) async fn told(nodes: &[Watched]) -> Value {
    let asked = nodes.iter().filter_map(|one| Some((&one.name, one.asked()?)));
    let said = join_all(asked.map(|(name, node)| async move { (name, of(node).await) })).await;
    let mut all: BTreeMap<(String, String), (bool, Map<String, Value>)> = BTreeMap::new();
    for (name, Estimate { asked, own, average }) in
        said.into_iter().flat_map(|(name, has)| has.into_iter().map(move |has| (name, has)))
    {
        let (known, nodes) = all.entry(asked).or_default();
        *known |= average.is_some();
        nodes.insert(name.clone(), json!({ "own": own, "average": average }));
    }
    let told = all.into_iter().filter(|(_, (known, _))| *known);
    told.map(|((number, group), (_, nodes))| json!({ "number": number, "group": group, "nodes": nodes })).collect()
}

async fn of(node: &Node) -> Vec<Estimate> {
    let now = node.now();
    timeout(ANSWERS, node.handle().look(move |full| has(full, now))).await.ok().and_then(Result::ok).unwrap_or_default()
}

fn has(full: &Full, now: Time) -> Vec<Estimate> {
    let Some(aggregate) = full.aggregate() else { return Vec::new() };
    let record = &full.swim().me().record;
    let has = aggregate.found().filter_map(|(question, totals, at)| {
        let number = question.number()?;
        let inside = question.group().matches(record.name(), record.tags());
        Some(Estimate {
            asked: (number.to_string(), group(question)),
            own: aggregate.last(number).filter(|_| inside),
            average: totals.average().filter(|_| now.since(at) < OLD),
        })
    });
    has.collect()
}

/// Whose numbers are asked for, as an operator writes it; nothing if all are.
fn group(question: &Question) -> String {
    let terms = question.group().terms().map(|(key, glob)| format!("{key}={glob}"));
    question.group().node_glob().map(str::to_owned).into_iter().chain(terms).collect::<Vec<_>>().join(" ")
}
