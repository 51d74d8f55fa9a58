//! The seeds: the contacts through which a node joins.

use crate::message::Message;
use crate::requests::Eviction;
use crate::{Cx, HyParView, MAX_SEEDS};
use bruit_proto::{Context, PeerId};

impl HyParView {
    /// Joins a cluster through `contacts`, which are ids from the node's address book.
    ///
    /// The contacts are retained as *seeds*, and retried whenever the active view is empty. They
    /// are also pinged periodically, to detect a split of the overlay.
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.seeds.retain(|seed| !contacts.contains(seed));
        for contact in contacts.iter().rev() {
            self.seeds.push_front(*contact);
        }
        self.seeds.truncate(MAX_SEEDS);
        // End any backoff after failed requests.
        self.refusals = 0;
        self.retry_at = cx.now;
        if self.links.is_empty() {
            self.send_join(cx);
        } else {
            self.begin_join_probes(cx, contacts); // Merges two separate overlays.
        }
    }

    /// Replaces the contacts with those that the seed hostnames now resolve to. A node without
    /// neighbours tries to join through them.
    pub fn set_seeds(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.seeds = contacts.iter().take(MAX_SEEDS).copied().collect();
        if self.links.is_empty() {
            self.send_join(cx);
        }
    }

    /// Sends a join request to the next of the `seeds`, the contacts that the user has given.
    pub(crate) fn send_join(&mut self, cx: Cx<'_, '_>) {
        if cx.now < self.retry_at || self.requests.awaited().len() >= self.config.active {
            return; // The node is backing off, or already awaits an answer for every slot.
        }
        let Some(contact) = self.seeds.pop_front() else { return };
        self.seeds.push_back(contact);
        if self.requests.awaited().iter().all(|request| request.id != contact) {
            cx.send(contact, Message::Join(self.descriptor.clone()));
            self.await_answer(cx, contact, Eviction::Forbidden);
        }
    }
}
