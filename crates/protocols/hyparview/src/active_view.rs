//! The bookkeeping of the active view: its entries, pending requests, held slots and link swaps.
//! `handshake.rs` decides which requests are accepted.

mod eviction;

use crate::descriptor::PeerDescriptor;
use crate::message::{Message, Priority};
use crate::requests::{Eviction, Request};
use crate::{Cx, Event, HyParView, MAX_LOST, Timer};
use bruit_data_structures::Backoff;
use bruit_proto::{Change, CloseReason, Context, Origin, Path, PeerId, Time, mutant};

/// An entry of the active view.
#[derive(Debug)]
pub(crate) struct Neighbour {
    pub(crate) descriptor: PeerDescriptor,
    /// When the link was established.
    since: Time,
    /// When the neighbour's last message arrived.
    pub(crate) last_seen: Time,
    /// The size of the neighbour's own active view.
    pub(crate) links: u8,
    /// The number of unanswered pings since its last message.
    pub(crate) pings: u32,
    /// The number of pings that may be unanswered merely because of the distance: those of twice
    /// the first round trip.
    pings_in_flight: u32,
    /// When the last ping times out.
    pub(crate) due: Time,
    /// Whether it has yet to confirm this node's new address.
    pub(crate) has_old_address: bool,
}

/// An incoming request that was accepted. The link is established when the requester's next message
/// arrives.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) descriptor: PeerDescriptor,
    /// When the acceptance was sent.
    sent: Time,
    /// Whether a neighbour may be evicted to make room for the requester.
    may_evict: bool,
    /// The node with a free slot that the evicted neighbour is referred to.
    pub(crate) referral: Option<PeerDescriptor>,
}

impl Accepted {
    /// Returns the request that the requester's next message answers.
    pub(crate) fn request(&self) -> Request {
        let id = self.descriptor.id();
        Request { id, sent: self.sent, may_evict: self.may_evict, to_evict: None }
    }
}

impl Request {
    /// Returns the node that a neighbour evicted for `new` should ask next. In a link swap there is
    /// none, because the node that the other side evicts will ask that neighbour.
    pub(crate) fn referral(&self, new: &PeerDescriptor) -> Option<PeerDescriptor> {
        self.to_evict.is_none().then(|| new.clone())
    }
}

/// The number of failed rounds of requests before backing off. The backoff starts at the response
/// timeout and then doubles.
const ROUNDS_BEFORE_BACKOFF: u32 = 2;
/// The maximum backoff, in ticks. A node without neighbours waits at most one tick.
const MAX_BACKOFF_TICKS: u32 = 32;
/// The number of links that a node swaps after it, or its island, has joined. The last of 10,000
/// nodes that join within a minute is then 8 hops from any other, instead of 12.
pub(crate) const INITIAL_SWAPS: u8 = 4;
/// The maximum number of alternatives in the reply to a request, so that a reply is at most five
/// times as long as the request.
const MAX_ALTERNATIVES: usize = 4;

impl HyParView {
    pub(crate) fn find(&self, peer: PeerId) -> Result<usize, usize> {
        self.links.binary_search_by_key(&peer, |link| link.descriptor.id())
    }

    pub(crate) fn is_linked(&self, peer: PeerId) -> bool {
        self.find(peer).is_ok()
    }

    /// Returns whether a request to `peer` is pending.
    pub(crate) fn has_request_to(&self, peer: PeerId) -> bool {
        self.requests.to(peer).is_some()
    }

    /// Reports that a neighbour did not answer another protocol, and replaces it immediately.
    ///
    /// From the paper: "Each node tests its entire active view every time it forwards a message."
    pub fn unreachable(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.is_linked(peer) {
            self.fail(cx, peer);
            self.refill(cx);
        }
    }

    /// Adds an unresponsive peer to the lost list, evicting a random entry if the list is full.
    pub(crate) fn add_lost(&mut self, cx: Cx<'_, '_>, descriptor: PeerDescriptor) {
        self.lost.retain(|lost| lost.id() != descriptor.id());
        if self.lost.len() == MAX_LOST {
            self.lost.swap_remove(cx.rng.below(MAX_LOST as u32) as usize);
        }
        self.lost.push(descriptor);
    }

    pub(crate) fn unlink(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        change: Change,
    ) -> Option<PeerDescriptor> {
        if change == Change::Down && mutant("failed neighbour kept") {
            return None;
        }
        let link = self.links.remove(self.find(peer).ok()?);
        self.seed_watch.on_link_change(peer, false);
        self.track_temporary_address(cx, peer);
        self.refusals = 0;
        self.retry_at = cx.now;
        self.notify_change(cx, peer, change);
        Some(link.descriptor)
    }

