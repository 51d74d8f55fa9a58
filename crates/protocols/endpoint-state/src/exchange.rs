//! The SYN, ACK and ACK2 exchange, which brings two nodes up to date with each other.
//!
//! 1. **SYN.** The initiator sends a digest of each node's state: the node's id, its generation and
//!    the highest version (`send_syns`).
//! 2. **ACK.** The peer compares each digest with its own (`on_syn`, `compare_digests`, and
//!    `compare` in `digest.rs`). For each node, the ACK contains:
//!    * a request for the whole state, if the SYN has a newer generation or an unknown node;
//!    * the whole state, if the SYN has an older generation or omits the node;
//!    * a request for the values above the peer's version, if the SYN has a higher version;
//!    * the values above the SYN's version, if that is lower;
//!    * nothing, if the digests are equal.
//! 3. **ACK2.** The initiator applies the values of the ACK, and sends those that the peer
//!    requested (`on_ack`, `requested`). The peer applies them (`on_ack2`).
//!
//! To avoid listing every digest, two nodes can first locate their differences by the checksums of
//! id ranges (`on_sum`, `reconcile_range`).
//!
//! With heartbeats, each round's SYN lists only the nodes that may still be running. Dormant nodes,
//! which have left or have long been dead, are covered by one checksum that precedes the SYN, and
//! are listed only if the checksums differ. Agents of version 0.1.0 ignore that checksum and send
//! the state of every unlisted node, so they receive complete lists.

use crate::delta::{Delta, fit};
use crate::digest::{Digest, Verdict, compare};
use crate::liveness::Liveness;
use crate::message::{Ack, Ack2, Message, Sums, Syn};
use crate::notation::Exchange;
use crate::spread::Spread;
use crate::state::State;
use crate::table::{Entry, checksum_of};
use crate::wire::{SUM_MASK, base, digest_size};
use bruit_proto::{Context, Origin, PeerId, Time};

/// The bounds of the node id range.
pub(crate) const MIN_ID: PeerId = PeerId(1);
pub(crate) const MAX_ID: PeerId = PeerId(u64::MAX >> 1);
/// The largest range that is compared by digests: 16 nodes, a message of 200 bytes. Larger ranges
/// are split first.
const MAX_LEAF_NODES: usize = 16;
/// The size of a SYN header: tag, range, base, count. An ACK header is smaller: tag, flags, base,
/// two counts.
const SYN_HEADER_SIZE: usize = 1 + 16 + 7 + 2;
/// The size of the checksum message that may precede a SYN.
const CHECKSUM_SIZE: usize = 1 + 6;
/// The number of rounds for which a steady flow of changes may put off the exchange.
const MAX_POSTPONED_ROUNDS: u32 = 5;
/// A mismatch that outlasts this many exchanges is unlikely to be due to packet loss.
const LASTING_REPEATS: u32 = 4;

/// The destination of a SYN.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Destination {
    Peer(PeerId),
    Reply(Origin),
}

/// The result of comparing the digests of a SYN with the local table.
pub(crate) struct Difference {
    pub(crate) wants: Vec<Digest>,
    /// The nodes whose state the peer lacks, each with the version to send above.
    pub(crate) to_send: Vec<(PeerId, u64)>,
    /// The local digests of the dormant nodes that the SYN omits.
    dormant: Vec<Digest>,
}

#[derive(Debug, Default)]
pub(crate) struct Exchanges {
    /// The time of the last local or received change.
    last_change: Option<Time>,
    /// The earliest time at which a checksum mismatch may start another exchange.
    next_exchange: Time,
    /// The first mismatch that was ignored since a checksum last arrived in a quiet period, or an
    /// overdue exchange last located a difference.
    postponed_since: Option<Time>,
    /// Whether the last mismatch was left to the peer to narrow down.
    is_reversed: bool,
    /// The number of exchanges that have closely followed each other.
    repeats: u32,
    /// The checksums that wait for a packet of their own.
    pub(crate) digest_requests: Vec<(PeerId, Message)>,
    /// A peer, and its checksum of the nodes that its next SYN omits.
    omitted_checksum: Option<(PeerId, u64)>,
    pending_trace: Option<Exchange>,
    trace: Option<Exchange>,
}

