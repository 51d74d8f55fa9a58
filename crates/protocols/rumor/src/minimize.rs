//! Minimization: two nodes compare the id and the counter of a rumor before they send its item.
//!
//! A node offers a rumor with `Offer`. A peer that lacks the item replies with `Want`, and receives
//! it. Otherwise the peer replies with `Known`, and the smaller of the two counters advances, or
//! both if they are equal.

use crate::message::Message;
use crate::rumor::{Cx, Rumor};
use bruit_data_structures::Set;
use bruit_proto::{Origin, PeerId};

impl<S: Set> Rumor<S> {
    /// Offers `peer` the hot rumors by their ids, except those that it has just offered itself.
    pub(crate) fn offer_ids(
        &mut self,
        cx: Cx<'_, '_, S>,
        peer: PeerId,
        send: impl Fn(Cx<'_, '_, S>, Message<S::Id, S::Item>),
    ) {
        for i in self.select_rumors(peer) {
            let hot = &mut self.hot[i];
            if std::mem::take(&mut hot.offered_by) != peer {
                send(cx, Message::Offer { id: hot.id, counter: hot.counter });
            }
        }
    }

    /// Handles a peer's offer of a rumor, whose counter there is `theirs`.
    pub(crate) fn on_offer(&mut self, cx: Cx<'_, '_, S>, from: Origin, id: S::Id, theirs: u32) {
        if !self.set.has(id) {
            cx.reply(from.path, Message::Want(id));
            return;
        }
        let cycle = self.cycle;
        match self.hot_mut(id) {
            None => cx.reply(from.path, Message::Known { id, counter: None }),
            Some(hot) if hot.received_in == cycle => {
                cx.reply(from.path, Message::Feedback { id, was_new: true })
            }
            Some(hot) => {
                hot.offered_by = from.peer.unwrap_or_default();
                cx.reply(from.path, Message::Known { id, counter: Some(hot.counter) });
                self.compare(id, Some(theirs));
            }
        }
    }

    /// Counts a contact against a rumor that both nodes have, unless it is hot at the peer with a
    /// smaller counter.
    pub(crate) fn compare(&mut self, id: S::Id, theirs: Option<u32>) {
        if let Some(hot) = self.hot_mut(id) {
            hot.had_counted_contact |= theirs.is_none_or(|theirs| hot.counter <= theirs);
            hot.unanswered = 0;
        }
    }

    /// Sends the item of an offered rumor to a peer that lacks it.
    pub(crate) fn on_want(&mut self, cx: Cx<'_, '_, S>, from: Origin, id: S::Id) {
        // The hop count is not kept once a rumor is no longer hot.
        let mut hop = u8::MAX;
        if let Some(hot) = self.hot_mut(id) {
            hot.had_useful_contact = true;
            hot.unanswered = 0;
            hop = hot.hop.saturating_add(1);
        }
        if let Some(item) = self.set.get(id) {
            self.counters.told += 1;
            cx.reply(from.path, Message::Rumor { item, hop });
        }
    }
}
