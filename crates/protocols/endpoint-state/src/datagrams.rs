//! Runs the [exchange](crate::exchange) over datagrams.
//!
//! A packet holds little, so a long SYN is split, and state that does not fit into a reply is
//! [fetched](crate::fetch) or sent along the [tree](crate::tree). The messages also show how far
//! peers' [copies](crate::copies) have come, and whether repair makes [progress](crate::progress).

use crate::delta::{Delta, fit};
use crate::digest::Digest;
use crate::dormant::{Omitted, omitted_checksum};
use crate::exchange::{Difference, MAX_ID, MIN_ID, Missing};
use crate::message::{Ack, Ack2, Message, Syn};
use crate::state::State;
use crate::wire::{SYN_HEADER_SIZE, base, digest_size, split_syn};
use bruit_proto::{Context, Origin, PeerId};

impl State {
    /// Starts the exchange of a gossip round, which covers all node ids.
    pub(crate) fn send_all_syns(&mut self, cx: &mut Context<'_, Self>, to: PeerId) {
        let mut syn = self.syn(MIN_ID, MAX_ID);
        let omitted = self.omit_dormant(cx.now, &mut syn);
        self.send_syn(cx, Destination::Peer(to), &syn, &omitted);
    }

    /// Sends a SYN, in one part for each packet. A checksum stands in for the `omitted` digests.
    pub(crate) fn send_syn(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: Destination,
        syn: &Syn,
        omitted: &[Digest],
    ) {
        self.trace_syn(to.peer(), syn);
        for part in split_syn(syn, self.config.packet, !omitted.is_empty()) {
            if let Some(checksum) = omitted_checksum(omitted, &part) {
                to.send(cx, checksum);
            }
            self.counters.syns += 1;
            to.send(cx, Message::Syn(part));
        }
    }

    /// Replies to a SYN with an ACK.
    pub(crate) fn on_syn(&mut self, cx: &mut Context<'_, Self>, from: Origin, syn: &Syn) {
        let is_copy_new = self.note_copy_in_syn(from, syn);
        let omitted = self.compare_omitted(cx.now, from, syn);
        let mut difference = self.examine_syn(cx, syn);
        if omitted != Omitted::Nothing {
            self.skip_omitted(cx.now, syn, &mut difference.to_send);
        }
        self.note_difference(cx.now, from, syn, &difference);
        self.divert_bulk_transfers(cx, from, &mut difference);

        let ack = self.ack(cx, difference, self.config.packet);
        if !ack.wants.is_empty() || !ack.deltas.is_empty() || self.sends_empty_replies() {
            self.counters.acks += 1;
            self.send_reply(cx, from, Message::Ack(ack), is_copy_new);
        }
        if omitted == Omitted::Different {
            self.counters.differing += 1;
            self.reconcile_range(cx, from, syn.first, syn.last);
        }
    }

    /// Reacts to what a SYN says about this node, and returns the difference to act on.
    pub(crate) fn examine_syn(&mut self, cx: &mut Context<'_, Self>, syn: &Syn) -> Difference {
        if let Some(own) = syn.digest_of(self.me) {
            self.on_own_digest(cx, own);
        }
        let mut difference = self.difference(syn);
        self.request_ages(syn, &mut difference.wants);
        // A node that was just dropped must not return through a peer's copy.
        difference.wants.retain(|want| !self.is_quarantined(cx, want.node, want.generation));
        difference
    }

    /// Applies the deltas of an ACK, and answers its requests with an ACK2.
    pub(crate) fn on_ack(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack: Ack) {
        let is_copy_new = self.note_copy(from, &ack.wants);
        let mut to_send = self.requested(&ack);
        let peer_has_more = self.apply_reply(cx, from, &ack.deltas, ack.more);
        self.batch_if_linked(cx, from.peer, &mut to_send);

        let ack2 = self.ack2(cx, &to_send, self.config.packet);
        self.tracer.finish(from.peer, ack, &ack2.deltas, cx.wall);
        if !ack2.deltas.is_empty() || self.sends_empty_replies() {
            self.counters.ack2s += 1;
            self.send_reply(cx, from, Message::Ack2(ack2), is_copy_new);
        }
        self.continue_exchange(cx, from, peer_has_more);
    }

    /// Applies the deltas of an ACK2, which completes the exchange.
    pub(crate) fn on_ack2(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack2: Ack2) {
        self.note_replies(cx, from, &ack2.deltas);
        let peer_has_more = self.apply_reply(cx, from, &ack2.deltas, ack2.more);
        self.continue_exchange(cx, from, peer_has_more);
    }

    /// Merges the deltas of an ACK or ACK2 into the local table. `more` is set if the sender had to
    /// leave some out. Returns whether the rest is worth requesting, because these were new.
    fn apply_reply(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        deltas: &[Delta],
        more: bool,
    ) -> bool {
        let is_new = self.apply_deltas(cx, from, deltas, false);
        if more && is_new {
            self.note_transfer(cx.now, from, deltas);
        }
        more && is_new
    }

    /// Returns the deltas that fit into a message of `max_size` bytes next to `wants`, and whether
    /// any data was left out.
    pub(crate) fn deltas_that_fit(
        &self,
        cx: &mut Context<'_, Self>,
        to_send: &[Missing],
        wants: &[Digest],
        max_size: usize,
    ) -> (Vec<Delta>, bool) {
        let all: Vec<Delta> =
            to_send.iter().filter_map(|it| self.table.delta(it.node, it.above, cx.now)).collect();
        // Generations are encoded as offsets from the lowest one, so the sizes depend on it.
        let base = base(wants, &all);
        let count = all.len();
        let size =
            SYN_HEADER_SIZE + wants.iter().map(|want| digest_size(want, base)).sum::<usize>();
        let (deltas, cut) = fit(all, base, max_size.saturating_sub(size), &self.config, cx.rng);
        let more = cut || deltas.len() < count;
        (deltas, more)
    }

    /// Sends an ACK or ACK2. If the peer has just reported that its [copy](crate::copies) of this
    /// node's state has advanced, and the reply brings it more, the copy is checked again.
    fn send_reply(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: Origin,
        reply: Message,
        is_copy_new: bool,
    ) {
        let checks_again = is_copy_new && self.ends_own_transfer(&reply);
        cx.reply(to.path, reply);
        if checks_again && let Some(peer) = to.peer {
            self.check_copy(cx, peer);
        }
    }

    /// With heartbeats, the ACK and the ACK2 are sent even if they are empty, as in Cassandra.
    fn sends_empty_replies(&self) -> bool {
        self.config.beats()
    }
}

/// The destination of a SYN: a chosen peer, or the sender of a received message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Destination {
    Peer(PeerId),
    Reply(Origin),
}

impl Destination {
    fn peer(self) -> Option<PeerId> {
        match self {
            Destination::Peer(peer) => Some(peer),
            Destination::Reply(origin) => origin.peer,
        }
    }

    fn send(self, cx: &mut Context<'_, State>, message: Message) {
        match self {
            Destination::Peer(peer) => cx.send(peer, message),
            Destination::Reply(origin) => cx.reply(origin.path, message),
        }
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
            assert_eq!(syn.first, next);
            next = PeerId(syn.last.0 + 1);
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