impl Exchanges {
    pub(crate) fn record_change(&mut self, now: Time) {
        self.last_change = Some(now);
    }
}

impl<S: Spread> State<S> {
    /// Returns the last exchange that this node initiated.
    pub fn trace(&self) -> Option<&Exchange> {
        self.exchanges.trace.as_ref()
    }

    /// Sends the digests of an id range, in as many SYNs as needed. Nodes for which `omit` is true
    /// are only covered by a checksum.
    pub(crate) fn send_syns(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: Destination,
        mut from: PeerId,
        last: PeerId,
        omit: impl Fn(&Entry) -> bool,
    ) {
        let mut digests = Vec::new();
        let mut dormant = Vec::new();
        for (node, entry) in self.table.known(from, last) {
            let digest = entry.endpoint.digest(node);
            if omit(entry) {
                dormant.push(digest);
            } else {
                digests.push(digest);
            }
        }
        let head =
            if dormant.is_empty() { SYN_HEADER_SIZE } else { CHECKSUM_SIZE + SYN_HEADER_SIZE };
        let mut dormant = dormant.into_iter().peekable();
        if self.config.trace
            && let Some(with) = match to {
                Destination::Peer(peer) => Some(peer),
                Destination::Reply(origin) => origin.peer,
            }
        {
            self.exchanges.pending_trace =
                Some(Exchange { with, syn: digests.clone(), ..Exchange::default() });
        }
        let base = base(&digests, &[]);
        let mut rest = &digests[..];
        loop {
            let mut size = head;
            let fits = rest.iter().take_while(|digest| {
                size += digest_size(digest, base);
                size <= self.config.packet
            });
            let (digests, later) = rest.split_at(fits.count());
            let end = if later.is_empty() {
                last
            } else {
                digests.last().map_or(last, |digest| digest.node)
            };
            self.counters.syns += 1;
            let others: Vec<Digest> =
                std::iter::from_fn(|| dormant.next_if(|digest| digest.node <= end)).collect();
            let sum = (!others.is_empty())
                .then(|| Message::Sum(checksum_of(others.into_iter()) & SUM_MASK));
            let syn = Message::Syn(Syn { from, to: end, digests: digests.to_vec() });
            for message in sum.into_iter().chain([syn]) {
                match to {
                    Destination::Peer(peer) => cx.send(peer, message),
                    Destination::Reply(origin) => cx.reply(origin.path, message),
                }
            }
            if later.is_empty() {
                return;
            }
            from = PeerId(end.0 + 1);
            rest = later;
        }
    }

    /// Sends the SYNs of a round, which cover the whole id range.
    pub(crate) fn send_all_syns(&mut self, cx: &mut Context<'_, Self>, to: PeerId) {
        let may_omit = self.table.get(to).is_none_or(|entry| !entry.needs_all_digests);
        let is_dormant = self.dormant_filter(cx.now);
        self.send_syns(cx, Destination::Peer(to), MIN_ID, MAX_ID, |entry| {
            may_omit && is_dormant(entry)
        });
    }

    /// Starts an exchange: with all digests if the state of most nodes is missing, and otherwise
    /// with the checksum of the table.
    pub(crate) fn start_exchange(&mut self, cx: &mut Context<'_, Self>, with: PeerId) {
        if self.table.known(MIN_ID, MAX_ID).count()
            <= (self.table.len() - self.table.retired()).div_ceil(2)
        {
            self.send_syns(cx, Destination::Peer(with), MIN_ID, MAX_ID, |_| false);
        } else {
            cx.send(with, self.table_checksum_message(cx.now));
        }
    }

    /// Returns a message that makes its receiver start an exchange immediately if its table
    /// differs.
    pub(crate) fn table_checksum_message(&self, now: Time) -> Message {
        Message::Sums(Sums {
            from: MIN_ID,
            parts: vec![(MAX_ID, self.range_checksum(now, MIN_ID, MAX_ID))],
        })
    }

