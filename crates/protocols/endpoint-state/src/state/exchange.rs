//! The handlers of the [exchange](crate::exchange), in the order of its messages, and the merge
//! that ends it.
//!
//! The table computes each reply and stores each delta, and the outbox sends the replies. The
//! calls of `gossip` are the points at which the two protocols differ. The other parts only watch
//! the messages, or handle rare cases.

use crate::gossip::News;
use crate::heartbeats::echo;
use crate::outbox::{To, finish_stream, return_shared_values};
use crate::table::{Effect, KeyChanges};
use crate::{
    Ack, Ack2, Cx, Delta, Difference, Digest, Endpoint, Event, HeartBeat, Message, State, Status,
    Syn, repair,
};
use bruit_proto::{Origin, PeerId, StreamId};

// SYN, ACK and ACK2 in datagrams.
impl State {
    /// Replies to a SYN with an ACK.
    pub(super) fn on_syn(&mut self, cx: Cx, from: Origin, syn: &Syn) {
        let is_copy_new = self.copies.on_syn(&self.table, from, syn);
        let mut difference = self.examine_syn(cx, from, syn);
        let omitted_differ = self.gossip.on_syn(cx, &self.table, from, syn, &mut difference);
        if self.outbox.is_streaming() {
            difference.wants.clear(); // The stream brings that state.
        }

        let ack = self.table.ack(cx, difference, self.table.config().packet);
        self.send_reply(cx, from, Message::Ack(ack), is_copy_new);
        if omitted_differ {
            let mut ranges = self.gossip.ranges(cx, &self.table, &mut self.outbox);
            ranges.narrow(cx, from, syn.first, syn.last);
        }
    }

    /// Reacts to what a SYN says about this node, and returns the difference to act on.
    fn examine_syn(&mut self, cx: Cx, from: Origin, syn: &Syn) -> Difference {
        if let Some(own) = syn.digest_of(self.table.me()) {
            let action = self.writer.on_own_digest(cx, &mut self.table, own);
            self.act(cx, action);
        }
        let mut difference = self.table.difference(syn);
        self.expiry.on_syn(cx.now, &self.table, syn, &mut difference.wants);
        self.progress.on_syn(cx.now, &self.table, from, syn, &difference.wants);
        difference
    }

    /// Merges the deltas of an ACK, and answers its requests with an ACK2. A peer that finds a gap
    /// also sends an ACK without a SYN, with only requests.
    pub(super) fn on_ack(&mut self, cx: Cx, from: Origin, ack: Ack) {
        let is_copy_new = self.copies.on_digests(&self.table, from, &ack.wants);
        let mut to_send = self.table.requested(&ack);
        let peer_has_more = self.merge_reply(cx, from, &ack.deltas, ack.more);
        self.gossip.on_ack(cx, from, &mut to_send);

        let ack2 = self.table.ack2(cx, &to_send, self.table.config().packet);
        self.outbox.trace_ack(from.peer, ack, &ack2.deltas, cx.wall);
        self.send_reply(cx, from, Message::Ack2(ack2), is_copy_new);
        self.gossip.after_reply(cx, &self.table, &mut self.outbox, from, peer_has_more);
    }

    /// Merges the deltas of an ACK2, which completes the exchange.
    pub(super) fn on_ack2(&mut self, cx: Cx, from: Origin, ack2: Ack2) {
        if let Some(peer) = from.peer
            && self.gossip.on_ack2(cx.now, peer, &ack2.deltas)
        {
            self.catch_up(cx, peer);
        }
        let peer_has_more = self.merge_reply(cx, from, &ack2.deltas, ack2.more);
        self.gossip.after_reply(cx, &self.table, &mut self.outbox, from, peer_has_more);
    }

