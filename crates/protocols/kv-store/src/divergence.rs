//! Keeps two parts of one database apart if neither can follow the other without a guess.
//!
//! A replica *refuses* a later generation if it is [protected](crate::protection) and would have to
//! drop a value, or if the generation has a value that its own horizon stands for as deleted. The
//! two parts then treat each other like different databases, until the operator merges them.
//!
//! Finding the reason takes a copy, in which the other part's writes arrive. So a refusal is stored,
//! and the other replicas of its generation take it over if their data shows the same reason.

use crate::generation::{Generation, MAX_REFUSALS, Refusal, Source};
use crate::peer_generations::{PeerGeneration, PeerGenerations, Stance};
use crate::protection::ALWAYS;
use bruit_data_structures::Hlc;
use bruit_proto::{PeerId, Wall, mutant};

/// What a replica knows when it decides whether to follow a generation.
#[derive(Clone, Copy)]
pub(crate) struct Evidence<'a> {
    pub(crate) database: u64,
    pub(crate) generation: &'a Generation,
    pub(crate) is_readable: bool,
    /// The replica's own [protection](crate::protection::Protection::until).
    pub(crate) protected_until: Wall,
    /// The part of that protection which outlasts the process.
    pub(crate) stored_protection: Wall,
    pub(crate) refusals: &'a [Refusal],
    pub(crate) peers: &'a PeerGenerations,
}

/// What a follower does about an old value that its target generation lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Keep the value, refuse the generation, and store this protection.
    Refuse { protected_until: Wall },
    /// Ask the members again, because a handshake with a protected replica may have been lost.
    Wait,
    /// Drop the value, and save it as lost.
    Drop,
}

/// What a replica must store after it has reviewed its refusals.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Review {
    pub(crate) refusals: Vec<Refusal>,
    /// The protection that comes with the refusals of its peers.
    pub(crate) protected_until: Wall,
}

/// Returns the least protection that holds against `horizon`.
fn just_after(horizon: Hlc) -> Wall {
    Wall(horizon.wall().0 + 1)
}

impl Evidence<'_> {
    /// Decides on an old value that `target` lacks.
    pub(crate) fn decide(&self, target: &Generation, has_heard_members: bool) -> Decision {
        let horizon = target.horizon();
        // A further purge on a side that the replica has refused does not end its protection.
        let is_continued = self.refusals.iter().any(|refusal| {
            self.stored_protection > refusal.horizon.wall()
                && target.lineage().any(|id| id == refusal.source.generation)
        });
        let continued = if is_continued { just_after(horizon) } else { Wall::default() };
        let extended = Evidence { protected_until: self.protected_until.max(continued), ..*self };
        if extended.is_protected(horizon) {
            Decision::Refuse { protected_until: self.protection_to_store(horizon).max(continued) }
        } else if has_heard_members {
            Decision::Drop
        } else {
            Decision::Wait
        }
    }

    /// Returns the protection that a refusal must store, so that it outlasts this process even if
    /// `horizon` is in the future.
    pub(crate) fn protection_to_store(&self, horizon: Hlc) -> Wall {
        if self.protected_until == ALWAYS { just_after(horizon) } else { Wall::default() }
    }

    /// Takes over the refusals of peers, and withdraws those whose reason has ended, for example
    /// because a delete was on its way. `has_reason` checks a refusal against the local data.
    pub(crate) fn review(&self, has_reason: impl Fn(&Refusal) -> bool) -> Review {
        let mut refusals = self.refusals.to_vec();
        refusals.retain(|refusal| {
            has_reason(refusal) && (refusal.held.is_none() || self.is_protected(refusal.horizon))
        });
        let mut protected_until = Wall::default();
        for stance in self.companions() {
            for refusal in stance.refusals.iter().filter(|refusal| has_reason(refusal)) {
                if stance.protected_until > refusal.horizon.wall() {
                    protected_until = protected_until.max(just_after(refusal.horizon));
                } else if refusal.held.is_some() {
                    continue;
                }
                if refusals.iter().all(|known| known.source != refusal.source) {
                    refusals.push(*refusal);
                }
            }
        }
        refusals.truncate(MAX_REFUSALS);
        Review { refusals, protected_until }
    }

    /// Returns `true` if this replica refuses the generation of `peer`, or the other way round.
    pub(crate) fn has_diverged_from(&self, peer: PeerId) -> bool {
        self.peers.get(&peer).is_some_and(|known| {
            refuses(self.refusals, known.source()) || refuses(known.refusals(), self.source())
        })
    }

    /// Returns `true` if a live replica of `source` is protected against `horizon`.
    pub(crate) fn has_protected_peer(&self, source: Source, horizon: Hlc) -> bool {
        self.peers.values().any(|known| {
            known.source() == source && known.progress.stance.protected_until > horizon.wall()
        })
    }

    /// Returns `true` if this replica, or a live one of its generation, is protected. A new member
    /// of a running cluster depends on the latter.
    fn is_protected(&self, horizon: Hlc) -> bool {
        let theirs = self.companions().map(|stance| stance.protected_until);
        self.is_readable
            && theirs.fold(self.protected_until, Ord::max) > horizon.wall()
            && !mutant("protected replica drops its keys")
    }

    /// Returns the stances of the live replicas in the local generation. An incomplete copy has no
    /// companions.
    fn companions(&self) -> impl Iterator<Item = &Stance> {
        let is_companion =
            |known: &&PeerGeneration| self.is_readable && known.source() == self.source();
        self.peers.values().filter(is_companion).map(|known| &known.progress.stance)
    }

    fn source(&self) -> Source {
        Source { database: self.database, generation: self.generation.id() }
    }
}