    /// Returns a predicate for dormant nodes, which rounds omit.
    pub(crate) fn dormant_filter<'a>(&self, now: Time) -> impl Fn(&Entry) -> bool + use<'a, S>
    where
        S: 'a,
    {
        let liveness: &'a dyn Liveness<S> = self.liveness();
        let quarantine = self.config.quarantine;
        move |entry| liveness.is_gone(entry, now, quarantine)
    }

    /// Returns the checksum of an id range. With heartbeats it covers only dormant nodes, because
    /// the others change constantly.
    pub(crate) fn range_checksum(&self, now: Time, from: PeerId, to: PeerId) -> u32 {
        let beats = self.config.beats();
        let is_dormant = self.dormant_filter(now);
        if !beats && (from, to) == (MIN_ID, MAX_ID) {
            return (self.table.checksum() >> 32) as u32;
        }
        let compared = self.table.known(from, to).filter(|x| !beats || is_dormant(x.1));
        (checksum_of(compared.map(|(node, entry)| entry.endpoint.digest(node))) >> 32) as u32
    }

    /// Handles a peer's checksum of the nodes that its next SYN omits. It is sent only with
    /// heartbeats.
    pub(crate) fn on_omitted_checksum(&mut self, from: Origin, sum: u64) {
        self.exchanges.omitted_checksum = from.peer.map(|peer| (peer, sum));
        if let Some(entry) = from.peer.and_then(|peer| self.table.get_mut(peer)) {
            entry.needs_all_digests = false;
        }
    }

    /// Handles the checksum of a peer's table. A mismatch starts an exchange, at most twice per
    /// round, and rarely while a recent update may still be propagating.
    pub(crate) fn on_sum(&mut self, cx: &mut Context<'_, Self>, from: Origin, sum: u64) {
        self.recheck_difference(cx);
        let is_propagating = self.config.spread
            && self
                .exchanges
                .last_change
                .is_some_and(|at| cx.now.since(at) < self.config.every / 5);
        if !is_propagating {
            self.exchanges.postponed_since = None;
        }
        if sum == self.table.checksum() & SUM_MASK {
            return self.confirm_link(from.peer);
        }
        self.counters.differing += 1;
        let is_postponed = is_propagating
            && cx.now.since(*self.exchanges.postponed_since.get_or_insert(cx.now))
                < self.config.every * MAX_POSTPONED_ROUNDS;
        if !is_postponed && !self.tree.is_withholding() && cx.now >= self.exchanges.next_exchange {
            let exchanges = &mut self.exchanges;
            let is_repeated =
                cx.now < exchanges.next_exchange + self.config.every * MAX_POSTPONED_ROUNDS;
            exchanges.repeats = if is_repeated { exchanges.repeats.saturating_add(1) } else { 0 };
            exchanges.next_exchange = cx.now + self.config.every / 2;
            // Only the receiver of digests learns what it lacks, so the two directions take turns
            // while a mismatch lasts.
            let is_lasting = is_propagating || exchanges.repeats >= LASTING_REPEATS;
            exchanges.is_reversed = is_lasting && !exchanges.is_reversed;
            if exchanges.is_reversed
                && !self.is_busy_fetching(cx.now)
                && let Some(peer) = from.peer
            {
                self.request_digests(cx, peer, self.table_checksum_message(cx.now));
            } else {
                self.reconcile_range(cx, from, MIN_ID, MAX_ID);
            }
        }
    }

    pub(crate) fn on_sums(&mut self, cx: &mut Context<'_, Self>, from: Origin, sums: &Sums) {
        let mut low = sums.from;
        for (last, sum) in &sums.parts {
            if self.range_checksum(cx.now, low, *last) != *sum {
                self.reconcile_range(cx, from, low, *last);
            }
            low = PeerId(last.0 + 1);
        }
    }

