use super::message::Message;
use super::stream::{Key, Stream};
use super::{Config, Cx, MAX_HOPS, Timer, Transmission, Tree};
use crate::config::{Repair, Scope};
use bruit_kit::{Backoff, Set};
use bruit_proto::{Duration, Origin, PeerId, Rng, Time};
use std::collections::BTreeMap;

/// The number of rounds after which a request is abandoned, until another message reveals the gap
/// again.
const MAX_REQUEST_ROUNDS: u32 = 12;

/// A scheduled repair request.
#[derive(Clone, Copy, Debug)]
struct PendingRequest {
    due: Time,
    /// The number of times that the request has been sent, by any node.
    round: u32,
    /// The time until which another node's request counts as part of the same round.
    same_round_until: Time,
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
fn delay(rng: &mut Rng, [from, spread]: [u32; 2], d: Duration) -> Duration {
    rng.between(d * from, d * (from + spread))
}

/// Repair by any node that has the item, based on SRM: requests and repairs wait for a random
/// delay, and are suppressed if another node sends them first.
impl<S: Set> Tree<S> {
    /// Returns the number of hops that a request travels.
    pub(super) fn reach(&self) -> u8 {
        if let Repair::Nak { scope: Scope::Hops(hops), .. } = self.config.repair {
            hops.min(MAX_HOPS)
        } else {
            0
        }
    }

    /// Schedules a request for each item missing from stream `i`.
    pub(super) fn request_gaps(&mut self, cx: Cx<'_, '_, S>, i: usize) {
        let Repair::Nak { ask, hop, .. } = self.config.repair else { return };
        let stream = &self.streams[i];
        let d = hop * u32::from(stream.hop.max(1));
        for name in stream.missing().map(|seq| (stream.key, seq)) {
            if self.naks.requests.len() < Config::PENDING {
                let due = cx.now + delay(cx.rng, ask, d);
                self.naks.requests.entry(name).or_insert(PendingRequest {
                    due,
                    round: 0,
                    same_round_until: Time::ZERO,
                });
            }
        }
        self.set_delay_timer(cx);
    }

    /// Sets the timer to the earliest pending request, repair or session message.
    fn set_delay_timer(&self, cx: Cx<'_, '_, S>) {
        let session = self.find(self.own()).and_then(|i| self.streams[i].session);
        match self.naks.next().into_iter().chain(session).min() {
            Some(due) => cx.set(Timer::Delay, due.since(cx.now)),
            None => cx.cancel(Timer::Delay),
        }
    }

    /// Cancels the request for a received item. If it arrived as a repair, also suppresses local
    /// repairs of it.
    pub(super) fn on_item_received(
        &mut self,
        cx: Cx<'_, '_, S>,
        key: Key,
        seq: u64,
        is_repair: bool,
    ) {
        let Repair::Nak { hop, .. } = self.config.repair else { return };
        self.naks.requests.remove(&(key, seq));
        if is_repair && (self.naks.repairs.contains_key(&(key, seq)) || self.naks.has_room(cx.now))
        {
            self.naks.repairs.insert((key, seq), PendingRepair::Suppressed(cx.now + hop * 3));
        }
    }

    pub(super) fn on_delay(&mut self, cx: Cx<'_, '_, S>) {
        let now = cx.now;
        let requests: Vec<_> =
            self.naks.requests.iter().filter(|(_, ask)| ask.due <= now).map(|x| *x.0).collect();
        for name in requests {
            self.ask(cx, name);
        }
        let due = |answer: &PendingRepair| matches!(answer, PendingRepair::Due(due) if *due <= now);
        let repairs: Vec<_> =
            self.naks.repairs.iter().filter(|(_, answer)| due(answer)).map(|x| *x.0).collect();
        for name in repairs {
            self.repair(cx, name);
        }
        self.send_session(cx);
        self.set_delay_timer(cx);
    }

    fn ask(&mut self, cx: Cx<'_, '_, S>, name: (Key, u64)) {
        let (key, seq) = name;
        let lacks = self.find(key).is_some_and(|i| !self.streams[i].has(seq));
        if !lacks || self.naks.requests.get(&name).is_none_or(|ask| ask.round >= MAX_REQUEST_ROUNDS)
        {
            self.naks.requests.remove(&name);
            return;
        }
        self.counters.requests += 1;
        let reach = self.reach();
        for to in self.scope(cx, key, None) {
            self.send_control(cx, to, Message::Nak(key, seq, 1, reach.saturating_sub(1)));
        }
        self.back_off(cx, name);
    }

