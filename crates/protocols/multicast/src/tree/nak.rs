//! The details of repair by NAK: pending requests and repairs, their scope, and session messages.

use super::message::Message;
use super::stream::{Key, Stream};
use super::{Config, Cx, Timer, Transmission, Tree};
use crate::config::{Repair, Scope};
use bruit_data_structures::Set;
use bruit_proto::{Duration, Origin, PeerId, Rng, Time};
use std::collections::BTreeMap;

/// The number of rounds after which a request is abandoned, until another message reveals the gap
/// again.
pub(super) const MAX_REQUEST_ROUNDS: u32 = 12;

/// The maximum number of hops for any message, even if peer tables disagree along its path.
pub(super) const MAX_HOPS: u8 = 64;

/// A received repair request.
#[derive(Clone, Copy)]
pub(super) struct Nak {
    pub(super) key: Key,
    pub(super) seq: u64,
    /// The number of hops that it has travelled, and the number of further hops to forward it.
    pub(super) hops: u8,
    pub(super) left: u8,
}

/// A scheduled repair request.
#[derive(Clone, Copy, Debug)]
pub(super) struct PendingRequest {
    pub(super) due: Time,
    /// The number of times that the request has been sent, by any node.
    pub(super) round: u32,
    /// The time until which another node's request counts as part of the same round.
    pub(super) same_round_until: Time,
}

/// A repair that is scheduled, or that was already sent and is suppressed until the given time.
#[derive(Clone, Copy, Debug)]
enum PendingRepair {
    Due(Time),
    Suppressed(Time),
}

/// A node's pending repair requests and repairs.
#[derive(Debug, Default)]
pub(super) struct Naks {
    requests: BTreeMap<(Key, u64), PendingRequest>,
    repairs: BTreeMap<(Key, u64), PendingRepair>,
}

impl Naks {
    pub(super) fn is_empty(&self) -> bool {
        self.requests.is_empty()
            && !self.repairs.values().any(|answer| matches!(answer, PendingRepair::Due(_)))
    }

    pub(super) fn len(&self) -> usize {
        self.requests.len() + self.repairs.len()
    }

    pub(super) fn forget(&mut self, gone: Key) {
        self.requests.retain(|name, _| name.0 != gone);
        self.repairs.retain(|name, _| name.0 != gone);
    }

    pub(super) fn has_room_for_request(&self) -> bool {
        self.requests.len() < Config::PENDING
    }

    /// Schedules a request, unless one for the item is pending.
    pub(super) fn schedule_request(&mut self, item: (Key, u64), due: Time) {
        let request = PendingRequest { due, round: 0, same_round_until: Time::ZERO };
        self.requests.entry(item).or_insert(request);
    }

    pub(super) fn request_mut(&mut self, item: (Key, u64)) -> Option<&mut PendingRequest> {
        self.requests.get_mut(&item)
    }

    pub(super) fn cancel_request(&mut self, item: (Key, u64)) {
        self.requests.remove(&item);
    }

    pub(super) fn has_rounds_left(&self, item: (Key, u64)) -> bool {
        self.requests.get(&item).is_some_and(|request| request.round < MAX_REQUEST_ROUNDS)
    }

    pub(super) fn due_requests(&self, now: Time) -> Vec<(Key, u64)> {
        let due = self.requests.iter().filter(|(_, request)| request.due <= now);
        due.map(|(item, _)| *item).collect()
    }

    /// Returns `true` if no repair of the item is scheduled or suppressed, and there is room for
    /// one.
    pub(super) fn may_schedule_repair(&mut self, item: (Key, u64), now: Time) -> bool {
        match self.repairs.get(&item) {
            Some(PendingRepair::Due(_)) => false,
            Some(PendingRepair::Suppressed(until)) if *until > now => false,
            _ => self.has_room(now),
        }
    }

    pub(super) fn schedule_repair(&mut self, item: (Key, u64), due: Time) {
        self.repairs.insert(item, PendingRepair::Due(due));
    }

    /// Returns `true` if the item has an entry among the repairs, or there is room for one.
    pub(super) fn has_room_for_repair(&mut self, item: (Key, u64), now: Time) -> bool {
        self.repairs.contains_key(&item) || self.has_room(now)
    }

    /// Cancels any repair of the item, and schedules none until the given time.
    pub(super) fn suppress_repair(&mut self, item: (Key, u64), until: Time) {
        self.repairs.insert(item, PendingRepair::Suppressed(until));
    }

    pub(super) fn due_repairs(&self, now: Time) -> Vec<(Key, u64)> {
        let is_due =
            |repair: &PendingRepair| matches!(repair, PendingRepair::Due(due) if *due <= now);
        self.repairs.iter().filter(|(_, repair)| is_due(repair)).map(|(item, _)| *item).collect()
    }

    /// Returns the earliest time at which a request or repair is due.
    fn next(&self) -> Option<Time> {
        let repairs = self.repairs.values().filter_map(|answer| {
            if let PendingRepair::Due(due) = answer { Some(*due) } else { None }
        });
        self.requests.values().map(|ask| ask.due).chain(repairs).min()
    }

