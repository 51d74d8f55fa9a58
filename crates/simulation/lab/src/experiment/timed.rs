//! Timed simulation of an experiment: packets have a latency, and state changes and packets are
//! recorded.
//!
//! A cycle is one second of virtual time. A crash after cycle 5 occurs at five seconds, and a
//! partition in cycles 3 to 7 lasts from two seconds to seven. All nodes start at time zero, when
//! the item is injected. The run finishes at the end of the first cycle in which no node spreads
//! the item and no packet from an infective node can still be in flight.
//!
//! The hash of a run is 64-bit FNV-1a (Fowler, Noll, Vo 1991) over one byte per node, in node
//! order, at time zero and at the end of each cycle: 0 for susceptible, 1 for infective, 2 for
//! removed and 3 for crashed. With churn there are more slots than nodes, and
//! a vacant slot is also hashed as 3.

use super::cohort::Cohort;
use super::detail::{Detail, EdgeChange, EstimateChange, Recording};
use super::on_graph::is_confined;
use super::population::Population;
use super::recorder::Recorder;
use super::true_average::TrueAverage;
use super::{
    Experiment, NetworkTotals, OriginCrash, Outcome, PacketKind, Round, Subject, TrafficTotals,
};
use bruit_proto::{Protocol, Time};
use bruit_sim::cycles::{CYCLE, Overlay};
use bruit_sim::{Observer, Solo};

/// The state code of a slot whose node has crashed or left.
pub const CRASHED: u8 = 3;

/// A state change of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The time of the change, in microseconds.
    pub at_us: u64,
    /// The node that changed.
    pub node: u32,
    /// The new state: 0 for susceptible, 1 for infective, 2 for removed, or [`CRASHED`].
    pub now: u8,
    /// The sender of the message that caused the change, if any.
    pub from: Option<u32>,
}

/// A recorded packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Packet {
    /// The send time, in microseconds.
    pub sent_us: u64,
    /// The arrival time in microseconds, or `None` if the packet is lost.
    pub arrives_us: Option<u64>,
    /// The sending node.
    pub from: u32,
    /// The receiving node.
    pub to: u32,
}

/// The record of one cycle. Cycle 0 covers time zero.
#[derive(Clone, Debug)]
pub struct CycleTrace {
    /// The node counts at the end of the cycle.
    pub round: Round,
    /// The hash of the run so far.
    pub hash: u64,
    /// The state changes, in order of time.
    pub changes: Vec<Change>,
    /// The sampling interval: one in this many packets was recorded.
    pub one_in: u64,
    /// The sampled packets, in order of send time.
    pub packets: Vec<Packet>,
    /// The kind of each sampled packet.
    pub kinds: Vec<PacketKind>,
    /// The protocol-specific events, if a [`Recording`] selects them.
    pub detail: Detail,
}

/// Runs a subject as a timed simulation. Calls `on_cycle` after each cycle, and stops if it returns
/// `false`.
///
/// # Panics
/// Panics if there are fewer than two nodes.
pub(super) fn watch<S: Subject>(
    subject: &S,
    experiment: &Experiment,
    rehearsed: Option<u32>,
    recording: Recording,
    on_cycle: &mut dyn FnMut(&CycleTrace) -> bool,
) -> Outcome {
    let links = experiment.latency.unwrap_or_default().links(experiment.loss_ppm);
    let longest = links.longest().as_micros() as u64;
    assert!(experiment.nodes >= 2, "an experiment needs at least two nodes");
    let n = experiment.slots();
    let overlay = subject.overlay(experiment);
    let detail = recording
        .detail_for(experiment)
        .map(|detail| Detail { edges: tree_edges(subject, experiment, &overlay), ..detail });
    let mut watcher = Watcher {
        subject,
        true_average: TrueAverage::default(),
        record: Recorder::new(n),
        detail,
        wasted: 0,
        bytes: 0,
        has_finished: false,
    };
    let ids = overlay.ids();
    let node = |i: u32| subject.node(ids.id(i));
    let origin_crash = OriginCrash::of_subject(subject, &overlay, experiment, rehearsed);
    let mut solo = Solo::with_overlay(experiment.seed, links, overlay, 1, node);
    solo.set_wall_start(subject.wall_start());
    let mut population = Population::new(experiment);
    for slot in population.departed() {
        solo.set_up(slot, false);
        watcher.record.crash(0, slot);
    }
    if let Some(crash) = origin_crash {
        solo.arm(crash.fault(S::is_send));
    }
    solo.command_observed(&mut watcher, experiment.origin(), |protocol, cx| {
        subject.begin(protocol, cx)
    });
    let mut outcome = Outcome::default();
    let mut received = 0;
    let mut totals = TrafficTotals::default();
    let mut finished = None;
    let mut cohort = Cohort::of(experiment);
    for cycle in 0.. {
        for node in population.crashed(cycle) {
            solo.set_up(node, false);
            watcher.record.crash(solo.now().0, node);
        }
        for (leaves, joins) in population.apply_churn(cycle) {
            solo.set_up(leaves, false);
            watcher.record.crash(solo.now().0, leaves);
            totals.add(subject, &solo.replace(&mut watcher, joins, node(joins)));
        }
        watcher.update_average(&solo);
        received += watcher.record.received;
        let mut trace = watcher.record.close(cycle);
        trace.round.error =
            watcher.true_average.error(subject, live(&solo).map(|(_, protocol)| protocol));
        if let Some(detail) = &mut watcher.detail {
            trace.detail = Detail { average: watcher.true_average.value(), ..detail.take() };
        }
        outcome.record(&trace.round);
        if let Some(cohort) = &mut cohort {
            cohort.record(&trace.changes);
        }
        let has_settled = solo.now().0 > watcher.record.changed_us + longest;
        outcome.over = experiment.is_over::<S>(&trace.round, || {
            let mut nodes = (0..n).zip(solo.protocols());
            nodes.all(|(i, node)| !solo.is_up(i) || subject.is_quiet(node)) && has_settled
        });
        if origin_crash.is_some() && trace.round.informed() == 0 && experiment.churn_ppm == 0 {
            // The item is not lost while the last copies from the crashed origin may be in flight.
            outcome.over &= has_settled;
        }
        if has_settled && let Some(graph) = subject.split_graph() {
            outcome.over |= is_confined::<S>(graph, |node| {
                solo.is_up(node).then(|| subject.state(solo.protocol(node)))
            });
        }
        let must_stop = !on_cycle(&trace) || cycle >= experiment.horizon;
        if finished.is_none() && (must_stop || outcome.over) {
            watcher.record.delays.write_to(&mut outcome);
            if let Some(cohort) = &cohort {
                cohort.write_to(&mut outcome);
            }
            for protocol in solo.protocols() {
                totals.add(subject, protocol);
            }
            if let Some((crash, fault)) = origin_crash.zip(solo.mid_send()) {
                totals.discard(fault.suppressed());
                outcome.origin_copies = Some(crash.copies(fault.completed()));
            }
            totals.close(
                &mut outcome,
                experiment,
                NetworkTotals { received, wasted: watcher.wasted, bytes: watcher.bytes },
            );
            finished = Some(outcome);
            watcher.has_finished = true;
        }
        if must_stop || finished.is_some() && cycle >= recording.until {
            break;
        }
        solo.split(experiment.is_cut(cycle + 1).then_some(n / 2));
        solo.run_observed(&mut watcher, CYCLE);
    }
    finished.expect("the loop ends only after the experiment has finished")
}

