//! Fetches state that exceeds a packet, at the pace of the receiver.
//!
//! A truncated delta or a gap shows that its sender has more of a node's state. The receiver asks
//! for one packet of it at a time, for a limited number of nodes at once. So each value crosses the
//! network about once, even if packets are lost, the receiver is slow or many peers offer it.
//! If the replies are slow or keep getting lost, the rest follows [on a stream](crate::catch_up).
//!
//! With heartbeats, a request is sent at once, and the next round makes up for its loss.

use crate::delta::Delta;
use crate::digest::Digest;
use crate::endpoint::Endpoint;
use crate::exchange::{Difference, MAX_ID, MIN_ID};
use crate::message::{Ack, Message, Syn};
use crate::state::State;
use bruit_proto::{Context, Duration, Origin, PeerId, Time};
use std::collections::BTreeMap;

/// The maximum number of unanswered requests. Their replies take a third of Linux's default socket
/// buffer.
const MAX_WINDOW: usize = 32;
/// The first window. It grows by one with each prompt reply.
const MIN_WINDOW: usize = 4;
/// A reply that takes longer than this has waited in a queue, or come a long way.
const SLOW_REPLY: Duration = Duration::from_millis(100);
/// A request is repeated after this time and two round trips.
const MIN_TIMEOUT: Duration = Duration::from_millis(50);
/// The number of unanswered requests after which a node's state is left to the exchange.
const MAX_ATTEMPTS: u32 = 4;
/// With more nodes than this to fetch, comparing tables would mostly find those again.
const BUSY_ABOVE: usize = 4;
/// The number of rounds for which comparisons may be put off, so that steady load cannot stop them.
const MAX_BUSY_ROUNDS: u32 = 10;

#[derive(Debug, Default)]
pub(crate) struct Fetches {
    /// Bounded by [`Config::nodes`](crate::Config::nodes).
    waiting: BTreeMap<PeerId, Offer>,
    requested: BTreeMap<PeerId, Request>,
    /// The time at which there was last nothing to fetch.
    started: Time,
    /// The smoothed time until a request is answered.
    round_trip: Duration,
    /// The number of prompt replies since the last slow one.
    prompt_replies: usize,
    /// A peer that had more state than it has sent. Tables are compared with it at the end.
    resume_with: Option<PeerId>,
}

#[derive(Clone, Copy, Debug)]
struct Offer {
    source: PeerId,
    generation: u64,
}

#[derive(Debug)]
struct Request {
    offer: Offer,
    /// What the local copy had when the request was last sent.
    above: Digest,
    since: Time,
    timeout_at: Time,
    attempts: u32,
}

impl Fetches {
    fn len(&self) -> usize {
        self.waiting.len() + self.requested.len()
    }

    pub(crate) fn contains(&self, node: PeerId) -> bool {
        self.requested.contains_key(&node) || self.waiting.contains_key(&node)
    }

    pub(crate) fn deadline(&self) -> Option<Time> {
        self.requested.values().map(|request| request.timeout_at).min()
    }
}

impl State {
    /// Returns whether comparisons of the table are put off.
    pub(crate) fn is_busy_fetching(&self, now: Time) -> bool {
        let is_slow = self.fetches.round_trip > MIN_TIMEOUT;
        self.is_streaming()
            || (self.fetches.len() > if is_slow { 0 } else { BUSY_ABOVE }
                && now.since(self.fetches.started) < self.config.every * MAX_BUSY_ROUNDS)
    }

    /// Removes from an ACK the requests that a fetch or a stream already covers, and the deltas
    /// that a link of the tree takes over.
    pub(crate) fn divert_bulk_transfers(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        difference: &mut Difference,
    ) {
        difference.wants.retain(|want| !self.fetches.contains(want.node) && !self.is_streaming());
        self.batch_if_linked(cx, from.peer, &mut difference.to_send);
    }

    /// Applies the deltas of a message, and requests what they skip or leave out. New ones are
    /// pushed on if `push` is set. Returns whether any delta was new.
    pub(crate) fn apply_deltas(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        deltas: &[Delta],
        push: bool,
    ) -> bool {
        let mut wants = Vec::new();
        let mut is_new = false;
        for delta in deltas {
            let has_advanced = self.apply_delta(cx, from, delta, push, &mut wants)
                && self.missing_above(delta.node, delta.generation) >= delta.digest();
            is_new |= has_advanced;
            let has_more = || {
                delta.is_truncated() || self.endpoint(delta.node).is_some_and(Endpoint::is_partial)
            };
            if has_advanced && has_more() && (self.config.spread || !self.config.beats()) {
                wants.push(delta.digest());
            }
        }
        if wants.is_empty() {
            return is_new;
        }
        match from.peer {
            Some(source) if !self.config.beats() => self.fetch(cx, source, &wants),
            _ => {
                self.counters.acks += 1;
                cx.reply(from.path, Message::Ack(Ack { wants, ..Ack::default() }));
            }
        }
        is_new
    }

