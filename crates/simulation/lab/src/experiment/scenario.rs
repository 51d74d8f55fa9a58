//! Scripted timed simulations of mechanisms that an experiment does not cover, for
//! `bruit lab serve`.
//!
//! A scenario runs a protocol crate in the simulator, injects a fault or a write at a fixed cycle,
//! and records the same traces as a [timed](super::timed) experiment, with a [`Detail`]. It takes
//! the number of nodes, the seed, the latency, the loss and the horizon from an [`Experiment`].
//! Each scenario defines what the three epidemic [`State`]s stand for.

mod exchange;
mod overlay;
mod swim;
mod tree;

use super::detail::{Detail, EdgeChange};
use super::recorder::Recorder;
use super::timed::{CycleTrace, Packet};
use super::{Experiment, Outcome, PacketKind, Round, Setup, Share, SpanningTree, State};
use bruit_proto::{Protocol, Time};
use bruit_sim::cycles::{CYCLE, Overlay};
use bruit_sim::{Links, Observer, Solo};

/// The maximum number of cycles of a scenario. With the default latency, each finishes in less than
/// half of this.
const MAX_CYCLES: u64 = 120;
/// The maximum number of notes of a run. It exceeds what a reader follows, and only runs with heavy
/// loss reach it.
const MAX_NOTES: usize = 200;

/// A validated scenario.
#[derive(Clone, Debug)]
pub enum Scenario {
    /// `tree-repair`: an inner node of a multicast tree crashes before the item is sent. It takes
    /// the settings of `tree`.
    TreeRepair(SpanningTree),
    /// `syn-ack`: one node sets a value of its endpoint state, which spreads by SYN, ACK and ACK2.
    Exchange,
    /// `swim-crash`: SWIM detects the crash of one node.
    SwimCrash,
    /// `overlay-healing`: HyParView repairs its overlay after a fraction of the nodes crashes,
    /// given by the setting `fail`.
    OverlayHealing(Share),
    /// `syn-ack:round=cassandra`: like [`Exchange`](Self::Exchange), but one node is down, and a
    /// round may also contact that node and the seed.
    CassandraExchange,
}

impl Scenario {
    /// Validates `setup` for `experiment`. Returns `None` if `setup` does not name a scenario.
    ///
    /// # Errors
    /// Returns an error if a setting is invalid, the number of nodes is out of range, `experiment`
    /// has faults of its own, or if `setup` has a topology.
    pub fn new(setup: &Setup, experiment: &Experiment) -> Result<Option<Scenario>, String> {
        let name = setup.name.as_str();
        let mut settings = setup.without_topology();
        let (scenario, nodes) = match name {
            "tree-repair" => (Scenario::TreeRepair(SpanningTree::new(settings)?), tree::NODES),
            "syn-ack" => {
                let round: Option<String> = settings.take("round")?;
                settings.finish()?;
                match round.as_deref() {
                    None | Some("dynamo") => (Scenario::Exchange, exchange::NODES),
                    Some("cassandra") => (Scenario::CassandraExchange, exchange::CASSANDRA_NODES),
                    Some(other) => {
                        return Err(format!(
                            "invalid round {other:?}: expected dynamo or cassandra"
                        ));
                    }
                }
            }
            "swim-crash" => (settings.finish().map(|()| Scenario::SwimCrash)?, swim::NODES),
            "overlay-healing" => {
                let fail = settings.take("fail")?.unwrap_or(overlay::DEFAULT_FAILURES);
                (settings.finish().map(|()| Scenario::OverlayHealing(fail))?, overlay::NODES)
            }
            _ => return Ok(None),
        };
        if setup.topology()?.is_some() {
            return Err(format!(
                "{name} cannot run on a topology: use gossip, anti-entropy or gossip averaging"
            ));
        }
        if !nodes.contains(&experiment.nodes) {
            return Err(format!(
                "nodes: must be from {} to {} for {name}",
                nodes.start(),
                nodes.end()
            ));
        }
        if experiment.crash.is_some() || experiment.churn_ppm > 0 || experiment.cut.is_some() {
            return Err(format!("{name} injects its own faults: remove crash, churn and cut"));
        }
        Ok(Some(scenario))
    }

    /// Runs the scenario. Calls `on_cycle` after each cycle, starting with cycle 0, and stops if it
    /// returns `false`.
    pub fn run(
        &self,
        experiment: &Experiment,
        on_cycle: &mut dyn FnMut(&CycleTrace) -> bool,
    ) -> Outcome {
        match self {
            Scenario::TreeRepair(tree) => {
                tree::prepare(tree, experiment).play(experiment, on_cycle)
            }
            Scenario::Exchange => exchange::prepare(experiment).play(experiment, on_cycle),
            Scenario::CassandraExchange => {
                exchange::prepare_cassandra(experiment).play(experiment, on_cycle)
            }
            Scenario::SwimCrash => swim::prepare(experiment).play(experiment, on_cycle),
            Scenario::OverlayHealing(fail) => {
                overlay::prepare(*fail, experiment).play(experiment, on_cycle)
            }
        }
    }
}

/// Returns the links on which a scenario's cluster forms. Loss starts with the recording.
fn lossless_links(experiment: &Experiment) -> Links {
    experiment.latency.unwrap_or_default().links(0)
}

/// Returns the name of a node in notes and digests.
fn name(node: u32) -> String {
    format!("n{}", node + 1)
}

/// The actions and observations of one scenario.
trait Script: Sized {
    type Protocol: Protocol;
    type Overlay: Overlay;

