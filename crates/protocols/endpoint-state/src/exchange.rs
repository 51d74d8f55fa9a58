//! The SYN, ACK and ACK2 exchange, which brings two nodes up to date with each other.
//!
//! Every node holds a copy of the state of each node. A *digest* summarises a copy: the node's id,
//! its generation, which grows when it restarts, and its highest version, which grows with each
//! write. With Cassandra's *heartbeats*, the version also grows in every round, as a sign of life.
//! A *delta* carries the values of one node above some version.
//!
//! 1. **SYN.** The initiator sends a digest of each copy (`send_all_syns`, `send_syns`).
//! 2. **ACK.** The peer compares each digest with its own (`on_syn`, `compare_digests`, `compare`).
//!    It replies with deltas where its copy is newer, and with requests where it is older.
//! 3. **ACK2.** The initiator applies the deltas of the ACK, and sends those that the peer
//!    requested (`on_ack`, `requested`). The peer applies them (`on_ack2`).
//! 4. A delta changes a copy only if it is newer (`apply_reply`, `is_newer`).
//!
//! Calls marked "Extension" are not part of Cassandra's exchange, and a first reading can skip
//! them. Without heartbeats, an exchange starts only if checksums differ (`checksums.rs`).

use crate::delta::{Delta, fit};
use crate::digest::{Digest, Verdict};
use crate::dormant::{Omitted, omitted_checksum};
use crate::message::{Ack, Ack2, Message, Syn};
use crate::state::State;
use crate::table::Entry;
use crate::wire::{SYN_HEADER_SIZE, base, digest_size, split_syn};
use bruit_proto::{Context, Origin, PeerId};

/// The bounds of the node id range.
pub(crate) const MIN_ID: PeerId = PeerId(1);
pub(crate) const MAX_ID: PeerId = PeerId(u64::MAX >> 1);

/// The result of comparing the digests of a SYN with the local table.
pub(crate) struct Difference {
    /// The requests for the state that this node lacks: everything above each of these digests.
    pub(crate) wants: Vec<Digest>,
    /// The nodes whose state the initiator lacks, each with the version to send above.
    pub(crate) to_send: Vec<(PeerId, u64)>,
}

// Step 1: the initiator sends its digests.
impl State {
    /// Starts the exchange of a gossip round, which covers all node ids.
    pub(crate) fn send_all_syns(&mut self, cx: &mut Context<'_, Self>, to: PeerId) {
        // Extension: nodes that have left or have long been dead need not be listed.
        let omit = self.dormant_filter(cx.now);
        self.send_syns(cx, Destination::Peer(to), MIN_ID, MAX_ID, omit);
    }

    /// Sends the digests of the nodes from `first` to `last`, in one SYN for each packet.
    pub(crate) fn send_syns(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: Destination,
        first: PeerId,
        last: PeerId,
        omit: impl Fn(&Entry) -> bool,
    ) {
        // `Syn::from` and `Syn::to` bound the range of node ids that the SYN covers. They are not
        // its sender and recipient.
        let mut syn = Syn { from: first, to: last, digests: Vec::new() };
        let mut omitted = Vec::new();
        for (node, entry) in self.table.known(first, last) {
            let list = if omit(entry) { &mut omitted } else { &mut syn.digests };
            list.push(entry.endpoint.digest(node));
        }
        self.trace_syn(to.peer(), &syn); // Extension: records the exchange for display.

        for part in split_syn(&syn, self.config.packet, !omitted.is_empty()) {
            // Extension: one checksum stands in for the omitted digests.
            if let Some(checksum) = omitted_checksum(&omitted, &part) {
                to.send(cx, checksum);
            }
            self.counters.syns += 1;
            to.send(cx, Message::Syn(part));
        }
    }
}

// Step 2: the peer compares the digests with its own, and replies.
impl State {
    /// Replies to a SYN with an ACK: requests for the state that is newer at the initiator, and
    /// deltas of the state that is newer here.
    pub(crate) fn on_syn(&mut self, cx: &mut Context<'_, Self>, from: Origin, syn: &Syn) {
        // Extensions: record which version of this node's own state the initiator holds, and
        // compare the checksum of any digests that the SYN omits. Without them, `is_copy_new` is
        // false, and `omitted` is empty.
        let is_copy_new = self.note_copy_in_syn(from, syn);
        let omitted = self.compare_omitted(cx.now, from, syn);

        let mut difference = self.compare_digests(cx, syn, omitted);

        // Extensions: watch for stalled repair, and leave bulk transfers to other mechanisms.
        self.note_difference(cx.now, from, syn, &difference);
        self.divert_bulk_transfers(cx, from, &mut difference);

        let Difference { wants, to_send } = difference;
        let (deltas, more) = self.deltas(cx, &wants, &to_send);
        if !wants.is_empty() || !deltas.is_empty() || self.sends_empty_replies() {
            self.counters.acks += 1;
            let ack = Ack { wants, deltas, more, ..Ack::default() };
            self.send_reply(cx, from, Message::Ack(ack), is_copy_new);
            // Extension: repairs the omitted nodes, if their checksum differed.
            self.reconcile_omitted(cx, from, syn, omitted);
        }
    }

