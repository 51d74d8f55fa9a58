//! HyParView: random walks find neighbours for a new node and mix the passive views, from which
//! failed neighbours are replaced.
//!
//! 1. Instead of all members, a node tracks a few neighbours, its *active view*, and a longer list
//!    of replacements, its *passive view*.
//! 2. A new node asks a contact to become its neighbour (`send_join`). The contact also starts a
//!    random walk at each of its other neighbours (`on_join`).
//! 3. The last node of each walk offers to become a neighbour too, and a node along the way adds
//!    the new node to its passive view (`on_forward_join`).
//! 4. Periodically, a node sends a sample of both views on a random walk (`shuffle`). The last node
//!    replies with a sample of its passive view, and each adds what it receives to its passive view
//!    (`on_shuffle`, `on_shuffle_reply`).
//! 5. A node that is asked to become a neighbour accepts if it has a free slot, or evicts a
//!    neighbour if the request has high priority (`request_link`, `on_neighbour`, `link`).
//! 6. A neighbour that stops answering pings is removed (`retry_pings`, `fail`). The node asks a
//!    random member of its passive view to take the free slot (`refill`).
//!
//! Quotations are from the paper (Leitão, Pereira, Rodrigues 2007). Lines marked "Extension" are
//! not in it, and a first reading can skip them, as it can the rate limits named `admit_*`.

mod limits;
mod sampling;
mod seeds;

use crate::active_view::Neighbour;
use crate::config::Config;
use crate::descriptor::PeerDescriptor;
use crate::message::{Message, Priority};
use crate::requests::Request;
use crate::{Cx, HyParView, Timer};
use bruit_proto::{Change, Origin, PeerId};
use sampling::truncate_to_packet;

// Step 1: the active view is `self.links`, with `config.active` slots, and the passive view is
// `self.passive`. Both hold descriptors: a node's name and addresses. A handshake takes time, and
// holds a slot meanwhile. The two sides count separately, or two nodes that ask each other for
// their last slot would both refuse: `may_ask` counts the requests that this node has sent, and
// `may_accept` those that it has accepted. If both succeed, `link` finds the view full, and
// resolves that.
//
// `lib.rs` passes every message to `mark_seen`, and then to the handler of its name: `Join` to
// `on_join`, `Accept` to `on_accept`. Timers call `shuffle`, `ping_idle` and `on_timeout`.

// Steps 2 and 3: a new node joins.
impl HyParView {
    /// Sends a join request to the next of the `seeds`, the contacts that the user has given.
    pub(crate) fn send_join(&mut self, cx: Cx<'_, '_>) {
        if cx.now < self.retry_at || self.requests.awaited().len() >= self.config.active {
            return; // The node is backing off, or already awaits an answer for every slot.
        }
        let Some(contact) = self.seeds.pop_front() else { return };
        self.seeds.push_back(contact);
        if self.requests.awaited().iter().all(|request| request.id != contact) {
            cx.send(contact, Message::Join(self.descriptor.clone()));
            self.await_answer(cx, contact, false); // Holds a slot, and evicts nobody for it.
        }
    }

    /// Handles a join as the contact: starts a random walk at each neighbour, and accepts the
    /// joiner, "even if it has to drop a random node" from its active view.
    pub(crate) fn on_join(&mut self, cx: Cx<'_, '_>, from: Origin, joiner: PeerDescriptor) {
        if !self.admit_join() {
            return;
        }
        if self.admit_join_walks(from, joiner.id()) {
            // Extension: walks of fewer than log2(n) hops would all end near the contact. `size`
            // is an estimate of n, the number of nodes, which neighbours gossip separately.
            let hops = self.config.walk.max(self.size().ilog2() as u8);
            for neighbour in self.neighbours() {
                cx.send(neighbour.id(), Message::ForwardJoin(joiner.clone(), hops));
            }
        }
        self.on_neighbour(cx, from, joiner, Priority::High, None);
    }

    /// Forwards a join's walk to a random neighbour. It ends when no hops remain, or at a node with
    /// no other neighbour.
    pub(crate) fn on_forward_join(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        joiner: PeerDescriptor,
        hops_left: u8,
    ) {
        if !self.admit_walk(peer) || joiner.id() == self.id() {
            return;
        }
        match self.random_neighbour_except(cx, &[peer, joiner.id()]) {
            Some(next) if hops_left > 0 => {
                // One node along the way, at a fixed distance from the end, keeps the joiner.
                if hops_left == self.config.walk_passive {
                    self.add_to_passive_view(cx, joiner.clone());
                }
                let hops_left = hops_left.min(Config::MAX_WALK) - 1;
                cx.send(next.id(), Message::ForwardJoin(joiner, hops_left));
            }
            _ => self.end_join_walk(cx, joiner),
        }
    }

