//! Passes the probes of queries and of the lifecycle, which travel as messages of membership, to
//! their protocols.
//!
//! A node without the probed protocol answers as it does a ping, so no announcement is needed.

use super::outlook::SMALL_CLUSTER;
use super::{Cx, Protocols};
use crate::lifecycle::Answer;
use bruit_proto::{Origin, Peers, Protocol};
use bruit_swim::{Message, Update};

impl Protocols {
    /// Passes a probe or its ack to the probed protocol if this node runs it, and any other message
    /// to membership.
    pub(super) fn on_swim_message(&mut self, cx: Cx<'_, '_>, from: Origin, message: Message) {
        let takes_query = self.queries.get().is_some() && from.path.stream().is_none();
        let has_members = !self.swim.is_partial();
        let is_from_member = from.peer.is_some_and(|peer| self.swim.contains(peer));
        if is_from_member {
            self.lifecycle.on_message_of_member(cx.now);
        }
        self.defers_pass = has_members && self.is_bulk_update(&message);
        match (&message, from.peer) {
            (Message::QueryProbe { .. }, _) if takes_query => {
                self.call_queries(cx, |queries, cx| queries.on_probe(cx, from));
            }
            (Message::QueryProbeAck { .. }, Some(peer)) if takes_query => {
                self.call_queries(cx, |queries, cx| queries.on_unsupported(cx, peer));
            }
            (Message::LifecycleProbe { probe, .. }, _) if has_members => {
                self.lifecycle.on_probe(from, *probe, cx.now);
            }
            (Message::LifecycleProbeAck { probe, digest }, _) if has_members => {
                let answer = Answer::from_ack(*probe, *digest);
                self.call_lifecycle(cx, |lifecycle, cx| lifecycle.on_answer(cx, from, answer));
            }
            _ => {
                let is_ping = matches!(message, Message::Ping { .. } | Message::QueryProbe { .. });
                if is_ping && has_members && !is_from_member && self.lifecycle.is_searching() {
                    self.lifecycle.on_ping_of_unknown_peer(from, cx.now);
                }
                self.call_swim(cx, |swim, cx| swim.on_message(cx, from, message));
            }
        }
    }

    /// Returns whether `message` adds, repeats or accuses a member of a large cluster. Those come
    /// by the dozen in a packet and by the hundred in a sync, so the features run once for all of
    /// them, and the catalog copies a service's list once.
    fn is_bulk_update(&self, message: &Message) -> bool {
        let swim = &self.swim;
        let Message::Update(update) = message else { return false };
        swim.len() > SMALL_CLUSTER
            && match update {
                Update::Alive { incarnation, record } => swim
                    .member(record.id())
                    .is_none_or(|held| held.incarnation == *incarnation && held.record == *record),
                Update::Suspect { peer, .. } | Update::Dead { peer, .. } => *peer != swim.me().id(),
                Update::Left { .. } => false,
            }
    }
}
