//! Spreads updates by datagram, along a [`SpanningTree`] in which ids ascend from the root.
//!
//! An update from the local node or a higher id goes to the parent and the other children. One from
//! a lower id goes only to the children. So no update circulates, even while member lists differ.
//! All writers share the tree, so that a relay can put their updates into one packet.

use crate::Cx;
use crate::message::Message;
use bruit_data_structures::{Edges, SpanningTree};
use bruit_proto::{PeerId, Sorted, Wire};
use std::collections::VecDeque;

const FAN_OUT: u32 = 8;
/// A flush sends each neighbour this many bytes, 14 packets, so that socket buffers do not overflow
/// and drop probes. That is at most 640 messages, and 5,800 effects in a turn.
const MAX_FLUSH_BYTES: usize = 16_000;
/// The queue holds what the children can send in one flush.
const MAX_QUEUED_BYTES: usize = FAN_OUT as usize * MAX_FLUSH_BYTES;

#[derive(Debug)]
pub(crate) struct Tree {
    me: PeerId,
    /// The neighbours, unless the members have changed since they were computed.
    edges: Option<Edges>,
    queue: VecDeque<Queued>,
    queued_bytes: usize,
}

#[derive(Debug)]
struct Queued {
    from: PeerId,
    message: Message,
    bytes: usize,
}

impl Tree {
    pub(crate) fn new(me: PeerId) -> Tree {
        Tree { me, edges: None, queue: VecDeque::new(), queued_bytes: 0 }
    }

    pub(crate) fn on_members_changed(&mut self) {
        self.edges = None;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Returns whether updates of other nodes must be dropped. Those of the local node are limited
    /// to less than a flush sends.
    pub(crate) fn is_full(&self) -> bool {
        self.queued_bytes >= MAX_QUEUED_BYTES
    }

    /// Queues an update, unless no neighbour needs it.
    pub(crate) fn push(&mut self, peers: &[PeerId], from: PeerId, message: Message) {
        if self.targets(peers, from).next().is_some() {
            let bytes = message.size();
            self.queued_bytes += bytes;
            self.queue.push_back(Queued { from, message, bytes });
        }
    }

    pub(crate) fn flush(&mut self, cx: Cx, peers: &[PeerId]) {
        let rest = self.queued_bytes.saturating_sub(MAX_FLUSH_BYTES);
        while self.queued_bytes > rest
            && let Some(Queued { from, message, bytes }) = self.queue.pop_front()
        {
            self.queued_bytes -= bytes;
            for to in self.targets(peers, from) {
                cx.send(to, message.clone());
            }
        }
    }

    fn targets(&mut self, peers: &[PeerId], from: PeerId) -> impl Iterator<Item = PeerId> {
        let me = self.me;
        let edges = self.edges.get_or_insert_with(|| {
            SpanningTree { peers: &Sorted(peers), me, root: PeerId::NONE, fan_out: FAN_OUT }.edges()
        });
        let parent = if from >= me { edges.parent } else { None };
        parent.into_iter().chain(edges.children.iter().copied().filter(move |to| *to != from))
    }
}
