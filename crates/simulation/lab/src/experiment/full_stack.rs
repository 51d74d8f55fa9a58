//! Experiments with full-stack nodes, which run the same protocols as the library in a simulated
//! [`World`]. The cluster forms before the item is injected.

use super::cohort::Cohort;
use super::item::{Injected, Item};
use super::population::Population;
use super::recorder::Recorder;
use super::timed::{CycleTrace, Packet};
use super::{Experiment, OriginCrash, Outcome, Round, Setup};
use crate::nodes::{hosts, node};
use bruit_cluster::{Cluster, Process, id};
use bruit_node::Output;
use bruit_proto::{PeerId, Protocol};
use bruit_sim::cycles::CYCLE;
use bruit_sim::{Links, Traffic};
use bruit_stacks::{CoreConfig, Membership, Spread, Stack, state};
use bruit_swim as swim;
use bruit_wire::{Captured, messages};
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

/// The maximum cluster size. It is limited because every node stores the full member list.
const MAX_NODES: u32 = 2_000;
/// The time limit for the cluster to form.
const JOIN_TIMEOUT: Duration = Duration::from_secs(300);
/// The time that a newly formed cluster is given to reach a steady state.
const SETTLE_TIME: Duration = Duration::from_secs(10);
/// The approximate number of events sent beforehand to build the Plumtree.
const WARM_UP_EVENTS: u32 = 10;
/// The polling interval while nodes emit no events. It is the resolution of the time at which a
/// node stops being infective.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// An experiment with full-stack nodes. The item is a tag change (`membership`), an event
/// (`events`) or a state value (`endpoint-state`). Failure detection, digests and repair run
/// alongside.
///
/// The settings are:
///
/// * For `membership`: `gossip` selects whether updates are sent in dedicated packets or only
///   piggybacked on pings and acks.
/// * For `events`: `spread` is backlog, rumor, mail, tree, or plumtree, which uses partial
///   membership.
/// * For `endpoint-state`: `spread` selects whether a change is pushed immediately or only spread
///   by the periodic exchange, and `live` is the number of peers per round.
///
/// The run finishes when all nodes have the item and none still spreads it. For `endpoint-state`,
/// whose exchange never stops, only the first condition applies. Traffic counts the copies of the
/// item received in datagrams, messages counts all messages received in datagrams, and wasted
/// counts the datagrams sent to nodes that were down. Bytes counts all datagrams and streams, with
/// their envelopes. All four start at the injection.
#[derive(Clone, Debug)]
pub struct FullStack {
    item: Item,
    core: CoreConfig,
    /// Full or partial membership.
    membership: Membership,
    state: Option<Arc<state::Config>>,
}

impl FullStack {
    /// The names of the full-stack subjects.
    pub const NAMES: [&str; 3] = ["membership", "events", "endpoint-state"];

    /// Parses the settings, with the defaults of the library.
    ///
    /// # Errors
    /// Returns an error if a setting is unknown or malformed, or if there are too many nodes.
    pub(super) fn new(mut setup: Setup, experiment: &Experiment) -> Result<FullStack, String> {
        if experiment.slots() > MAX_NODES {
            let name = &setup.name;
            return Err(format!(
                "too many nodes for {name}, in which each node tracks all others: use at most \
                 {MAX_NODES}"
            ));
        }
        let mut core = CoreConfig::default();
        let mut membership = Membership::Full;
        let mut state = None;
        let item = match setup.name.as_str() {
            "membership" => {
                let gossip = setup.take("gossip")?.unwrap_or(core.swim.gossip);
                core.swim = Arc::new(swim::Config { gossip, ..swim::Config::clone(&core.swim) });
                Item::Tags
            }
            "events" => {
                match setup.take::<String>("spread")?.as_deref() {
                    Some("plumtree") => membership = Membership::Partial,
                    name => core.spread = spread(name, core.swim.gossip_every)?,
                }
                Item::Event
            }
            _ => {
                let mut config = state::Config::default();
                config.spread = setup.take("spread")?.unwrap_or(config.spread);
                config.round.live = setup.take("live")?.unwrap_or(config.round.live);
                config.check().map_err(|error| error.to_string())?;
                state = Some(Arc::new(config));
                Item::Value
            }
        };
        setup.finish()?;
        Ok(FullStack { item, core, membership, state })
    }