    /// Sends an ACK or ACK2. With rounds it is sent even if it is empty, as in Cassandra.
    ///
    /// If the peer has just reported that its [copy](crate::copies) of this node's state has
    /// advanced, and gets more of it but will not fetch the rest, the copy is checked again.
    fn send_reply(&mut self, cx: Cx, to: Origin, reply: Message, is_copy_new: bool) {
        let has_rounds = self.gossip.has_rounds();
        let (wants, deltas) = match &reply {
            Message::Ack(ack) => (&ack.wants[..], &ack.deltas),
            Message::Ack2(ack2) => (&[][..], &ack2.deltas),
            _ => unreachable!("only an ACK or ACK2 is a reply"),
        };
        if wants.is_empty() && deltas.is_empty() && !has_rounds {
            return;
        }
        let ends_own_transfer =
            |it: &Delta| it.node == self.table.me() && (it.heartbeat > 0 || has_rounds);
        let checks_again = is_copy_new && deltas.iter().any(ends_own_transfer);
        self.outbox.send(cx, To::Sender(to), reply);
        if checks_again && let Some(peer) = to.peer {
            self.check_copy(cx, peer);
        }
    }
}

// The merge.
impl State {
    /// Merges the deltas of an ACK or ACK2 into the local table. `more` is set if the sender had to
    /// leave some out. Returns whether the rest is worth requesting, because these were new.
    fn merge_reply(&mut self, cx: Cx, from: Origin, deltas: &[Delta], more: bool) -> bool {
        let is_new = self.merge_all(cx, from, deltas, false);
        if more && is_new {
            self.progress.on_transfer(cx.now, &self.table, from, deltas);
        }
        more && is_new
    }

    /// Merges the deltas of a message, and requests what they skip or leave out. New ones are
    /// pushed on if `push` is set. Returns whether any delta was new.
    pub(super) fn merge_all(&mut self, cx: Cx, from: Origin, deltas: &[Delta], push: bool) -> bool {
        let mut wants = Vec::new();
        let mut is_new = false;
        for delta in deltas {
            // The copy stays behind a new delta if it has had no room for all of its values.
            let has_advanced = self.merge(cx, from, delta, push, &mut wants)
                && self.table.missing_above(delta.node, delta.generation) >= delta.digest();
            is_new |= has_advanced;
            let has_more = || {
                delta.is_truncated() || self.endpoint(delta.node).is_some_and(Endpoint::is_partial)
            };
            if has_advanced && has_more() && self.gossip.requests_rest(self.table.config()) {
                wants.push(delta.digest());
            }
        }
        if !wants.is_empty() {
            self.gossip.request(cx, &self.table, &mut self.outbox, from, wants);
        }
        is_new
    }

    /// Merges a delta, and returns whether it was new. Missing versions are added to `gaps`.
    fn merge(
        &mut self,
        cx: Cx,
        from: Origin,
        delta: &Delta,
        is_pushed: bool,
        gaps: &mut Vec<Digest>,
    ) -> bool {
        let node = delta.node;
        if node == self.table.me() {
            self.on_own_delta(cx, from, delta);
            return false;
        }
        let before = self.table.local_digest(node);
        if !self.expiry.admits(cx.now, &self.table, delta) {
            self.progress.close(before);
            return false;
        }
        self.repair.detect_conflict(&self.table, delta);
        self.rebuild.restore(cx, &mut self.table, delta);
        if delta.age == 0 {
            self.make_room(cx, node);
        }
        let held = self.table.local_digest(node);
        // The merge itself. What precedes it guards the table, and what follows reports the result.
        let outcome = self.table.apply(delta, cx.now, cx.wall);

        if let Effect::Gap(version) = outcome.effect {
            gaps.push(Digest { node, generation: delta.generation, version });
        }
        let is_new = outcome.effect.is_new();
        self.on_effect(cx, from, delta, outcome.effect);
        if !is_new {
            self.confirmations.on_delta(cx, &mut self.table, from, delta);
            return false;
        }
        if self.table.local_digest(node) != before {
            self.progress.close(before);
        }
        self.on_news(cx, News { delta, from, held, is_pushed }, outcome.keys);
        true
    }