    /// Asks the joiner to become a neighbour, even if this node must evict another for it.
    fn end_join_walk(&mut self, cx: Cx<'_, '_>, joiner: PeerDescriptor) {
        let must_evict = self.is_full();
        if must_evict && !self.admit_walk_eviction() {
            self.add_to_passive_view(cx, joiner);
        } else {
            self.request_link(cx, &joiner, must_evict);
        }
    }
}

// Step 4: shuffles keep the passive view fresh.
impl HyParView {
    /// Runs the periodic shuffle.
    pub(crate) fn shuffle(&mut self, cx: Cx<'_, '_>) {
        cx.set(Timer::Shuffle, self.config.shuffle_every);
        self.swap_random_link(cx); // Extension: a recent joiner trades a link, to shorten paths.
        self.send_shuffle(cx);
    }

    /// Starts a walk of `config.walk` hops with this node's descriptor and a sample of both views.
    fn send_shuffle(&mut self, cx: Cx<'_, '_>) {
        let Some(to) = self.random_neighbour_except(cx, &[]) else { return };
        let mut descriptors = vec![self.descriptor.clone()];
        let skip = |id| id == to.id();
        descriptors.extend(self.sample_neighbours(cx, self.config.shuffle_active, skip));
        descriptors.extend(self.sample_passive(cx, self.config.shuffle_passive));
        truncate_to_packet(&mut descriptors);
        // If the passive view is full, the entries of the reply will replace these first.
        self.shuffled = descriptors.iter().map(PeerDescriptor::id).collect();
        cx.send(to.id(), Message::Shuffle(descriptors, self.config.walk));
    }

    /// Forwards a shuffle to a random other neighbour. If there is none, or no hops remain, answers
    /// it with a sample of the same size.
    pub(crate) fn on_shuffle(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        descriptors: Vec<PeerDescriptor>,
        hops_left: u8,
    ) {
        // Decoding has refused a shuffle without descriptors or hops.
        let origin = descriptors[0].clone();
        if !self.admit_walk(peer) || origin.id() == self.id() {
            return;
        }
        let hops_left = hops_left.min(self.config.walk) - 1;
        let next = self.random_neighbour_except(cx, &[peer, origin.id()]);
        if hops_left > 0
            && let Some(next) = next
        {
            cx.send(next.id(), Message::Shuffle(descriptors, hops_left));
            return;
        }
        let mut reply = vec![self.descriptor.clone()];
        reply.extend(self.sample_passive(cx, descriptors.len() - 1));
        truncate_to_packet(&mut reply);
        let sent: Vec<PeerId> = reply.iter().map(PeerDescriptor::id).collect();
        self.add_temporary_address(cx, &origin); // Needed to send to a non-neighbour.
        cx.send(origin.id(), Message::ShuffleReply(reply));
        // If the view is full, the new entries replace those just `sent`, and then random ones.
        self.merge_into_passive_view(cx, descriptors, &sent);
    }

    /// Accepts one reply per shuffle, from any sender, since the last node of the walk is not known
    /// in advance.
    pub(crate) fn on_shuffle_reply(&mut self, cx: Cx<'_, '_>, descriptors: Vec<PeerDescriptor>) {
        let sent = std::mem::take(&mut self.shuffled);
        if !sent.is_empty() {
            self.merge_into_passive_view(cx, descriptors.into_iter().take(sent.len()), &sent);
            self.refill(cx);
        }
    }
}

// Step 5: two nodes become neighbours. Each links once the other has answered it:
//
//   p -- Neighbour --> q,   q -- Accept --> p (p links),   p -- Ping --> q (q links)
//
// Either side may have to evict a neighbour. The requester decides that for itself, as `may_evict`.
// It also sends a `Priority`, by which the receiver decides it. Each keeps its decision in a
// `Request`, until `link` carries it out.
//
// Extension: a `referral` is the node that an evicted neighbour should ask next. It is normally the
// new neighbour, which as a joiner has free slots. A first reading can ignore it.
impl HyParView {
    /// Asks `to` to become a neighbour. With `may_evict`, this node will make room for it.
    pub(crate) fn request_link(&mut self, cx: Cx<'_, '_>, to: &PeerDescriptor, may_evict: bool) {
        if to.id() == self.id() || self.is_linked(to.id()) || self.has_request_to(to.id()) {
            return;
        }
        self.add_temporary_address(cx, to);
        // A receiver whose active view is full makes room for a node that has no neighbours.
        let priority = if self.links.is_empty() { Priority::High } else { Priority::Low };
        cx.send(to.id(), self.neighbour_request(priority));
        self.await_answer(cx, to.id(), may_evict);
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
                // Extension: evictions are rate-limited, but any request evicts a silent neighbour.
                may_evict = self.may_evict_for(cx, may_evict);
            }
            if needs_room && !may_evict {
                let others = self.alternatives(cx, peer); // Extension: other nodes to ask.
                cx.reply(from.path, Message::Refuse(others));
                return;
            }
            self.hold_slot(cx, requester, may_evict, referral); // Adds it to `self.accepted`.
        }
        let others = self.alternatives(cx, peer);
        cx.reply(from.path, Message::Accept(self.descriptor.clone(), others));
    }

    /// Links with a node that has accepted a request, and pings it so that it links too.
    pub(crate) fn on_accept(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        sender: PeerDescriptor,
        others: Vec<PeerDescriptor>,
    ) {
        let Some(request) = self.take_accepted_request(cx, from, &sender) else { return };
        let peer = sender.id();
        let referral = request.referral(&sender);
        if self.link(cx, sender, request, referral) {
            cx.send(peer, self.neighbour_ping(cx.now));
        }
        self.insert_alternatives(cx, others); // Extension: they go into the passive view.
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
        others: Vec<PeerDescriptor>,
    ) {
        if self.take_request(cx, peer, from.path).is_none() {
            return;
        }
        self.counters.refused += 1;
        self.insert_alternatives(cx, others); // Extension: they go into the passive view.
        self.back_off(cx); // Extension: waits after many refusals.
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
            // The paper evicts at random. Extension: prefer a silent or well-connected neighbour,
            // or `to_evict`, which only `swap_random_link` sets.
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
        cx.send(peer, Message::Disconnect(referral));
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
                self.request_link(cx, &referral, false);
            }
            self.refill(cx);
        }
    }
}