    /// Runs the experiment. Calls `on_cycle` after each cycle of one second, and stops if it
    /// returns `false`. The default latency is that of a single data centre.
    ///
    /// # Panics
    /// Panics if there are fewer than two nodes.
    pub(super) fn watch(
        &self,
        experiment: &Experiment,
        rehearsed: Option<u32>,
        on_cycle: &mut dyn FnMut(&CycleTrace) -> bool,
    ) -> Outcome {
        assert!(experiment.nodes >= 2, "an experiment needs at least two nodes");
        let crash = rehearsed.and_then(|planned| OriginCrash::new(experiment, planned));
        Run::begin(self, experiment, crash).run_to_end(on_cycle)
    }

    /// Returns a converged cluster whose links have no loss yet. It is formed with data centre
    /// latency, because some of the accepted latencies are too high for a cluster to form.
    fn formed(&self, experiment: &Experiment) -> Cluster {
        let n = experiment.slots();
        let seed = experiment.seed;
        let core = self.core.clone();
        let membership = self.membership;
        let state = self.state.clone();
        let make = move |mut process: Process| {
            process.config = core.clone();
            process.membership = membership;
            node(&process, state.clone())
        };
        let mut cluster = hosts(n, seed).nodes(make).build();
        cluster
            .form(experiment.nodes, JOIN_TIMEOUT)
            .expect("nodes in one data centre form a cluster");
        cluster.set_links(Links { loss_ppm: 0, ..links(experiment) });
        cluster.run(SETTLE_TIME);
        if self.membership == Membership::Partial {
            // Plumtree builds its tree from earlier broadcasts, so send some.
            for node in
                (0..experiment.nodes).step_by((experiment.nodes / WARM_UP_EVENTS).max(1) as usize)
            {
                Item::Event.inject(&mut cluster, node);
                cluster.run(CYCLE);
            }
            cluster.run(SETTLE_TIME);
        }
        cluster
    }
}

fn links(experiment: &Experiment) -> Links {
    let loss_ppm = experiment.loss_ppm;
    experiment
        .latency
        .map_or(Links { loss_ppm, ..Links::default() }, |latency| latency.links(loss_ppm))
}

fn spread(name: Option<&str>, every: Duration) -> Result<Spread, String> {
    Ok(match name {
        None | Some("backlog") => Spread::Backlog,
        Some("rumor") => Spread::rumor(every),
        Some("mail") => Spread::mail(every),
        Some("tree") => Spread::tree(every),
        Some(other) => {
            return Err(format!(
                "invalid spread {other:?}: expected backlog, rumor, mail, tree or plumtree"
            ));
        }
    })
}

/// Partitions the lower half of the nodes from the upper half.
fn partition_halves(cluster: &mut Cluster) {
    let half = Vec::from_iter(0..cluster.len() / 2);
    cluster.partition(&half);
}

/// The observations that the network taps and the polling loop share.
struct Observed {
    record: Recorder,
    messages: u64,
    copies: u64,
    /// For each node, the sender of the last copy of the item that it received.
    from: Vec<Option<u32>>,
}

/// The numbers of messages in a datagram.
#[derive(Default)]
struct Contents {
    messages: u64,
    /// The messages that carry the item.
    copies: u32,
}

impl Contents {
    fn of(packet: &[u8], item: Item, origin: PeerId) -> Contents {
        let Ok(Captured::Open { body, .. }) = Captured::read(packet) else {
            return Contents::default();
        };
        let all = messages::<<Stack as Protocol>::Message>(body);
        let copies = all.iter().filter(|message| item.is_copy(origin, message)).count();
        Contents { messages: all.len() as u64, copies: copies as u32 }
    }
}

