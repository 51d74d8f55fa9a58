//! How two nodes become neighbours, and how a full active view makes room.
//!
//! Each node links once the other has answered it:
//!
//! ```text
//! p -- Neighbour --> q,   q -- Accept --> p (p links),   p -- Ping --> q (q links)
//! ```
//!
//! * **Slots.** The active view is `links`, with `config.active` slots. A handshake holds a slot
//!   until it ends. The two sides count separately, or two nodes that ask each other for their last
//!   slot would both refuse: `has_unrequested_slot` counts the requests that this node has sent,
//!   and `may_accept` those that it has accepted. If both succeed, `link` resolves the conflict.
//! * **Evictions.** Either side may have to evict a neighbour. The requester decides that for
//!   itself, as an `Eviction`. It also sends a `Priority`, by which the receiver decides it. Each
//!   keeps its decision in a `Request`, until `link` carries it out.
//! * **Referrals.** An evicted neighbour is told which node to ask next. That is normally the new
//!   neighbour, which as a joiner has free slots.
//!
//! Quotations are from the paper (Leitão, Pereira, Rodrigues 2007).

use crate::descriptor::PeerDescriptor;
use crate::message::{Message, Priority};
use crate::requests::Eviction;
use crate::requests::Request;
use crate::{Cx, HyParView};
use bruit_proto::{Origin, PeerId};

impl HyParView {
    /// Accepts a joiner as its contact. A join is a request of high priority.
    pub(crate) fn accept_joiner(&mut self, cx: Cx<'_, '_>, from: Origin, joiner: PeerDescriptor) {
        self.on_neighbour(cx, from, joiner, Priority::High, None);
    }

    /// Asks a joiner to become a neighbour, even if this node must evict another for it.
    pub(crate) fn invite_joiner(&mut self, cx: Cx<'_, '_>, joiner: PeerDescriptor) {
        if !self.is_full() {
            self.request_link(cx, &joiner, Eviction::Forbidden);
        } else if self.admit_walk_eviction() {
            self.request_link(cx, &joiner, Eviction::Allowed);
        } else {
            self.add_to_passive_view(cx, joiner);
        }
    }

    /// Asks `to` to become a neighbour.
    pub(crate) fn request_link(&mut self, cx: Cx<'_, '_>, to: &PeerDescriptor, eviction: Eviction) {
        if to.id() == self.id() || self.is_linked(to.id()) || self.has_request_to(to.id()) {
            return;
        }
        self.add_temporary_address(cx, to);
        // A receiver whose active view is full makes room for a node that has no neighbours.
        let priority = if self.links.is_empty() { Priority::High } else { Priority::Low };
        cx.send(to.id(), self.neighbour_request(priority));
        self.await_answer(cx, to.id(), eviction);
    }

    /// Accepts a request if a slot is free or its priority is high, and otherwise refuses it.
    pub(crate) fn on_neighbour(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        requester: PeerDescriptor,
        priority: Priority,
        referral: Option<PeerDescriptor>,
    ) {
        let peer = requester.id();
        if !self.check_sender(cx, from, &requester, "neighbour request with another node's record")
        {
            return;
        }
        if !self.is_linked(peer) && !self.has_accepted(peer) {
            let needs_room = !self.may_accept();
            let mut may_evict = needs_room && priority == Priority::High;
            if needs_room {
                // Evictions are rate-limited, but any request evicts a silent neighbour.
                may_evict = self.may_evict_for(cx, may_evict);
            }
            if needs_room && !may_evict {
                let alternatives = self.alternatives(cx, peer);
                cx.reply(from.path, Message::Refuse { alternatives });
                return;
            }
            self.hold_slot(cx, requester, may_evict, referral); // Adds it to `self.accepted`.
        }
        let alternatives = self.alternatives(cx, peer);
        cx.reply(from.path, Message::Accept { sender: self.descriptor.clone(), alternatives });
    }