    /// Swaps a link with `peer` of another island, replying on the path of its message. Two links
    /// within the islands become two links between them.
    pub(crate) fn bridge_islands(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId) {
        if let Some(request) = self.begin_swap(cx, peer) {
            self.counters.islands += 1;
            cx.reply(from.path, request);
        }
    }

    /// Swaps one link with a random node, if swaps remain from a join or from the merge of a small
    /// island.
    ///
    /// Nodes that arrive together are mostly each other's neighbours. They would be attached by few
    /// links and have long paths to the rest. Swapping makes the overlay one random graph with
    /// short paths.
    pub(crate) fn swap_random_link(&mut self, cx: Cx<'_, '_>) {
        let Some(remaining) = self.swaps_left.checked_sub(1) else { return };
        self.swaps_left = remaining;
        if let Some(descriptor) = self.random_candidate(cx)
            && let Some(request) = self.begin_swap(cx, descriptor.id())
        {
            self.add_temporary_address(cx, &descriptor);
            cx.send(descriptor.id(), request);
        }
    }

    /// Registers and returns the request for a link swap with `peer`, or `None` if a swap is not
    /// possible now.
    ///
    /// The local node and `peer` each evict a neighbour and link with each other. The two evicted
    /// nodes then link too.
    fn begin_swap(&mut self, cx: Cx<'_, '_>, peer: PeerId) -> Option<Message> {
        if self.is_linked(peer) || self.requests.awaited().iter().any(|request| request.may_evict) {
            return None;
        }
        let is_full = self.links.len() >= self.config.active;
        let to_evict = if is_full { self.eviction_candidate(cx) } else { None };
        if is_full && to_evict.is_none() {
            return None;
        }
        let referral = to_evict.map(|i| self.links[i].descriptor.clone());
        let to_evict = referral.as_ref().map(PeerDescriptor::id);
        self.track_request(cx, peer, true, to_evict);
        Some(Message::Neighbour {
            sender: self.descriptor.clone(),
            priority: Priority::High,
            referral,
        })
    }

    pub(crate) fn track_request(
        &mut self,
        cx: Cx<'_, '_>,
        id: PeerId,
        may_evict: bool,
        to_evict: Option<PeerId>,
    ) {
        self.counters.asked += 1;
        self.requests.push(Request { id, sent: cx.now, may_evict, to_evict });
        self.schedule_timeout(cx);
    }

    /// Sets the timer for the earliest pending request, acceptance or ping to time out.
    pub(crate) fn schedule_timeout(&self, cx: Cx<'_, '_>) {
        let requests = self.requests.next_deadline(&self.config).into_iter();
        let pinged = self.links.iter().filter(|link| link.pings > 0).map(|link| link.due);
        if let Some(next) = requests
            .chain(self.accepted.iter().map(|accepted| accepted.sent + self.config.max_silence()))
            .chain(pinged)
            .min()
        {
            cx.set(Timer::Timeout, next.since(cx.now));
        }
    }

    /// Handles timed-out requests and acceptances.
    ///
    /// "If the connection fails to establish, node q is considered failed and removed from p's
    /// passive view; another node q' is selected at random and a new attempt is made."
    pub(crate) fn expire_requests(&mut self, cx: Cx<'_, '_>) {
        let now = cx.now;
        self.accepted.retain(|accepted| accepted.sent + self.config.max_silence() > now);
        while let Some(overdue) = self.requests.next_overdue(now, &self.config) {
            if overdue.is_contact() {
                self.back_off(cx);
            }
        }
        while let Some(late) = self.requests.next_expired(now, &self.config) {
            if late.is_contact() {
                cx.notify(Event::JoinFailed { contact: late, why: CloseReason::Late });
            } else if let Some(descriptor) = self.passive.remove(late) {
                self.add_lost(cx, descriptor);
            }
        }
    }

    /// Removes and returns the request that `peer` is answering. A contact replies under its real
    /// id, not its contact id.
    pub(crate) fn take_request(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        path: Path,
    ) -> Option<Request> {
        let request = match (self.requests.to(peer), path.contact()) {
            (Some(request), _) => request,
            (None, Some(contact)) => self.requests.to(contact)?,
            // A neighbour answers a request that was repeated, or that crossed its own.
            (None, None) if self.is_linked(peer) => return None,
            // A contact has answered from another of its addresses.
            (None, None) => self.requests.newest_join()?,
        };
        self.requests.remove(request.id);
        if request.id.is_contact() {
            self.seed_watch.on_contact_answer(peer);
            if self.links.is_empty() {
                self.join_contact = Some(request.id);
            } else {
                cx.notify(Event::Joined { contact: request.id });
            }
        }
        Some(request)
    }

