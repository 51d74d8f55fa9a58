//! Decides what happens when the local database meets that of a peer.
//!
//! The two sides reach matching decisions, at the latest in the next handshake.

use crate::admission::{Admission, Standing};
use crate::generation::{Part, Source};
use crate::origin::{Origin, protects_established};
use std::collections::BTreeSet;

/// What a node knows when a handshake arrives.
#[derive(Clone, Copy)]
pub(crate) struct Meeting<'a> {
    pub(crate) mine: Part<'a>,
    pub(crate) theirs: Part<'a>,
    pub(crate) admission: Admission,
    /// The local replica holds entries that another may need.
    pub(crate) has_data: bool,
    /// One side refuses to follow the generation of the other.
    pub(crate) has_diverged: bool,
    /// The database identifies the node's cluster, so it only completes earlier merges.
    pub(crate) is_pinned: bool,
    pub(crate) merge_request: Option<&'a MergeRequest>,
    /// The node has just adopted a database, or is following a generation.
    pub(crate) is_busy: bool,
}

/// The merge that the operator has agreed to. It waits for the other side without a deadline and
/// cannot be undone, so it names what the operator has seen.
#[derive(Clone, Debug)]
pub(crate) enum MergeRequest {
    /// With the next other database that the node meets.
    NextDatabase,
    /// With one of these databases.
    Databases(BTreeSet<u64>),
    /// With one of these parts of the local database. A further purge on either side voids the
    /// request, because the merge would undo its deletes too.
    Diverged { mine: Source, theirs: Vec<Source> },
}

/// What a node does about the database of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Nothing: it is the same.
    Same,
    /// Switch to it. If the local data `yields`, it only adds keys; otherwise the last write wins.
    Adopt { yields: bool },
    /// Switch to it in the same way, which fulfils the operator's request.
    Merge { yields: bool },
    /// Join it by copying its generation, because either database has been purged.
    Follow(Join),
    /// Switch to it in a later handshake.
    Defer,
    /// Wait for the peer to switch.
    Lead,
    /// List it as merged. It is younger but has the lower id, so the peer switches only then.
    Absorb,
    /// Stay apart until the operator merges the two.
    Conflict,
}

/// The ways of joining another database if either has been purged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Join {
    /// The local database has been merged into it.
    Adopt,
    /// This node merges the two into a new generation.
    Unite,
}

