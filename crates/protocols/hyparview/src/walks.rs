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
//! 5. A neighbour that stops answering pings is removed (`retry_pings`, `fail`). The node asks a
//!    random member of its passive view to take the free slot (`refill`, `request_link`).
//!
//! Lines marked "Extension" are not in the paper, and a first reading can skip them. Requests to
//! become a neighbour are accepted or refused in `active_view.rs`.

use crate::active_view::Neighbour;
use crate::config::Config;
use crate::descriptor::PeerDescriptor;
use crate::message::{MAX_DESCRIPTOR_BYTES, Message, Priority};
use crate::{Cx, HyParView, MAX_SEEDS, Timer};
use bruit_proto::{Change, Context, Origin, PeerId, Wire, mutant};

// Step 1: the active view is `self.links`, with `config.active` slots, and the passive view is
// `self.passive`. Both hold descriptors: a node's name and addresses. `self.usage` counts the work
// done for other nodes in the current tick, the interval at which idle neighbours are pinged.

// Steps 2 and 3: a new node joins.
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
            self.begin_join_probes(cx, contacts); // Extension: merges two separate overlays.
        }
    }

    /// Sends a join request to the next contact, unless the node is backing off or already awaits
    /// an answer for every slot.
    pub(crate) fn send_join(&mut self, cx: Cx<'_, '_>) {
        if cx.now < self.retry_at || self.requests.awaited().len() >= self.config.active {
            return;
        }
        let Some(contact) = self.seeds.pop_front() else { return };
        self.seeds.push_back(contact);
        if self.requests.awaited().iter().all(|request| request.id != contact) {
            cx.send(contact, Message::Join(self.descriptor.clone()));
            self.await_answer(cx, contact, false); // Nobody is evicted for the contact.
        }
    }

    /// Handles a join as the contact.
    ///
    /// "A node that receives a join request will start by adding the new node to its active view,
    /// even if it has to drop a random node from it". It also starts a random walk at each of its
    /// other neighbours.
    pub(crate) fn on_join(&mut self, cx: Cx<'_, '_>, from: Origin, descriptor: PeerDescriptor) {
        if self.usage.joins == MAX_JOINS_PER_TICK {
            self.counters.dropped += 1;
            return;
        }
        self.usage.joins += 1;
        // Only a node that asks for itself, and is not yet a neighbour, gets walks.
        if self.usage.forwarded < MAX_FORWARDS_PER_TICK
            && from.peer == Some(descriptor.id())
            && !self.is_linked(descriptor.id())
        {
            self.usage.forwarded += 1;
            let walk = Message::ForwardJoin(descriptor.clone(), self.join_walk_length());
            for neighbour in self.neighbours() {
                cx.send(neighbour.id(), walk.clone());
            }
        }
        // Accept the new node, as for a neighbour request whose priority allows an eviction.
        self.on_neighbour(cx, from, descriptor, Priority::High, None);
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

    /// Asks the joiner to become a neighbour. If the active view is full, a neighbour is evicted
    /// when the joiner accepts, and is referred to the joiner.
    fn end_join_walk(&mut self, cx: Cx<'_, '_>, joiner: PeerDescriptor) {
        let must_evict = self.links.len() >= self.config.active;
        if must_evict {
            // Extension: at most one neighbour is displaced per tick.
            if self.usage.displaced > 0 {
                self.add_to_passive_view(cx, joiner);
                return;
            }
            self.usage.displaced = 1;
        }
        self.request_link(cx, &joiner, must_evict);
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

    /// Starts a walk of `config.walk` hops with a sample of both views.
    ///
    /// "The node p that initiates the exchange creates an exchange list with the following
    /// contents: p's own identifier, ka nodes from its active view and kp nodes from its passive
    /// view."
    fn send_shuffle(&mut self, cx: Cx<'_, '_>) {
        let Some(to) = self.random_neighbour_except(cx, &[]) else { return };
        let mut descriptors = vec![self.descriptor.clone()];
        let skip = |id| id == to.id();
        descriptors.extend(self.sample_neighbours(cx, self.config.shuffle_active, skip));
        descriptors.extend(self.sample_passive(cx, self.config.shuffle_passive));
        truncate_to_packet(&mut descriptors);
        // The ids are kept until the reply arrives, whose entries may replace them.
        self.shuffled = descriptors.iter().map(PeerDescriptor::id).collect();
        cx.send(to.id(), Message::Shuffle(descriptors, self.config.walk));
    }

    /// Forwards a shuffle, or answers it at the end of its walk.
    ///
    /// "A node q that receives a SHUFFLE request will first decrease its time to live. If the time
    /// to live of the message is greater than zero and the number of nodes in q's active view is
    /// greater than 1, the node will select a random node from its active view, different from the
    /// one he received this shuffle message from, and simply forwards the SHUFFLE request.
    /// Otherwise, node q accepts the SHUFFLE request."
    pub(crate) fn on_shuffle(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        descriptors: Vec<PeerDescriptor>,
        hops_left: u8,
    ) {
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
        // "A number of nodes selected at random from q's passive view equal to the number of nodes
        // received", of which one is q.
        let mut reply = vec![self.descriptor.clone()];
        reply.extend(self.sample_passive(cx, descriptors.len() - 1));
        truncate_to_packet(&mut reply);
        let sent: Vec<PeerId> = reply.iter().map(PeerDescriptor::id).collect();
        self.add_temporary_address(cx, &origin); // Needed to send to a non-neighbour.
        cx.send(origin.id(), Message::ShuffleReply(reply));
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

// Step 5: a failed neighbour is replaced from the passive view.
impl HyParView {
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
        // Mutation testing switches this fault on, to check that the tests notice it.
        if mutant("failed neighbour kept") {
            return;
        }
        if let Some(descriptor) = self.unlink(cx, peer, Change::Down) {
            self.counters.failed += 1;
            self.add_lost(cx, descriptor); // Extension: `self.lost` keeps it, in case it returns.
        }
    }

    /// Sends one neighbour request per free slot: "It selects a random node q from its passive
    /// view." A refusal or a timeout frees the slot again, and the next call tries another node.
    pub(crate) fn refill(&mut self, cx: Cx<'_, '_>) {
        if cx.now < self.retry_at {
            return; // Extension: the node backs off after many failed requests.
        }
        while self.has_free_slot() {
            let mut candidate = self.random_candidate(cx);
            if candidate.is_none() && self.links.is_empty() {
                candidate = self.lost.pop(); // Extension: an isolated node retries failed peers.
            }
            let Some(candidate) = candidate else { break };
            self.request_link(cx, &candidate, false); // The slot is free, so nobody is evicted.
        }
        if self.links.is_empty() && self.requests.awaited().is_empty() {
            self.send_join(cx); // Nobody is left to ask, so the node joins again.
        } else if self.has_free_slot() && self.shuffled.is_empty() {
            // A shuffle finds more candidates, unless the cluster is too small to have any.
            self.back_off(cx);
            self.send_shuffle(cx);
        }
    }

    /// Sends a neighbour request: "p sends to q a NEIGHBOR request with its own identifier and a
    /// priority level". If `to` accepts, it moves from the passive view to the active view.
    pub(crate) fn request_link(&mut self, cx: Cx<'_, '_>, to: &PeerDescriptor, may_evict: bool) {
        if to.id() == self.id() || self.is_linked(to.id()) || self.has_request_to(to.id()) {
            return;
        }
        self.add_temporary_address(cx, to);
        // A receiver whose active view is full makes room for a node that has no neighbours.
        let priority = if self.links.is_empty() { Priority::High } else { Priority::Low };
        let card = self.descriptor.clone();
        let room = None; // Extension: only a trade of links names a node with a free slot.
        cx.send(to.id(), Message::Neighbour { card, priority, room });
        self.await_answer(cx, to.id(), may_evict);
    }
}

/// The maximum number of joins answered per tick. At 200 bytes per reply this is 25 kB.
const MAX_JOINS_PER_TICK: u32 = 128;
/// The maximum number of joins forwarded per tick. Each starts one walk per neighbour, about 50
/// messages in total.
const MAX_FORWARDS_PER_TICK: u32 = 16;
/// The maximum number of other nodes' walks forwarded or terminated per tick.
const MAX_WALKS_PER_TICK: u32 = 64;

// Helpers.
impl HyParView {
    /// Replaces the contacts with those that the seed hostnames now resolve to. A node without
    /// neighbours tries to join through them.
    pub fn set_seeds(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.seeds = contacts.iter().take(MAX_SEEDS).copied().collect();
        if self.links.is_empty() {
            self.send_join(cx);
        }
    }

    /// Returns the length of a join's random walk, at least log2 of the cluster size. Shorter walks
    /// would all end near the contact.
    fn join_walk_length(&self) -> u8 {
        self.config.walk.max(self.size().ilog2() as u8)
    }

    /// Returns whether to process a walk from `peer`, which must be a neighbour and within the
    /// per-tick limit.
    fn admit_walk(&mut self, peer: PeerId) -> bool {
        let allowed = self.is_linked(peer) && self.usage.walks < MAX_WALKS_PER_TICK;
        if allowed {
            self.usage.walks += 1;
        } else {
            self.counters.dropped += 1;
        }
        allowed
    }

    /// Returns whether the active view has a slot that is neither filled nor held by a request.
    fn has_free_slot(&self) -> bool {
        self.links.len() + self.requests.awaited().len() < self.config.active
    }

    /// Holds a slot for `peer` until it answers or times out. With `may_evict`, a neighbour may be
    /// evicted to make room for it.
    fn await_answer(&mut self, cx: Cx<'_, '_>, peer: PeerId, may_evict: bool) {
        self.track_request(cx, peer, may_evict, None);
    }

    /// Adds a node that another node has listed to the passive view.
    pub(crate) fn add_to_passive_view(&mut self, cx: Cx<'_, '_>, descriptor: PeerDescriptor) {
        self.merge_into_passive_view(cx, [descriptor], &[]);
    }

    /// Adds the nodes of a shuffle to the passive view. If it is full, they first replace the
    /// entries that were `sent` in exchange, and then random ones.
    fn merge_into_passive_view(
        &mut self,
        cx: Cx<'_, '_>,
        received: impl IntoIterator<Item = PeerDescriptor>,
        sent: &[PeerId],
    ) {
        let has_answered = false;
        for descriptor in received {
            self.insert_passive(cx, descriptor, has_answered, sent);
        }
    }

    fn random_neighbour_except(&self, cx: Cx<'_, '_>, except: &[PeerId]) -> Option<PeerDescriptor> {
        self.sample_neighbours(cx, 1, |id| except.contains(&id)).pop()
    }

    /// Picks a random member of the passive view to which no request is pending.
    pub(crate) fn random_candidate(&self, cx: Cx<'_, '_>) -> Option<PeerDescriptor> {
        self.random_passive_except(cx, |id| self.has_request_to(id))
    }

    fn random_passive_except(
        &self,
        cx: Cx<'_, '_>,
        skip: impl Fn(PeerId) -> bool,
    ) -> Option<PeerDescriptor> {
        let prefer_untested = false;
        self.passive.pick(cx.rng, prefer_untested, skip).cloned()
    }

    /// Picks up to `max` distinct members of the passive view.
    fn sample_passive(&self, cx: Cx<'_, '_>, max: usize) -> Vec<PeerDescriptor> {
        let mut picked: Vec<PeerDescriptor> = Vec::new();
        for _ in 0..max {
            let one =
                self.random_passive_except(cx, |id| picked.iter().any(|other| other.id() == id));
            picked.extend(one);
        }
        picked
    }
}

/// Drops the descriptors that do not fit in a packet.
fn truncate_to_packet(descriptors: &mut Vec<PeerDescriptor>) {
    let mut remaining = MAX_DESCRIPTOR_BYTES;
    descriptors.retain(|descriptor| {
        remaining.checked_sub(descriptor.size()).inspect(|rest| remaining = *rest).is_some()
    });
}