    /// Returns the digest above which the state of `node` is missing, in `generation` or later.
    pub(crate) fn missing_above(&self, node: PeerId, generation: u64) -> Digest {
        let none = Digest { node, generation, version: 0 };
        self.endpoint(node).map_or(none, |held| held.digest(node).max(none))
    }

    fn fetch(&mut self, cx: &mut Context<'_, Self>, source: PeerId, wants: &[Digest]) {
        if self.fetches.len() == 0 {
            self.fetches.started = cx.now;
        }
        for want in wants.iter().take(self.config.nodes.saturating_sub(self.fetches.waiting.len()))
        {
            self.fetches.waiting.insert(want.node, Offer { source, generation: want.generation });
        }
        self.send_requests(cx);
    }

    /// Closes the requests that `deltas` answer, before they are applied.
    pub(crate) fn note_replies(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        deltas: &[Delta],
    ) {
        for delta in deltas {
            let fetches = &mut self.fetches;
            let Some(request) = fetches.requested.get(&delta.node) else { continue };
            let source = request.offer.source;
            let is_repeated = !delta.values.is_empty() && delta.digest() <= request.above;
            if from.peer != Some(source) || is_repeated {
                continue;
            }
            let sample = cx.now.since(request.since);
            // Karn's rule: the reply to a repeated request may answer any of its copies.
            if request.attempts == 1 {
                fetches.round_trip = (fetches.round_trip * 3 + sample) / 4;
            }
            fetches.requested.remove(&delta.node);
            fetches.prompt_replies =
                if sample > SLOW_REPLY { 0 } else { fetches.prompt_replies + 1 };
            if fetches.round_trip > SLOW_REPLY
                && (delta.is_truncated() || fetches.len() > MIN_WINDOW)
            {
                self.catch_up(cx, source);
            }
        }
    }

    /// Continues an exchange after a reply, which has left out some state if `more` is set.
    pub(crate) fn continue_exchange(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        more: bool,
    ) {
        if self.config.beats() {
            return;
        }
        if more && self.fetches.len() == 0 {
            self.fetches.resume_with = None;
            self.reconcile_range(cx, from, MIN_ID, MAX_ID);
        } else if more {
            self.fetches.resume_with = from.peer;
        }
        self.send_requests(cx);
    }

    /// Asks a member for its own state, of which nothing has arrived yet.
    ///
    /// With heartbeats, an exchange carries one packet and starts only with a random peer, so
    /// gossip can take arbitrarily long to bring it, above all if most peers have failed. Without
    /// them, this does nothing, because any ping of a live member starts a complete repair.
    pub fn request_state_of(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.is_running() && self.config.beats() {
            self.counters.syns += 1;
            cx.send(peer, Message::Syn(Syn::lacking(peer)));
        }
    }

    /// Repeats the requests that have timed out.
    pub(crate) fn retry_fetches(&mut self, cx: &mut Context<'_, Self>) {
        for (node, request) in std::mem::take(&mut self.fetches.requested) {
            if cx.now < request.timeout_at {
                self.fetches.requested.insert(node, request);
            } else if self.is_streaming() {
                self.fetches.waiting.insert(node, request.offer);
            } else if request.attempts < MAX_ATTEMPTS {
                let above = self.missing_above(node, request.offer.generation);
                self.request(cx, Request { above, attempts: request.attempts + 1, ..request });
            } else {
                self.fetches.waiting.retain(|_, offer| offer.source != request.offer.source);
                self.catch_up(cx, request.offer.source);
            }
        }
        self.send_requests(cx);
    }

    pub(crate) fn send_requests(&mut self, cx: &mut Context<'_, Self>) {
        let Fetches { waiting, requested, prompt_replies, .. } = &self.fetches;
        let window =
            if self.is_streaming() { 0 } else { MAX_WINDOW.min(MIN_WINDOW + prompt_replies) };
        let ready = waiting.iter().filter(|(node, _)| !requested.contains_key(node));
        let ready: Vec<(PeerId, Offer)> = ready
            .map(|(node, offer)| (*node, *offer))
            .take(window.saturating_sub(requested.len()))
            .collect();
        for (node, offer) in ready {
            self.fetches.waiting.remove(&node);
            let above = self.missing_above(node, offer.generation);
            self.request(
                cx,
                Request { offer, above, since: cx.now, timeout_at: cx.now, attempts: 1 },
            );
        }
        if self.fetches.len() > 0 {
            self.set_deadline(cx);
        } else if let Some(peer) = self.fetches.resume_with.take() {
            cx.send(peer, self.table_checksum_message(cx.now));
        }
    }

    fn request(&mut self, cx: &mut Context<'_, Self>, mut request: Request) {
        let round_trip = self.fetches.round_trip.max(cx.peers.round_trip(request.offer.source));
        request.timeout_at =
            request.since + (MIN_TIMEOUT + round_trip * 2) * request.attempts.pow(2);
        self.counters.acks += 1;
        let wants = vec![request.above];
        cx.send(request.offer.source, Message::Ack(Ack { wants, ..Ack::default() }));
        self.fetches.requested.insert(request.above.node, request);
    }
}