    /// Reports what a delta has done to the copy of its node.
    fn on_effect(&mut self, cx: Cx, from: Origin, delta: &Delta, effect: Effect) {
        let node = delta.node;
        match effect {
            Effect::Newer | Effect::Gap(_) => {}
            Effect::Joined => cx.notify(Event::Joined(node)),
            Effect::NewGeneration { restarted, lost } => {
                self.outbox.forget(node);
                if restarted {
                    cx.notify(Event::Restarted(node));
                    return_shared_values(cx, &self.table, from, delta, lost);
                }
                echo::on_generation(cx, &mut self.table, node, delta.status);
            }
            Effect::Continued(lost) => {
                self.outbox.forget(node);
                return_shared_values(cx, &self.table, from, delta, lost);
            }
            Effect::Shutdown => self.table.mark_dead(cx, node),
            Effect::Removed => {
                self.outbox.forget(node);
                cx.notify(Event::Removed(node));
            }
            Effect::Duplicate => {
                self.expiry.on_duplicate(cx, &mut self.table, delta);
                self.outbox.on_duplicate(cx, &self.table, node);
            }
            Effect::Refused(why) => {
                self.progress.on_refusal(&self.table, from, node);
                cx.reject(from, why);
            }
        }
    }

    /// Reports the keys that a new delta has changed, and passes it on.
    fn on_news(&mut self, cx: Cx, news: News, keys: KeyChanges) {
        let State { table, expiry, gossip, .. } = self;
        let node = news.delta.node;
        expiry.update_retirement(cx.now, table, node);
        if news.held.version == HeartBeat::REMOVED && news.delta.status == Status::Running {
            table.on_return(cx, node);
        }
        table.notify_keys(cx, node, keys);
        self.confirmations.on_delta(cx, table, news.from, news.delta);
        gossip.on_news(cx, table, news);
        expiry.sweep_later(cx, table);
        if !table.get(node).is_some_and(|entry| entry.is_retired()) {
            gossip.pass_on(cx, table, &mut self.outbox, news);
        }
    }

    /// Handles a peer's copy of the local node's state, which may come from an earlier process.
    fn on_own_delta(&mut self, cx: Cx, from: Origin, copy: &Delta) {
        let action = self.writer.on_own_digest(cx, &mut self.table, copy.digest());
        self.act(cx, action);
        if self.is_running() && repair::is_foreign(cx, &self.table, &mut self.outbox, from, copy) {
            let action = self.writer.supersede(cx, &mut self.table, copy.generation);
            self.act(cx, action);
        }
        let action = self.writer.adopt(cx, &mut self.table, &copy.values);
        self.act(cx, action);
    }
}

// The same exchange on a stream, and on request.
impl State {
    /// Reconciles the state of all nodes with `peer` over a stream, in both directions. Does
    /// nothing while an earlier call is in progress.
    pub fn catch_up(&mut self, cx: Cx, peer: PeerId) {
        if self.is_running() {
            self.outbox.catch_up(cx, &self.table, peer);
        }
    }

    pub(super) fn on_streamed(&mut self, cx: Cx, from: Origin, stream: StreamId, message: Message) {
        // The sender may be a member whose record is still on its way.
        if !self.is_running() || !self.table.admits(from.peer, cx.peers) {
            return finish_stream(cx, stream);
        }
        match self.outbox.on_stream_message(cx, &self.table, from, message) {
            Some(Message::Syn(syn)) => {
                self.copies.on_syn(&self.table, from, &syn);
                let difference = self.examine_syn(cx, from, &syn);
                self.outbox.write_ack(cx, &self.table, stream, &syn, difference);
            }
            Some(Message::Ack(ack)) => {
                let to_send = self.table.requested(&ack);
                self.merge_streamed(cx, from, &ack.deltas);
                self.outbox.write_ack2(cx, &self.table, stream, &to_send);
            }
            Some(Message::Ack2(ack2)) => {
                self.merge_streamed(cx, from, &ack2.deltas);
                self.outbox.write_next(cx, &self.table, stream, ack2.more);
            }
            _ => {}
        }
    }

    fn merge_streamed(&mut self, cx: Cx, from: Origin, deltas: &[Delta]) {
        for delta in deltas {
            // The peer's own changes may have no other way to the cluster. The next exchange fills
            // any gap.
            let push = from.peer == Some(delta.node);
            self.merge(cx, from, delta, push, &mut Vec::new());
        }
    }

    /// Asks a member for its own state, of which nothing has arrived yet.
    ///
    /// With heartbeats, an exchange carries one packet and starts only with a random peer, so
    /// gossip can take arbitrarily long to bring it, above all if most peers have failed. Without
    /// them, this does nothing, because any ping of a live member starts a complete repair.
    pub fn request_state_of(&mut self, cx: Cx, peer: PeerId) {
        if self.is_running() && self.gossip.has_rounds() {
            self.outbox.send(cx, To::Peer(peer), Message::Syn(Syn::lacking(peer)));
        }
    }

