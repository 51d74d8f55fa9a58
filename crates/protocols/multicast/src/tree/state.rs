//! Creates and inspects a node, and keeps its bounded table of streams.

use super::{AckRepair, Config, Cx, Joined, Key, NakRepair, Node, Repairer, Stream, Tree, nak};
use crate::config::{Build, Repair, Root};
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
        let repair = match config.repair {
            Repair::None => Repairer::None,
            Repair::Ack { every, tries } => Repairer::Ack(AckRepair::new(every, tries)),
            Repair::Nak { ask, answer, hop, scope, session, sessions } => {
                Repairer::Nak(Box::new(NakRepair::new(nak::Settings {
                    nak_delay: ask,
                    repair_delay: answer,
                    hop_latency: hop,
                    scope,
                    session_delay: session,
                    max_sessions: sessions,
                })))
            }
        };
        let node = Node {
            config,
            me,
            set,
            generation: 0,
            streams: Vec::new(),
            outbox: VecDeque::new(),
            pacing: false,
            joined: Joined::default(),
            counters: Counters::default(),
        };
        Ok(Tree { node, repair })
    }

    /// Returns the node's items.
    pub fn set(&self) -> &S {
        &self.node.set
    }

    /// Returns the node's items for modification by their owner. Items inserted this way are not
    /// forwarded.
    pub fn set_mut(&mut self) -> &mut S {
        &mut self.node.set
    }

    /// Returns the ids of the items queued for neighbours, in order, once for each queued
    /// transmission.
    pub fn sending(&self) -> impl Iterator<Item = S::Id> {
        let node = &self.node;
        node.outbox.iter().filter_map(|send| node.streams[node.find(send.key)?].get(send.seq))
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        self.node.counters
    }

    /// Returns the local node's parent in the tree for `origin`, according to the peer table
    /// `peers`.
    pub fn parent(&self, peers: &dyn Peers, origin: PeerId) -> Option<PeerId> {
        self.node.edges(peers, origin).parent
    }

    /// Returns the local node's children in the tree for `origin`, according to the peer table
    /// `peers`.
    pub fn children(&self, peers: &dyn Peers, origin: PeerId) -> Vec<PeerId> {
        self.node.edges(peers, origin).children
    }

    /// Returns `true` if nothing is waiting to be sent, requested or acknowledged.
    pub fn is_quiet(&self) -> bool {
        self.node.outbox.is_empty()
            && match &self.repair {
                Repairer::None => true,
                Repairer::Ack(ack) => ack.is_quiet(),
                Repairer::Nak(nak) => nak.is_quiet(),
            }
    }

    /// Returns the number of entries held in memory: window slots, neighbours, queued transmissions
    /// and requests.
    pub fn tracked_entries(&self) -> usize {
        let repair = match &self.repair {
            Repairer::None => 0,
            Repairer::Ack(ack) => ack.tracked_entries(),
            Repairer::Nak(nak) => nak.tracked_entries(),
        };
        self.node.streams.iter().map(Stream::tracked_entries).sum::<usize>()
            + self.node.outbox.len()
            + self.node.joined.children.len()
            + repair
    }

    /// Forgets what is known of a peer that has come or gone, and restarts repair in the new tree.
    pub(super) fn adapt_to_peer_change(&mut self, cx: Cx<'_, '_, S>, peer: PeerId, change: Change) {
        if matches!(change, Change::Changed | Change::Suspected) {
            return;
        }
        if change != Change::Up {
            self.node.outbox.retain(|send| send.to != peer);
            self.on_peer_lost(cx, peer);
        } else if self.node.joined.parent().is_none() {
            self.join(cx);
        }
        match &mut self.repair {
            Repairer::None => {}
            Repairer::Ack(ack) => ack.on_peer(&self.node, cx, peer),
            Repairer::Nak(nak) => nak.on_peer(&mut self.node, cx, peer, change),
        }
    }

    /// Returns the index of the local stream. The first call draws its generation.
    pub(super) fn open_own_stream(&mut self, rng: &mut Rng) -> usize {
        if self.node.generation == 0 {
            self.node.generation = rng.bits() as u32 | 1;
        }
        self.node.open(self.node.own_key(), |evicted| self.repair.forget(evicted))
    }

    /// Calls [`Node::extend_stream`], and drops the repair state of any stream that it evicts.
    pub(super) fn extend_stream(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        key: Key,
        highest: u64,
    ) -> Option<usize> {
        self.node.extend_stream(cx, from, key, highest, |evicted| self.repair.forget(evicted))
    }
}

impl Repairer {
    fn forget(&mut self, key: Key) {
        match self {
            Repairer::None => {}
            Repairer::Ack(ack) => ack.forget(key),
            Repairer::Nak(nak) => nak.forget(key),
        }
    }
}

impl<S: Set> Node<S> {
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

    pub(super) fn own_key(&self) -> Key {
        Key { origin: self.me, generation: self.generation }
    }

    pub(super) fn find(&self, key: Key) -> Option<usize> {
        self.streams.iter().position(|stream| stream.key == key)
    }

    /// Returns the index of a stream, creating the stream if necessary. If another must make room
    /// for it, `on_evict` receives its key.
    fn open(&mut self, key: Key, on_evict: impl FnOnce(Key)) -> usize {
        if let Some(i) = self.find(key) {
            return i;
        }
        if self.streams.len() == self.config.streams {
            let own = self.own_key();
            // Evict the oldest remote stream. The local stream is evicted only if the limit is a
            // single stream.
            let oldest = self.streams.iter().position(|stream| stream.key != own).unwrap_or(0);
            let gone = self.streams.remove(oldest).key;
            on_evict(gone);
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
        on_evict: impl FnOnce(Key),
    ) -> Option<usize> {
        let known = self.highest_known(key);
        if key == self.own_key() && highest > known {
            cx.reject(from, "sequence number that this node has not issued");
            return None;
        }
        if known > 0 && highest > known.saturating_add(MAX_SEQ_JUMP) {
            cx.reject(from, "sequence number too far ahead");
            return None;
        }
        let i = self.open(key, on_evict);
        self.counters.dropped += self.streams[i].advance(highest.max(known), self.config.window);
        Some(i)
    }
}