    /// Discards expired suppressions and returns `true` if there is room for another repair.
    fn has_room(&mut self, now: Time) -> bool {
        self.repairs.retain(
            |_, answer| !matches!(answer, PendingRepair::Suppressed(until) if *until <= now),
        );
        self.repairs.len() < Config::PENDING
    }
}

/// Draws a delay from U[from d, (from + spread) d].
pub(super) fn random_delay(rng: &mut Rng, [from, spread]: [u32; 2], d: Duration) -> Duration {
    rng.between(d * from, d * (from + spread))
}

impl<S: Set> Tree<S> {
    /// Returns the number of hops that a request travels.
    fn reach(&self) -> u8 {
        if let Repair::Nak { scope: Scope::Hops(hops), .. } = self.config.repair {
            hops.min(MAX_HOPS)
        } else {
            0
        }
    }

    /// Returns the number of times that a request or repair is relayed after its first hop.
    pub(super) fn relay_hops(&self) -> u8 {
        self.reach().saturating_sub(1)
    }

    /// Returns `true` if requests and repairs go to the whole group.
    pub(super) fn naks_go_to_group(&self) -> bool {
        matches!(self.config.repair, Repair::Nak { scope: Scope::Group, .. })
    }

    /// Sets the timer to the earliest pending request, repair or session message.
    pub(super) fn set_delay_timer(&self, cx: Cx<'_, '_, S>) {
        let session = self.find(self.own()).and_then(|i| self.streams[i].session);
        match self.naks.next().into_iter().chain(session).min() {
            Some(due) => cx.set(Timer::Delay, due.since(cx.now)),
            None => cx.cancel(Timer::Delay),
        }
    }

    /// Returns the recipients of requests and repairs.
    pub(super) fn neighbours_or_group(&self, cx: Cx<'_, '_, S>, key: Key) -> Vec<PeerId> {
        if !self.naks_go_to_group() {
            return self.neighbours(cx, key.origin, None);
        }
        let all = std::iter::successors(cx.peers.next(self.me), |peer| cx.peers.next(*peer));
        all.take(cx.peers.len().min(Config::GROUP) as usize).collect()
    }

    /// Passes a request on to the other neighbours, if it has hops left.
    pub(super) fn relay_nak(&mut self, cx: Cx<'_, '_, S>, from: Origin, nak: Nak) {
        let Nak { key, seq, hops, left } = nak;
        if hops < MAX_HOPS
            && let Some(left) = left.min(self.reach()).checked_sub(1)
        {
            for to in self.neighbours(cx, key.origin, from.peer) {
                self.send_control(cx, to, Message::Nak(key, seq, hops + 1, left));
            }
        }
    }

    /// Passes a repair on to the other neighbours, which forward it for `left` further hops.
    pub(super) fn relay_repair(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        key: Key,
        seq: u64,
        left: u8,
    ) {
        for to in self.neighbours(cx, key.origin, from.peer) {
            self.enqueue(Transmission { to, key, seq, repair_hops: Some(left) });
        }
        self.burst(cx);
    }

    /// Restarts the session messages of the local stream, after a new item or a change to the tree.
    pub(super) fn schedule_session_messages(&mut self, cx: Cx<'_, '_, S>) {
        let Repair::Nak { session, .. } = self.config.repair else { return };
        if let Some(i) = self.find(self.own()) {
            self.streams[i].sessions_sent = 0;
            self.streams[i].session = Some(cx.now + session);
            self.set_delay_timer(cx);
        }
    }

    /// Sends a session message if one is due, and doubles the delay to the next (the variable
    /// heartbeat of Holbrook, Singhal, Cheriton 1995, "Log-based receiver-reliable multicast").
    pub(super) fn send_session_message(&mut self, cx: Cx<'_, '_, S>) {
        let Repair::Nak { session, sessions, .. } = self.config.repair else { return };
        let Some(i) = self.find(self.own()) else { return };
        let stream = &mut self.streams[i];
        if stream.session.is_none_or(|due| due > cx.now) {
            return;
        }
        stream.sessions_sent += 1;
        stream.round = stream.round.saturating_add(1);
        stream.session = (stream.sessions_sent < sessions)
            .then_some(cx.now + session * (1 << stream.sessions_sent));
        self.announce(cx, i, None);
    }

    /// Sends a stream's highest sequence number to the neighbours.
    pub(super) fn announce(&mut self, cx: Cx<'_, '_, S>, i: usize, except: Option<PeerId>) {
        let Stream { key, round, hop, .. } = self.streams[i];
        let highest = self.streams[i].highest();
        for to in self.neighbours(cx, key.origin, except) {
            self.send_control(cx, to, Message::Session(key, highest, round, hop.saturating_add(1)));
        }
    }

    /// Announces the highest sequence numbers of an origin's streams once, after the origin has
    /// failed or left.
    pub(super) fn announce_for_origin(&mut self, cx: Cx<'_, '_, S>, origin: PeerId) {
        if matches!(self.config.repair, Repair::Nak { .. }) {
            let streams = (0..self.streams.len())
                .filter(|i| self.streams[*i].key.origin == origin)
                .collect::<Vec<_>>();
            for i in streams {
                self.announce(cx, i, None);
            }
        }
    }
}
