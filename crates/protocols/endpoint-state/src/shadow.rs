//! The shadow round, in which a starting node requests its previous generation and shared values
//! from the seeds. No other state is applied until it ends.

use crate::delta::Delta;
use crate::meaning::Meaning;
use crate::message::{Ack, Message, Syn};
use crate::state::{Phase, State, Timer};
use bruit_proto::{Context, Origin, PeerId, Time};
use std::collections::BTreeSet;

/// The progress of the shadow round.
#[derive(Debug)]
pub(crate) struct Shadow {
    until: Time,
    /// The seeds that are in their own shadow round.
    starting_seeds: BTreeSet<PeerId>,
}

impl State {
    pub(crate) fn begin_shadow(&mut self, cx: &mut Context<'_, Self>) {
        let until = cx.now + self.config.shadow_limit;
        self.phase = Phase::Shadow(Shadow { until, starting_seeds: BTreeSet::new() });
        self.query_seeds(cx);
    }

    fn query_seeds(&mut self, cx: &mut Context<'_, Self>) {
        cx.set(Timer::Shadow, self.config.shadow_every);
        for seed in self.detection.seeds() {
            self.counters.syns += 1;
            cx.send(*seed, Message::Syn(Syn::lacking(self.me)));
        }
    }

    /// Retries the request, or starts alone after the timeout. A node must be able to start without
    /// its seeds (cadence#4359, where all of them had to respond).
    pub(crate) fn retry_shadow(&mut self, cx: &mut Context<'_, Self>) {
        match &self.phase {
            Phase::Shadow(shadow) if cx.now >= shadow.until => self.end_shadow(cx, None),
            Phase::Shadow(_) => self.query_seeds(cx),
            Phase::Running | Phase::Stopped => {}
        }
    }

    pub(crate) fn in_shadow(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match self.interpret(from, message) {
            Meaning::Plain(Message::Ack(ack)) => self.on_previous_state(cx, ack),
            Meaning::Starting => self.on_starting_seed(cx, from),
            // The sender is in its own shadow round, so neither node has any state yet.
            Meaning::Plain(Message::Syn(syn))
                if from.peer.map(Syn::lacking).as_ref() == Some(&syn) =>
            {
                self.counters.acks += 1;
                cx.reply(from.path, Meaning::Starting.encode());
            }
            _ => {}
        }
    }

    fn on_previous_state(&mut self, cx: &mut Context<'_, Self>, ack: Ack) {
        let previous = ack.deltas.into_iter().rfind(|delta| delta.node == self.me);
        self.end_shadow(cx, previous);
    }

    fn on_starting_seed(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        let Phase::Shadow(shadow) = &mut self.phase else { return };
        let seeds = self.detection.seeds().len();
        if shadow.starting_seeds.len() < seeds {
            shadow.starting_seeds.extend(from.peer);
        }
        if shadow.starting_seeds.len() == seeds {
            self.end_shadow(cx, None);
        }
    }

    /// Starts the node. `previous` is one packet of the state of its previous generation.
    fn end_shadow(&mut self, cx: &mut Context<'_, Self>, previous: Option<Delta>) {
        cx.cancel(Timer::Shadow);
        self.start(cx, previous.as_ref().map(|delta| delta.generation));
        if let Some(delta) = previous {
            self.adopt(cx, &delta.values);
        }
    }
}
