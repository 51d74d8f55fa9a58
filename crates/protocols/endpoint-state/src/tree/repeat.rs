//! Repeats a push to the successor on the ring of ids, unless that node has pushed the same change
//! back.
//!
//! A node that has lost every copy of a change sends none. Its predecessor notices that, and
//! repairs it long before the next checksum would.

use crate::delta::Delta;
use crate::state::State;
use bruit_proto::{Context, Duration, PeerId};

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

impl State {
    /// Schedules the repetition of a push of the state of `node` above a version.
    pub(crate) fn expect_push(
        &mut self,
        cx: &mut Context<'_, Self>,
        successor: PeerId,
        node: PeerId,
        above: u64,
    ) {
        let tree = &mut self.tree;
        if !tree.is_enabled || tree.unconfirmed.len() == MAX_WAITING {
            return;
        }
        let above = tree.unconfirmed.get(&node).map_or(above, |earlier| earlier.above.min(above));
        tree.unconfirmed.insert(node, Unconfirmed { successor, above });
        if tree.repeat_at.is_none() {
            tree.repeat_at = Some(cx.now + REPEAT_DELAY);
            self.set_deadline(cx);
        }
    }

    /// Cancels the repetition if `delta` shows that the successor is up to date.
    pub(crate) fn confirm_push(&mut self, from: Option<PeerId>, delta: &Delta) {
        let is_awaited =
            self.tree.unconfirmed.get(&delta.node).is_some_and(|push| Some(push.successor) == from);
        let is_current = |endpoint: &crate::Endpoint| {
            (delta.generation, delta.digest().version)
                >= (endpoint.heart_beat.generation, endpoint.max_version())
        };
        if is_awaited && self.endpoint(delta.node).is_some_and(is_current) {
            self.tree.unconfirmed.remove(&delta.node);
        }
    }

    pub(super) fn repeat_pushes(&mut self, cx: &mut Context<'_, Self>) {
        for (node, Unconfirmed { successor, above }) in std::mem::take(&mut self.tree.unconfirmed) {
            self.push_to(cx, &[successor], node, above);
        }
    }
}