// Step 6: a failed neighbour is replaced from the passive view.
impl HyParView {
    /// Pings the neighbours that have sent nothing for `config.every`.
    pub(crate) fn ping_idle(&mut self, cx: Cx<'_, '_>) {
        let idle_for = self.config.every;
        let now = cx.now;
        self.ping(cx, |link| link.pings == 0 && now.since(link.last_seen) >= idle_for);
    }

    /// Pings the neighbours that match `which`. Each replies with an ack, which `mark_seen` notes.
    pub(crate) fn ping(&mut self, cx: Cx<'_, '_>, which: impl Fn(&Neighbour) -> bool) {
        let ping = self.neighbour_ping(cx.now);
        let due = cx.now + self.config.answer;
        for link in self.links.iter_mut().filter(|link| which(link)) {
            link.pings += 1;
            link.due = due;
            cx.send(link.descriptor.id(), ping.clone());
        }
        self.schedule_timeout(cx);
    }

    /// Runs when a ping or a request has not been answered in time.
    pub(crate) fn on_timeout(&mut self, cx: Cx<'_, '_>) {
        self.expire_requests(cx); // A candidate that stays silent leaves the passive view.
        self.retry_pings(cx);
        self.refill(cx);
        self.schedule_timeout(cx);
    }

    /// Pings again the neighbours whose ping has timed out, and fails those that have reached the
    /// limit. `link.pings` counts the pings since the neighbour's last message.
    fn retry_pings(&mut self, cx: Cx<'_, '_>) {
        let now = cx.now;
        let is_late = |link: &Neighbour| link.pings > 0 && link.due <= now;
        let failed =
            self.links.iter().filter(|link| is_late(link) && link.pings >= self.config.pings);
        let failed: Vec<PeerId> = failed.map(|link| link.descriptor.id()).collect();
        for peer in failed {
            self.fail(cx, peer);
        }
        self.ping(cx, is_late);
    }

    /// Removes a failed neighbour from the active view, which frees its slot.
    pub(crate) fn fail(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        if let Some(descriptor) = self.unlink(cx, peer, Change::Down) {
            self.counters.failed += 1;
            self.add_lost(cx, descriptor); // Extension: `self.lost` keeps it, in case it returns.
        }
    }

    /// Sends one neighbour request per free slot: "It selects a random node q from its passive
    /// view." After a refusal or a timeout, this runs again and tries another node.
    pub(crate) fn refill(&mut self, cx: Cx<'_, '_>) {
        if cx.now < self.retry_at {
            return; // Extension: the node backs off after many failed requests.
        }
        while self.may_ask() {
            let mut candidate = self.random_candidate(cx);
            if candidate.is_none() && self.links.is_empty() {
                candidate = self.lost.pop(); // Extension: an isolated node retries failed peers.
            }
            let Some(candidate) = candidate else { break };
            self.request_link(cx, &candidate, false); // The slot is free, so nobody is evicted.
        }
        if self.links.is_empty() && self.requests.awaited().is_empty() {
            self.send_join(cx); // Nobody is left to ask, so the node joins again.
        } else if self.may_ask() && self.shuffled.is_empty() {
            // Extension: a shuffle finds more candidates. A small cluster has none, so back off.
            self.back_off(cx);
            self.send_shuffle(cx);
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
    fn may_ask(&self) -> bool {
        self.links.len() + self.requests.awaited().len() < self.config.active
    }
}