    /// Narrows down a range that differs: replies with its digests if it has few nodes, or else
    /// with checksums of its subranges.
    pub(crate) fn reconcile_range(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        low: PeerId,
        high: PeerId,
    ) {
        // A range of one node is a check of its copy.
        if low != high && self.is_busy_fetching(cx.now) {
            return;
        }
        let nodes: Vec<PeerId> = self.table.digests(low, high).map(|digest| digest.node).collect();
        if nodes.len() <= MAX_LEAF_NODES {
            return self.send_syns(cx, Destination::Reply(from), low, high, |_| false);
        }
        let mut ends: Vec<PeerId> = nodes
            .chunks(nodes.len().div_ceil(Sums::PARTS))
            .map(|part| part[part.len() - 1])
            .collect();
        ends.pop();
        ends.push(high);
        let mut start = low;
        let part = |end: PeerId| {
            let sum = self.range_checksum(cx.now, start, end);
            start = PeerId(end.0 + 1);
            (end, sum)
        };
        let parts = ends.into_iter().map(part).collect();
        cx.reply(from.path, Message::Sums(Sums { from: low, parts }));
    }

    /// Compares the digests of a SYN with the local ones. Its sender may have left out the dormant
    /// nodes.
    pub(crate) fn compare_digests(
        &mut self,
        cx: &mut Context<'_, Self>,
        syn: &Syn,
        omits_dormant: bool,
    ) -> Difference {
        let mut wants = Vec::new();
        let mut to_send = Vec::new();
        let mut listed = syn.digests.iter().map(|digest| digest.node).peekable();
        let mut dormant = Vec::new();
        let is_dormant = self.dormant_filter(cx.now);
        for (node, entry) in self.table.known(syn.from, syn.to) {
            while listed.next_if(|listed| *listed < node).is_some() {}
            if listed.peek() == Some(&node) {
                continue;
            }
            if omits_dormant && is_dormant(entry) {
                dormant.push(entry.endpoint.digest(node));
            } else {
                to_send.push((node, 0));
            }
        }
        for digest in &syn.digests {
            self.on_own_digest(cx, *digest);
            let mine = self.table.get(digest.node).filter(|entry| !entry.endpoint.is_blank());
            match compare(mine.map(|entry| entry.endpoint.digest(digest.node)), *digest) {
                Verdict::Ask(version) if digest.generation > 0 && digest.node != self.me => {
                    wants.push(Digest { version, ..*digest });
                }
                Verdict::Tell(above) => to_send.push((digest.node, above)),
                // The reply has only the age that the peer goes by.
                Verdict::Equal if mine.is_some_and(Entry::is_retired) => wants.push(*digest),
                Verdict::Ask(_) | Verdict::Equal => {}
            }
        }
        wants.retain(|want| !self.is_quarantined(cx, want.node, want.generation));
        Difference { wants, to_send, dormant }
    }

    pub(crate) fn on_syn(&mut self, cx: &mut Context<'_, Self>, from: Origin, syn: &Syn) {
        let is_copy_new = self.note_copy_in_syn(from, syn);
        let omitted_checksum =
            self.exchanges.omitted_checksum.take().filter(|(peer, _)| Some(*peer) == from.peer);
        let Difference { mut wants, mut to_send, dormant } =
            self.compare_digests(cx, syn, omitted_checksum.is_some());
        self.note_digests(cx.now, from, &syn.digests, &wants);
        // An overdue exchange is repeated if it is lost, or reaches a peer that is just as stale.
        if !wants.is_empty() || !to_send.is_empty() {
            let limit = self.config.every * MAX_POSTPONED_ROUNDS;
            self.exchanges.postponed_since.take_if(|since| cx.now.since(*since) >= limit);
        }
        wants.retain(|want| !self.fetches.contains(want.node) && !self.is_streaming());
        let differs = omitted_checksum
            .is_some_and(|(_, sum)| checksum_of(dormant.into_iter()) & SUM_MASK != sum);
        self.batch_if_linked(cx, from.peer, &mut to_send);
        let (deltas, more) = self.deltas(cx, &wants, &to_send);
        if wants.is_empty() && deltas.is_empty() && !self.config.beats() {
            return;
        }
        self.counters.acks += 1;
        let check_again = is_copy_new && self.ends_own_transfer(&deltas);
        cx.reply(from.path, Message::Ack(Ack { wants, deltas, more, shadow: false }));
        if check_again && let Some(peer) = from.peer {
            self.check_copy(cx, peer);
        }
        if differs {
            self.counters.differing += 1;
            self.reconcile_range(cx, from, syn.from, syn.to);
        }
    }

