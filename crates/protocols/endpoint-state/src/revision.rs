//! Decides whether the cluster can use [key lists](crate::key_list) and
//! [retire](crate::departed) departed nodes. A member of an earlier release would keep the removed
//! keys, and would offer the retired nodes again in every exchange.

use crate::endpoint::{Endpoint, Status};
use crate::spread::Spread;
use crate::state::State;
use bruit_proto::reserved::STATE_REVISION_KEY;
use bruit_proto::{Context, PeerId};

/// The wire revision that adds both.
const REVISION: u8 = 5;

fn is_older(endpoint: &Endpoint) -> bool {
    match endpoint.find("", STATE_REVISION_KEY) {
        Some(announced) => announced.value.parse().unwrap_or(1) < REVISION,
        None => !endpoint.is_partial(),
    }
}

impl<S: Spread> State<S> {
    /// Returns whether this node or a live peer does not announce [`REVISION`].
    pub(crate) fn is_mixed(&self) -> bool {
        self.table.has_older_peer() || is_older(self.own())
    }

    /// Handles a change of the state or the liveness of `node`. An older peer learns of this
    /// node's removals from a new generation.
    pub(crate) fn update_revision(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        let is_older = self.table.get(node).is_some_and(|entry| {
            let endpoint = &entry.endpoint;
            let is_running = entry.alive && endpoint.status == Status::Running;
            is_running && !endpoint.is_blank() && is_older(endpoint)
        });
        self.table.set_older(node, is_older);
        if is_older && self.is_running() && self.own().has_key_lists() {
            self.advance_generation(cx);
        }
    }
}
