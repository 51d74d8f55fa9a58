//! The steps by which a replica moves to a later generation.
//!
//! 1. **Survey** the settled donors. A replica that the purger has checked, and that still has the
//!    same old values, continues at the commit.
//! 2. **Copy** the data of one, and note the keys that it has.
//! 3. **Drop** the old values of other keys, and save each as lost. A mirror's copies come last.
//! 4. **Commit** the generation.
//! 5. **Sweep** the old tombstones, except those that the donor still needs.
//! 6. **Settle**, and offer the generation to others.
//!
//! Until the commit, the replica can [refuse](crate::divergence) the generation. Each of the last
//! three steps starts once the previous one is on disk. A crash before the commit leaves a valid
//! copy of the earlier generation, and after it the sweep resumes. The node that purges starts at
//! the commit.

use super::survey::{self, Survey};
use crate::compare::Ranges;
use crate::generation::Source;
use crate::{Origin, Table};
use bruit_data_structures::Span;
use bruit_proto::{Duration, Path, StreamId, Time, Wall};

/// The pause between the steps of a scan, in which the node serves its clients.
pub(super) const STEP_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(crate) struct Follower {
    phase: Option<Phase>,
    started: Time,
    /// A donor's wall time, and when it was reported.
    donor_time: Option<(Wall, Time)>,
    /// The other database that the replica joins at the commit, and when it had that age.
    database: Option<(Origin, Time)>,
    /// The stream on which a donor has announced the copy that this node has asked for.
    verified_stream: Option<StreamId>,
    /// Whether the choice of donors may have changed.
    needs_review: bool,
    /// No copy or scan step starts before this time.
    not_before: Time,
    copies: DoomedCopies,
}

/// The state of the copies from a mirror that the first scan for old values has passed over.
#[derive(Debug, Default, PartialEq, Eq)]
enum DoomedCopies {
    #[default]
    None,
    Deferred,
    Dropping,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Survey(Source, Survey),
    Copy(Source),
    Drop(Source, Span),
    Commit { has_copied: bool },
    Sweep(Span),
    EndSweep,
    Settle,
}

/// What the replica has to do next.
pub(super) enum Action {
    /// Nothing before this time, or else before the next input.
    Wait(Option<Time>),
    /// Call [`Follower::begin`] if a later generation is on offer.
    ChooseOffer,
    /// Ask a donor for a report, and pass that to [`Follower::on_report`].
    AskDonor,
    /// Keep the transfer running from a peer that still offers the copy.
    ReviewDonors,
    /// Drop old values from the start of this span, and call [`Follower::on_scanned`].
    Drop(Source, Span),
    /// Switch to the generation, and to `database` if there is one.
    Commit {
        has_copied: bool,
        database: Option<Origin>,
    },
    /// Remove old tombstones from the start of this span, and call [`Follower::on_scanned`].
    Sweep(Span),
    EndSweep,
    Settle,
}

impl Follower {
    /// Creates the state of a starting replica, whose log may have an unfinished sweep.
    pub(super) fn new(is_sweeping: bool) -> Follower {
        Follower { phase: is_sweeping.then_some(Phase::Sweep(Span::ALL)), ..Follower::default() }
    }

    /// Returns the next action. `is_stored` says whether the previous one is on disk.
    pub(super) fn next(&mut self, now: Time, is_stored: bool) -> Action {
        let needs_review = std::mem::take(&mut self.needs_review);
        let is_due = now >= self.not_before;
        let action = match self.phase {
            None if needs_review && is_due => return Action::ChooseOffer,
            Some(Phase::Survey(source, ref mut survey)) => {
                self.phase = Some(match survey.next(now) {
                    survey::Step::Wait(until) => return Action::Wait(Some(until)),
                    survey::Step::Ask => return Action::AskDonor,
                    survey::Step::Equal => Phase::Commit { has_copied: false },
                    survey::Step::Different => Phase::Copy(source),
                });
                self.needs_review = true;
                return self.next(now, is_stored);
            }
            Some(Phase::Copy(_)) if needs_review => return Action::ReviewDonors,
            None | Some(Phase::Copy(_)) => return Action::Wait(None),
            // The end of a batch causes the next turn.
            _ if !is_stored => return Action::Wait(None),
            _ if !is_due => return Action::Wait(Some(self.not_before)),
            Some(Phase::Drop(source, span)) => Action::Drop(source, span),
            Some(Phase::Commit { has_copied }) => {
                self.phase = Some(Phase::Sweep(Span::ALL));
                let database = self.database.take().map(|(origin, at)| Origin {
                    age: origin.age.saturating_add(now.since(at).as_millis() as u64),
                    ..origin
                });
                Action::Commit { has_copied, database }
            }
            Some(Phase::Sweep(span)) => Action::Sweep(span),
            Some(Phase::EndSweep) => {
                self.phase = Some(Phase::Settle);
                Action::EndSweep
            }
            Some(Phase::Settle) => {
                *self = Follower::default();
                Action::Settle
            }
        };
        self.not_before = now + STEP_INTERVAL;
        action
    }

