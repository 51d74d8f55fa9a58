//! Fetches state that exceeds a packet, at the pace of the receiver.
//!
//! A truncated delta or a gap shows that its sender has more of a node's state. The receiver asks
//! for one packet of it at a time, for a limited number of nodes at once. So each value crosses the
//! network about once, even if packets are lost, the receiver is slow or many peers offer it.
//! If the replies are slow or keep getting lost, the rest follows on a stream.

use crate::ranges::table_checksum_message;
use crate::{Cx, Delta, Digest, Outbox, Table, To};
use bruit_proto::{Duration, PeerId, Time};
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
pub(super) struct Fetches {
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

    pub(super) fn contains(&self, node: PeerId) -> bool {
        self.requested.contains_key(&node) || self.waiting.contains_key(&node)
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.requested.values().map(|request| request.timeout_at).min()
    }

    /// Returns whether comparisons of the table are put off.
    pub(super) fn is_busy(&self, now: Time, round: Duration) -> bool {
        let is_slow = self.round_trip > MIN_TIMEOUT;
        self.len() > if is_slow { 0 } else { BUSY_ABOVE }
            && now.since(self.started) < round * MAX_BUSY_ROUNDS
    }

    /// Queues requests to `source`, so that at most `limit` are waiting.
    pub(super) fn add(&mut self, now: Time, source: PeerId, wants: &[Digest], limit: usize) {
        if self.len() == 0 {
            self.started = now;
        }
        for want in wants.iter().take(limit.saturating_sub(self.waiting.len())) {
            self.waiting.insert(want.node, Offer { source, generation: want.generation });
        }
    }

    /// Closes the request that `delta` answers, before it is applied. Returns whether the rest
    /// should follow on a stream.
    pub(super) fn on_reply(&mut self, now: Time, from: PeerId, delta: &Delta) -> bool {
        let Some(request) = self.requested.get(&delta.node) else { return false };
        let is_repeated = !delta.values.is_empty() && delta.digest() <= request.above;
        if from != request.offer.source || is_repeated {
            return false;
        }
        let sample = now.since(request.since);
        // Karn's rule: the reply to a repeated request may answer any of its copies.
        if request.attempts == 1 {
            self.round_trip = (self.round_trip * 3 + sample) / 4;
        }
        self.requested.remove(&delta.node);
        self.prompt_replies = if sample > SLOW_REPLY { 0 } else { self.prompt_replies + 1 };
        self.round_trip > SLOW_REPLY && (delta.is_truncated() || self.len() > MIN_WINDOW)
    }

    /// Puts off the comparison with `peer` until all is fetched. Returns `false` if all is.
    pub(super) fn postpone_comparison(&mut self, peer: Option<PeerId>) -> bool {
        self.resume_with = if self.len() > 0 { peer } else { None };
        self.len() > 0
    }

    /// Repeats the requests that have timed out.
    pub(super) fn retry(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        for (node, request) in std::mem::take(&mut self.requested) {
            if cx.now < request.timeout_at {
                self.requested.insert(node, request);
            } else if outbox.is_streaming() {
                self.waiting.insert(node, request.offer);
            } else if request.attempts < MAX_ATTEMPTS {
                let above = table.missing_above(node, request.offer.generation);
                let attempts = request.attempts + 1;
                self.request(cx, outbox, Request { above, attempts, ..request });
            } else {
                self.waiting.retain(|_, offer| offer.source != request.offer.source);
                outbox.catch_up(cx, table, request.offer.source);
            }
        }
    }

    /// Sends as many requests as the window allows. Returns whether anything is left to fetch.
    pub(super) fn send_requests(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) -> bool {
        let Fetches { waiting, requested, prompt_replies, .. } = &*self;
        let window =
            if outbox.is_streaming() { 0 } else { MAX_WINDOW.min(MIN_WINDOW + prompt_replies) };
        let ready = waiting.iter().filter(|(node, _)| !requested.contains_key(node));
        let ready: Vec<(PeerId, Offer)> = ready
            .map(|(node, offer)| (*node, *offer))
            .take(window.saturating_sub(requested.len()))
            .collect();
        for (node, offer) in ready {
            self.waiting.remove(&node);
            let above = table.missing_above(node, offer.generation);
            let request = Request { offer, above, since: cx.now, timeout_at: cx.now, attempts: 1 };
            self.request(cx, outbox, request);
        }
        if self.len() == 0
            && let Some(peer) = self.resume_with.take()
        {
            cx.send(peer, table_checksum_message(table));
        }
        self.len() > 0
    }

    fn request(&mut self, cx: Cx, outbox: &mut Outbox, mut request: Request) {
        let round_trip = self.round_trip.max(cx.peers.round_trip(request.offer.source));
        request.timeout_at =
            request.since + (MIN_TIMEOUT + round_trip * 2) * request.attempts.pow(2);
        outbox.request(cx, To::Peer(request.offer.source), vec![request.above]);
        self.requested.insert(request.above.node, request);
    }
}
