//! A value of endpoint state spreads by SYN, ACK and ACK2, with heartbeats as in Cassandra. A node
//! is infective once it has the value.

use super::{Log, Run, Script, lossless_links, name};
use crate::bench::state::{BASE_GENERATION, id, node};
use crate::experiment::detail::ExchangeMessage;
use crate::experiment::{Experiment, Round, State};
use bruit_proto::{PeerId, Wire};
use bruit_sim::Solo;
use bruit_sim::cycles::{CYCLE, Isolated};
use bruit_state::{self as state, Config, Exchange, Message};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// The supported cluster sizes. Every message is recorded with one item per node, and must stay
/// readable.
pub(super) const NODES: RangeInclusive<u32> = 2..=16;
/// The number of cycles in which the cluster forms.
const WARM_UP_CYCLES: u32 = 30;
/// The number of cycles for which the run continues even if all nodes have the value.
const MIN_CYCLES: u64 = 4;
/// The node that sets the value.
const WRITER: u32 = 0;
const KEY: &str = "load";

pub(super) struct SynAck {
    /// The message of the current turn. Its time is known only when the turn ends.
    delivered: Option<ExchangeMessage>,
}

pub(super) fn prepare(experiment: &Experiment) -> Run<SynAck> {
    // One exchange per node and round, and no eager push, so that the value travels only in the
    // recorded messages.
    let config = Arc::new(Config {
        round: state::Round::DYNAMO,
        spread: false,
        trace: false,
        ..Config::phi()
    });
    let links = lossless_links(experiment);
    let overlay = Isolated(experiment.nodes);
    let mut solo = Solo::with_overlay(experiment.seed, links, overlay, 1, |i| {
        node(id(i), &config, BASE_GENERATION)
    });
    solo.run(CYCLE * WARM_UP_CYCLES);
    Run::new(SynAck { delivered: None }, solo, experiment)
}

impl Script for SynAck {
    type Protocol = state::State;
    type Overlay = Isolated;

    fn act(run: &mut Run<Self>, cycle: u64) {
        if cycle == 0 {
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
        let items = exchange.items(&|peer: PeerId| name(peer.0 as u32 - 1)).concat();
        self.delivered =
            Some(ExchangeMessage { at_us: 0, from, to, step, items, bytes: message.size() });
    }

    fn inspect(&mut self, log: &mut Log, _: u32, _: Option<u32>, state: &state::State) -> State {
        log.detail.exchange.extend(
            self.delivered.take().map(|message| ExchangeMessage { at_us: log.now_us, ..message }),
        );
        if state.get(id(WRITER), KEY).is_some() { State::Infective } else { State::Susceptible }
    }

    fn is_over(_: &Run<Self>, round: &Round) -> bool {
        round.susceptible == 0 && round.cycle >= MIN_CYCLES
    }
}
