//! Drops the values that a new generation of the same process has not republished.
//!
//! Only the owner can show which those are. A copy that was put together from several deltas may
//! lack a key: the first part omits one that has just been overwritten, and the last part comes
//! from a peer that has not seen that write. So the node asks the owner for anything newer first.

use crate::delta::Delta;
use crate::message::{Ack, Message};
use crate::state::State;
use bruit_proto::{Context, Origin, PeerId, Time};
use std::collections::BTreeMap;

/// The number of unanswered requests, one per round, after which the owner counts as unreachable.
/// The exchange has then brought whatever other peers have.
const MAX_REQUESTS: u32 = 10;

/// The open requests, by owner. At most one entry per known node.
#[derive(Debug, Default)]
pub(crate) struct Confirmations(BTreeMap<PeerId, Request>);

#[derive(Debug)]
struct Request {
    generation: u64,
    attempts: u32,
    retry_at: Time,
}

impl State {
    /// Queues or completes a confirmation after `delta` has been applied.
    pub(crate) fn confirm_generation(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        delta: &Delta,
    ) {
        let Delta { node, generation, .. } = *delta;
        if !self.is_unconfirmed(node, generation) {
            return;
        }
        let open = &mut self.confirmations.0;
        let has_asked = open.get(&node).is_some_and(|open| open.generation == generation);
        if !has_asked {
            open.insert(node, Request { generation, attempts: 0, retry_at: cx.now });
        }
        let version = delta.digest().version.max(delta.above);
        let is_current = self.endpoint(node).is_some_and(|held| held.max_version() == version);
        let is_final = delta.is_whole() || (has_asked && delta.heartbeat > 0);
        if from.peer == Some(node) && is_current && is_final {
            self.drop_carried_over(cx, node);
        }
    }

    fn is_unconfirmed(&self, node: PeerId, generation: u64) -> bool {
        self.endpoint(node).is_some_and(|held| {
            held.heart_beat.generation == generation
                && held.is_complete()
                && held.has_carried_over()
        })
    }

    /// Sends the requests that are due.
    pub(crate) fn request_confirmations(&mut self, cx: &mut Context<'_, Self>) {
        let mut open = std::mem::take(&mut self.confirmations.0);
        open.retain(|node, request| self.is_unconfirmed(*node, request.generation));
        for (&node, request) in &mut open {
            if cx.now < request.retry_at {
                continue;
            }
            if request.attempts == MAX_REQUESTS {
                self.drop_carried_over(cx, node);
                continue;
            }
            request.attempts += 1;
            request.retry_at = cx.now + self.config.every;
            if let Some(held) = self.endpoint(node).map(|held| held.digest(node))
                && self.liveness().admits(Some(node), cx.peers)
            {
                self.counters.acks += 1;
                cx.send(node, Message::Ack(Ack { wants: vec![held], ..Ack::default() }));
            }
        }
        self.confirmations.0 = open;
    }

    fn drop_carried_over(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        let keys = self.table.drop_carried_over(node);
        self.notify_keys(cx, node, keys);
    }
}
