//! The steps by which a replica moves to a later generation.
//!
//! 1. **Copy** the data of a settled donor, and note the keys that it has.
//! 2. **Drop** the old values of other keys. Each is saved as lost, and leaves a tombstone.
//! 3. **Commit** the generation.
//! 4. **Sweep** the old tombstones, except those that the donor still needs.
//! 5. **Settle**, and offer the generation to others.
//!
//! Each of the last three starts once the previous step is on disk. A crash before the commit
//! leaves a valid copy of the earlier generation, and after it the sweep resumes. The node that
//! purges starts at the commit.

use crate::generation::Source;
use crate::origin::Origin;
use crate::table::Table;
use bruit_kit::Span;
use bruit_proto::{Duration, Path, StreamId, Time};

/// The pause between the steps of a scan, in which the node serves its clients.
pub(super) const STEP_INTERVAL: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(super) struct Follower {
    phase: Option<Phase>,
    /// The other database that the replica joins at the commit, and when it had that age.
    database: Option<(Origin, Time)>,
    /// The stream on which a donor has announced the copy that this node has asked for.
    verified_stream: Option<StreamId>,
    /// Whether the choice of donors may have changed.
    needs_review: bool,
    /// No copy or scan step starts before this time.
    not_before: Time,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Copy(Source),
    Drop(Span),
    Commit { has_copied: bool },
    Sweep(Span),
    EndSweep,
    Settle,
}

/// What the replica has to do next.
pub(super) enum Action {
    /// Nothing before this time, or else before the next input.
    Wait(Option<Time>),
    /// Call [`Follower::begin_copy`] if a later generation is on offer.
    ChooseOffer,
    /// Keep the transfer running from a peer that still offers the copy.
    ReviewDonors,
    /// Drop old values from the start of this span, and call [`Follower::on_scanned`].
    Drop(Span),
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
            Some(Phase::Copy(_)) if needs_review => return Action::ReviewDonors,
            None | Some(Phase::Copy(_)) => return Action::Wait(None),
            // The end of a batch causes the next turn.
            _ if !is_stored => return Action::Wait(None),
            _ if !is_due => return Action::Wait(Some(self.not_before)),
            Some(Phase::Drop(span)) => Action::Drop(span),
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

    pub(super) fn begin_copy(&mut self, source: Source, database: Option<(Origin, Time)>) {
        self.phase = Some(Phase::Copy(source));
        self.database = database;
    }

    pub(super) fn begin_own_purge(&mut self) {
        self.phase = Some(Phase::Commit { has_copied: false });
    }

    pub(super) fn on_copied(&mut self) {
        if self.is_copying() {
            self.phase = Some(Phase::Drop(Span::ALL));
        }
    }

    /// Takes the part of a span that a step of a scan has left.
    pub(super) fn on_scanned(&mut self, rest: Option<Span>) {
        self.phase = Some(match self.phase {
            Some(Phase::Drop(_)) => rest.map_or(Phase::Commit { has_copied: true }, Phase::Drop),
            _ => rest.map_or(Phase::EndSweep, Phase::Sweep),
        });
    }

    pub(super) fn abandon(&mut self, retry_at: Time) {
        *self = Follower { not_before: retry_at, ..Follower::default() };
    }

    pub(super) fn is_active(&self) -> bool {
        self.phase.is_some()
    }

    pub(super) fn set_verified_stream(&mut self, stream: Option<StreamId>) {
        self.verified_stream = stream;
    }

    pub(super) fn is_verified(&self, path: Path) -> bool {
        path.stream().is_some() && path.stream() == self.verified_stream
    }

    pub(super) fn check_invariants(&self, table: &Table) {
        let is_sweeping = matches!(self.phase, Some(Phase::Sweep(_) | Phase::EndSweep));
        let is_uncommitted =
            matches!(self.phase, Some(Phase::Copy(_) | Phase::Drop(_) | Phase::Commit { .. }));
        assert_eq!(table.is_in_transition(), self.phase.is_some(), "a follower has a transition");
        assert_eq!(table.is_sweeping(), is_sweeping, "the table records an unfinished sweep");
        assert!(is_uncommitted || !self.is_joining(), "the commit joins the other database");
    }

    pub(super) fn request_review(&mut self) {
        self.needs_review = true;
    }

    /// Returns the copy that is being fetched.
    pub(super) fn source(&self) -> Option<Source> {
        match self.phase {
            Some(Phase::Copy(source)) => Some(source),
            _ => None,
        }
    }

    pub(super) fn is_copying(&self) -> bool {
        self.source().is_some()
    }

    /// Returns `true` if the entries of another database are arriving.
    pub(super) fn is_joining(&self) -> bool {
        self.database.is_some()
    }

    /// Returns the progress of the sweep, in thousandths.
    pub(super) fn swept_permille(&self) -> u16 {
        match self.phase {
            Some(Phase::Copy(_) | Phase::Drop(_) | Phase::Commit { .. }) => 0,
            Some(Phase::Sweep(rest)) => ((u128::from(rest.from.0) * 1000) >> 64) as u16,
            Some(Phase::EndSweep | Phase::Settle) | None => 1000,
        }
    }
}
