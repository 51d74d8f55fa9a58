//! Decides whether the cluster can use [key lists](crate::key_list) and
//! [retire](crate::departed) departed nodes. A member of an earlier release would keep the removed
//! keys, and would offer the retired nodes again in every exchange.

use crate::endpoint::{Endpoint, Status};
use crate::spread::Spread;
use crate::state::State;
use crate::value::{Key, Value};
use bruit_proto::reserved::{STATE_REVISION_KEY, STATE_REVISION_MARKER_KEY};
use bruit_proto::{Context, PeerId};

/// The wire revision that adds both.
const REVISION: u8 = 5;

const MARKER_PREFIX: &str = "wire/";

/// Returns whether a value is the one that [`State::announce_revision`] publishes.
#[doc(hidden)]
pub fn is_revision_marker(key: &Key, value: &str) -> bool {
    marked_revision(key, value).is_some()
}

fn marked_revision(key: &Key, value: &str) -> Option<u8> {
    if key.is_shared() || &*key.name != STATE_REVISION_MARKER_KEY {
        return None;
    }
    value.strip_prefix(MARKER_PREFIX)?.parse().ok()
}

fn announced(endpoint: &Endpoint) -> Option<u8> {
    match endpoint.find("", STATE_REVISION_KEY) {
        Some(announced) => Some(announced.value.parse().unwrap_or(1)),
        None => endpoint.hidden().iter().find_map(|(key, it)| marked_revision(key, &it.value)),
    }
}

fn is_older(endpoint: &Endpoint) -> bool {
    announced(endpoint).map_or(!endpoint.is_partial(), |revision| revision < REVISION)
}

impl<S: Spread> State<S> {
    /// Announces this node's wire revision in a value that reads do not return and limits do not
    /// count. Peers report its arrival as a change.
    #[doc(hidden)]
    pub fn announce_revision(&mut self, cx: &mut Context<'_, Self>, revision: u8) {
        self.enable_tree(cx);
        let above = self.own().max_version();
        let text = format!("{MARKER_PREFIX}{revision}");
        let value = Value { value: text.into(), version: self.versions.issue(), stamp: None };
        self.table
            .change(self.me, |own| own.insert_hidden(&Key::own(STATE_REVISION_MARKER_KEY), &value));
        if self.is_running() && !self.publish_on_tree(cx, above) {
            self.disseminate(cx, self.me, above, None);
        }
    }

    /// Returns the wire revision that a node has announced.
    pub fn revision(&self, node: PeerId) -> Option<u8> {
        announced(self.endpoint(node)?)
    }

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
