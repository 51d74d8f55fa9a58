//! Drops the values that a new generation of the same process has not republished.
//!
//! Only the owner can show which those are. A copy that was put together from several deltas may
//! lack a key: the first part omits one that has just been overwritten, and the last part comes
//! from a peer that has not seen that write. So the node asks the owner for anything newer first.

use crate::{Cx, Delta, Outbox, Table, To};
use bruit_proto::{Origin, PeerId, Time};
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

impl Confirmations {
    /// Queues or completes a confirmation after `delta` has been applied.
    pub(crate) fn on_delta(&mut self, cx: Cx, table: &mut Table, from: Origin, delta: &Delta) {
        let Delta { node, generation, .. } = *delta;
        if !is_unconfirmed(table, node, generation) {
            return;
        }
        let open = &mut self.0;
        let has_asked = open.get(&node).is_some_and(|open| open.generation == generation);
        if !has_asked {
            open.insert(node, Request { generation, attempts: 0, retry_at: cx.now });
        }
        let version = delta.digest().version.max(delta.above);
        let is_current = table.endpoint(node).is_some_and(|held| held.max_version() == version);
        let is_final = delta.is_whole() || (has_asked && delta.heartbeat > 0);
        if from.peer == Some(node) && is_current && is_final {
            drop_carried_over(cx, table, node);
        }
    }

    /// Sends the requests that are due.
    pub(crate) fn send_requests(&mut self, cx: Cx, table: &mut Table, outbox: &mut Outbox) {
        self.0.retain(|node, request| is_unconfirmed(table, *node, request.generation));
        for (&node, request) in &mut self.0 {
            if cx.now < request.retry_at {
                continue;
            }
            if request.attempts == MAX_REQUESTS {
                drop_carried_over(cx, table, node);
                continue;
            }
            request.attempts += 1;
            request.retry_at = cx.now + table.config().every;
            if let Some(held) = table.endpoint(node).map(|held| held.digest(node))
                && table.admits(Some(node), cx.peers)
            {
                outbox.request(cx, To::Peer(node), vec![held]);
            }
        }
    }
}

fn is_unconfirmed(table: &Table, node: PeerId, generation: u64) -> bool {
    table.endpoint(node).is_some_and(|held| {
        held.heart_beat.generation == generation && held.is_complete() && held.has_carried_over()
    })
}

fn drop_carried_over(cx: Cx, table: &mut Table, node: PeerId) {
    let keys = table.drop_carried_over(node);
    table.notify_keys(cx, node, keys);
}