    /// Asks `peer` for the version of its copy of this node's state, and then sends it what it
    /// lacks. [`copy_version`](State::copy_version) reports the result. Repeat the call if that
    /// makes no progress.
    pub fn check_copy(&mut self, cx: Cx, peer: PeerId) {
        if self.is_running() {
            self.copies.check(cx, self.table.me(), peer);
        }
    }

    /// Discards the checks of copies and their results.
    pub fn clear_copy_checks(&mut self) {
        self.copies = Default::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wiki::{insert_endpoint, node, send_syns, turn};
    use crate::{MAX_ID, MIN_ID, Meaning};
    use bruit_proto::{Path, Protocol, Reader, Wire};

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
        let sent = send_syns(&mut state, 2);
        let (mut next, mut listed) = (MIN_ID, 0);
        for message in &sent {
            assert!(message.size() <= state.table.config().packet, "{} bytes", message.size());
            let Message::Syn(syn) = message else { panic!("{message:?}") };
            assert_eq!(syn.first, next);
            next = PeerId(syn.last.0 + 1);
            listed += syn.digests.len() as u64;
        }
        assert_eq!((next.0 - 1, listed), (MAX_ID.0, NODES));
        let full = NODES as usize * 13 / state.table.config().packet;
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
        let packet = large.table.config().packet;
        let from = |id| Origin { peer: Some(PeerId(id)), path: Path::new(id, None) };
        let syns = send_syns(&mut small, 1);
        let acks: Vec<Message> = syns
            .into_iter()
            .flat_map(|syn| turn(&mut large, |state, cx| state.dispatch(cx, from(2), syn)))
            .collect();
        assert_eq!(acks.len(), 1);
        assert!(acks[0].size() <= packet && acks[0].size() > packet - 30, "{}", acks[0].size());
        let back = send_syns(&mut large, 2);
        for syn in back {
            for ack in turn(&mut small, |state, cx| state.dispatch(cx, from(1), syn)) {
                assert!(ack.size() <= packet, "{}", ack.size());
                for ack2 in turn(&mut large, |state, cx| state.dispatch(cx, from(2), ack)) {
                    assert!(ack2.size() <= packet, "{}", ack2.size());
                }
            }
        }
    }

    /// Runs a session from node 1 to node 2, and returns the number of messages.
    fn run_session(mut nodes: [&mut State; 2]) -> usize {
        let mut sent = turn(nodes[0], |state, cx| state.catch_up(cx, PeerId(2)));
        let mut count = 0;
        while let Some(message) = sent.pop() {
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            assert!(bytes.len() <= crate::outbox::catch_up::MAX_MESSAGE_SIZE);
            let message = Message::decode(&mut Reader::new(&bytes)).expect("the message is valid");
            let from = Origin {
                peer: Some(nodes[0].table.me()),
                path: Path::new(0, Some(StreamId::default())),
            };
            // The initiator's answer to the last message is not delivered, because the responder
            // has closed.
            let is_last = count > 0 && count % 4 != 3 && message == Meaning::End.encode();
            sent = turn(nodes[1], |state, cx| state.on_message(cx, from, message));
            nodes.reverse();
            count += 1;
            if is_last {
                break;
            }
        }
        count
    }

    /// Each side has more nodes than one SYN can list, and lacks more than one ACK can carry.
    #[test]
    fn one_session_reconciles_large_tables() {
        let mut first = node(1, &[(1, 1_900_000_000, 5)]);
        let mut second = node(2, &[(2, 1_900_000_000, 5)]);
        for id in 3..3_000 {
            let holder = if id < 1_500 && id % 3 != 0 { &mut first } else { &mut second };
            insert_endpoint(&mut holder.table, PeerId(id), 1_900_000_000, id);
        }
        run_session([&mut first, &mut second]);
        assert_eq!((first.nodes().count(), first.checksum()), (2_999, second.checksum()));
        first.outbox = Default::default();
        assert_eq!(run_session([&mut first, &mut second]), 2, "equal tables cost one checksum");
    }
}
