//! Repeats a push to the successor on the ring of ids, unless that node has pushed the same change
//! back.
//!
//! A node that has lost every copy of a change sends none. Its predecessor notices that, and
//! repairs it long before the next checksum would.

use super::Tree;
use crate::{Cx, Delta, Outbox, Table, Update};
use bruit_proto::{Duration, PeerId, Time};

/// The time in which a change reaches all nodes of a LAN.
const REPEAT_DELAY: Duration = Duration::from_millis(25);
/// The maximum number of nodes whose changes wait to be repeated. The exchange repairs the others.
const MAX_WAITING: usize = 64;

/// A push that the successor has not returned.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unconfirmed {
    successor: PeerId,
    above: u64,
}

impl Tree {
    /// Schedules the repetition of a push.
    pub(crate) fn expect_push(&mut self, now: Time, successor: PeerId, sent: Update) -> bool {
        if !self.is_enabled || self.unconfirmed.len() == MAX_WAITING {
            return false;
        }
        let Update { node, above, .. } = sent;
        let above = self.unconfirmed.get(&node).map_or(above, |earlier| earlier.above.min(above));
        self.unconfirmed.insert(node, Unconfirmed { successor, above });
        let is_first = self.repeat_at.is_none();
        self.repeat_at.get_or_insert(now + REPEAT_DELAY);
        is_first
    }

    /// Cancels the repetition if `delta` shows that the successor is up to date.
    pub(crate) fn confirm_push(&mut self, table: &Table, from: Option<PeerId>, delta: &Delta) {
        let is_awaited =
            self.unconfirmed.get(&delta.node).is_some_and(|push| Some(push.successor) == from);
        let is_current = |endpoint: &crate::Endpoint| {
            (delta.generation, delta.digest().version)
                >= (endpoint.heart_beat.generation, endpoint.max_version())
        };
        if is_awaited && table.endpoint(delta.node).is_some_and(is_current) {
            self.unconfirmed.remove(&delta.node);
        }
    }

    pub(super) fn repeat_pushes(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        for (node, Unconfirmed { successor, above }) in std::mem::take(&mut self.unconfirmed) {
            outbox.push_to(cx, table, &[successor], Update { node, above, from: None });
        }
    }
}
