//! Experiments (`bruit lab run`): one protocol disseminates one item among n nodes, under faults.
//!
//! An [`Experiment`] gives the number of nodes and the faults: message loss, a [`Crash`] of the
//! origin or of some nodes at the end of a cycle, churn, and a partition between the lower and
//! upper half of the nodes. A run ends when no node is infective, or at the horizon. With a
//! protocol that never terminates, it ends when all live nodes have the item. With churn, it always
//! lasts until the horizon. By default, time advances in synchronous [`Cycles`], in which a contact
//! and its replies complete within one cycle. Multicast is measured in hops instead, so each of its
//! messages takes one cycle.
//!
//! An epidemic protocol can be restricted to a [topology](crate::topology). Its run also ends if
//! the item can spread no further.
//!
//! Protocols that depend on each other run in [`FullStack`] nodes, always as a [timed]
//! simulation.
//!
//! A [`Subject`] is a protocol with its settings. It defines how to create a node, how to inject
//! the item, and which epidemic [`State`] a node is in. Any protocol can be run here by
//! implementing it. A [`Setup`] is the text form of a subject: a name followed by settings, such as
//! `rumor:exchange=pull,k=2`.
//!
//! An [`Outcome`] covers only live nodes: a crashed node counts as neither reached nor missed.
//! Delays are in cycles. `t50` and `t99` are the first cycles at whose end 50% and 99% of the live
//! nodes have the item, and `last` is the cycle of the last arrival. A timed simulation reports the
//! exact times instead. Traffic and messages are divided by the initial number of nodes. The terms
//! residue, traffic and delay are from Demers et al. 1987, section 1.4. With churn, the residue and
//! the delays count only the nodes that were live from the start until the last of them got the
//! item.
//!
//! For a protocol that [estimates](Subject::estimate) an average, the item is the average of the
//! values of the live nodes, which changes when nodes crash or join. A node has the item while its
//! estimate is within a tolerance. These nodes take turns within a cycle, so that their exchanges
//! do not overlap.
//!
//! Runs are deterministic. The origin and the nodes that crash depend only on the seed, so two
//! subjects that are run with the same seed see the same faults.

mod aggregation;
mod antientropy;
mod averaging;
mod backing;
mod catalog;
mod cohort;
mod crash;
mod delays;
pub mod detail;
mod flooding;
mod full_stack;
mod hints;
mod horizon;
mod item;
mod latency;
mod mail;
mod message_size;
mod on_graph;
mod origin_crash;
mod outcome;
mod packet_kind;
mod partition;
mod population;
mod recorder;
mod rumor;
mod runnable;
mod scenario;
mod setup;
mod share;
mod standalone;
mod subject;
pub mod timed;
mod tree;
mod true_average;
mod update_rate;

use bruit_sim::cycles::{CYCLE, Cycles, MessageStats, Overlay};
use cohort::Cohort;
use detail::Recording;
use origin_crash::OriginCrash;
use outcome::{NetworkTotals, TrafficTotals};
use std::ops::RangeInclusive;
use std::rc::Rc;
use true_average::TrueAverage;

pub use aggregation::TreeAggregation;
pub use antientropy::Reconciliation;
pub use averaging::GossipAveraging;
pub use backing::{Backable, WithAntiEntropy};
pub use catalog::{CATALOG, Entry, FIGURES, Setting};
pub use crash::Crash;
pub use delays::Delays;
pub use flooding::Flooding;
pub use full_stack::FullStack;
pub use hints::hint;
pub use horizon::Horizon;
pub use latency::Latency;
pub use mail::DirectMail;
pub use on_graph::OnGraph;
pub use origin_crash::OriginCopies;
pub use outcome::{Outcome, Round};
pub use packet_kind::PacketKind;
pub use partition::Partition;
pub use population::{Churn, Population, STALE_CYCLES};
pub use rumor::RumorMongering;
pub use runnable::Runnable;
pub use scenario::Scenario;
pub use setup::Setup;
pub use share::Share;
pub use standalone::Standalone;
pub use subject::{Estimate, State, Subject};
pub use tree::SpanningTree;
pub use update_rate::UpdateCost;

