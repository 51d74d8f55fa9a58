//! A value of endpoint state spreads by SYN, ACK and ACK2, with heartbeats as in Cassandra. A node
//! is infective once it has the value.

use super::{Log, Run, Script, lossless_links, name};
use crate::experiment::detail::{ExchangeMessage, PeerChoice, Table, TableRow};
use crate::experiment::{Experiment, PacketKind, Round, State};
use crate::heartbeats::{BASE_GENERATION, id, node};
use bruit_proto::{PeerId, Wire};
use bruit_sim::Solo;
use bruit_sim::cycles::{CYCLE, Isolated};
use bruit_state::{self as state, Config, Exchange, Message};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The supported cluster sizes. Every message is recorded with one item per node, and must stay
/// readable.
pub(super) const NODES: RangeInclusive<u32> = 2..=16;
/// The supported sizes if one node is down.
pub(super) const CASSANDRA_NODES: RangeInclusive<u32> = 3..=16;
/// The number of cycles in which phi marks a crashed node as down. It takes 18.4 mean heartbeat
/// intervals, and none counts as more than two cycles.
const DETECTION_CYCLES: u32 = 45;
/// The generation of the first node, where generations are short and distinct to be easy to read.
const SHORT_GENERATION: u64 = 101;
/// The seed that [`node`] configures.
const SEED: u32 = 0;
/// The number of cycles in which the cluster forms.
const WARM_UP_CYCLES: u32 = 30;
/// The number of cycles for which the run continues even if all nodes have the value.
const MIN_CYCLES: u64 = 4;
/// The node that sets the value.
const WRITER: u32 = 0;
const KEY: &str = "load";

#[derive(Default)]
pub(super) struct SynAck {
    /// The message of the current turn. Its time is known only when the turn ends.
    delivered: Option<ExchangeMessage>,
    /// The receivers of the SYNs of the current turn.
    contacted: Vec<u32>,
    /// The last recorded table of each node.
    tables: BTreeMap<u32, Vec<TableRow>>,
    /// The node that crashed before the recording.
    down: Option<u32>,
}

/// Prepares a cluster with one exchange per node and round.
pub(super) fn prepare(experiment: &Experiment) -> Run<SynAck> {
    let solo = form(experiment, state::Round::DYNAMO, |_| BASE_GENERATION);
    Run::new(SynAck::default(), solo, experiment)
}

/// Prepares a cluster with Cassandra's rounds, in which the last node is unreachable.
pub(super) fn prepare_cassandra(experiment: &Experiment) -> Run<SynAck> {
    let mut solo = form(experiment, state::Round::CASSANDRA, |i| SHORT_GENERATION + u64::from(i));
    let down = experiment.nodes - 1;
    solo.set_up(down, false);
    solo.run(CYCLE * DETECTION_CYCLES);
    Run::new(SynAck { down: Some(down), ..SynAck::default() }, solo, experiment)
}

fn form(
    experiment: &Experiment,
    round: state::Round,
    generation: fn(u32) -> u64,
) -> Solo<state::State, Isolated> {
    // No eager push, so that the value travels only in the recorded messages.
    let config = Arc::new(Config { round, spread: false, trace: false, ..Config::phi() });
    let links = lossless_links(experiment);
    let overlay = Isolated(experiment.nodes);
    let mut solo = Solo::with_overlay(experiment.seed, links, overlay, 1, |i| {
        node(id(i), &config, generation(i))
    });
    solo.run(CYCLE * WARM_UP_CYCLES);
    solo
}

fn index(peer: PeerId) -> u32 {
    peer.0 as u32 - 1
}

fn rows(state: &state::State) -> Vec<TableRow> {
    let rows = state.nodes().map(|(peer, endpoint)| {
        let digest = endpoint.digest(peer);
        let value = state.get(peer, KEY).map(|value| format!("{KEY}={}", value.value));
        TableRow {
            node: index(peer),
            generation: digest.generation,
            version: digest.version,
            value,
        }
    });
    rows.collect()
}

impl SynAck {
    /// Records the peers that `node` has contacted in this turn, if there are any.
    fn record_round(&mut self, log: &mut Log, node: u32, state: &state::State) {
        let mut peers = std::mem::take(&mut self.contacted);
        if peers.is_empty() {
            return;
        }
        // The seed counts as the live peer only if the round has no other.
        peers.sort_by_key(|peer| *peer == SEED);
        let live = peers.iter().copied().find(|peer| state.is_alive(id(*peer)));
        peers.retain(|peer| Some(*peer) != live);
        let seed = peers.pop_if(|peer| *peer == SEED);
        let unreachable = peers.pop();
        log.detail.rounds.push(PeerChoice { at_us: log.now_us, node, live, seed, unreachable });
    }
}

impl Script for SynAck {
    type Protocol = state::State;
    type Overlay = Isolated;

    fn act(run: &mut Run<Self>, cycle: u64) {
        if cycle == 0 {
            if let Some(node) = run.watcher.script.down {
                run.crash(node);
            }
            let written = run
                .solo
                .command_observed(&mut run.watcher, WRITER, |state, cx| state.set(cx, KEY, "5.2"));
            if let Err(refused) = written {
                run.watcher.log.note(format!("{} cannot set the value: {refused}", name(WRITER)));
            }
        }
    }

    fn delivered(&mut self, from: u32, to: u32, message: &Message) {
        let empty = Exchange::default();
        let (step, exchange) = match message.clone() {
            Message::Syn(syn) => (0, Exchange { syn: syn.digests, ..empty }),
            Message::Ack(ack) => (1, Exchange { wants: ack.wants, ack: ack.deltas, ..empty }),
            Message::Ack2(ack2) => (2, Exchange { ack2: ack2.deltas, ..empty }),
            _ => return,
        };
        let items = exchange.items(&|peer: PeerId| name(index(peer))).concat();
        self.delivered =
            Some(ExchangeMessage { at_us: 0, from, to, step, items, bytes: message.size() });
    }

    fn inspect(
        &mut self,
        log: &mut Log,
        node: u32,
        from: Option<u32>,
        state: &state::State,
    ) -> State {
        log.detail.exchange.extend(
            self.delivered.take().map(|message| ExchangeMessage { at_us: log.now_us, ..message }),
        );
        self.record_round(log, node, state);
        let rows = rows(state);
        if self.tables.get(&node) != Some(&rows) {
            self.tables.insert(node, rows.clone());
            log.detail.tables.push(Table { at_us: log.now_us, node, from, rows });
        }
        if state.get(id(WRITER), KEY).is_some() { State::Infective } else { State::Susceptible }
    }

    fn kind(message: &Message) -> PacketKind {
        match message {
            Message::Syn(_) => PacketKind::Syn,
            Message::Ack(_) => PacketKind::Ack,
            Message::Ack2(_) => PacketKind::Ack2,
            _ => PacketKind::Other,
        }
    }

    fn sent(&mut self, to: u32, kind: PacketKind) {
        if kind == PacketKind::Syn {
            self.contacted.push(to);
        }
    }

    fn is_over(_: &Run<Self>, round: &Round) -> bool {
        round.susceptible == 0 && round.cycle >= MIN_CYCLES
    }
}