    /// Decides for each node whether to request its state, to send it, or to do nothing.
    pub(crate) fn compare_digests(
        &mut self,
        cx: &mut Context<'_, Self>,
        syn: &Syn,
        omitted: Omitted,
    ) -> Difference {
        let mut wants = Vec::new();
        let mut to_send = Vec::new();
        for (node, entry) in self.unlisted(syn) {
            // Unless the initiator omitted the node on purpose, it lacks it: send everything.
            if !self.is_omitted(cx.now, entry, omitted) {
                to_send.push((node, 0));
            }
        }
        for &theirs in &syn.digests {
            let node = theirs.node;
            // Extension: a digest from an earlier run of this node makes it start a new generation.
            self.on_own_digest(cx, theirs);
            // A blank entry has only the node's id and no state yet, so it counts as no copy.
            let copy = self.table.get(node).filter(|entry| !entry.endpoint.is_blank());
            match compare(copy.map(|entry| entry.endpoint.digest(node)), theirs) {
                // A node never requests its own state, and generation 0 has no state.
                Verdict::Ask(_) if node == self.me || theirs.generation == 0 => {}
                Verdict::Ask(above) => wants.push(Digest { version: above, ..theirs }),
                Verdict::Tell(above) => to_send.push((node, above)),
                // Extension: a delta also says how long ago its node departed. Requesting an empty
                // one keeps that time in step (`departed.rs`).
                Verdict::Equal if copy.is_some_and(Entry::is_retired) => wants.push(theirs),
                Verdict::Equal => {}
            }
        }
        // A node that was just dropped must not return through a peer's copy.
        wants.retain(|want| !self.is_quarantined(cx, want.node, want.generation));
        Difference { wants, to_send }
    }
}

/// Compares the local digest of a node, if there is one, with a peer's digest, as Cassandra does.
/// The generation decides first, and then the version.
pub fn compare(mine: Option<Digest>, theirs: Digest) -> Verdict {
    let Some(mine) = mine else {
        return Verdict::Ask(0); // The node is unknown here: request everything.
    };
    if theirs.generation > mine.generation {
        Verdict::Ask(0) // The node has restarted since the local copy: request everything.
    } else if theirs.generation < mine.generation {
        Verdict::Tell(0) // The node has restarted since the peer's copy: send everything.
    } else if theirs.version > mine.version {
        Verdict::Ask(mine.version) // Request the values above the local version.
    } else if theirs.version < mine.version {
        Verdict::Tell(theirs.version) // Send the values above the peer's version.
    } else {
        Verdict::Equal
    }
}

// Step 3: the initiator sends the requested state, and the peer applies it.
impl State {
    /// Applies the deltas of an ACK, and answers its requests with an ACK2.
    pub(crate) fn on_ack(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack: Ack) {
        // Extension: records which version of this node's own state the peer holds.
        let is_copy_new = self.note_copy(from, &ack.wants);

        let mut to_send = self.requested(&ack.wants);
        let peer_has_more = self.apply_reply(cx, from, &ack.deltas, ack.more);

        self.batch_if_linked(cx, from.peer, &mut to_send); // Extension: diverts a bulk transfer.
        let (deltas, more) = self.deltas(cx, &[], &to_send);
        self.tracer.finish(from.peer, ack, &deltas); // Extension: records the exchange for display.
        if !deltas.is_empty() || self.sends_empty_replies() {
            self.counters.ack2s += 1;
            self.send_reply(cx, from, Message::Ack2(Ack2 { deltas, more }), is_copy_new);
        }
        self.continue_exchange(cx, from, peer_has_more); // Extension: fetches what did not fit.
    }

    /// Returns the nodes whose state satisfies `wants`, each with the version to send above.
    pub(crate) fn requested(&self, wants: &[Digest]) -> Vec<(PeerId, u64)> {
        let mut to_send = Vec::new();
        for want in wants {
            let Some(entry) = self.table.get(want.node) else { continue };
            let generation = entry.endpoint.heart_beat.generation;
            if generation == want.generation {
                to_send.push((want.node, want.version));
            } else if generation > want.generation {
                // The node has restarted since the SYN, so the peer needs its whole state.
                to_send.push((want.node, 0));
            }
        }
        to_send
    }

