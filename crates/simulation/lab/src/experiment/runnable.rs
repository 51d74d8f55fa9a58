use super::detail::Recording;
use super::origin_crash::UNLIMITED_COPIES;
use super::timed::CycleTrace;
use super::{
    CATALOG, Crash, Engine, Experiment, FullStack, OnGraph, Outcome, Round, Setup, Standalone, hint,
};
use crate::topology::LinkTraffic;

/// A validated [`Setup`] that is ready to run.
#[derive(Clone, Debug)]
pub enum Runnable {
    /// A protocol that runs on its own.
    Standalone(Standalone),
    /// A standalone protocol that runs on a topology.
    OnGraph(OnGraph),
    /// A protocol that runs within full-stack nodes.
    FullStack(FullStack),
}

impl Runnable {
    /// Validates `setup` for `experiment`.
    ///
    /// # Errors
    /// Returns an error if the protocol is unknown, a setting is invalid, or the protocol does not
    /// support the experiment.
    pub fn new(setup: &Setup, experiment: &Experiment) -> Result<Runnable, String> {
        let name = setup.name.as_str();
        if !Runnable::names().contains(&name) {
            if let Some(hint) = hint(name) {
                return Err(format!("cannot run {name:?} here: {hint}"));
            }
            let names = CATALOG.map(|entry| entry.name).join(", ");
            return Err(format!("unknown protocol {name:?}: expected one of {names}"));
        }
        let topology = setup.topology()?;
        let setup = setup.without_topology();
        if let Some(topology) = topology {
            return OnGraph::new(&setup, topology, experiment).map(Runnable::OnGraph);
        }
        if Standalone::NAMES.contains(&name) {
            return Standalone::new(&setup, experiment).map(Runnable::Standalone);
        }
        FullStack::new(setup, experiment).map(Runnable::FullStack)
    }