    /// Returns the deltas above the given versions that fit into a message next to `wants`, and
    /// whether any data was left out.
    pub(crate) fn deltas(
        &mut self,
        cx: &mut Context<'_, Self>,
        wants: &[Digest],
        to_send: &[(PeerId, u64)],
    ) -> (Vec<Delta>, bool) {
        self.deltas_within(cx, wants, to_send, self.config.packet)
    }

    /// Like [`deltas`](State::deltas), for a message of up to `limit` bytes.
    pub(crate) fn deltas_within(
        &mut self,
        cx: &mut Context<'_, Self>,
        wants: &[Digest],
        to_send: &[(PeerId, u64)],
        limit: usize,
    ) -> (Vec<Delta>, bool) {
        let all: Vec<Delta> = to_send
            .iter()
            .filter_map(|(node, above)| self.table.delta(*node, *above, cx.now))
            .collect();
        let base = base(wants, &all);
        let count = all.len();
        let size =
            SYN_HEADER_SIZE + wants.iter().map(|want| digest_size(want, base)).sum::<usize>();
        let (deltas, cut) = fit(all, base, limit.saturating_sub(size), &self.config, cx.rng);
        let more = cut || deltas.len() < count;
        (deltas, more)
    }

    /// Returns the nodes whose state satisfies `wants`, each with the version to send above.
    pub(crate) fn requested(&self, wants: &[Digest]) -> Vec<(PeerId, u64)> {
        let mut to_send = Vec::new();
        for want in wants {
            let Some(entry) = self.table.get(want.node) else { continue };
            // If the node has started a new generation since, send all of it.
            let held = entry.endpoint.heart_beat.generation;
            if held >= want.generation {
                to_send.push((want.node, if held == want.generation { want.version } else { 0 }));
            }
        }
        to_send
    }

    pub(crate) fn on_ack(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack: Ack) {
        let is_copy_new = self.note_copy(from, &ack.wants);
        let mut to_send = self.requested(&ack.wants);
        self.detect_legacy_peer(cx, from, &ack.deltas);
        let progress = self.apply_deltas(cx, from, &ack.deltas, false);
        if ack.more && progress {
            self.note_transfer(cx.now, from, &ack.deltas);
        }
        // An older peer requests all offers at once, and batches would only offer them again.
        if !from.peer.and_then(|peer| self.table.get(peer)).is_some_and(Entry::is_older) {
            self.batch_if_linked(cx, from.peer, &mut to_send);
        }
        let (deltas, more) = self.deltas(cx, &[], &to_send);
        if self.exchanges.pending_trace.as_ref().is_some_and(|open| Some(open.with) == from.peer)
            && let Some(open) = self.exchanges.pending_trace.take()
        {
            let Ack { wants, deltas: ack, .. } = ack;
            self.exchanges.trace = Some(Exchange { wants, ack, ack2: deltas.clone(), ..open });
        }
        let check_again = is_copy_new && self.ends_own_transfer(&deltas);
        if !deltas.is_empty() || self.config.beats() {
            self.counters.ack2s += 1;
            cx.reply(from.path, Message::Ack2(Ack2 { deltas, more }));
        }
        if check_again && let Some(peer) = from.peer {
            self.check_copy(cx, peer);
        }
        self.continue_exchange(cx, from, ack.more && progress);
    }

