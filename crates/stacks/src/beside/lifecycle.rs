//! Connects the lifecycle to membership, whose pings carry its probes.

use super::{Beside, Message, at};
use crate::lifecycle::{Lifecycle, Probe, Request};
use bruit_proto::{Context, Origin, Peers, Protocol};
use bruit_swim::{self as swim, Swim};

impl<Q: Protocol, R: Protocol> Beside<Q, R> {
    /// Runs `f` on the lifecycle, which may read the member list.
    pub(crate) fn in_lifecycle(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Lifecycle, &mut Context<'_, Lifecycle>, &Swim),
    ) {
        let Some(lifecycle) = self.lifecycle.protocol.as_mut() else { return };
        let swim = &self.core.swim;
        cx.with_part::<at::Lifecycle<Self>, _>(&mut self.wiring, &mut self.lifecycle.rng, swim, |cx| f(lifecycle, cx, swim));
    }

    /// Handles a message of membership if it is a probe of the lifecycle, or the ack of a node that has no lifecycle.
    pub(super) fn offer_to_lifecycle(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: &swim::Message) -> Option<()> {
        let answers_probes = !self.core.swim.is_partial();
        match *message {
            swim::Message::Ping { seq, .. } if answers_probes => {
                let Some(probe) = Probe::from_seq(seq) else {
                    let is_searching = self.lifecycle.get().is_some_and(Lifecycle::is_searching);
                    if is_searching && from.peer.is_none_or(|peer| !self.core.swim.contains(peer)) {
                        self.call_lifecycle(cx, |lifecycle, cx| lifecycle.on_ping_of_stranger(from, cx.now));
                    }
                    return None;
                };
                self.call_lifecycle(cx, |lifecycle, cx| lifecycle.on_probe(from, probe, cx.now))
            }
            swim::Message::Ack { seq, digest } if answers_probes => {
                let answer = Probe::from_seq(seq)?.acknowledged(digest);
                self.call_lifecycle(cx, |lifecycle, cx| lifecycle.on_answer(cx, from, answer))
            }
            _ => None,
        }
    }

    pub(super) fn on_lifecycle_request(&mut self, cx: &mut Context<'_, Self>, request: Request) {
        match request {
            Request::Ping { to, seq, stream } => {
                let ping = Message::Swim(swim::Message::Ping { seq, digest: self.core.swim.digest() });
                match stream {
                    // A stream that could not be opened reports that by itself.
                    Some(stream) => _ = cx.write(stream, ping),
                    None => cx.send(to, ping),
                }
            }
            Request::Reconcile(peer) => self.call_swim(cx, |swim, cx| swim.reconcile(cx, peer)),
            Request::Merging(peer) => self.core.swim.note_merge(peer),
            Request::StoreMembers => self.call_swim(cx, |swim, cx| swim.store_members(cx)),
        }
    }
}
