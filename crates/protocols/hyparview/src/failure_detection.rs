//! Pings, which detect failed neighbours and islands: parts of the overlay that are disconnected
//! from each other.

use crate::active_view::INITIAL_SWAPS;
use crate::census::is_after;
use crate::message::{Message, Status};
use crate::requests::Eviction;
use crate::{Cx, Event, HyParView, MAX_SEEDS, Timer};
use bruit_proto::{CloseReason, Origin, PeerId, Time, mutant};

/// The number of ticks between two probes of nodes outside the active view.
const OUTSIDE_PROBE_TICKS: u32 = 10;
/// The number of ticks without change after which a census is settled. Hashes travel one hop per
/// tick, and an overlay of 100,000 nodes is eight hops across.
const SETTLED_TICKS: u32 = 10;
/// The minimum age of an epoch, in ticks, before a node outside the active view can trigger a new
/// one.
const MIN_EPOCH_TICKS_OUTSIDE: u32 = 30;
/// The minimum age of an epoch, in ticks, before a neighbour's newer epoch is adopted.
const MIN_EPOCH_TICKS_NEIGHBOUR: u32 = 5;
/// The age of an epoch, in ticks, from which each node starts a new one with a probability of 1 /
/// [`NEW_EPOCH_ODDS`] per tick.
const MAX_EPOCH_TICKS: u32 = 240;
const NEW_EPOCH_ODDS: u32 = 60;

impl HyParView {
    /// Returns the local status for a ping or ack. `linked` is whether the receiver is a neighbour.
    pub(crate) fn status(&self, now: Time, linked: bool) -> Status {
        let settled = now.since(self.census.changed) >= self.config.every * SETTLED_TICKS;
        Status {
            epoch: self.census.epoch,
            digest: self.census.digest(),
            links: self.links.len() as u8,
            settled,
            linked,
        }
    }

    /// Returns a ping for a neighbour.
    pub(crate) fn neighbour_ping(&self, now: Time) -> Message {
        Message::Ping(self.status(now, true))
    }

    pub(crate) fn on_tick(&mut self, cx: Cx<'_, '_>) {
        let every = self.config.every;
        let now = cx.now;
        cx.set(Timer::Tick, every);
        self.usage = crate::TickUsage::default();
        self.ping_idle(cx);
        self.announce_address(cx);
        self.refill(cx);
        if self.seed_watch.is_missing()
            && let Some(contact) = self.seeds.front()
        {
            cx.send(*contact, Message::Ping(self.status(now, false)));
        }
        self.probe_join_contacts(cx);
        self.ticks += 1;
        if self.ticks.is_multiple_of(OUTSIDE_PROBE_TICKS) {
            self.probe_outside(cx);
        }
        if now.since(self.census.since) >= every * MAX_EPOCH_TICKS
            && cx.rng.below(NEW_EPOCH_ODDS) == 0
        {
            self.begin_census(cx, self.census.epoch.wrapping_add(1));
        }
    }

    /// Pings the idle neighbours when a request is refused for lack of space, to verify that they
    /// are alive. Runs at most once per tick.
    pub(crate) fn verify_neighbours(&mut self, cx: Cx<'_, '_>) {
        if !std::mem::replace(&mut self.usage.verified, true) {
            let now = cx.now;
            let recent = self.config.answer;
            self.ping(cx, |link| link.pings == 0 && now.since(link.last_seen) > recent);
        }
    }

    pub(crate) fn on_ping(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId, status: Status) {
        if self.knows_nobody() {
            self.bridge_islands(cx, from, peer);
        }
        let linked = self.update_degree(peer, status);
        if status.linked && !linked {
            // If a request to the peer is pending, it has just accepted. Disconnecting now could
            // start an endless loop.
            if !self.has_request_to(peer) {
                cx.reply(from.path, Message::Disconnect { referral: None });
            }
            return;
        }
        cx.reply(from.path, Message::Ack(self.status(cx.now, linked)));
        if linked && (status.epoch, status.digest) != (self.census.epoch, self.census.digest()) {
            cx.send(
                peer,
                Message::Census { epoch: self.census.epoch, lowest: self.census.lowest().to_vec() },
            );
        } else if !linked {
            self.adopt_epoch(cx, status.epoch);
        }
    }

    /// Returns whether the node has nobody to ask for a link. Whoever pings it then has known an
    /// earlier process at its address.
    fn knows_nobody(&self) -> bool {
        self.links.is_empty()
            && self.seeds.is_empty()
            && self.lost.is_empty()
            && self.passive.ids().next().is_none()
    }

    pub(crate) fn on_ack(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId, status: Status) {
        self.seed_watch.on_ack(peer, status);
        self.on_join_probe_ack(cx, from, peer, status);
        if !self.update_degree(peer, status) {
            self.on_outside_ack(cx, from, peer, status);
        }
    }

    /// Starts to ping the `contacts` that a node with neighbours was asked to join.
    pub(crate) fn begin_join_probes(&mut self, cx: Cx<'_, '_>, contacts: &[PeerId]) {
        let deadline = cx.now + self.config.max_silence();
        self.join_probes.retain(|(contact, _)| !contacts.contains(contact));
        self.join_probes.extend(contacts.iter().map(|contact| (*contact, deadline)));
        self.join_probes.truncate(MAX_SEEDS);
        self.probe_join_contacts(cx);
    }

