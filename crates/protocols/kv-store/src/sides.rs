//! Keeps a node that needs a copy from taking a side of [diverged](crate::divergence) replicas.
//!
//! Neither the size of a side nor its purges show whether it is the stale one. So an empty or
//! damaged replica copies none, and [waits](Sides) for the operator.

use crate::generation::{Generation, Part};
use crate::origin::{Claim, Origin};
use crate::peer_generations::{PeerGeneration, PeerGenerations};
use bruit_proto::PeerId;
use std::collections::BTreeMap;

/// The number of replicas that a node remembers, which exceeds the size of any cluster with the
/// store. A further one counts only while it is live.
const MAX_MEMBERS: usize = 1 << 14;

/// The complete replicas that an incomplete one has seen. A stopped one stays, because stopping a side
/// does not show that its keys are unwanted.
#[derive(Debug, Default)]
pub(crate) struct Sides {
    members: BTreeMap<PeerId, Member>,
    is_waiting: bool,
}

#[derive(Debug)]
struct Member {
    origin: Origin,
    generation: Generation,
    /// The ids of the generations that it refuses.
    refused: Vec<u64>,
    /// Whether it has refused any since it entered its generation.
    has_refused: bool,
}

impl Member {
    fn part(&self) -> Part<'_> {
        Part { origin: &self.origin, generation: &self.generation }
    }
}

impl Sides {
    /// Returns `true` if the node must not copy any replica.
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Records a handshake, and the generation that it has reported.
    pub(crate) fn on_handshake(
        &mut self,
        peer: PeerId,
        origin: &Origin,
        report: Option<&PeerGeneration>,
    ) {
        if matches!(origin.claim(), Claim::NoDatabase { is_declining: true, .. }) {
            return;
        }
        let before = self.members.remove(&peer);
        let is_complete = report.map_or(origin.whole, |it| it.progress.is_readable);
        if !is_complete || self.members.len() >= MAX_MEMBERS {
            return;
        }
        let generation = report.map(|it| it.progress.generation.clone()).unwrap_or_default();
        let refusals = report.into_iter().flat_map(PeerGeneration::refusals);
        let refused: Vec<_> = refusals.map(|refusal| refusal.source.generation).collect();
        let mut has_refused = !refused.is_empty();
        match before {
            Some(before) if before.generation.id() == generation.id() => {
                has_refused |= before.has_refused;
            }
            Some(before) if before.has_refused => self.end_side(&before.generation, &generation),
            _ => {}
        }
        let origin = origin.clone();
        self.members.insert(peer, Member { origin, generation, refused, has_refused });
    }

    /// Forgets a side whose replica has followed another side, after refusing to. It does so only
    /// once that costs no key, so it also speaks for the members that have stopped.
    fn end_side(&mut self, side: &Generation, followed: &Generation) {
        if self.members.values().any(|member| member.generation.id() == followed.id()) {
            self.members.retain(|_, member| member.generation.id() != side.id());
        }
    }

    pub(crate) fn remove(&mut self, peer: PeerId) {
        self.members.remove(&peer);
    }

    /// Decides whether the node waits. It does while a live peer reports a divergence, and after any
    /// sign of one until a single side is left.
    pub(crate) fn decide(&mut self, is_reported: bool) {
        let sides = self.by_generation();
        // Replicas that have just restarted have their refusals, but may not have met yet.
        let mut refused = self.members.values().flat_map(|member| &member.refused);
        let has_diverged = self.is_waiting || refused.any(|id| sides.contains_key(id));
        self.is_waiting = is_reported || (has_diverged && sides.len() > 1);
    }

    /// Returns the members of each generation that has not been merged into another.
    pub(crate) fn by_generation(&self) -> BTreeMap<u64, Vec<PeerId>> {
        let generations: BTreeMap<u64, &Generation> =
            self.members.values().map(|it| (it.generation.id(), &it.generation)).collect();
        let mut sides = BTreeMap::<_, Vec<_>>::new();
        for (peer, member) in &self.members {
            if !generations.values().any(|other| other.is_merged_from(member.part())) {
                sides.entry(member.generation.id()).or_default().push(*peer);
            }
        }
        sides
    }
}