/// The environment that a subject runs in: cluster size, seed and faults.
#[derive(Clone, Copy, Debug)]
pub struct Experiment {
    /// The number of nodes, at least 2.
    pub nodes: u32,
    /// The seed of all random number generators.
    pub seed: u64,
    /// The message loss, in parts per million.
    pub loss_ppm: u32,
    /// The crash to inject, if any.
    pub crash: Option<Crash>,
    /// The fraction of nodes that leave permanently in each cycle, in parts per million. The same
    /// number of nodes join, without the item. A node that left stays in all peer tables for ten
    /// more cycles.
    pub churn_ppm: u32,
    /// The cycles in which the two halves of the cluster are partitioned, if any.
    pub cut: Option<Partition>,
    /// The packet latency, which selects a [timed] simulation. `None` selects synchronous
    /// cycles.
    pub latency: Option<Latency>,
    /// The maximum number of cycles.
    pub horizon: u64,
}

/// Runs the subject that `setup` names. Calls `on_cycle` after each cycle.
///
/// # Errors
/// Returns an error, without running anything, if `setup` is invalid.
///
/// # Panics
/// Panics if there are fewer than two nodes.
pub fn run(
    setup: &Setup,
    experiment: &Experiment,
    on_cycle: impl FnMut(&Round),
) -> Result<Outcome, String> {
    Ok(Runnable::new(setup, experiment)?.watch(experiment, on_cycle))
}