    /// Records that this round's request was sent, and doubles the delay before the next.
    fn back_off(&mut self, cx: Cx<'_, '_, S>, name: (Key, u64)) {
        let Repair::Nak { ask, hop, .. } = self.config.repair else { return };
        let d = hop * self.find(name.0).map_or(1, |i| u32::from(self.streams[i].hop.max(1)));
        let Some(wait) =
            self.naks.requests.get_mut(&name).filter(|wait| wait.same_round_until <= cx.now)
        else {
            return;
        };
        wait.round += 1;
        let after =
            Backoff::with_doublings(delay(cx.rng, ask, d), MAX_REQUEST_ROUNDS).delay(wait.round);
        wait.due = cx.now + after;
        wait.same_round_until = cx.now + after / 2;
    }

    /// Returns the recipients of requests and repairs.
    fn scope(&self, cx: Cx<'_, '_, S>, key: Key, except: Option<PeerId>) -> Vec<PeerId> {
        if !self.repairs_group() {
            return self.neighbours(cx, key.origin, except);
        }
        let all = std::iter::successors(cx.peers.next(self.me), |peer| cx.peers.next(*peer));
        all.take(cx.peers.len().min(Config::GROUP) as usize).collect()
    }

    pub(super) fn on_nak(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        name: (Key, u64),
        hops: u8,
        left: u8,
    ) {
        let (key, seq) = name;
        let Repair::Nak { answer, hop, .. } = self.config.repair else {
            return cx.reject(from, "nobody repairs by request");
        };
        let Some((i, _)) = self.observe_seq(cx, from, key, seq) else { return };
        if hops < MAX_HOPS
            && let Some(left) = left.min(self.reach()).checked_sub(1)
        {
            for to in self.neighbours(cx, key.origin, from.peer) {
                self.send_control(cx, to, Message::Nak(key, seq, hops + 1, left));
            }
        }
        if self.streams[i].get(seq).is_some() {
            let suppressed = match self.naks.repairs.get(&name) {
                Some(PendingRepair::Due(_)) => true,
                Some(PendingRepair::Suppressed(until)) => *until > cx.now,
                None => false,
            };
            if !suppressed && self.naks.has_room(cx.now) {
                let due = cx.now + delay(cx.rng, answer, hop * u32::from(hops.clamp(1, MAX_HOPS)));
                self.naks.repairs.insert(name, PendingRepair::Due(due));
            }
        } else {
            self.request_gaps(cx, i);
            // With a restricted scope, a child's request did not reach the nodes that could repair
            // this one, so it does not suppress the local request.
            if self.repairs_group() || from.peer == self.edges(cx.peers, key.origin).parent {
                self.back_off(cx, name);
            }
        }
        self.set_delay_timer(cx);
    }

    fn repair(&mut self, cx: Cx<'_, '_, S>, name: (Key, u64)) {
        let (key, seq) = name;
        let Repair::Nak { hop, .. } = self.config.repair else { return };
        self.naks.repairs.insert(name, PendingRepair::Suppressed(cx.now + hop * 3));
        let repair_hops = Some(self.reach().saturating_sub(1));
        for to in self.scope(cx, key, None) {
            self.enqueue(Transmission { to, key, seq, repair_hops });
        }
        self.burst(cx);
    }

    /// Restarts the session messages of the local stream, after a new item or a change to the tree.
    pub(super) fn begin_sessions(&mut self, cx: Cx<'_, '_, S>) {
        let Repair::Nak { session, .. } = self.config.repair else { return };
        if let Some(i) = self.find(self.own()) {
            self.streams[i].sessions_sent = 0;
            self.streams[i].session = Some(cx.now + session);
            self.set_delay_timer(cx);
        }
    }

    /// Sends a session message if one is due, and doubles the delay to the next (the variable
    /// heartbeat of Holbrook, Singhal, Cheriton 1995, "Log-based receiver-reliable multicast").
    fn send_session(&mut self, cx: Cx<'_, '_, S>) {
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
    fn announce(&mut self, cx: Cx<'_, '_, S>, i: usize, except: Option<PeerId>) {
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

    /// Handles a session message. With NAK repair, it is forwarded if it has a higher sequence
    /// number or a newer round.
    pub(super) fn on_session(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        (key, highest, round): (Key, u64, u32),
        hop: u8,
    ) {
        let own = self.own();
        let Some((i, is_new)) = self.observe_seq(cx, from, key, highest) else { return };
        match self.config.repair {
            Repair::None => {}
            Repair::Ack { .. } => {
                self.streams[i].dirty = false;
                let report = self.streams[i].report();
                self.counters.control += 1;
                cx.reply(from.path, Message::Report(key, report, false));
                self.schedule_acks(cx);
            }
            Repair::Nak { .. } => {
                let stream = &mut self.streams[i];
                if (is_new || round > stream.round) && key != own && hop < MAX_HOPS {
                    stream.round = round.max(stream.round);
                    stream.hop = hop;
                    self.announce(cx, i, from.peer);
                }
                self.request_gaps(cx, i);
            }
        }
    }
}
