//! Finds a seed that has been rebuilt. It knows no other node, so its former neighbours call it
//! until it has links again.

use crate::message::Status;
use bruit_proto::PeerId;

#[derive(Debug, Default)]
pub(crate) struct SeedWatch {
    /// The node that last answered at the address of a contact.
    seed: Option<PeerId>,
    /// Whether that node has left the active view, and is not known to have other neighbours.
    is_missing: bool,
}

impl SeedWatch {
    pub(crate) fn is_missing(&self) -> bool {
        self.is_missing
    }

    /// Notes that `peer` has answered a message to a contact.
    pub(crate) fn on_contact_answer(&mut self, peer: PeerId) {
        self.seed = Some(peer);
        self.is_missing = false;
    }

    pub(crate) fn on_link_change(&mut self, peer: PeerId, is_linked: bool) {
        if self.seed == Some(peer) {
            self.is_missing = !is_linked;
        }
    }

    pub(crate) fn on_ack(&mut self, peer: PeerId, status: Status) {
        if self.is_missing && status.links == 0 {
            // The seed may have been rebuilt under another name.
            self.seed = Some(peer);
        } else if self.seed == Some(peer) {
            self.is_missing = false;
        }
    }
}