/// An origin with a root crash. Its outputs are discarded after its last copy, and the next poll
/// kills its process.
struct CrashingOrigin {
    crash: OriginCrash,
    /// The number of copies that it has sent in datagrams.
    sent: Rc<Cell<u32>>,
    is_killed: bool,
}

impl CrashingOrigin {
    fn arm(cluster: &mut Cluster, origin: u32, item: Item, crash: OriginCrash) -> CrashingOrigin {
        let sent = Rc::new(Cell::new(0));
        let counter = Rc::clone(&sent);
        cluster.filter_outputs(origin, move |output| {
            let is_running = counter.get() < crash.after;
            if is_running && let Output::Packet { bytes, .. } = output {
                counter.set(counter.get() + Contents::of(bytes, item, id(origin)).copies);
            }
            is_running
        });
        CrashingOrigin { crash, sent, is_killed: false }
    }

    /// Returns `true` once, when the process must be killed.
    fn take_due(&mut self) -> bool {
        self.sent.get() >= self.crash.after && !std::mem::replace(&mut self.is_killed, true)
    }
}

/// A running experiment.
struct Run<'a> {
    experiment: &'a Experiment,
    endless: bool,
    cluster: Cluster,
    population: Population,
    injected: Injected,
    /// The time of the injection.
    start: Duration,
    observed: Rc<RefCell<Observed>>,
    /// The traffic before the injection.
    earlier_traffic: Traffic,
    crashing_origin: Option<CrashingOrigin>,
}