    /// Starts following `source`, with a survey if the local data `may_match` it.
    pub(super) fn begin(&mut self, now: Time, source: Source, may_match: bool) {
        let survey = Phase::Survey(source, Survey::default());
        self.phase = Some(if may_match { survey } else { Phase::Copy(source) });
        self.started = now;
        self.needs_review = true;
    }

    /// Makes the commit join a database, which had its age at the time `at`.
    pub(super) fn join(&mut self, origin: Origin, at: Time) {
        self.database = Some((origin, at));
    }

    pub(super) fn on_report(&mut self, now: Time, wall: Wall, matching: Ranges) {
        if let Some(Phase::Survey(_, survey)) = &mut self.phase {
            survey.on_report(matching);
            self.donor_time = Some((wall, now));
        }
    }

    /// Returns the current time by a donor's clock, if one has reported it.
    pub(super) fn donor_time(&self, now: Time) -> Option<Wall> {
        let (wall, at) = self.donor_time?;
        Some(Wall(wall.0.saturating_add(now.since(at).as_millis() as u64)))
    }

    pub(super) fn started(&self) -> Time {
        self.started
    }

    /// Repeats the last step of a scan at this time.
    pub(super) fn postpone(&mut self, until: Time) {
        self.not_before = until;
    }

    pub(super) fn begin_own_purge(&mut self) {
        self.phase = Some(Phase::Commit { has_copied: false });
    }

    pub(super) fn on_copied(&mut self) {
        if let Some(Phase::Copy(source)) = self.phase {
            self.phase = Some(Phase::Drop(source, Span::ALL));
        }
    }

    /// Requests a second scan for old values, in which the replica can no longer refuse.
    pub(super) fn defer_copies(&mut self) {
        self.copies = DoomedCopies::Deferred;
    }

    pub(super) fn is_dropping_copies(&self) -> bool {
        self.copies == DoomedCopies::Dropping
    }

    /// Takes the part of a span that a step of a scan has left.
    pub(super) fn on_scanned(&mut self, rest: Option<Span>) {
        self.phase = Some(match self.phase {
            Some(Phase::Drop(source, _))
                if rest.is_none() && self.copies == DoomedCopies::Deferred =>
            {
                self.copies = DoomedCopies::Dropping;
                Phase::Drop(source, Span::ALL)
            }
            Some(Phase::Drop(source, _)) => {
                rest.map_or(Phase::Commit { has_copied: true }, |rest| Phase::Drop(source, rest))
            }
            _ => rest.map_or(Phase::EndSweep, Phase::Sweep),
        });
    }

    pub(super) fn abandon(&mut self, retry_at: Time) {
        *self = Follower { not_before: retry_at, ..Follower::default() };
    }

    pub(super) fn set_verified_stream(&mut self, stream: Option<StreamId>) {
        self.verified_stream = stream;
    }

    pub(crate) fn is_verified(&self, path: Path) -> bool {
        path.stream().is_some() && path.stream() == self.verified_stream
    }

    pub(crate) fn check_invariants(&self, table: &Table) {
        let is_sweeping = matches!(self.phase, Some(Phase::Sweep(_) | Phase::EndSweep));
        let is_uncommitted = matches!(
            self.phase,
            Some(Phase::Survey(..) | Phase::Copy(_) | Phase::Drop(..) | Phase::Commit { .. })
        );
        assert_eq!(
            table.horizon.is_in_transition(),
            self.phase.is_some(),
            "a follower has a transition"
        );
        assert_eq!(
            table.horizon.is_sweeping(),
            is_sweeping,
            "the table records an unfinished sweep"
        );
        assert!(is_uncommitted || !self.is_joining(), "the commit joins the other database");
    }

