//! The shadow round, in which a starting node requests its previous generation and shared values
//! from the seeds. No other state is applied until it ends.

use crate::{Cx, Delta, Meaning, Message, Outbox, Syn, Table, Timer, To};
use bruit_proto::{Origin, PeerId, Time};
use std::collections::BTreeSet;

/// The progress of the shadow round.
#[derive(Debug)]
pub(crate) struct Shadow {
    until: Time,
    /// The seeds that are in their own shadow round.
    starting_seeds: BTreeSet<PeerId>,
}

/// The result of the shadow round: one packet of the state of the previous generation, if any.
#[derive(Debug, PartialEq)]
pub(crate) struct Previous(pub(crate) Option<Delta>);

impl Shadow {
    pub(crate) fn begin(cx: Cx, table: &Table, outbox: &mut Outbox, seeds: &[PeerId]) -> Shadow {
        query_seeds(cx, table, outbox, seeds);
        Shadow { until: cx.now + table.config().shadow_limit, starting_seeds: BTreeSet::new() }
    }

    /// Retries the request, or starts alone after the timeout. A node must be able to start without
    /// its seeds (cadence#4359, where all of them had to respond).
    pub(crate) fn on_timer(
        &self,
        cx: Cx,
        table: &Table,
        outbox: &mut Outbox,
        seeds: &[PeerId],
    ) -> Option<Previous> {
        if cx.now >= self.until {
            return end(cx, None);
        }
        query_seeds(cx, table, outbox, seeds);
        None
    }

    /// Handles a message, and returns the result if it ends the round.
    pub(crate) fn on_message(
        &mut self,
        cx: Cx,
        me: PeerId,
        outbox: &mut Outbox,
        seeds: &[PeerId],
        from: Origin,
        message: Message,
    ) -> Option<Previous> {
        match Meaning::in_shadow(message) {
            Meaning::Plain(Message::Ack(ack)) => {
                end(cx, ack.deltas.into_iter().rfind(|delta| delta.node == me))
            }
            Meaning::Starting => {
                if self.starting_seeds.len() < seeds.len() {
                    self.starting_seeds.extend(from.peer);
                }
                if self.starting_seeds.len() == seeds.len() { end(cx, None) } else { None }
            }
            // The sender is in its own shadow round, so neither node has any state yet.
            Meaning::Plain(Message::Syn(syn))
                if from.peer.map(Syn::lacking).as_ref() == Some(&syn) =>
            {
                outbox.send(cx, To::Sender(from), Meaning::Starting.encode());
                None
            }
            _ => None,
        }
    }
}

fn query_seeds(cx: Cx, table: &Table, outbox: &mut Outbox, seeds: &[PeerId]) {
    cx.set(Timer::Shadow, table.config().shadow_every);
    for seed in seeds {
        outbox.send(cx, To::Peer(*seed), Message::Syn(Syn::lacking(table.me())));
    }
}

fn end(cx: Cx, previous: Option<Delta>) -> Option<Previous> {
    cx.cancel(Timer::Shadow);
    Some(Previous(previous))
}