    /// Pings the contacts that a node with neighbours was asked to join, and reports those that
    /// have stayed silent.
    fn probe_join_contacts(&mut self, cx: Cx<'_, '_>) {
        let now = cx.now;
        for (contact, _) in self.join_probes.extract_if(.., |(_, deadline)| *deadline <= now) {
            cx.notify(Event::JoinFailed { contact, why: CloseReason::Late });
        }
        for (contact, _) in &self.join_probes {
            cx.send(*contact, Message::Ping(self.status(now, false)));
        }
    }

    /// Reports a join if an ack comes from one of those contacts. If its census differs, it may be
    /// on another island, and the two link at once.
    fn on_join_probe_ack(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId, status: Status) {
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
            if (status.epoch, status.digest) != (self.census.epoch, self.census.digest()) {
                self.bridge_islands(cx, from, peer);
            }
        }
    }

    /// Records the view size of `peer` if it is a neighbour, and returns whether it is.
    fn update_degree(&mut self, peer: PeerId, status: Status) -> bool {
        let Ok(i) = self.find(peer) else { return false };
        self.links[i].links = status.links;
        true
    }

    fn begin_census(&mut self, cx: Cx<'_, '_>, epoch: u32) {
        self.census.begin(cx.now, self.id(), epoch);
    }

    /// Returns whether the current epoch is at least `ticks` ticks old.
    fn is_epoch_older_than(&self, now: Time, ticks: u32) -> bool {
        now.since(self.census.since) >= self.config.every * ticks
    }

    /// Merges a neighbour's census, and replies with the result if it differs, so that both
    /// converge.
    pub(crate) fn on_census(&mut self, cx: Cx<'_, '_>, peer: PeerId, epoch: u32, lowest: &[u32]) {
        if !self.is_linked(peer) {
            return;
        }
        if is_after(epoch, self.census.epoch) {
            if !self.is_epoch_older_than(cx.now, MIN_EPOCH_TICKS_NEIGHBOUR) {
                return; // the neighbour sends it again later
            }
            self.begin_census(cx, epoch);
        }
        if epoch == self.census.epoch {
            let was_settled = self.status(cx.now, true).settled;
            if self.census.merge(cx.now, lowest) && was_settled {
                self.swaps_left = INITIAL_SWAPS; // the local island was the smaller one
            }
        }
        if (epoch, lowest) != (self.census.epoch, self.census.lowest()) {
            cx.send(
                peer,
                Message::Census { epoch: self.census.epoch, lowest: self.census.lowest().to_vec() },
            );
        }
    }

    /// Pings a node outside the active view, rotating among a contact, a lost peer and an unproven
    /// entry of the passive view.
    ///
    /// If the previous target has not answered, it moves from the passive view to the lost list.
    fn probe_outside(&mut self, cx: Cx<'_, '_>) {
        if mutant("islands never look for each other") {
            return;
        }
        if let Some(descriptor) =
            self.outside_probe.take().and_then(|probe| self.passive.remove(probe))
        {
            self.add_lost(cx, descriptor);
        }
        let turn = self.ticks / OUTSIDE_PROBE_TICKS;
        if turn.is_multiple_of(3)
            && let Some(contact) = self.seeds.pop_front()
        {
            self.seeds.push_back(contact);
            self.outside_probe = Some(contact);
            return cx.send(contact, Message::Ping(self.status(cx.now, false)));
        }
        let lost = (turn % 3 == 1 && !self.lost.is_empty()).then(|| self.lost.remove(0));
        self.lost.extend(lost.clone());
        if let Some(descriptor) =
            lost.or_else(|| self.passive.pick(cx.rng, true, |_| false).cloned())
        {
            self.add_temporary_address(cx, &descriptor);
            cx.send(descriptor.id(), Message::Ping(self.status(cx.now, false)));
            self.outside_probe = Some(descriptor.id());
        }
    }

    /// Handles an ack from outside the active view. An equal census means the same island; two
    /// settled ones that differ mean separate islands, which are then bridged.
    fn on_outside_ack(&mut self, cx: Cx<'_, '_>, from: Origin, peer: PeerId, status: Status) {
        let Some(id) = self.outside_probe.take_if(|id| *id == peer || id.is_contact()) else {
            return;
        };
        if id.is_contact() && status.links > 0 {
            self.seed_watch.on_contact_answer(peer);
        }
        let recovered =
            self.lost.iter().position(|lost| lost.id() == peer).map(|i| self.lost.remove(i));
        let returned = recovered.is_some();
        if let Some(descriptor) = recovered.or_else(|| self.passive.get(peer).cloned()) {
            self.insert_passive(cx, descriptor.clone(), true, &[]);
            if self.links.len() < self.config.active {
                self.request_link(cx, &descriptor, Eviction::Forbidden);
            }
        }
        if status.epoch != self.census.epoch {
            return self.adopt_epoch(cx, status.epoch);
        }
        if status.digest != self.census.digest() {
            if status.settled && self.status(cx.now, false).settled {
                self.bridge_islands(cx, from, peer);
            }
        } else if returned && self.is_epoch_older_than(cx.now, MIN_EPOCH_TICKS_OUTSIDE) {
            // The peer may have been counted before it was cut off, so an equal census proves
            // nothing. Start a new epoch.
            self.begin_census(cx, status.epoch.wrapping_add(1));
        }
    }

    /// Adopts a newer epoch seen outside the active view. Islands advance epochs independently, and
    /// only censuses of the same epoch are comparable.
    fn adopt_epoch(&mut self, cx: Cx<'_, '_>, epoch: u32) {
        if is_after(epoch, self.census.epoch)
            && self.is_epoch_older_than(cx.now, MIN_EPOCH_TICKS_OUTSIDE)
        {
            self.begin_census(cx, epoch);
        }
    }
}