    /// Links with a node that has accepted a request, and pings it so that it links too.
    pub(crate) fn on_accept(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        sender: PeerDescriptor,
        alternatives: Vec<PeerDescriptor>,
    ) {
        let Some(request) = self.take_accepted_request(cx, from, &sender) else { return };
        let peer = sender.id();
        let referral = request.referral(&sender);
        if self.link(cx, sender, request, referral) {
            cx.send(peer, self.neighbour_ping(cx.now));
        }
        self.insert_alternatives(cx, alternatives);
        self.refill(cx);
    }

    /// Handles a refused request.
    ///
    /// "If q rejects the NEIGHBOR request, the initiator will select another node from its passive
    /// view and repeat the whole procedure (without removing q from its passive view)."
    pub(crate) fn on_refuse(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        peer: PeerId,
        alternatives: Vec<PeerDescriptor>,
    ) {
        if self.take_request(cx, peer, from.path).is_none() {
            return;
        }
        self.counters.refused += 1;
        self.insert_alternatives(cx, alternatives);
        self.back_off(cx);
        self.refill(cx);
    }

    /// Handles any message from `peer`, which shows that it is alive.
    pub(crate) fn mark_seen(&mut self, cx: Cx<'_, '_>, peer: PeerId, message: &Message) {
        if let Ok(i) = self.find(peer) {
            self.links[i].last_seen = cx.now;
            self.links[i].pings = 0;
        } else if let Some(held) = self.take_held_slot(peer, message) {
            // This node has accepted `peer`. Any message but a new request or a `Disconnect` shows
            // that the `Accept` has arrived, and so completes the handshake.
            let request = held.request(); // What `on_neighbour` has decided about evicting.
            let referral = held.referral.or_else(|| Some(held.descriptor.clone()));
            self.link(cx, held.descriptor, request, referral);
        }
    }

    /// Moves a node from the passive view to the active view. Returns `false` if there is no room.
    fn link(
        &mut self,
        cx: Cx<'_, '_>,
        new: PeerDescriptor,
        request: Request,
        referral: Option<PeerDescriptor>,
    ) -> bool {
        if self.is_linked(new.id()) {
            return true;
        }
        if self.is_full() {
            // The paper evicts at random. This prefers a silent or well-connected neighbour, or
            // `to_evict`, which only a link swap sets.
            match self.choose_eviction(cx, request.to_evict) {
                Some(evicted) if request.may_evict => self.evict(cx, evicted, referral),
                _ => {
                    self.decline_link(cx, new); // Sends `Disconnect` to the new node instead.
                    return false;
                }
            }
        }
        self.passive.remove(new.id());
        self.add_neighbour(cx, new, request.sent); // Inserts it into `self.links`.
        true
    }

    /// Disconnects a neighbour, and keeps it in the passive view.
    fn evict(&mut self, cx: Cx<'_, '_>, peer: PeerId, referral: Option<PeerDescriptor>) {
        cx.send(peer, Message::Disconnect { referral });
        if self.move_to_passive_view(cx, peer) {
            self.counters.displaced += 1;
        }
    }

    /// Drops the other end of an evicted link, so that links stay symmetric, and replaces it.
    pub(crate) fn on_disconnect(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        referral: Option<PeerDescriptor>,
    ) {
        self.accepted.retain(|accepted| accepted.descriptor.id() != peer);
        if self.move_to_passive_view(cx, peer) {
            if let Some(referral) = referral {
                self.request_link(cx, &referral, Eviction::Forbidden);
            }
            self.refill(cx);
        }
    }

    /// Returns whether every slot of the active view holds a neighbour.
    fn is_full(&self) -> bool {
        self.links.len() >= self.config.active
    }

    /// Returns whether the active view has a slot that is neither filled nor held for a node that
    /// this one has accepted.
    fn may_accept(&self) -> bool {
        self.links.len() + self.accepted.len() < self.config.active
    }

    /// Returns whether the active view has a slot that is neither filled nor held by a request.
    pub(crate) fn has_unrequested_slot(&self) -> bool {
        self.links.len() + self.requests.awaited().len() < self.config.active
    }
}