    /// Detects a peer that ignores checksums: it sends the state of a dormant node that is
    /// identical to the local copy.
    fn detect_legacy_peer(&mut self, cx: &Context<'_, Self>, from: Origin, deltas: &[Delta]) {
        let is_dormant = self.dormant_filter(cx.now);
        let known = |delta: &Delta| {
            let entry = self.table.get(delta.node);
            delta.age > 0
                && entry.is_some_and(|entry| {
                    is_dormant(entry)
                        && !entry.is_retired()
                        && entry.endpoint.digest(delta.node) == delta.digest()
                })
        };
        if self.config.beats()
            && deltas.iter().any(known)
            && let Some(entry) = from.peer.and_then(|peer| self.table.get_mut(peer))
        {
            entry.needs_all_digests = true;
        }
    }

    pub(crate) fn on_ack2(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack2: Ack2) {
        self.note_replies(cx, from, &ack2.deltas);
        let progress = self.apply_deltas(cx, from, &ack2.deltas, false);
        if ack2.more && progress {
            self.note_transfer(cx.now, from, &ack2.deltas);
        }
        self.continue_exchange(cx, from, ack2.more && progress);
    }

    pub(crate) fn on_push(&mut self, cx: &mut Context<'_, Self>, from: Origin, delta: &Delta) {
        self.apply_deltas(cx, from, std::slice::from_ref(delta), true);
        self.confirm_push(from.peer, delta);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wiki::{insert_endpoint, node, turn};
    use bruit_proto::Path;
    use bruit_proto::Wire;

    const NODES: u64 = 5_000;

    fn large() -> State {
        let mut state = node(1, &[(1, 1_900_000_000, 600_000)]);
        (2..=NODES).for_each(|id| {
            insert_endpoint(
                &mut state.table,
                PeerId(id * 7_919),
                1_900_000_000 + id % 90_000,
                600_000,
            )
        });
        state
    }

    /// The digests of 5,000 nodes are split into SYNs that cover all ids without a gap, and each
    /// fit into a packet.
    #[test]
    fn large_syn_is_split_into_packets() {
        let mut state = large();
        let sent = turn(&mut state, |state, cx| state.send_all_syns(cx, PeerId(2)));
        let (mut next, mut listed) = (MIN_ID, 0);
        for message in &sent {
            assert!(message.size() <= state.config.packet, "{} bytes", message.size());
            let Message::Syn(syn) = message else { panic!("{message:?}") };
            assert_eq!(syn.from, next);
            next = PeerId(syn.to.0 + 1);
            listed += syn.digests.len() as u64;
        }
        assert_eq!((next.0 - 1, listed), (MAX_ID.0, NODES));
        let full = NODES as usize * 13 / state.config.packet;
        assert!(
            (full..full + 8).contains(&sent.len()),
            "{} packets, {full} of them full",
            sent.len()
        );
    }

    /// A new node exchanges state with a node that tracks 5,000.
    #[test]
    fn no_response_exceeds_a_packet() {
        let (mut small, mut large) = (node(2, &[(2, 1_900_000_000, 5)]), large());
        let packet = large.config.packet;
        let from = |id| Origin { peer: Some(PeerId(id)), path: Path::new(id, None) };
        let syns = turn(&mut small, |state, cx| state.send_all_syns(cx, PeerId(1)));
        let acks: Vec<Message> = syns
            .into_iter()
            .flat_map(|syn| turn(&mut large, |state, cx| state.dispatch(cx, from(2), syn)))
            .collect();
        assert_eq!(acks.len(), 1);
        assert!(acks[0].size() <= packet && acks[0].size() > packet - 30, "{}", acks[0].size());
        let back = turn(&mut large, |state, cx| state.send_all_syns(cx, PeerId(2)));
        for syn in back {
            for ack in turn(&mut small, |state, cx| state.dispatch(cx, from(1), syn)) {
                assert!(ack.size() <= packet, "{}", ack.size());
                for ack2 in turn(&mut large, |state, cx| state.dispatch(cx, from(2), ack)) {
                    assert!(ack2.size() <= packet, "{}", ack2.size());
                }
            }
        }
    }
}