    pub(super) fn request_review(&mut self) {
        self.needs_review = true;
    }

    /// Returns the copy that is being surveyed or fetched.
    pub(crate) fn source(&self) -> Option<Source> {
        match self.phase {
            Some(Phase::Survey(source, _) | Phase::Copy(source)) => Some(source),
            _ => None,
        }
    }

    /// Like [`source`](Follower::source), but only until a donor has announced its copy.
    pub(super) fn awaited_source(&self) -> Option<Source> {
        self.source().filter(|_| self.verified_stream.is_none())
    }

    pub(crate) fn is_copying(&self) -> bool {
        matches!(self.phase, Some(Phase::Copy(_)))
    }

    /// Returns `true` if the entries of another database are arriving.
    pub(super) fn is_joining(&self) -> bool {
        self.database.is_some()
    }

    /// Returns the progress of the sweep, in thousandths.
    pub(super) fn swept_permille(&self) -> u16 {
        match self.phase {
            Some(Phase::Survey(..) | Phase::Copy(_) | Phase::Drop(..) | Phase::Commit { .. }) => 0,
            Some(Phase::Sweep(rest)) => ((u128::from(rest.from.0) * 1000) >> 64) as u16,
            Some(Phase::EndSweep | Phase::Settle) | None => 1000,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::RangeChecksums;

    const SOURCE: Source = Source { database: 1, generation: 2 };

    /// Returns the names of the actions that a story causes. Each `next` or `unstored` is a turn,
    /// a second after the previous one.
    fn actions(story: &str) -> String {
        let mut follower = Follower::default();
        let mut now = Time::ZERO;
        let mut names = Vec::new();
        let equal = Ranges::matching(&RangeChecksums::default(), &RangeChecksums::default());
        for event in story.split_whitespace() {
            match event {
                "crashed-in-sweep" => follower = Follower::new(true),
                "review" => follower.request_review(),
                "survey" | "copy" => follower.begin(now, SOURCE, event == "survey"),
                "purge" => follower.begin_own_purge(),
                "equal" => follower.on_report(now, Wall(0), equal),
                "differs" => follower.on_report(now, Wall(0), Ranges::default()),
                "copied" => follower.on_copied(),
                "scanned-part" => follower.on_scanned(Some(Span::ALL)),
                "scanned" => follower.on_scanned(None),
                "postpone" => follower.postpone(now + Duration::from_secs(2)),
                "abandon" => follower.abandon(now + Duration::from_secs(2)),
                "next" | "unstored" => {
                    now = now + Duration::from_secs(1);
                    names.push(match follower.next(now, event == "next") {
                        Action::Wait(_) => "wait",
                        Action::ChooseOffer => "choose",
                        Action::AskDonor => "ask",
                        Action::ReviewDonors => "fetch",
                        Action::Drop(..) => "drop",
                        Action::Commit { has_copied: true, .. } => "commit-copy",
                        Action::Commit { has_copied: false, .. } => "commit",
                        Action::Sweep(_) => "sweep",
                        Action::EndSweep => "end-sweep",
                        Action::Settle => "settle",
                    });
                }
                _ => panic!("{event}"),
            }
        }
        names.join(" ")
    }

    #[test]
    fn which_steps_a_follower_takes() {
        for (story, expected) in [
            ("next review next next", "wait choose wait"),
            ("survey next equal next next", "ask commit sweep"),
            ("survey differs differs next differs next", "ask fetch"),
            ("survey copied next", "ask"),
            ("copy next next equal next", "fetch wait wait"),
            ("copy copied next scanned-part next scanned next", "drop drop commit-copy"),
            ("copy copied postpone next next", "wait drop"),
            ("copy copied abandon review next review next", "wait choose"),
            ("copy copied scanned unstored next unstored next", "wait commit-copy wait sweep"),
            ("purge next next scanned next next next", "commit sweep end-sweep settle wait"),
            ("crashed-in-sweep next scanned unstored next unstored", "sweep wait end-sweep wait"),
        ] {
            assert_eq!(actions(story), expected, "{story}");
        }
    }
}
