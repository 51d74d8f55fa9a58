//! The moment at which a [root crash](Crash::Root) occurs.
//!
//! A fixed time would be unfair: the root of a tree is done after one cycle, while direct mail
//! needs one for every eight nodes. The crash is therefore defined by the origin's own work. It
//! occurs after a fraction of the copies of the item that the origin would otherwise send.
//!
//! With direct mail and trees, that is one copy for each recipient of the [send
//! loop](Subject::sends). With the other protocols the number depends on the run, so a *rehearsal*
//! counts it: the same run without the crash. Runs are deterministic, so the real one equals its
//! rehearsal up to the crash.

use super::{Crash, Experiment, Subject};
use bruit_sim::CrashMidSend;
use bruit_sim::cycles::Overlay;
use serde::Serialize;

/// The fraction 1, in parts per million.
const WHOLE_PPM: u32 = 1_000_000;
/// The number of copies that a rehearsal plans. No origin sends as many, so the fault only counts
/// them.
pub(super) const UNLIMITED_COPIES: u32 = u32::MAX;

/// The copies of the item that the origin sent before its [crash](Crash::Root).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct OriginCopies {
    /// The number of copies that the origin sent, including lost ones.
    pub sent: u32,
    /// The number of copies that it sends without the crash.
    pub planned: u32,
}

/// A root crash whose moment has been determined.
#[derive(Clone, Copy)]
pub(super) struct OriginCrash {
    origin: u32,
    planned: u32,
    /// The number of copies after which the origin crashes.
    pub(super) after: u32,
}

impl OriginCrash {
    /// Returns the crash of an origin that would send `planned` copies, or `None` if `experiment`
    /// has no root crash.
    pub(super) fn new(experiment: &Experiment, planned: u32) -> Option<OriginCrash> {
        let Some(Crash::Root { ppm }) = experiment.crash else { return None };
        let after = u64::from(planned) * u64::from(ppm) / u64::from(WHOLE_PPM);
        Some(OriginCrash { origin: experiment.origin(), planned, after: after as u32 })
    }

    /// Like [`new`](Self::new), with the copies of the rehearsal if there was one, and otherwise
    /// those of the send loop.
    pub(super) fn of_subject<S: Subject>(
        subject: &S,
        overlay: &S::Overlay,
        experiment: &Experiment,
        rehearsed: Option<u32>,
    ) -> Option<OriginCrash> {
        let origin = experiment.origin();
        let planned =
            rehearsed.or_else(|| subject.sends(overlay.ids().id(origin), &overlay.view(origin)))?;
        OriginCrash::new(experiment, planned)
    }

    /// Returns the fault to arm in an engine. `is_copy` selects the messages that count.
    pub(super) fn fault<M>(self, is_copy: fn(&M) -> bool) -> CrashMidSend<M> {
        CrashMidSend::new(self.origin, self.after, is_copy)
    }

    /// Returns the result of a run in which the origin sent this many copies.
    pub(super) fn copies(self, sent: u32) -> OriginCopies {
        OriginCopies { sent, planned: self.planned }
    }
}

impl Experiment {
    /// Returns whether the origin crashes while it sends the item.
    pub fn has_root_crash(&self) -> bool {
        matches!(self.crash, Some(Crash::Root { .. }))
    }

    /// Returns the rehearsal of this experiment, to be run with [`UNLIMITED_COPIES`]. It ends at
    /// the default horizon at the latest, so that an adaptive horizon and the fixed one that
    /// replays its run give the same crash.
    pub(super) fn rehearsal(&self) -> Experiment {
        Experiment {
            crash: Some(Crash::Root { ppm: WHOLE_PPM }),
            horizon: self.horizon.min(Experiment::HORIZON),
            ..*self
        }
    }
}