    /// Updates the address of a neighbour or an accepted node from a descriptor that the node
    /// itself sent. Its messages keep the link alive wherever they come from, so failure detection
    /// would never remove the old address.
    fn update_address(&mut self, cx: Cx<'_, '_>, descriptor: &PeerDescriptor) {
        let peer = descriptor.id();
        if let Some(accepted) =
            self.accepted.iter_mut().find(|accepted| accepted.descriptor.id() == peer)
        {
            accepted.descriptor = descriptor.clone();
        }
        if let Ok(i) = self.find(peer)
            && !self.links[i].descriptor.has_addresses_of(descriptor)
        {
            self.links[i].descriptor = descriptor.clone();
            if !cx.peers.contains(peer) {
                cx.set_peer_record(peer, Some(&descriptor.record()));
            }
            self.notify_change(cx, peer, Change::Changed);
        }
    }

    /// Repeats the neighbour request, which carries the local descriptor, to the neighbours that
    /// have the old address.
    pub(crate) fn announce_address(&self, cx: Cx<'_, '_>) {
        for link in self.links.iter().filter(|link| link.has_old_address) {
            cx.send(link.descriptor.id(), self.neighbour_request(Priority::Low));
        }
    }

    /// Picks other nodes that a requester can try, from the neighbours and the accepted nodes.
    pub(crate) fn alternatives(&self, cx: Cx<'_, '_>, requester: PeerId) -> Vec<PeerDescriptor> {
        let accepted = self.accepted.iter().map(|accepted| &accepted.descriptor);
        sample(
            cx,
            MAX_ALTERNATIVES,
            self.neighbours().chain(accepted).filter(|descriptor| descriptor.id() != requester),
        )
    }

    /// Returns a request to become the receiver's neighbour, without a referral.
    pub(crate) fn neighbour_request(&self, priority: Priority) -> Message {
        Message::Neighbour { sender: self.descriptor.clone(), priority, referral: None }
    }

    /// Holds a slot for `peer` until it answers or times out.
    pub(crate) fn await_answer(&mut self, cx: Cx<'_, '_>, peer: PeerId, eviction: Eviction) {
        self.track_request(cx, peer, eviction == Eviction::Allowed, None);
    }

    /// Returns whether `descriptor` is the sender's own, and then records its address. Otherwise
    /// rejects the message with `reason`.
    pub(crate) fn check_sender(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        descriptor: &PeerDescriptor,
        reason: &'static str,
    ) -> bool {
        if from.peer != Some(descriptor.id()) {
            cx.reject(from, reason);
            return false;
        }
        self.update_address(cx, descriptor);
        true
    }

    /// Removes and returns the request that an `Accept` from `sender` answers. There is none if the
    /// message only confirms this node's new address.
    pub(crate) fn take_accepted_request(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        sender: &PeerDescriptor,
    ) -> Option<Request> {
        if !self.check_sender(cx, from, sender, "neighbour response with another node's record") {
            return None;
        }
        if let Ok(i) = self.find(sender.id())
            && std::mem::take(&mut self.links[i].has_old_address)
        {
            return None;
        }
        self.take_request(cx, sender.id(), from.path)
    }

    pub(crate) fn has_accepted(&self, peer: PeerId) -> bool {
        self.accepted.iter().any(|accepted| accepted.descriptor.id() == peer)
    }

    /// Holds a slot for an accepted requester until its next message.
    pub(crate) fn hold_slot(
        &mut self,
        cx: Cx<'_, '_>,
        descriptor: PeerDescriptor,
        may_evict: bool,
        referral: Option<PeerDescriptor>,
    ) {
        self.accepted.push(Accepted { descriptor, sent: cx.now, may_evict, referral });
        self.schedule_timeout(cx);
    }

    /// Removes and returns the slot held for `peer`, unless `message` repeats or withdraws its
    /// request.
    pub(crate) fn take_held_slot(&mut self, peer: PeerId, message: &Message) -> Option<Accepted> {
        if matches!(
            message,
            Message::Join(_) | Message::Neighbour { .. } | Message::Disconnect { .. }
        ) {
            return None;
        }
        let i = self.accepted.iter().position(|accepted| accepted.descriptor.id() == peer)?;
        Some(self.accepted.swap_remove(i))
    }