/// The engine of a run, with its callback for each cycle. The run stops if the callback returns
/// `false`.
enum Engine<'a> {
    Cycles(&'a mut dyn FnMut(&Round) -> bool),
    Timed(Recording, &'a mut dyn FnMut(&timed::CycleTrace) -> bool),
}

/// A type-erased [`Subject`]. It ensures that each subject is compiled once per engine, regardless
/// of the number of callers.
trait AnySubject {
    /// Runs the experiment. `rehearsed` is the number of copies that the origin sent in a
    /// [rehearsal](origin_crash), if any.
    fn run(&self, experiment: &Experiment, rehearsed: Option<u32>, engine: Engine<'_>) -> Outcome;
}

impl<S: Subject> AnySubject for S {
    fn run(&self, experiment: &Experiment, rehearsed: Option<u32>, engine: Engine<'_>) -> Outcome {
        match engine {
            Engine::Cycles(on_cycle) => watch(self, experiment, rehearsed, on_cycle),
            Engine::Timed(recording, on_cycle) => {
                timed::watch(self, experiment, rehearsed, recording, on_cycle)
            }
        }
    }
}

/// Runs a subject in synchronous cycles. Calls `on_cycle` after each cycle, and stops if it returns
/// `false`.
fn watch<S: Subject>(
    subject: &S,
    experiment: &Experiment,
    rehearsed: Option<u32>,
    on_cycle: &mut dyn FnMut(&Round) -> bool,
) -> Outcome {
    assert!(experiment.nodes >= 2, "an experiment needs at least two nodes");
    let overlay = subject.overlay(experiment);
    let ids = overlay.ids();
    let node = |i: u32| subject.node(ids.id(i));
    let origin_crash = OriginCrash::of_subject(subject, &overlay, experiment, rehearsed);
    let mut cycles = Cycles::new(experiment.seed, overlay, node);
    cycles.set_wall_start(subject.wall_start());
    cycles.measure_bytes_with(S::message_size);
    if S::HOP_BY_HOP {
        cycles.hop_by_hop();
    }
    if S::IN_TURN {
        cycles.sequential();
    }
    if let Some(links) = subject.links().map(Rc::clone) {
        cycles.tap(move |from, to, _| links.count(from, to));
    }
    let mut population = Population::new(experiment);
    for slot in population.departed() {
        cycles.set_up(slot, false);
    }
    if let Some(crash) = origin_crash {
        cycles.arm(crash.fault(S::is_send));
    }
    cycles.command(experiment.origin(), |protocol, cx| subject.begin(protocol, cx));
    cycles.set_loss(experiment.loss_ppm);
    cycles.shuffle();
    let mut outcome = Outcome::default();
    let mut totals = TrafficTotals::default();
    for node in population.crashed(0) {
        cycles.set_up(node, false);
    }
    let mut true_average = TrueAverage::compute(subject, cycles.live());
    let mut informed = count_informed(subject, true_average, &cycles);
    let mut cohort = Cohort::of(experiment);
    if let Some(cohort) = &mut cohort {
        cohort.record(&states(subject, &cycles));
    }
    while cycles.cycle() < experiment.horizon && !outcome.over {
        let received_before = cycles.delivered();
        cycles.split(experiment.is_cut(cycles.cycle() + 1).then_some(experiment.slots() / 2));
        cycles.step();
        let cycle = cycles.cycle();
        let now_informed = count_informed(subject, true_average, &cycles);
        if now_informed > informed {
            outcome.last = cycle as f64;
        }
        informed = now_informed;
        let crashed = population.crashed(cycle);
        let replaced = population.apply_churn(cycle);
        for node in crashed.iter() {
            cycles.set_up(*node, false);
        }
        for (leaves, joins) in &replaced {
            cycles.set_up(*leaves, false);
            totals.add(subject, &cycles.replace(*joins, node(*joins)));
        }
        if !crashed.is_empty() || !replaced.is_empty() {
            true_average = TrueAverage::compute(subject, cycles.live());
            informed = count_informed(subject, true_average, &cycles);
        }
        let round = count(subject, true_average, &cycles, cycles.delivered() - received_before);
        outcome.record(&round);
        outcome.record_delays(&round);
        if let Some(cohort) = &mut cohort {
            cohort.record(&states(subject, &cycles));
        }
        let quiet =
            || !cycles.has_in_flight() && cycles.live().all(|protocol| subject.is_quiet(protocol));
        outcome.over = experiment.is_over::<S>(&round, quiet)
            || outcome.last < cycle as f64 && is_confined(subject, &cycles);
        if !on_cycle(&round) {
            break;
        }
    }
    if let Some(cohort) = &cohort {
        cohort.write_to(&mut outcome);
    }
    for protocol in cycles.protocols() {
        totals.add(subject, protocol);
    }
    let MessageStats { delivered, wasted, bytes, .. } = cycles.stats();
    if let Some((crash, fault)) = origin_crash.zip(cycles.mid_send()) {
        totals.discard(fault.suppressed());
        outcome.origin_copies = Some(crash.copies(fault.completed()));
    }
    totals.close(&mut outcome, experiment, NetworkTotals { received: delivered, wasted, bytes });
    outcome
}

/// Returns the state of every slot, as a change at the end of the current cycle.
fn states<S: Subject>(subject: &S, cycles: &Cycles<S::Protocol, S::Overlay>) -> Vec<timed::Change> {
    let at_us = cycles.cycle() * CYCLE.as_micros() as u64;
    let change = |(node, protocol): (u32, &S::Protocol)| {
        let now = if cycles.is_up(node) { subject.state(protocol) as u8 } else { timed::CRASHED };
        timed::Change { at_us, node, now, from: None }
    };
    (0..).zip(cycles.protocols()).map(change).collect()
}

/// Returns whether the subject runs on a graph in which the item can spread no further.
fn is_confined<S: Subject>(subject: &S, cycles: &Cycles<S::Protocol, S::Overlay>) -> bool {
    let Some(graph) = subject.split_graph() else { return false };
    if cycles.has_in_flight() {
        return false;
    }
    let states: Vec<State> = cycles.protocols().map(|protocol| subject.state(protocol)).collect();
    on_graph::is_confined::<S>(graph, |node| cycles.is_up(node).then_some(states[node as usize]))
}

/// Returns the number of nodes that have the item, including crashed ones.
fn count_informed<S: Subject>(
    subject: &S,
    true_average: TrueAverage,
    cycles: &Cycles<S::Protocol, S::Overlay>,
) -> usize {
    cycles
        .protocols()
        .filter(|protocol| true_average.state(subject, protocol) != State::Susceptible)
        .count()
}

fn count<S: Subject>(
    subject: &S,
    true_average: TrueAverage,
    cycles: &Cycles<S::Protocol, S::Overlay>,
    messages: u64,
) -> Round {
    let error = true_average.error(subject, cycles.live());
    let mut round =
        Round { cycle: cycles.cycle(), susceptible: 0, infective: 0, removed: 0, messages, error };
    for protocol in cycles.live() {
        let counter = match true_average.state(subject, protocol) {
            State::Susceptible => &mut round.susceptible,
            State::Infective => &mut round.infective,
            State::Removed => &mut round.removed,
        };
        *counter += 1;
    }
    round
}

/// Quotes `text` if a POSIX shell would not read it as one literal word.
fn shell_word(text: &str) -> String {
    let is_literal = text.chars().all(|c| c.is_alphanumeric() || "_-./@%+,:=".contains(c));
    if is_literal { text.to_owned() } else { format!("'{}'", text.replace('\'', "'\\''")) }
}

impl Experiment {
    /// The valid range for the number of nodes.
    pub const NODES: RangeInclusive<u32> = 2..=10_000_000;
    /// The default horizon, in cycles. The command line treats it as [adaptive](Horizon::Adaptive).
    pub const HORIZON: u64 = 1000;

    /// Creates an experiment without faults, in synchronous cycles and with the default horizon.
    pub const fn new(nodes: u32, seed: u64) -> Experiment {
        Experiment {
            nodes,
            seed,
            loss_ppm: 0,
            crash: None,
            churn_ppm: 0,
            cut: None,
            latency: None,
            horizon: Experiment::HORIZON,
        }
    }

    /// Returns the node at which the item is injected.
    pub fn origin(&self) -> u32 {
        (self.seed % u64::from(self.nodes)) as u32
    }

    /// Sets the option that the command line calls `key`. Returns `false` if there is no such
    /// option.
    ///
    /// # Errors
    /// Returns an error if `value` is not valid for the option.
    pub fn set(&mut self, key: &str, value: &str) -> Result<bool, String> {
        let invalid_value = || format!("invalid value {value:?} for {key}");
        let given = Some(value).filter(|value| *value != "none");
        match key {
            "nodes" => {
                self.nodes = value
                    .parse()
                    .ok()
                    .filter(|n| Experiment::NODES.contains(n))
                    .ok_or_else(invalid_value)?
            }
            "loss" => {
                self.loss_ppm = value.parse().map(|Share(ppm)| ppm).map_err(|_| invalid_value())?
            }
            "crash" => self.crash = given.map(str::parse).transpose()?,
            "churn" => self.churn_ppm = value.parse().map(|Churn(ppm)| ppm)?,
            "cut" => self.cut = given.map(str::parse).transpose()?,
            "latency" => self.latency = given.map(str::parse).transpose()?,
            "horizon" => self.horizon = value.parse().map_err(|_| invalid_value())?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Returns the command that reproduces this experiment with `setup`, on any machine.
    pub fn command(&self, setup: &Setup) -> String {
        let Experiment { nodes, seed, loss_ppm, crash, churn_ppm, cut, latency, horizon } = self;
        let mut words = vec![format!("bruit lab run {}", setup.without_topology().display_name())];
        words.extend(
            setup
                .topology_argument()
                .map(|topology| format!("--topology {}", shell_word(&topology))),
        );
        words.push(format!("--nodes {nodes} --loss {}", Share(*loss_ppm)));
        words.extend(crash.map(|crash| format!("--crash {crash}")));
        words.extend((*churn_ppm > 0).then(|| format!("--churn {}", Share(*churn_ppm))));
        words.extend(cut.map(|cut| format!("--cut {cut}")));
        words.extend(latency.map(|latency| format!("--latency {latency}")));
        words.push(format!("--horizon {horizon} --seed {seed}"));
        words.join(" ")
    }

    /// Returns whether the run is finished after `round`.
    fn is_over<S: Subject>(&self, round: &Round, is_quiet: impl FnOnce() -> bool) -> bool {
        match S::ENDLESS {
            // With churn there are always new nodes without the item.
            _ if self.churn_ppm > 0 => round.cycle >= self.horizon,
            // An item that no live node has is lost. An average is not, because the estimates can
            // still converge.
            true => round.susceptible == 0 || round.informed() == 0 && round.error.is_none(),
            false => is_quiet(),
        }
    }

    /// Returns whether the halves are partitioned in `cycle`.
    fn is_cut(&self, cycle: u64) -> bool {
        self.cut.is_some_and(|cut| (cut.from..cut.to).contains(&cycle))
    }
}
