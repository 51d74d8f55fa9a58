use super::timed::Course;
use super::{Alone, CATALOG, Crash, Experiment, Outcome, Round, Setup, Whole};

/// A validated [`Setup`] that is ready to run.
#[derive(Clone, Debug)]
pub enum Known {
    /// A protocol that runs on its own.
    Alone(Alone),
    /// A protocol that runs within full-stack nodes.
    Whole(Whole),
}

impl Known {
    /// Validates `setup` for `experiment`.
    ///
    /// # Errors
    /// Returns an error if the protocol is unknown, a setting is invalid, or the protocol does not support the experiment.
    pub fn new(setup: &Setup, experiment: &Experiment) -> Result<Known, String> {
        let name = setup.name.as_str();
        if Alone::NAMES.contains(&name) {
            return Alone::new(setup, experiment).map(Known::Alone);
        }
        if !Whole::NAMES.contains(&name) {
            let names = CATALOG.map(|entry| entry.name).join(", ");
            return Err(format!("unknown protocol {name:?}: expected one of {names}"));
        }
        match experiment.crash {
            Some(crash @ Crash::Root { .. }) => Err(crash.misplaced(name)),
            _ => Whole::new(setup.clone(), experiment).map(Known::Whole),
        }
    }

    /// Returns the names of all subjects.
    pub fn names() -> Vec<&'static str> {
        [&Alone::NAMES[..], &Whole::NAMES].concat()
    }

    /// Runs the experiment, as a timed simulation if [`is_timed`](Self::is_timed) and otherwise in synchronous cycles. Calls
    /// `on_cycle` after each cycle.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn watch(&self, experiment: &Experiment, mut each: impl FnMut(&Round)) -> Outcome {
        match self {
            Known::Alone(alone) if !self.is_timed(experiment) => alone.subject().in_cycles(experiment, &mut each),
            _ => self.watch_timed(experiment, |course| {
                if course.round.cycle > 0 {
                    each(&course.round);
                }
                true
            }),
        }
    }

    /// Runs the experiment as a timed simulation. Calls `on_cycle` after each cycle, starting with cycle 0 for time zero, and
    /// stops if it returns `false`.
    ///
    /// The default latency is 20 to 80 ms for a standalone protocol, and that of a single data centre for full-stack nodes.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn watch_timed(&self, experiment: &Experiment, mut each: impl FnMut(&Course) -> bool) -> Outcome {
        match self {
            Known::Alone(alone) => alone.subject().timed(experiment, &mut each),
            Known::Whole(whole) => whole.watch(experiment, &mut each),
        }
    }

    /// Returns a warning if the results of `experiment` are easy to misinterpret.
    pub fn caveat(&self, experiment: &Experiment) -> Option<&'static str> {
        let crash = matches!(experiment.crash, Some(Crash::Nodes { .. }));
        (crash && matches!(self, Known::Alone(Alone::Tree(_)))).then_some(
            "this tree runs without a failure detector, so nodes below a crashed one stay unreachable with any repair mode; \
             `events:spread=tree` runs full-stack nodes, where membership reports the crash",
        )
    }

    /// Returns whether the item is an average, in which case outcomes have an [error](Outcome::error).
    pub fn estimates(&self) -> bool {
        matches!(self, Known::Alone(alone) if alone.estimates())
    }

    /// Returns whether `experiment` runs as a timed simulation. Full-stack nodes and tree aggregation always do.
    pub fn is_timed(&self, experiment: &Experiment) -> bool {
        match self {
            Known::Alone(alone) => experiment.latency.is_some() || alone.is_timed(),
            Known::Whole(_) => true,
        }
    }
}
