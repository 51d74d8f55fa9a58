//! The shadow round, in which a starting node requests its previous generation and shared values
//! from the seeds. No other state is applied until it ends.

use crate::message::{Ack, Message, Syn};
use crate::state::{Phase, State, Timer};
use crate::value::{Key, Value};
use bruit_proto::{Context, Origin, PeerId, Time};
use std::collections::BTreeSet;

/// The progress of the shadow round.
#[derive(Debug)]
pub(crate) struct Shadow {
    until: Time,
    seen: Option<u64>,
    /// The shared values of the node's previous generation: one packet of them, from the first seed
    /// that responds.
    values: Vec<(Key, Value)>,
    /// The seeds that are in their own shadow round.
    starting_seeds: BTreeSet<PeerId>,
}

impl State {
    pub(crate) fn begin_shadow(&mut self, cx: &mut Context<'_, Self>) {
        let until = cx.now + self.config.shadow_limit;
        self.phase = Phase::Shadow(Shadow {
            until,
            seen: None,
            values: Vec::new(),
            starting_seeds: BTreeSet::new(),
        });
        self.query_seeds(cx);
    }

    fn query_seeds(&mut self, cx: &mut Context<'_, Self>) {
        cx.set(Timer::Shadow, self.config.shadow_every);
        for seed in self.detection.seeds() {
            self.counters.syns += 1;
            cx.send(*seed, Message::Syn(Syn { from: self.me, to: self.me, digests: Vec::new() }));
        }
    }

    /// Retries the request, or starts alone after the timeout. A node must be able to start without
    /// its seeds (cadence#4359, where all of them had to respond).
    pub(crate) fn retry_shadow(&mut self, cx: &mut Context<'_, Self>) {
        match &self.phase {
            Phase::Shadow(shadow) if cx.now >= shadow.until => self.end_shadow(cx),
            Phase::Shadow(_) => self.query_seeds(cx),
            Phase::Running | Phase::Stopped => {}
        }
    }

    pub(crate) fn in_shadow(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Ack(ack) => self.on_shadow_answer(cx, from, ack),
            // The sender is in its own shadow round, so neither node has any state yet.
            Message::Syn(syn)
                if syn.digests.is_empty() && Some(syn.from) == from.peer && syn.from == syn.to =>
            {
                self.counters.acks += 1;
                cx.reply(from.path, Message::Ack(Ack { shadow: true, ..Ack::default() }));
            }
            _ => {}
        }
    }

    fn on_shadow_answer(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack: Ack) {
        let me = self.me;
        let seeds = self.detection.seeds().len();
        let Phase::Shadow(shadow) = &mut self.phase else { return };
        for delta in ack.deltas.into_iter().filter(|delta| delta.node == me) {
            shadow.seen = shadow.seen.max(Some(delta.generation));
            shadow.values = delta.values;
        }
        if ack.shadow && shadow.starting_seeds.len() < seeds {
            shadow.starting_seeds.extend(from.peer);
        }
        if !ack.shadow || shadow.starting_seeds.len() == seeds {
            self.end_shadow(cx);
        }
    }

    fn end_shadow(&mut self, cx: &mut Context<'_, Self>) {
        cx.cancel(Timer::Shadow);
        if let Phase::Shadow(shadow) = std::mem::replace(&mut self.phase, Phase::Running) {
            self.start(cx, shadow.seen);
            self.adopt(cx, &shadow.values);
        }
    }
}