    /// Adds a node to the active view. It has answered a message that was `sent` at that time.
    pub(crate) fn add_neighbour(&mut self, cx: Cx<'_, '_>, descriptor: PeerDescriptor, sent: Time) {
        let peer = descriptor.id();
        if !cx.peers.contains(peer) {
            cx.set_peer_record(peer, Some(&descriptor.record()));
        }
        self.temporary_addresses.retain(|other| *other != peer);
        self.lost.retain(|lost| lost.id() != peer);
        self.requests.remove(peer);
        self.accepted.retain(|accepted| accepted.descriptor.id() != peer);
        if self.links.is_empty() {
            self.swaps_left = INITIAL_SWAPS;
        }
        let at = self.find(peer).unwrap_or_else(|at| at);
        let pings_in_flight =
            1 + (2 * cx.now.since(sent).as_nanos() / self.config.answer.as_nanos()) as u32;
        self.links.insert(
            at,
            Neighbour {
                descriptor,
                since: cx.now,
                last_seen: cx.now,
                links: 1,
                pings: 0,
                pings_in_flight,
                due: cx.now,
                has_old_address: false,
            },
        );
        self.refusals = 0;
        self.counters.linked += 1;
        self.seed_watch.on_link_change(peer, true);
        self.notify_change(cx, peer, Change::Up);
        if let Some(contact) = self.join_contact.take() {
            cx.notify(Event::Joined { contact });
        }
    }

    /// Disconnects a node that has answered, but for which there is no room.
    pub(crate) fn decline_link(&mut self, cx: Cx<'_, '_>, descriptor: PeerDescriptor) {
        self.add_temporary_address(cx, &descriptor);
        cx.send(descriptor.id(), Message::Disconnect { referral: None });
        self.insert_passive(cx, descriptor, true, &[]);
    }

    /// Moves `peer` from the active view to the passive view. Returns whether it was a neighbour.
    pub(crate) fn move_to_passive_view(&mut self, cx: Cx<'_, '_>, peer: PeerId) -> bool {
        let Some(descriptor) = self.unlink(cx, peer, Change::Left) else { return false };
        self.insert_passive(cx, descriptor, true, &[]);
        true
    }

    /// Counts a failed request, and backs off once enough have failed.
    pub(crate) fn back_off(&mut self, cx: Cx<'_, '_>) {
        self.refusals += 1;
        if let Some(doublings) =
            (self.refusals / self.config.active as u32).checked_sub(ROUNDS_BEFORE_BACKOFF)
        {
            let max = self.config.every * if self.links.is_empty() { 1 } else { MAX_BACKOFF_TICKS };
            self.retry_at = cx.now + Backoff::new(self.config.answer, max).delay(doublings);
        }
    }

    /// Adds a peer to the passive view, unless it is the local node or a neighbour.
    pub(crate) fn insert_passive(
        &mut self,
        cx: Cx<'_, '_>,
        descriptor: PeerDescriptor,
        proven: bool,
        sent: &[PeerId],
    ) {
        if descriptor.id() != self.id() && !self.is_linked(descriptor.id()) {
            self.passive.insert(cx.rng, self.config.passive, descriptor, proven, sent);
        }
    }

    pub(crate) fn insert_alternatives(
        &mut self,
        cx: Cx<'_, '_>,
        alternatives: Vec<PeerDescriptor>,
    ) {
        for descriptor in alternatives.into_iter().take(MAX_ALTERNATIVES) {
            self.add_to_passive_view(cx, descriptor);
        }
    }

    /// Picks up to `max` random neighbours, excluding those for which `skip` returns `true`.
    pub(crate) fn sample_neighbours(
        &self,
        cx: Cx<'_, '_>,
        max: usize,
        skip: impl Fn(PeerId) -> bool,
    ) -> Vec<PeerDescriptor> {
        sample(cx, max, self.neighbours().filter(|descriptor| !skip(descriptor.id())))
    }
}

/// Picks up to `max` random descriptors from `candidates`.
fn sample<'a>(
    cx: Cx<'_, '_>,
    max: usize,
    candidates: impl Iterator<Item = &'a PeerDescriptor>,
) -> Vec<PeerDescriptor> {
    let mut all: Vec<&PeerDescriptor> = candidates.collect();
    let picked = (0..max).map_while(|_| {
        (!all.is_empty()).then(|| all.swap_remove(cx.rng.below(all.len() as u32) as usize))
    });
    picked.cloned().collect()
}
