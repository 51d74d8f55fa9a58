//! The announcement of a node's wire revision.

use crate::state::State;
use crate::value::{Key, Value};
use bruit_proto::Context;

/// The key under which a node announces its wire revision.
pub const REVISION_KEY: &str = "bruit.wire";
/// The unlisted key under which a node without other announcements does so.
pub const REVISION_MARKER_KEY: &str = "bruit.wire.unlisted";
const MARKER_PREFIX: &str = "wire/";

/// Returns whether a value is the one that [`State::announce_revision`] publishes.
#[doc(hidden)]
pub fn is_revision_marker(key: &Key, value: &str) -> bool {
    !key.is_shared()
        && &*key.name == REVISION_MARKER_KEY
        && value.strip_prefix(MARKER_PREFIX).is_some_and(|revision| revision.parse::<u8>().is_ok())
}

impl State {
    /// Announces this node's wire revision in a value that reads do not return and limits do not
    /// count. Peers report its arrival as a change.
    #[doc(hidden)]
    pub fn announce_revision(&mut self, cx: &mut Context<'_, Self>, revision: u8) {
        self.enable_tree(cx);
        let above = self.own().max_version();
        let text = format!("{MARKER_PREFIX}{revision}");
        let value = Value { value: text.into(), version: self.versions.issue(), stamp: None };
        self.table.change(self.me, |own| own.insert_hidden(&Key::own(REVISION_MARKER_KEY), &value));
        if self.is_running() && !self.publish_on_tree(cx, above) {
            self.disseminate(cx, self.me, above, None);
        }
    }
}
