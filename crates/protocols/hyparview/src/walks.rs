//! HyParView's random walks: joins, which find neighbours for a new node, and shuffles, which mix
//! the passive views.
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
//! 5. A neighbour that stops answering pings is replaced from the passive view (`fail` and `refill`
//!    in `active_view.rs`).

use crate::config::Config;
use crate::descriptor::PeerDescriptor;
use crate::message::{MAX_DESCRIPTOR_BYTES, Mark, Message, Priority};
use crate::{Cx, Event, HyParView, MAX_SEEDS, Timer};
use bruit_proto::{CloseReason, Context, Origin, PeerId, Wire};

/// The maximum number of joins answered per tick. At 200 bytes per reply this is 25 kB.
const MAX_JOINS_PER_TICK: u32 = 128;
/// The maximum number of joins forwarded per tick. Each starts one walk per neighbour, about 50
/// messages in total.
const MAX_FORWARDS_PER_TICK: u32 = 16;
/// The maximum number of other nodes' walks forwarded or terminated per tick.
const MAX_WALKS_PER_TICK: u32 = 64;

impl HyParView {
    /// Joins a cluster through `contacts`, which are ids from the node's address book.
    ///
    /// The contacts are retained and retried whenever the active view is empty. They are also
    /// pinged periodically to detect islands.
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        self.seeds.retain(|seed| !contacts.contains(seed));
        for contact in contacts.iter().rev() {
            self.seeds.push_front(*contact);
        }
        self.seeds.truncate(MAX_SEEDS);
        self.refusals = 0;
        self.retry_at = cx.now;
        if self.links.is_empty() {
            self.send_join(cx);
        } else {
            let deadline = cx.now + self.config.max_silence();
            self.join_probes.retain(|(contact, _)| !contacts.contains(contact));
            self.join_probes.extend(contacts.iter().map(|contact| (*contact, deadline)));
            self.join_probes.truncate(MAX_SEEDS);
            self.probe_join_contacts(cx);
        }
    }

    /// Pings the contacts that a node with neighbours was asked to join, and reports those that
    /// have stayed silent.
    pub(crate) fn probe_join_contacts(&mut self, cx: Cx<'_, '_>) {
        let now = cx.now;
        for (contact, _) in self.join_probes.extract_if(.., |(_, deadline)| *deadline <= now) {
            cx.notify(Event::JoinFailed { contact, why: CloseReason::Late });
        }
        for (contact, _) in &self.join_probes {
            cx.send(*contact, Message::Ping(self.mark(now, false)));
        }
    }

    /// Reports a join if an ack comes from one of those contacts. If its census differs, it may be
    /// on another island, and the two link at once.
    pub(crate) fn on_join_probe_ack(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        peer: PeerId,
        mark: Mark,
    ) {
        let is_outside = !self.is_linked(peer);
        let is_answered = |contact: PeerId| match from.path.contact() {
            Some(source) => source == contact,
            // An ack that nothing else explains comes from another address of a contact.
            None => is_outside && self.outside_probe != Some(peer),
        };
        let Some(i) = self.join_probes.iter().position(|(contact, _)| is_answered(*contact)) else {
            return;
        };
        let (contact, _) = self.join_probes.remove(i);
        cx.notify(Event::Joined { contact });
        if is_outside {
            self.outside_probe = Some(contact);
            if (mark.epoch, mark.digest) != (self.census.epoch, self.census.digest()) {
                self.bridge_islands(cx, from, peer);
            }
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

    /// Sends a join request to the next contact.
    pub(crate) fn send_join(&mut self, cx: Cx<'_, '_>) {
        if cx.now < self.retry_at || self.requests.awaited().len() >= self.config.active {
            return;
        }
        let Some(contact) = self.seeds.pop_front() else { return };
        self.seeds.push_back(contact);
        if self.requests.awaited().iter().all(|request| request.id != contact) {
            cx.send(contact, Message::Join(self.descriptor.clone()));
            self.track_request(cx, contact, false, None);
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
        if self.usage.forwarded < MAX_FORWARDS_PER_TICK
            && from.peer == Some(descriptor.id())
            && !self.is_linked(descriptor.id())
        {
            self.usage.forwarded += 1;
            let walk = Message::ForwardJoin(descriptor.clone(), self.hops());
            for link in self.neighbours() {
                cx.send(link.id(), walk.clone());
            }
        }
        self.on_neighbour(cx, from, descriptor, Priority::High, None);
    }

    /// Returns the length of a join's random walk. Shorter walks would all end near the contact.
    fn hops(&self) -> u8 {
        self.config.walk.max(self.size().ilog2() as u8)
    }

    /// Returns whether to process a walk from `peer`, which must be a neighbour and within the
    /// per-tick limit.
    fn admit_walk(&mut self, peer: PeerId) -> bool {
        let allowed = self.is_linked(peer) && self.usage.walks < MAX_WALKS_PER_TICK;
        self.usage.walks += u32::from(allowed);
        self.counters.dropped += u32::from(!allowed) as u64;
        allowed
    }

    /// Forwards a join's walk. The last node, or one with no other neighbour, sends the joiner a
    /// neighbour request instead. If it evicts a neighbour for the joiner, that neighbour is
    /// referred to the joiner.
    pub(crate) fn on_forward_join(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        descriptor: PeerDescriptor,
        remaining: u8,
    ) {
        if !self.admit_walk(peer) || descriptor.id() == self.id() {
            return;
        }
        let next = self.sample_neighbours(cx, 1, |id| id == peer || id == descriptor.id()).pop();
        let next = match next {
            Some(next) if remaining > 0 => next,
            _ => {
                let is_full = self.links.len() >= self.config.active;
                if is_full && std::mem::replace(&mut self.usage.displaced, 1) > 0 {
                    return self.insert_passive(cx, descriptor, false, &[]);
                }
                return self.request_link(cx, &descriptor, is_full);
            }
        };
        if remaining == self.config.walk_passive {
            self.insert_passive(cx, descriptor.clone(), false, &[]);
        }
        cx.send(next.id(), Message::ForwardJoin(descriptor, remaining.min(Config::MAX_WALK) - 1));
    }

    /// Runs the periodic shuffle, and any remaining link swap.
    ///
    /// "The node p that initiates the exchange creates an exchange list with the following
    /// contents: p's own identifier, ka nodes from its active view and kp nodes from its passive
    /// view."
    pub(crate) fn shuffle(&mut self, cx: Cx<'_, '_>) {
        cx.set(Timer::Shuffle, self.config.shuffle_every);
        self.swap_random_link(cx);
        self.send_shuffle(cx);
    }

    pub(crate) fn send_shuffle(&mut self, cx: Cx<'_, '_>) {
        let Some(to) = self.sample_neighbours(cx, 1, |_| false).pop() else { return };
        let mut descriptors = vec![self.descriptor.clone()];
        descriptors
            .extend(self.sample_neighbours(cx, self.config.shuffle_active, |id| id == to.id()));
        descriptors.extend(self.sample_passive(cx, self.config.shuffle_passive));
        truncate_to_packet(&mut descriptors);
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
        remaining: u8,
    ) {
        let origin = descriptors[0].clone();
        if !self.admit_walk(peer) || origin.id() == self.id() {
            return;
        }
        let remaining = remaining.min(self.config.walk) - 1;
        let next = self.sample_neighbours(cx, 1, |id| id == peer || id == origin.id()).pop();
        if remaining > 0
            && let Some(next) = next
        {
            return cx.send(next.id(), Message::Shuffle(descriptors, remaining));
        }
        // "A number of nodes selected at random from q's passive view equal to the number of nodes
        // received", of which one is q.
        let mut reply = vec![self.descriptor.clone()];
        reply.extend(self.sample_passive(cx, descriptors.len() - 1));
        truncate_to_packet(&mut reply);
        let sent: Vec<PeerId> = reply.iter().map(PeerDescriptor::id).collect();
        self.add_temporary_address(cx, &origin);
        cx.send(origin.id(), Message::ShuffleReply(reply));
        for descriptor in descriptors {
            self.insert_passive(cx, descriptor, false, &sent);
        }
    }

    /// Accepts one reply per shuffle, from any sender, since the last node of the walk is not known
    /// in advance.
    pub(crate) fn on_shuffle_reply(&mut self, cx: Cx<'_, '_>, descriptors: Vec<PeerDescriptor>) {
        let sent = std::mem::take(&mut self.shuffled);
        if !sent.is_empty() {
            for descriptor in descriptors.into_iter().take(sent.len()) {
                self.insert_passive(cx, descriptor, false, &sent);
            }
            self.refill(cx);
        }
    }

    fn sample_passive(&self, cx: Cx<'_, '_>, max: usize) -> Vec<PeerDescriptor> {
        let mut picked: Vec<PeerDescriptor> = Vec::new();
        for _ in 0..max {
            let one = self
                .passive
                .pick(cx.rng, false, |id| picked.iter().any(|descriptor| descriptor.id() == id))
                .cloned();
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
