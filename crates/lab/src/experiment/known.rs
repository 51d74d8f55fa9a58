use super::timed::Course;
use super::{Alone, CATALOG, Crash, Experiment, Outcome, Round, Setup, Whole};

/// What a [`Setup`] can name: a protocol alone, or one among those that whole nodes run.
#[derive(Clone, Debug)]
pub enum Known {
    /// Alone.
    Alone(Alone),
    /// In whole nodes.
    Whole(Whole),
}

impl Known {
    /// Reads a set-up for an experiment.
    ///
    /// # Errors
    /// Names what is wrong with the set-up.
    pub fn new(setup: &Setup, experiment: &Experiment) -> Result<Known, String> {
        let name = setup.name.as_str();
        if Alone::NAMES.contains(&name) {
            return Alone::new(setup, experiment).map(Known::Alone);
        }
        if !Whole::NAMES.contains(&name) {
            let names = CATALOG.map(|entry| entry.name).join(", ");
            return Err(format!("no protocol is called {name}: there are {names}"));
        }
        match experiment.crash {
            Some(crash @ Crash::Root { .. }) => Err(crash.misplaced(name)),
            _ => Whole::new(setup.clone(), experiment).map(Known::Whole),
        }
    }

    /// Their names.
    pub fn names() -> Vec<&'static str> {
        [&Alone::NAMES[..], &Whole::NAMES].concat()
    }

    /// Runs it, in cycles or in timed events as the experiment says; whole nodes always live in timed events. `each` hears of
    /// each cycle.
    ///
    /// # Panics
    /// If there are fewer than two nodes.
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

    /// Runs it in timed events; `each` hears of each cycle, the first of which is what happens at time zero, and ends the run by
    /// saying no. Without a latency packets of a protocol alone take 20 to 80 ms, and whole nodes are in one data centre.
    ///
    /// # Panics
    /// See [`watch`](Known::watch).
    pub fn watch_timed(&self, experiment: &Experiment, mut each: impl FnMut(&Course) -> bool) -> Outcome {
        match self {
            Known::Alone(alone) => alone.subject().timed(experiment, &mut each),
            Known::Whole(whole) => whole.watch(experiment, &mut each),
        }
    }

    /// What the figures of an experiment do not show, if whoever reads them may think that they do.
    pub fn caveat(&self, experiment: &Experiment) -> Option<&'static str> {
        let crash = matches!(experiment.crash, Some(Crash::Nodes { .. }));
        (crash && matches!(self, Known::Alone(Alone::Tree(_)))).then_some(
            "no failure detector runs beside this tree, so nodes below a crashed one stay cut off, whatever the repair; \
             `events:spread=tree` runs complete nodes, where membership reports the crash",
        )
    }

    /// Whether the item is an average, so that outcomes have an [error](Outcome::error).
    pub fn estimates(&self) -> bool {
        matches!(self, Known::Alone(alone) if alone.estimates())
    }

    /// Whether an experiment is run in timed events.
    pub fn is_timed(&self, experiment: &Experiment) -> bool {
        match self {
            Known::Alone(alone) => experiment.latency.is_some() || alone.is_timed(),
            Known::Whole(_) => true,
        }
    }
}
