//! The connection limit and hunting.
//!
//! Under a limit, a contact begins with `Call`. The peer replies with `Accept`, or with `Busy` if
//! it has reached the limit in its current cycle. A node that is refused may *hunt*: it calls
//! another peer.

use crate::message::Message;
use crate::rumor::{Cx, Rumor};
use bruit_data_structures::Set;
use bruit_proto::{Origin, PeerId};

/// The contacts of one cycle.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    /// The number of inbound contacts accepted.
    accepted: u32,
    outbound: Vec<Call>,
}

#[derive(Debug)]
struct Call {
    peer: PeerId,
    is_pending: bool,
}

impl Calls {
    fn reset(&mut self) {
        self.accepted = 0;
        self.outbound.clear();
    }

    /// Accepts an inbound contact, unless `limit` has been reached.
    fn try_accept(&mut self, limit: u32) -> bool {
        let accepts = self.accepted < limit;
        if accepts {
            self.accepted += 1;
        }
        accepts
    }

    fn open(&mut self, peer: PeerId) {
        self.outbound.push(Call { peer, is_pending: true });
    }

    /// Marks a pending call as answered and returns its peer. Returns `None` for an unsolicited or
    /// duplicate reply.
    fn close(&mut self, from: Option<PeerId>) -> Option<PeerId> {
        let call =
            self.outbound.iter_mut().find(|call| call.is_pending && from == Some(call.peer))?;
        call.is_pending = false;
        Some(call.peer)
    }
}

impl<S: Set> Rumor<S> {
    /// Requests a contact with each of `count` random peers.
    pub(crate) fn call_peers(&mut self, cx: Cx<'_, '_, S>, count: u32) {
        for peer in self.partners(cx, count) {
            if let Some(calls) = &mut self.calls {
                calls.open(peer);
                cx.send(peer, Message::Call);
            }
        }
    }

    pub(crate) fn on_call(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        let accepts = match (&mut self.calls, self.config.connections) {
            (Some(calls), Some(limit)) => calls.try_accept(limit),
            _ => true,
        };
        // The count of accepted contacts is reset by the local cycle, so its timer must be running.
        self.schedule_cycle(cx);
        cx.reply(from.path, if accepts { Message::Accept } else { Message::Busy });
    }

    pub(crate) fn on_accept(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        if let Some(peer) = self.calls.as_mut().and_then(|calls| calls.close(from.peer)) {
            self.contact(cx, peer);
        }
    }

    /// Calls another peer, if the hunt limit allows it.
    pub(crate) fn on_busy(&mut self, cx: Cx<'_, '_, S>, from: Origin) {
        let Some(calls) = &mut self.calls else { return };
        let limit = self.config.contacts + self.config.hunt;
        if calls.close(from.peer).is_some() && (calls.outbound.len() as u32) < limit {
            self.call_peers(cx, 1);
        }
    }

    /// Returns whether `peer` was called in this cycle.
    pub(crate) fn has_called(&self, peer: PeerId) -> bool {
        self.calls.as_ref().is_some_and(|calls| calls.outbound.iter().any(|call| call.peer == peer))
    }

    pub(crate) fn reset_calls(&mut self) {
        if let Some(calls) = &mut self.calls {
            calls.reset();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_applies_per_cycle() {
        let mut calls = Calls::default();
        assert_eq!([(); 3].map(|()| calls.try_accept(2)), [true, true, false]);
        calls.reset();
        assert!(calls.try_accept(2));
    }

    #[test]
    fn call_is_answered_once_by_its_peer_within_the_cycle() {
        let mut calls = Calls::default();
        calls.open(PeerId(2));
        calls.open(PeerId(3));
        assert_eq!(calls.close(None), None);
        assert_eq!(calls.close(Some(PeerId(4))), None);
        assert_eq!(calls.close(Some(PeerId(2))), Some(PeerId(2)));
        assert_eq!(calls.close(Some(PeerId(2))), None);
        calls.reset();
        assert_eq!(calls.close(Some(PeerId(3))), None);
    }
}
