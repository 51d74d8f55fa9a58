//! Queries how an event reached each node, so that a caller can reconstruct its infection tree.

use crate::events::{Event, Events};
use crate::id::EventId;
use crate::message::{Message, Trace};
use crate::store::millis;
use bruit_proto::{Context, Origin, PeerId};

impl Events {
    /// Queries `peer` for the path by which an event reached it. The response is emitted as
    /// [`Event::Traced`].
    ///
    /// The request is one datagram and is not retried. A caller that queries many peers should
    /// limit the concurrent requests.
    pub fn trace(&mut self, cx: &mut Context<'_, Self>, id: EventId, peer: PeerId) {
        cx.send(peer, Message::TraceRequest { id });
    }

    /// Returns how an event reached the local node, or `None` if it is not stored.
    pub fn traced(&self, id: EventId, now: bruit_proto::Time) -> Option<Trace> {
        let stored = self.store.find(id)?;
        Some(Trace {
            via: stored.arrival.via,
            hop: stored.arrival.hops(),
            held: millis(now.since(stored.received_at)),
        })
    }

    pub(crate) fn on_trace(&mut self, cx: &mut Context<'_, Self>, from: Origin, id: EventId) {
        match from.peer {
            Some(peer) if peer != self.me && cx.peers.is_member(peer) => {
                let trace = self.traced(id, cx.now);
                cx.send(peer, Message::TraceReply { id, trace });
            }
            _ => cx.reject(from, "event trace request from a node that is not a member"),
        }
    }

    pub(crate) fn on_traced(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        id: EventId,
        trace: Option<Trace>,
    ) {
        if let Some(peer) = from.peer {
            cx.notify(Event::Traced { peer, id, trace });
        }
    }
}