    /// Returns the names of all subjects.
    pub fn names() -> Vec<&'static str> {
        [&Standalone::NAMES[..], &FullStack::NAMES].concat()
    }

    /// Runs the experiment, as a timed simulation if [`is_timed`](Self::is_timed) and otherwise in
    /// synchronous cycles. Calls `on_cycle` after each cycle.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn watch(&self, experiment: &Experiment, mut on_cycle: impl FnMut(&Round)) -> Outcome {
        self.run_while(experiment, &mut |round, _| {
            if round.cycle > 0 {
                on_cycle(round);
            }
            true
        })
        .0
    }

    /// Like [`watch`](Self::watch), but stops if `on_cycle` returns `false`. A timed simulation
    /// also reports time zero, and passes the hash of the run so far.
    pub(super) fn run_while(
        &self,
        experiment: &Experiment,
        on_cycle: &mut dyn FnMut(&Round, Option<u64>) -> bool,
    ) -> (Outcome, Option<LinkTraffic>) {
        if self.is_timed(experiment) {
            return self.record(experiment, Recording::default(), |trace| {
                on_cycle(&trace.round, Some(trace.hash))
            });
        }
        let rehearsed = self.rehearse(experiment, Engine::Cycles(&mut |_| true));
        self.run(experiment, rehearsed, Engine::Cycles(&mut |round| on_cycle(round, None)))
    }

    /// Runs the experiment as a timed simulation, and records what `recording` selects, unless the
    /// nodes are full-stack. Calls `on_cycle` after each cycle, starting with cycle 0 for time
    /// zero, and stops if it returns `false`. Also returns the traffic per link if the protocol
    /// runs on a topology.
    ///
    /// The default latency is 20 to 80 ms for a standalone protocol, and that of a single data
    /// centre for full-stack nodes.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn record(
        &self,
        experiment: &Experiment,
        recording: Recording,
        mut on_cycle: impl FnMut(&CycleTrace) -> bool,
    ) -> (Outcome, Option<LinkTraffic>) {
        self.record_while(experiment, recording, &|| true, &mut on_cycle)
    }

    /// Like [`record`](Self::record), and also stops if `is_wanted` returns `false`. Unlike
    /// `on_cycle`, it is called during the unrecorded run that determines the moment of a root
    /// crash.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn record_while(
        &self,
        experiment: &Experiment,
        recording: Recording,
        is_wanted: &dyn Fn() -> bool,
        on_cycle: &mut dyn FnMut(&CycleTrace) -> bool,
    ) -> (Outcome, Option<LinkTraffic>) {
        let rehearsed =
            self.rehearse(experiment, Engine::Timed(Recording::default(), &mut |_| is_wanted()));
        self.run(
            experiment,
            rehearsed,
            Engine::Timed(recording, &mut |trace| is_wanted() && on_cycle(trace)),
        )
    }

    /// Returns the number of copies that the origin sends without its crash, if a
    /// [rehearsal](super::origin_crash) is needed.
    fn rehearse(&self, experiment: &Experiment, engine: Engine<'_>) -> Option<u32> {
        if !experiment.has_root_crash() || self.standalone().is_some_and(Standalone::has_send_loop)
        {
            return None;
        }
        let (outcome, _) = self.run(&experiment.rehearsal(), Some(UNLIMITED_COPIES), engine);
        outcome.origin_copies.map(|copies| copies.sent)
    }

    fn run(
        &self,
        experiment: &Experiment,
        rehearsed: Option<u32>,
        engine: Engine<'_>,
    ) -> (Outcome, Option<LinkTraffic>) {
        match (self, engine) {
            (Runnable::Standalone(standalone), engine) => {
                (standalone.subject().run(experiment, rehearsed, engine), None)
            }
            (Runnable::OnGraph(on_graph), engine) => on_graph.run(experiment, rehearsed, engine),
            (Runnable::FullStack(nodes), Engine::Timed(_, on_cycle)) => {
                (nodes.watch(experiment, rehearsed, on_cycle), None)
            }
            (Runnable::FullStack(_), Engine::Cycles(_)) => {
                unreachable!("full-stack nodes always run as a timed simulation")
            }
        }
    }

    fn standalone(&self) -> Option<&Standalone> {
        match self {
            Runnable::Standalone(standalone) | Runnable::OnGraph(OnGraph { standalone, .. }) => {
                Some(standalone)
            }
            Runnable::FullStack(_) => None,
        }
    }

    /// Returns a warning if the results of `experiment` are easy to misinterpret.
    pub fn caveat(&self, experiment: &Experiment) -> Option<&'static str> {
        let Standalone::Tree(tree) = self.standalone()? else { return None };
        match experiment.crash? {
            Crash::Root { .. } if !tree.has_repair() => None,
            _ => Some(
                "this tree runs without a failure detector, so no repair mode replaces the copies \
                 that a crashed node has not sent; `events:spread=tree` runs full-stack nodes, \
                 where membership reports the crash",
            ),
        }
    }

    /// Returns whether this is anti-entropy among nodes that store nothing but the new item.
    pub fn reconciles_single_item(&self) -> bool {
        matches!(
            self.standalone(),
            Some(Standalone::AntiEntropy(subject)) if subject.has_single_item()
        )
    }

    /// Returns whether the item is an average, in which case outcomes have an
    /// [error](Outcome::error).
    pub fn estimates(&self) -> bool {
        self.standalone().is_some_and(Standalone::estimates)
    }

    /// Returns whether `experiment` runs as a timed simulation. Full-stack nodes and tree
    /// aggregation always do.
    pub fn is_timed(&self, experiment: &Experiment) -> bool {
        match self {
            Runnable::Standalone(standalone) => {
                experiment.latency.is_some() || standalone.is_timed()
            }
            Runnable::OnGraph(_) => experiment.latency.is_some(),
            Runnable::FullStack(_) => true,
        }
    }
}