/// Returns `true` if some live peer reports a divergence.
pub(crate) fn are_divided(peers: &PeerGenerations) -> bool {
    peers.values().any(PeerGeneration::is_divided)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer_generations::fixtures::{DATABASE, peer, purged, refusal_of};

    /// Returns the generation with this id, which is zero before the first purge.
    fn generation(id: u64) -> Generation {
        if id == 0 { Generation::default() } else { purged(&Generation::default(), id) }
    }

    /// Returns whether an empty node waits after a story of events such as `1:purged`, which is a
    /// handshake of peer 1. A `!` marks one that reports a divergence.
    fn waits_after(story: &str) -> bool {
        let mut sides = Sides::default();
        let mut live = PeerGenerations::new();
        for step in story.split_whitespace() {
            let (id, event) = step.split_once(':').unwrap();
            let id = PeerId(id.parse().unwrap());
            match event {
                "stops" => _ = live.remove(&id),
                "removed" => sides.remove(id),
                _ => {
                    let report = handshake(event);
                    sides.on_handshake(id, &report.origin, Some(&report));
                    live.insert(id, report);
                }
            }
            sides.decide(are_divided(&live));
        }
        sides.is_waiting()
    }

    fn handshake(event: &str) -> PeerGeneration {
        let mut report = peer(&generation(0));
        let stance = &mut report.progress.stance;
        stance.is_divided = event.ends_with('!');
        match event.trim_end_matches('!') {
            "lagging" => {}
            "refusing" => stance.refusals.push(refusal_of(&generation(5))),
            "purged" => report.progress.generation = generation(5),
            "purged-again" => report.progress.generation = purged(&generation(5), 6),
            "merged" => {
                let sides = [generation(0), generation(5)];
                let parts =
                    sides.each_ref().map(|it| Part { origin: &report.origin, generation: it });
                report.progress.generation = Generation::union(parts, DATABASE);
            }
            "emptied" => {
                report.origin = Origin::NONE;
                report.progress.is_readable = false;
            }
            "declining" => report.origin.decline(),
            _ => panic!("{event}"),
        }
        report
    }

    #[test]
    fn when_an_empty_node_starts_to_wait() {
        for (story, expected) in [
            ("1:purged 2:lagging", false),
            ("1:refusing", false),
            ("1:purged!", true),
            ("1:purged! 1:purged", false),
            ("1:purged 2:refusing", true),
            ("1:purged 1:stops 2:refusing", true),
        ] {
            assert_eq!(waits_after(story), expected, "{story}");
        }
    }

    #[test]
    fn what_ends_the_wait() {
        for (story, expected) in [
            ("2:stops 3:stops 1:purged", true),
            ("1:stops 2:refusing 3:refusing", true),
            ("1:stops 2:stops 3:stops", true),
            ("2:stops 3:stops 1:purged-again", true),
            ("1:declining 2:refusing 3:refusing", true),
            ("2:emptied 3:stops 1:purged", true),
            ("2:emptied 3:emptied 1:purged", false),
            ("2:emptied 3:stops 3:removed 1:purged", false),
            ("1:emptied 2:refusing 3:refusing", false),
            ("2:purged 3:purged 1:purged", false),
            ("3:stops 2:lagging 2:purged 1:purged", false),
            ("3:stops 2:emptied 2:purged 1:purged", true),
            ("2:stops 3:stops 4:lagging 4:purged 1:purged", true),
            ("2:stops 3:stops 2:refusing 2:purged-again 1:purged", true),
            ("1:merged", true),
            ("3:stops 1:merged 2:merged", false),
        ] {
            let story = format!("1:purged! 2:refusing! 3:refusing! {story}");
            assert_eq!(waits_after(&story), expected, "{story}");
        }
    }
}