impl<'a> Run<'a> {
    fn begin(
        full_stack: &FullStack,
        experiment: &'a Experiment,
        crash: Option<OriginCrash>,
    ) -> Run<'a> {
        let mut cluster = full_stack.formed(experiment);
        let origin = experiment.origin();
        let start = cluster.now();
        let slots = experiment.slots();
        cluster.set_links(links(experiment));
        if experiment.is_cut(1) {
            partition_halves(&mut cluster);
        }
        let observed = Observed {
            record: Recorder::new(slots),
            messages: 0,
            copies: 0,
            from: vec![None; slots as usize],
        };
        let observed = Rc::new(RefCell::new(observed));
        let flights = observed.clone();
        let zero = start.as_micros() as u64;
        cluster.tap_sends(move |left, arrives, from, to| {
            let packet =
                Packet { sent_us: left - zero, arrives_us: arrives.map(|at| at - zero), from, to };
            flights.borrow_mut().record.packet(packet);
        });
        let earlier_traffic = cluster.total_traffic();
        let item = full_stack.item;
        let origin_id = id(origin);
        let crashing_origin =
            crash.map(|crash| CrashingOrigin::arm(&mut cluster, origin, item, crash));
        let injected = item.inject(&mut cluster, origin);
        let tap = observed.clone();
        cluster.tap(move |_, from, to, packet| {
            tap.borrow_mut().record_packet(from, to, Contents::of(packet, item, origin_id))
        });
        let population = Population::new(experiment);
        Run {
            experiment,
            endless: full_stack.state.is_some(),
            cluster,
            population,
            injected,
            start,
            observed,
            earlier_traffic,
            crashing_origin,
        }
    }

    fn run_to_end(&mut self, on_cycle: &mut dyn FnMut(&CycleTrace) -> bool) -> Outcome {
        let mut outcome = Outcome::default();
        let mut cohort = Cohort::of(self.experiment);
        for cycle in 0..=self.experiment.horizon {
            if cycle > 0 {
                self.cut(cycle);
                self.run_cycle(cycle);
            }
            for node in self.population.crashed(cycle) {
                self.cluster.kill(node);
            }
            self.apply_churn(cycle);
            self.poll();
            let trace = self.observed.borrow_mut().record.close(cycle);
            outcome.record(&trace.round);
            if let Some(cohort) = &mut cohort {
                cohort.record(&trace.changes);
            }
            outcome.over = self.is_over(&trace.round);
            if !on_cycle(&trace) || outcome.over {
                break;
            }
        }
        let observed = self.observed.borrow();
        observed.record.delays.write_to(&mut outcome);
        if let Some(cohort) = &cohort {
            cohort.write_to(&mut outcome);
        }
        let per_node = |count: u64| count as f64 / f64::from(self.experiment.nodes);
        outcome.traffic = per_node(observed.copies);
        outcome.messages = per_node(observed.messages);
        let traffic = self.cluster.total_traffic() - self.earlier_traffic;
        outcome.wasted = per_node(traffic.unheard);
        outcome.bytes = Some(per_node(traffic.bytes()));
        outcome.origin_copies =
            self.crashing_origin.as_ref().map(|origin| origin.crash.copies(origin.sent.get()));
        outcome
    }

    /// Returns whether the item has reached all nodes and stopped spreading, or is lost. With
    /// churn, only the horizon ends the run.
    fn is_over(&self, round: &Round) -> bool {
        if self.experiment.churn_ppm > 0 {
            return round.cycle >= self.experiment.horizon;
        }
        let quiet_at = Duration::from_micros(self.observed.borrow().record.changed_us)
            + self.cluster.links().longest();
        let lost = round.informed() == 0 && self.cluster.now() > self.start + quiet_at;
        lost || round.susceptible == 0 && (self.endless || round.infective == 0)
    }

    /// Runs until the end of `cycle`.
    fn run_cycle(&mut self, cycle: u64) {
        let end = self.start + CYCLE * cycle as u32;
        while self.cluster.now() < end {
            let mut polled = false;
            let span = POLL_INTERVAL.min(end - self.cluster.now());
            self.cluster.run_until(span, |_| std::mem::replace(&mut polled, true));
            self.poll();
        }
    }

    /// Records the current state of every node, and kills the origin if it has sent its last copy.
    fn poll(&mut self) {
        let at_us = (self.cluster.now() - self.start).as_micros() as u64;
        let observed = &mut *self.observed.borrow_mut();
        for (node, from) in (0..).zip(&mut observed.from) {
            match self.cluster.is_up(node) {
                true => observed.record.record_state(
                    at_us,
                    node,
                    self.injected.state(self.cluster.protocol(node)) as u8,
                    from.take(),
                ),
                false => observed.record.crash(at_us, node),
            }
        }
        if self.crashing_origin.as_mut().is_some_and(CrashingOrigin::take_due) {
            self.cluster.kill(self.experiment.origin());
            observed.record.crash(at_us, self.experiment.origin());
        }
        self.cluster.take_events();
    }

    fn cut(&mut self, cycle: u64) {
        match (self.experiment.is_cut(cycle - 1), self.experiment.is_cut(cycle)) {
            (false, true) => partition_halves(&mut self.cluster),
            (true, false) => self.cluster.heal(),
            _ => {}
        }
    }

    /// Applies churn: kills some nodes, and joins as many new ones through a running node.
    fn apply_churn(&mut self, cycle: u64) {
        for (leaves, joins) in self.population.apply_churn(cycle) {
            self.cluster.kill(leaves);
            self.cluster.spawn(joins, false);
            let contact =
                (0..self.cluster.len()).find(|node| *node != joins && self.cluster.is_up(*node));
            if let Some(contact) = contact {
                self.cluster.join(joins, &[contact]);
            }
        }
    }
}

impl Observed {
    fn record_packet(&mut self, from: u32, to: u32, Contents { messages, copies }: Contents) {
        self.messages += messages;
        self.record.received += messages;
        if copies > 0 {
            self.copies += u64::from(copies);
            self.from[to as usize] = Some(from);
        }
    }
}
