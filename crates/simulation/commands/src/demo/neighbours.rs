//! Checks that the overlay is connected under partial membership.

use super::stage::{Outcome, Stage, Views};
use bruit::PeerId;
use std::collections::{BTreeMap, BTreeSet};

/// The graph of running nodes, with the links that both ends have in their active view.
pub(super) struct Neighbours {
    links: BTreeMap<PeerId, BTreeSet<PeerId>>,
}

impl Neighbours {
    pub(super) fn among(stage: &Stage, views: &Views) -> Neighbours {
        let id = |i: usize| PeerId::named(stage.name(i));
        let running: BTreeSet<PeerId> = stage.cluster.running().map(id).collect();
        let neighbours = |i: usize| -> BTreeSet<PeerId> {
            let known = views[i]
                .iter()
                .flatten()
                .filter(|(_, belief)| belief.status.is_live())
                .map(|(peer, _)| *peer);
            known.filter(|peer| *peer != id(i) && running.contains(peer)).collect()
        };
        let all: BTreeMap<PeerId, BTreeSet<PeerId>> =
            stage.cluster.running().map(|i| (id(i), neighbours(i))).collect();
        let mutual = |(peer, neighbours): (&PeerId, &BTreeSet<PeerId>)| {
            (*peer, neighbours.iter().filter(|other| all[other].contains(peer)).copied().collect())
        };
        Neighbours { links: all.iter().map(mutual).collect() }
    }

    /// Records the current links, so that the page can highlight those that the scene adds.
    pub(super) async fn remember(stage: &Stage) {
        let mut links = Vec::new();
        for (node, peers) in Neighbours::among(stage, &stage.views().await).links {
            links.extend(peers.iter().map(|peer| [node, *peer].map(|id| stage.name_of(id))));
        }
        stage.illustrate(|story| story.old_links = Some(links));
    }

    /// Waits until the overlay is connected.
    pub(super) async fn connect(stage: &mut Stage) -> Outcome {
        stage.until(|stage, views| Neighbours::among(stage, views).is_connected()).await
    }

    /// Returns whether the graph is connected, and a description of it.
    pub(super) fn is_connected(&self) -> (bool, String) {
        let all = self.links.len();
        let degrees = || self.links.values().map(BTreeSet::len);
        let min = degrees().min().unwrap_or_default();
        let max = degrees().max().unwrap_or_default();
        let component_size = self.component_size();
        let none_isolated = min > 0 || all == 1;
        (
            component_size == all && none_isolated,
            format!(
                "{component_size} of {all} nodes are connected, with {min} to {max} neighbours \
                 each"
            ),
        )
    }

    /// Returns the size of the first node's connected component.
    fn component_size(&self) -> usize {
        let mut next: Vec<PeerId> = self.links.keys().next().copied().into_iter().collect();
        let mut seen: BTreeSet<PeerId> = next.iter().copied().collect();
        while let Some(peer) = next.pop() {
            next.extend(self.links[&peer].iter().filter(|other| seen.insert(**other)));
        }
        seen.len()
    }
}