impl Meeting<'_> {
    pub(crate) fn decide(&self) -> Decision {
        let decision = if self.has_diverged { Decision::Conflict } else { self.compare() };
        // Parts of one database belong to one cluster, so even a pinned node may reunite them.
        let reunites = decision == Decision::Conflict
            && self.is_reunion_requested()
            && self.is_purged()
            && self.mine.origin.whole
            && self.mine.origin.is_related_to(self.theirs.origin);
        if reunites { Decision::Follow(Join::Unite) } else { decision }
    }

    fn is_reunion_requested(&self) -> bool {
        let Some(MergeRequest::Diverged { mine, theirs }) = self.merge_request else {
            return false;
        };
        *mine == self.mine.source() && theirs.contains(&self.theirs.source())
    }

    fn is_merge_requested(&self) -> bool {
        match self.merge_request {
            Some(MergeRequest::NextDatabase) => true,
            Some(MergeRequest::Databases(ids)) => {
                ids.iter().any(|id| self.theirs.origin.includes(*id))
            }
            Some(MergeRequest::Diverged { .. }) | None => false,
        }
    }

    fn is_purged(&self) -> bool {
        self.mine.generation.is_purged() || self.theirs.generation.is_purged()
    }

    fn compare(&self) -> Decision {
        let mine = self.mine.origin;
        let theirs = self.theirs.origin;
        if mine.id == theirs.id {
            return Decision::Same;
        }
        let was_merged = theirs.merged.contains(&mine.id);
        let has_merged = mine.merged.contains(&theirs.id);
        let is_withheld = self.admission.is_withheld();
        let is_purged = self.is_purged();
        // A purged database gives way only to one whose generation includes its purges.
        let may_follow = self.theirs.generation.descends_from(self.mine.generation);
        let may_lead = self.mine.generation.descends_from(self.theirs.generation);

        // Which database has precedence, if either has.
        let priority = |origin: &Origin| (origin.filled, !origin.is_young(), !origin.id);
        let mut lead = Decision::Lead;
        let is_theirs_first = if is_withheld {
            // No peer adopts a withheld database, so that one has to move.
            let is_copy = self.admission.standing == Standing::Copied;
            let gives_way = if theirs.filled { mine.is_young() } else { is_copy };
            (was_merged || (theirs.whole && gives_way)).then_some(true)
        } else if was_merged && has_merged {
            // Without a tie-break, each would follow the other forever.
            let loses_tie = (mine.whole, theirs.id) < (theirs.whole, mine.id);
            Some(if is_purged { may_follow } else { loses_tie })
        } else if was_merged || has_merged {
            Some(was_merged)
        } else if !mine.is_young() && !theirs.is_young() {
            None
        } else if priority(mine) > priority(theirs) {
            Some(false)
        } else if mine.filled && mine.age > theirs.age && protects_established() {
            // Only the side that would lose compares the ages, so latency cannot make both wait.
            lead = Decision::Absorb;
            Some(false)
        } else {
            Some(true)
        };

        // How the local data would enter the other database, and whether it can now.
        let fills_empty_database = is_withheld && !theirs.filled && !was_merged;
        let yields = self.has_data
            && mine.yields_to(theirs)
            && !self.mine.generation.is_purged()
            && !fills_empty_database;
        let must_follow = is_purged && self.has_data && !yields;
        // Another database has what an incomplete copy lacks only if it has absorbed this one.
        let is_supplied = mine.whole || !mine.filled || was_merged;
        // A node that stops serving until it has copied the data waits for a peer that can donate.
        let is_empty_member = mine.whole && !mine.filled && self.admission.is_replicated;
        let must_copy = yields || (is_empty_member && theirs.filled);
        let has_donor = !must_copy || (theirs.whole && theirs.filled);
        let can_adopt = !self.is_busy && is_supplied && has_donor && !must_follow;
        let can_unite = is_purged && mine.whole;
        let keeps_identity = is_theirs_first == Some(false) && lead == Decision::Lead;

        match is_theirs_first {
            _ if self.is_pinned && !was_merged && !keeps_identity => Decision::Conflict,
            Some(true) if may_follow && can_adopt => Decision::Adopt { yields },
            Some(true) if may_follow && must_follow => Decision::Follow(Join::Adopt),
            Some(true) if may_follow => Decision::Defer,
            Some(false) if may_lead => lead,
            _ if self.is_merge_requested() && can_adopt => Decision::Merge { yields },
            _ if self.is_merge_requested() && can_unite => Decision::Follow(Join::Unite),
            Some(true) if !theirs.filled && can_unite => Decision::Follow(Join::Unite),
            _ => Decision::Conflict,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Decision::*;
    use super::*;
    use crate::generation::Generation;
    use bruit_data_structures::Hlc;
    use bruit_proto::PeerId;

    /// Returns a complete, established database with data, changed by each word of `facts`.
    fn database(id: u64, other: u64, facts: &str) -> (Origin, Generation) {
        let mut origin = Origin { id, age: 60_000, filled: true, whole: true, merged: Vec::new() };
        let mut generation = Generation::default();
        for fact in facts.split_whitespace() {
            match fact {
                "young" => origin.age = 30_000,
                "younger" => origin.age = 29_000,
                "empty" => origin.filled = false,
                "incomplete" => origin.whole = false,
                "has-merged" => origin.add_merged(&[other]),
                "has-absorbed" => origin.absorb(&Origin { id: other, ..Origin::NONE }),
                "purged" => generation = generation.next(id, Hlc(1)),
                _ => assert!(
                    ["copied", "requests", "reunites", "busy", "pinned", "diverged"]
                        .contains(&fact),
                    "{fact}"
                ),
            }
        }
        (origin, generation)
    }

    fn decide((id, facts): (u64, &str), (other, other_facts): (u64, &str)) -> Decision {
        let mine = database(id, other, facts);
        // A withheld database is not offered as complete.
        let theirs = database(other, id, &other_facts.replace("copied", "incomplete"));
        let is_copied = facts.contains("copied");
        let standing = if is_copied { Standing::Copied } else { Standing::Admitted };
        let mine = Part { origin: &mine.0, generation: &mine.1 };
        let theirs = Part { origin: &theirs.0, generation: &theirs.1 };
        let request = facts.split_whitespace().find_map(|fact| match fact {
            "requests" => Some(MergeRequest::NextDatabase),
            "reunites" => {
                Some(MergeRequest::Diverged { mine: mine.source(), theirs: vec![theirs.source()] })
            }
            _ => None,
        });
        let meeting = Meeting {
            mine,
            theirs,
            admission: Admission { owner: PeerId(1), standing, is_replicated: !is_copied },
            has_data: mine.origin.filled,
            merge_request: request.as_ref(),
            has_diverged: facts.contains("diverged"),
            is_pinned: facts.contains("pinned"),
            is_busy: facts.contains("busy"),
        };
        meeting.decide()
    }

    #[test]
    fn what_each_side_decides() {
        let yields = Adopt { yields: true };
        let adopts = Adopt { yields: false };
        // The side with the lower id comes first.
        for (low, high, decisions) in [
            ("", "", [Conflict, Conflict]),
            ("requests", "", [Merge { yields: false }, Conflict]),
            ("requests incomplete", "", [Conflict, Conflict]),
            ("young", "", [yields, Lead]),
            ("young busy", "", [Defer, Lead]),
            ("young", "incomplete", [Defer, Lead]),
            ("empty", "young", [adopts, Lead]),
            ("young", "younger", [Lead, yields]),
            ("younger", "young", [Lead, Absorb]),
            ("younger", "young has-absorbed", [yields, Lead]),
            ("", "has-merged", [adopts, Lead]),
            ("has-merged", "has-merged", [Lead, adopts]),
            ("young copied", "younger", [yields, Defer]),
            ("copied", "empty", [adopts, Defer]),
            ("empty pinned", "", [Conflict, Lead]),
            ("younger", "young pinned", [Lead, Conflict]),
            ("pinned", "has-merged pinned", [adopts, Lead]),
            ("purged", "purged", [Conflict, Conflict]),
            ("purged requests", "", [Follow(Join::Unite), Conflict]),
            ("", "purged has-merged", [Follow(Join::Adopt), Lead]),
            ("diverged", "purged has-merged diverged", [Conflict, Conflict]),
            ("purged", "has-merged", [Conflict, Conflict]),
            ("purged reunites pinned", "has-merged", [Follow(Join::Unite), Conflict]),
            ("purged reunites", "", [Conflict, Conflict]),
            ("purged requests pinned", "", [Conflict, Conflict]),
        ] {
            let actual = [decide((10, low), (20, high)), decide((20, high), (10, low))];
            assert_eq!(actual, decisions, "{low:?} meets {high:?}");
        }
    }

    #[test]
    fn one_side_leads_exactly_if_the_other_adopts() {
        let all = ["", "young", "empty", "young empty"];
        for (low, high) in all.into_iter().flat_map(|low| all.map(|high| (low, high))) {
            let decisions = [decide((10, low), (20, high)), decide((20, high), (10, low))];
            let agree = matches!(decisions, [Lead, Adopt { .. }] | [Adopt { .. }, Lead]);
            assert_eq!(agree, (low, high) != ("", ""), "{low:?} meets {high:?}");
        }
    }
}
