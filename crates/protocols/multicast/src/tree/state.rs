//! Creates and inspects a node, and keeps its bounded table of streams.

use super::{Config, Cx, Header, Joined, Key, Naks, Stream, Tree};
use crate::config::{Build, Root};
use crate::counters::Counters;
use bruit_data_structures::{Edges, Invalid, Set};
use bruit_proto::{Change, Origin, PeerId, Peers, Rng};
use std::collections::VecDeque;
use std::sync::Arc;

/// The maximum distance by which a sequence number may exceed the highest known one.
const MAX_SEQ_JUMP: u64 = 1 << 20;

impl<S: Set> Tree<S> {
    /// Creates the node `me`, which initially holds the items in `set`.
    ///
    /// # Errors
    /// If `config` is invalid.
    pub fn new(me: PeerId, config: Arc<Config>, set: S) -> Result<Self, Invalid> {
        config.check()?;
        let naks = Naks::default();
        let joined = Joined::default();
        let counters = Counters::default();
        let streams = Vec::new();
        let outbox = VecDeque::new();
        Ok(Tree {
            config,
            me,
            set,
            generation: 0,
            streams,
            outbox,
            pacing: false,
            ack_timer_set: false,
            naks,
            joined,
            counters,
        })
    }

    /// Returns the node's items.
    pub fn set(&self) -> &S {
        &self.set
    }

    /// Returns the node's items for modification by their owner. Items inserted this way are not
    /// forwarded.
    pub fn set_mut(&mut self) -> &mut S {
        &mut self.set
    }

    /// Returns the ids of the items queued for neighbours, in order, once for each queued
    /// transmission.
    pub fn sending(&self) -> impl Iterator<Item = S::Id> {
        self.outbox.iter().filter_map(|send| self.streams[self.find(send.key)?].get(send.seq))
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the local node's parent in the tree for `origin`, according to the peer table
    /// `peers`.
    pub fn parent(&self, peers: &dyn Peers, origin: PeerId) -> Option<PeerId> {
        self.edges(peers, origin).parent
    }

    /// Returns the local node's children in the tree for `origin`, according to the peer table
    /// `peers`.
    pub fn children(&self, peers: &dyn Peers, origin: PeerId) -> Vec<PeerId> {
        self.edges(peers, origin).children
    }

    /// Returns `true` if nothing is waiting to be sent, requested or acknowledged.
    pub fn is_quiet(&self) -> bool {
        self.outbox.is_empty()
            && !self.ack_timer_set
            && self.naks.is_empty()
            && self.streams.iter().all(|s| s.session.is_none())
    }

    /// Returns the number of entries held in memory: window slots, neighbours, queued transmissions
    /// and requests.
    pub fn tracked_entries(&self) -> usize {
        self.streams.iter().map(Stream::tracked_entries).sum::<usize>()
            + self.outbox.len()
            + self.naks.len()
            + self.joined.children.len()
    }

    /// Forgets what is known of a peer that has come or gone, and restarts repair in the new tree.
    pub(super) fn adapt_to_peer_change(&mut self, cx: Cx<'_, '_, S>, peer: PeerId, change: Change) {
        if matches!(change, Change::Changed | Change::Suspected) {
            return;
        }
        // Forget the peer's acknowledgements, because they may be from a previous generation.
        for stream in &mut self.streams {
            stream.neighbours.retain(|neighbour| neighbour.peer != peer);
            stream.neighbours_current = false;
        }
        if change != Change::Up {
            self.outbox.retain(|send| send.to != peer);
            self.on_peer_lost(cx, peer);
            // With NAK, the others send a last session message on behalf of a lost origin.
            self.announce_for_origin(cx, peer);
        } else if self.joined.parent().is_none() {
            self.join(cx);
        }
        self.schedule_session_messages(cx);
        self.schedule_acks(cx);
    }

    /// Returns the parent and children in the tree for `origin`, other than `except`.
    pub(super) fn neighbours(
        &self,
        cx: Cx<'_, '_, S>,
        origin: PeerId,
        except: Option<PeerId>,
    ) -> Vec<PeerId> {
        let Edges { parent, children } = self.edges(cx.peers, origin);
        parent.into_iter().chain(children).filter(|peer| Some(*peer) != except).collect()
    }

    /// Returns `true` if all origins share one tree, in which items travel up as well as down.
    pub(super) fn is_shared(&self) -> bool {
        self.config.build != Build::Computed(Root::Origin)
    }

    pub(super) fn own(&self) -> Key {
        Key { origin: self.me, life: self.generation }
    }

    pub(super) fn find(&self, key: Key) -> Option<usize> {
        self.streams.iter().position(|stream| stream.key == key)
    }

    /// Returns the index of a stream, creating the stream if necessary.
    fn open(&mut self, key: Key) -> usize {
        if let Some(i) = self.find(key) {
            return i;
        }
        if self.streams.len() == self.config.streams {
            let own = self.own();
            // Evict the oldest remote stream. The local stream is evicted only if the limit is a
            // single stream.
            let oldest = self.streams.iter().position(|stream| stream.key != own).unwrap_or(0);
            let gone = self.streams.remove(oldest).key;
            self.naks.forget(gone);
            self.outbox.retain(|send| send.key != gone);
        }
        self.streams.push(Stream::new(key));
        self.streams.len() - 1
    }

    /// Returns the highest known sequence number of a stream, or zero if the stream is unknown.
    pub(super) fn highest_known(&self, key: Key) -> u64 {
        self.find(key).map_or(0, |i| self.streams[i].highest())
    }

    /// Records that a stream extends to `highest`. Returns the stream's index, or `None` if the
    /// sequence number is rejected as implausible.
    pub(super) fn extend_stream(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        key: Key,
        highest: u64,
    ) -> Option<usize> {
        let known = self.highest_known(key);
        if key == self.own() && highest > known {
            cx.reject(from, "sequence number that this node has not issued");
            return None;
        }
        if known > 0 && highest > known.saturating_add(MAX_SEQ_JUMP) {
            cx.reject(from, "sequence number too far ahead");
            return None;
        }
        let i = self.open(key);
        self.counters.dropped += self.streams[i].advance(highest.max(known), self.config.window);
        Some(i)
    }

    /// Returns the index of the local stream. The first call draws its generation.
    pub(super) fn open_own_stream(&mut self, rng: &mut Rng) -> usize {
        if self.generation == 0 {
            self.generation = rng.bits() as u32 | 1;
        }
        self.open(self.own())
    }

    /// Records what an item of stream `i` shows: that a report is due, that its `sender` has it,
    /// and how far away its origin is.
    pub(super) fn note_arrival(&mut self, i: usize, sender: Option<PeerId>, header: Header) {
        let Header { key, seq, hop, repair_hops } = header;
        let stream = &mut self.streams[i];
        stream.needs_report = true;
        if let Some(neighbour) = stream
            .neighbours
            .iter_mut()
            .find(|neighbour| Some(neighbour.peer) == sender && neighbour.next == seq)
        {
            neighbour.next += 1;
        }
        if repair_hops.is_none() && key.origin != self.me {
            stream.hop = hop;
        }
    }
}
