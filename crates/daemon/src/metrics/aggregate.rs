//! What the settings keep of all nodes' numbers.

use super::{Exposition, escaped};
use crate::agent::Agent;
use std::time::Duration;

/// A round comes each second. After this the last one is no longer what is.
const FRESH: Duration = Duration::from_secs(5);

pub(super) fn write(page: &mut Exposition, agent: &Agent) {
    let found = agent.kept.found();
    if found.is_empty() {
        return;
    }
    let label = |name: &str| format!("name=\"{}\"", escaped(name));
    let fresh = || found.iter().filter(|x| x.2 < FRESH);
    let stats = fresh().flat_map(|(name, summary, _)| {
        let all = [
            ("count", Some(f64::from(summary.count))),
            ("sum", Some(summary.sum)),
            ("average", summary.average),
            ("min", summary.min.as_ref().map(|one| one.value)),
            ("max", summary.max.as_ref().map(|one| one.value)),
        ];
        all.into_iter().filter_map(move |(stat, value)| Some((format!("{},stat=\"{stat}\"", label(name)), value?)))
    });
    page.family("aggregate", "gauge", "What all nodes add up to, of the numbers that the settings keep.", stats);
    let answered = fresh().map(|x| (label(&x.0), x.1.answered));
    page.family("aggregate_answered", "gauge", "Members that answered.", answered);
    let asked = fresh().map(|x| (label(&x.0), x.1.of()));
    page.family("aggregate_members", "gauge", "Members that should have answered.", asked);
    let age = found.iter().map(|x| (label(&x.0), x.2.as_secs_f64()));
    page.family("aggregate_age_seconds", "gauge", "How old that is; after 5 s the rest is not shown.", age);
}