/// Returns `true` if one of the `refusals` names `source`.
pub(crate) fn refuses(refusals: &[Refusal], source: Source) -> bool {
    refusals.iter().any(|refusal| refusal.source == source)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peer_generations::fixtures::{DATABASE, peer, purged, refusal_of};

    /// The horizon of the generation on offer.
    const HORIZON: u64 = 100;
    const NONE: Wall = Wall(0);
    const LATER: Wall = Wall(HORIZON + 1);

    fn target() -> Generation {
        purged(&Generation::default(), HORIZON)
    }

    /// Passes `check` the evidence of an unpurged, readable replica, changed by each word of `facts`.
    fn given<T>(facts: &str, check: impl FnOnce(Evidence<'_>) -> T) -> T {
        let unpurged = Generation::default();
        let mut refusals = Vec::new();
        let mut is_readable = true;
        let mut stored = NONE;
        let mut current = NONE;
        let mut other = peer(&unpurged);
        let stance = &mut other.progress.stance;
        let revived = Refusal { held: None, ..refusal_of(&target()) };
        for fact in facts.split_whitespace() {
            match fact {
                "incomplete" => is_readable = false,
                "running" => current = ALWAYS,
                "compared-at-horizon" => stored = Wall(HORIZON),
                "compared-later" => stored = LATER,
                "refuses" => refusals.push(refusal_of(&target())),
                "refuses-revival" => refusals.push(revived),
                "peer-running" => stance.protected_until = ALWAYS,
                "peer-refuses" => stance.refusals.push(refusal_of(&target())),
                "peer-refuses-revival" => stance.refusals.push(revived),
                "peer-refuses-us" => stance.refusals.push(refusal_of(&unpurged)),
                "peer-purged" => other.progress.generation = target(),
                _ => panic!("{fact}"),
            }
        }
        check(Evidence {
            database: DATABASE,
            generation: &unpurged,
            is_readable,
            protected_until: current.max(stored),
            stored_protection: stored,
            refusals: &refusals,
            peers: &[(PeerId(2), other)].into(),
        })
    }

    #[test]
    fn when_a_value_is_dropped() {
        let refuse = |protected_until| Decision::Refuse { protected_until };
        let next = purged(&target(), 200);
        let fork = purged(&Generation::default(), 200);
        for (facts, target, expected) in [
            ("", &target(), Decision::Drop),
            ("compared-at-horizon", &target(), Decision::Drop),
            ("compared-later", &target(), refuse(NONE)),
            ("running", &target(), refuse(LATER)),
            ("running incomplete", &target(), Decision::Drop),
            ("peer-running", &target(), refuse(NONE)),
            ("peer-running peer-purged", &target(), Decision::Drop),
            ("compared-later", &next, Decision::Drop),
            ("compared-later refuses", &next, refuse(Wall(201))),
            ("compared-later refuses", &fork, Decision::Drop),
            ("refuses-revival", &next, Decision::Drop),
        ] {
            assert_eq!(given(facts, |it| it.decide(target, true)), expected, "{facts}");
            let unheard = if expected == Decision::Drop { Decision::Wait } else { expected };
            assert_eq!(given(facts, |it| it.decide(target, false)), unheard, "{facts}");
        }
    }

    #[test]
    fn which_refusals_a_review_keeps() {
        for (facts, count, protected_until) in [
            ("refuses compared-later", 1, NONE),
            ("refuses", 0, NONE),
            ("refuses-revival", 1, NONE),
            ("peer-refuses peer-running", 1, LATER),
            ("peer-refuses peer-running refuses", 1, LATER),
            ("peer-refuses peer-running incomplete", 0, NONE),
            ("peer-refuses peer-running peer-purged", 0, NONE),
            ("peer-refuses", 0, NONE),
            ("peer-refuses-revival", 1, NONE),
        ] {
            let review = given(facts, |it| it.review(|_| true));
            assert_eq!(review.refusals.len(), count, "{facts}");
            assert_eq!(review.protected_until, protected_until, "{facts}");
            let without_reason = Review { refusals: Vec::new(), protected_until: NONE };
            assert_eq!(given(facts, |it| it.review(|_| false)), without_reason, "{facts}");
        }
    }

    #[test]
    fn a_refusal_on_either_side_is_a_divergence() {
        for (facts, expected) in [
            ("peer-purged", false),
            ("peer-purged refuses", true),
            ("peer-purged peer-refuses-us", true),
            ("refuses peer-refuses", false),
        ] {
            assert_eq!(given(facts, |it| it.has_diverged_from(PeerId(2))), expected, "{facts}");
        }
    }
}
