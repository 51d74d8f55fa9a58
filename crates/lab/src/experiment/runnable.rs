use super::detail::Recording;
use super::timed::CycleTrace;
use super::{CATALOG, Crash, Engine, Experiment, FullStack, OnGraph, Outcome, Round, Setup, Standalone};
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
    /// Returns an error if the protocol is unknown, a setting is invalid, or the protocol does not support the experiment.
    pub fn new(setup: &Setup, experiment: &Experiment) -> Result<Runnable, String> {
        let name = setup.name.as_str();
        if !Runnable::names().contains(&name) {
            let names = CATALOG.map(|entry| entry.name).join(", ");
            return Err(format!("unknown protocol {name:?}: expected one of {names}"));
        }
        let (topology, setup) = (setup.topology()?, setup.without_topology());
        if let Some(topology) = topology {
            return OnGraph::new(&setup, topology, experiment).map(Runnable::OnGraph);
        }
        if Standalone::NAMES.contains(&name) {
            return Standalone::new(&setup, experiment).map(Runnable::Standalone);
        }
        match experiment.crash {
            Some(crash @ Crash::Root { .. }) => Err(crash.unsupported_message(name)),
            _ => FullStack::new(setup, experiment).map(Runnable::FullStack),
        }
    }

    /// Returns the names of all subjects.
    pub fn names() -> Vec<&'static str> {
        [&Standalone::NAMES[..], &FullStack::NAMES].concat()
    }

    /// Runs the experiment, as a timed simulation if [`is_timed`](Self::is_timed) and otherwise in synchronous cycles. Calls
    /// `on_cycle` after each cycle.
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

    /// Like [`watch`](Self::watch), but stops if `on_cycle` returns `false`. A timed simulation also reports time zero, and
    /// passes the hash of the run so far.
    pub(super) fn run_while(
        &self,
        experiment: &Experiment,
        on_cycle: &mut dyn FnMut(&Round, Option<u64>) -> bool,
    ) -> (Outcome, Option<LinkTraffic>) {
        match self {
            Runnable::Standalone(standalone) if !self.is_timed(experiment) => {
                (standalone.subject().run(experiment, Engine::Cycles(&mut |round| on_cycle(round, None))), None)
            }
            Runnable::OnGraph(on_graph) if !self.is_timed(experiment) => {
                on_graph.run(experiment, Engine::Cycles(&mut |round| on_cycle(round, None)))
            }
            _ => self.record(experiment, Recording::default(), |trace| on_cycle(&trace.round, Some(trace.hash))),
        }
    }

    /// Runs the experiment as a timed simulation, and records what `recording` selects, unless the nodes are full-stack. Calls
    /// `on_cycle` after each cycle, starting with cycle 0 for time zero, and stops if it returns `false`. Also returns the
    /// traffic per link if the protocol runs on a topology.
    ///
    /// The default latency is 20 to 80 ms for a standalone protocol, and that of a single data centre for full-stack nodes.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub fn record(
        &self,
        experiment: &Experiment,
        recording: Recording,
        mut on_cycle: impl FnMut(&CycleTrace) -> bool,
    ) -> (Outcome, Option<LinkTraffic>) {
        match self {
            Runnable::Standalone(standalone) => {
                (standalone.subject().run(experiment, Engine::Timed(recording, &mut on_cycle)), None)
            }
            Runnable::OnGraph(on_graph) => on_graph.run(experiment, Engine::Timed(recording, &mut on_cycle)),
            Runnable::FullStack(full_stack) => (full_stack.watch(experiment, &mut on_cycle), None),
        }
    }

    /// Returns a warning if the results of `experiment` are easy to misinterpret.
    pub fn caveat(&self, experiment: &Experiment) -> Option<&'static str> {
        let crash = matches!(experiment.crash, Some(Crash::Nodes { .. }));
        (crash && matches!(self, Runnable::Standalone(Standalone::Tree(_)))).then_some(
            "this tree runs without a failure detector, so nodes below a crashed one stay unreachable with any repair mode; \
             `events:spread=tree` runs full-stack nodes, where membership reports the crash",
        )
    }

    /// Returns whether the item is an average, in which case outcomes have an [error](Outcome::error).
    pub fn estimates(&self) -> bool {
        matches!(self, Runnable::Standalone(standalone) | Runnable::OnGraph(OnGraph { standalone, .. }) if standalone.estimates())
    }

    /// Returns whether `experiment` runs as a timed simulation. Full-stack nodes and tree aggregation always do.
    pub fn is_timed(&self, experiment: &Experiment) -> bool {
        match self {
            Runnable::Standalone(standalone) => experiment.latency.is_some() || standalone.is_timed(),
            Runnable::OnGraph(_) => experiment.latency.is_some(),
            Runnable::FullStack(_) => true,
        }
    }
}