    /// Injects the faults and writes that are due at the end of `cycle`.
    fn act(run: &mut Run<Self>, cycle: u64);
    /// Returns the state of `node` after a turn, and adds anything notable to `log`. `from` sent
    /// the message of that turn.
    fn inspect(
        &mut self,
        log: &mut Log,
        node: u32,
        from: Option<u32>,
        protocol: &Self::Protocol,
    ) -> State;
    /// Observes a message just before the turn in which `to` handles it.
    fn delivered(
        &mut self,
        _from: u32,
        _to: u32,
        _message: &<Self::Protocol as Protocol>::Message,
    ) {
    }
    /// Returns the purpose of a message.
    fn kind(message: &<Self::Protocol as Protocol>::Message) -> PacketKind;
    /// Observes a packet that is sent in the current turn.
    fn sent(&mut self, _to: u32, _kind: PacketKind) {}
    /// Returns whether the scenario has finished with `round`.
    fn is_over(run: &Run<Self>, round: &Round) -> bool;
}

/// The detail of the current cycle, and the state needed to record it.
struct Log {
    /// The time of the current turn, in microseconds since the start of the recording.
    now_us: u64,
    detail: Detail,
    /// The current targets of each node's edges.
    edges: Vec<Vec<u32>>,
    notes: usize,
}

impl Log {
    fn note(&mut self, text: String) {
        if self.notes < MAX_NOTES {
            self.notes += 1;
            self.detail.notes.push((self.now_us, text));
        }
    }

    /// Replaces the edges of `node`, and records the difference.
    fn set_edges(&mut self, node: u32, peers: Vec<u32>) {
        let previous = &self.edges[node as usize];
        let change =
            |peer: &u32, added| EdgeChange { at_us: self.now_us, node, peer: *peer, added };
        self.detail.edges.extend(
            previous.iter().filter(|peer| !peers.contains(peer)).map(|peer| change(peer, false)),
        );
        self.detail.edges.extend(
            peers.iter().filter(|peer| !previous.contains(peer)).map(|peer| change(peer, true)),
        );
        self.edges[node as usize] = peers;
    }
}

/// Records the turns and packets of a scenario's nodes.
struct Watcher<S> {
    script: S,
    log: Log,
    record: Recorder,
    /// The virtual time at which the recording starts.
    start: Time,
    /// The latest arrival time of any packet sent so far.
    last_arrival: Time,
}

impl<S: Script> Observer<S::Protocol> for Watcher<S> {
    fn delivered(&mut self, from: u32, to: u32, message: &<S::Protocol as Protocol>::Message) {
        self.record.received += 1;
        self.script.delivered(from, to, message);
    }

    fn turn_ended(&mut self, at: Time, node: u32, from: Option<u32>, protocol: &S::Protocol) {
        self.log.now_us = at.0 - self.start.0;
        let state = self.script.inspect(&mut self.log, node, from, protocol);
        self.record.record_state(self.log.now_us, node, state as u8, from);
    }

    fn sending(&mut self, messages: &[<S::Protocol as Protocol>::Message]) {
        self.record.kind = messages.iter().map(S::kind).min().unwrap_or_default();
    }

    fn sent(&mut self, at: Time, from: u32, to: u32, arrives: Option<Time>) {
        self.script.sent(to, self.record.kind);
        let start = self.start.0;
        self.last_arrival = self.last_arrival.max(arrives.unwrap_or(at));
        self.record.packet(Packet {
            sent_us: at.0 - start,
            arrives_us: arrives.map(|at| at.0 - start),
            from,
            to,
        });
    }
}

/// A scenario whose cluster has formed.
struct Run<S: Script> {
    solo: Solo<S::Protocol, S::Overlay>,
    watcher: Watcher<S>,
}

impl<S: Script> Run<S> {
    fn new(script: S, mut solo: Solo<S::Protocol, S::Overlay>, experiment: &Experiment) -> Run<S> {
        solo.set_loss(experiment.loss_ppm);
        let log = Log {
            now_us: 0,
            detail: Detail::default(),
            edges: vec![Vec::new(); experiment.nodes as usize],
            notes: 0,
        };
        let watcher = Watcher {
            script,
            log,
            record: Recorder::new(experiment.nodes),
            start: solo.now(),
            last_arrival: solo.now(),
        };
        Run { solo, watcher }
    }

    fn play(
        mut self,
        experiment: &Experiment,
        on_cycle: &mut dyn FnMut(&CycleTrace) -> bool,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        let mut received = 0;
        self.inspect_all();
        for cycle in 0.. {
            self.watcher.log.now_us = self.solo.now().0 - self.watcher.start.0;
            S::act(&mut self, cycle);
            let trace = CycleTrace {
                detail: self.watcher.log.detail.take(),
                ..self.watcher.record.close(cycle)
            };
            received += trace.round.messages;
            outcome.record(&trace.round);
            outcome.over = S::is_over(&self, &trace.round);
            if !on_cycle(&trace) || outcome.over || cycle >= experiment.horizon.min(MAX_CYCLES) {
                break;
            }
            self.solo.run_observed(&mut self.watcher, CYCLE);
        }
        self.watcher.record.delays.write_to(&mut outcome);
        outcome.messages = received as f64 / f64::from(experiment.nodes);
        outcome
    }

    /// Returns the nodes that have not crashed.
    fn live(&self) -> Vec<u32> {
        (0..self.watcher.log.edges.len() as u32).filter(|node| self.solo.is_up(*node)).collect()
    }

    /// Records the state of every live node, as if each had just had a turn.
    fn inspect_all(&mut self) {
        for node in self.live() {
            self.watcher.turn_ended(self.solo.now(), node, None, self.solo.protocol(node));
        }
    }

    fn crash(&mut self, node: u32) {
        self.solo.set_up(node, false);
        self.watcher.record.crash(self.watcher.log.now_us, node);
    }
}