    /// Applies the deltas of an ACK2, which completes the exchange.
    pub(crate) fn on_ack2(&mut self, cx: &mut Context<'_, Self>, from: Origin, ack2: Ack2) {
        self.note_replies(cx, from, &ack2.deltas); // Extension: closes the answered fetches.
        let peer_has_more = self.apply_reply(cx, from, &ack2.deltas, ack2.more);
        self.continue_exchange(cx, from, peer_has_more); // Extension: fetches what did not fit.
    }
}

// Step 4: both nodes merge what they have received.
impl State {
    /// Merges the deltas of an ACK or ACK2 into the local table. `more` is set if the sender had to
    /// leave some out. Returns whether the rest is worth requesting, because these were new.
    fn apply_reply(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        deltas: &[Delta],
        more: bool,
    ) -> bool {
        // `Table::apply` stores each delta for which `is_newer`, below, holds. A delta of a later
        // generation replaces the copy, and one of the same generation overwrites its keys.
        let push_to_peers = false; // Extension: only new writes are pushed outside an exchange.
        let is_new = self.apply_deltas(cx, from, deltas, push_to_peers);
        if more && is_new {
            self.note_transfer(cx.now, from, deltas); // Extension: repair has not stalled.
        }
        more && is_new
    }
}

/// The merge rule: returns whether the state that a delta brings is newer than the local copy.
pub(crate) fn is_newer(delta: Digest, copy: Digest) -> bool {
    delta.generation > copy.generation
        || (delta.generation == copy.generation && delta.version > copy.version)
}

// Helpers of the four steps.
impl State {
    /// Returns the deltas above the given versions that fit into a packet next to `wants`, and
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
        // Each value has the version of its write, so a delta is the values above that version.
        let all: Vec<Delta> = to_send
            .iter()
            .filter_map(|(node, above)| self.table.delta(*node, *above, cx.now))
            .collect();
        // Generations are encoded as offsets from the lowest one, so the sizes depend on it.
        let base = base(wants, &all);
        let count = all.len();
        let size =
            SYN_HEADER_SIZE + wants.iter().map(|want| digest_size(want, base)).sum::<usize>();
        let (deltas, cut) = fit(all, base, limit.saturating_sub(size), &self.config, cx.rng);
        let more = cut || deltas.len() < count;
        (deltas, more)
    }

    /// Sends an ACK or ACK2.
    ///
    /// Extension: a caller can [track](crate::copies) how much of this node's own state a peer
    /// holds. If the peer has just reported progress (`is_copy_new`) and this reply brings it more
    /// of that state, the peer is asked for its version again, to confirm that the reply arrived.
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

    /// Returns the locally known nodes in the range of a SYN that it does not list.
    pub(crate) fn unlisted(&self, syn: &Syn) -> impl Iterator<Item = (PeerId, &Entry)> {
        // Both lists are sorted by id.
        let mut listed = syn.digests.iter().map(|digest| digest.node).peekable();
        self.table.known(syn.from, syn.to).filter(move |(node, _)| {
            while listed.next_if(|listed| listed < node).is_some() {}
            listed.peek() != Some(node)
        })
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
    use crate::heart_beat::HeartBeat;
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

    /// Each digest is given as (generation, version).
    fn check(theirs: (u64, u64), mine: Option<(u64, u64)>, verdict: Verdict) {
        let digest = |(generation, version)| Digest { node: PeerId(1), generation, version };
        assert_eq!(
            compare(mine.map(digest), digest(theirs)),
            verdict,
            "theirs {theirs:?}, mine {mine:?}"
        );
    }

    #[test]
    fn every_line_of_the_comparison_table() {
        // unknown endpoint: request everything
        check((5, 9), None, Verdict::Ask(0));
        // their generation is later: request everything
        check((6, 1), Some((5, 9)), Verdict::Ask(0));
        // their generation is earlier: send everything
        check((4, 99), Some((5, 9)), Verdict::Tell(0));
        // equal generations, their version is higher: request the versions above mine
        check((5, 12), Some((5, 9)), Verdict::Ask(9));
        // equal generations, their version is lower: send the versions above theirs
        check((5, 3), Some((5, 9)), Verdict::Tell(3));
        // all equal: skip
        check((5, 9), Some((5, 9)), Verdict::Equal);
        // one side has only the node's id
        check((5, 9), Some((0, 0)), Verdict::Ask(0));
        check((0, 0), Some((5, 9)), Verdict::Tell(0));
        // unlike in Cassandra, a removal ranks above every version of its generation and below the
        // next generation
        check((5, HeartBeat::REMOVED), Some((5, 9)), Verdict::Ask(9));
        check((5, 9), Some((5, HeartBeat::REMOVED)), Verdict::Tell(9));
        check((6, 1), Some((5, HeartBeat::REMOVED)), Verdict::Ask(0));
        check((5, HeartBeat::REMOVED), Some((6, 1)), Verdict::Tell(0));
    }
}