/// Returns each node's edge to its parent, if the subject uses a tree.
fn tree_edges<S: Subject>(
    subject: &S,
    experiment: &Experiment,
    overlay: &S::Overlay,
) -> Vec<EdgeChange> {
    let ids = overlay.ids();
    let edge = |node: u32| {
        let parent =
            subject.parent(ids.id(node), ids.id(experiment.origin()), &overlay.view(node))?;
        Some(EdgeChange { at_us: 0, node, peer: ids.index(parent) as u32, added: true })
    };
    (0..experiment.slots()).filter_map(edge).collect()
}

/// Returns the running nodes with their indices.
fn live<P: Protocol, O: Overlay>(solo: &Solo<P, O>) -> impl Iterator<Item = (u32, &P)> {
    (0..).zip(solo.protocols()).filter(|(i, _)| solo.is_up(*i))
}

/// Records the state changes and packets of the nodes of a subject.
struct Watcher<'a, S> {
    subject: &'a S,
    true_average: TrueAverage,
    record: Recorder,
    /// The detail of the current cycle, if it is recorded.
    detail: Option<Detail>,
    /// The number of messages sent to nodes that were down.
    wasted: u64,
    /// The encoded size of all messages sent.
    bytes: u64,
    /// Whether the experiment has finished, and the run continues only for the recording.
    has_finished: bool,
}

impl<S: Subject> Watcher<'_, S> {
    /// Recomputes the true average over the live nodes and re-evaluates every estimate against it.
    fn update_average(&mut self, solo: &Solo<S::Protocol, S::Overlay>) {
        self.true_average =
            TrueAverage::compute(self.subject, live(solo).map(|(_, protocol)| protocol));
        if self.true_average.is_some() {
            for (node, protocol) in live(solo) {
                self.turn_ended(solo.now(), node, None, protocol);
            }
        }
    }
}

impl<S: Subject> Observer<S::Protocol> for Watcher<'_, S> {
    fn delivered(&mut self, from: u32, to: u32, _: &<S::Protocol as Protocol>::Message) {
        self.record.received += 1;
        if let Some(links) = self.subject.links() {
            if !self.has_finished {
                links.count(from, to);
            }
            if let Some(detail) = &mut self.detail {
                *detail.link_messages.entry([from.min(to), from.max(to)]).or_default() += 1;
            }
        }
    }

    fn turn_ended(&mut self, at: Time, node: u32, from: Option<u32>, protocol: &S::Protocol) {
        self.record.record_state(
            at.0,
            node,
            self.true_average.state(self.subject, protocol) as u8,
            from,
        );
        if let Some(detail) = &mut self.detail
            && let Some(estimate) = self.subject.estimate(protocol)
        {
            detail.estimates.push(EstimateChange { at_us: at.0, node, value: estimate.average });
        }
    }

    fn wasted(&mut self, messages: u64) {
        self.wasted += messages;
    }

    fn crashed(&mut self, at: Time, node: u32) {
        self.record.crash(at.0, node);
    }

    fn sending(&mut self, messages: &[<S::Protocol as Protocol>::Message]) {
        self.record.kind = messages.iter().map(S::kind).min().unwrap_or_default();
        self.bytes += messages.iter().map(S::message_size).sum::<usize>() as u64;
    }

    fn sent(&mut self, at: Time, from: u32, to: u32, arrives: Option<Time>) {
        self.record.packet(Packet { sent_us: at.0, arrives_us: arrives.map(|at| at.0), from, to });
    }
}
