//! Explains why a node cannot communicate with a peer or join through its seeds.

use crate::driver::{Stack, SubscriberEvent};
use crate::error::{JoinError, Stopped};
use crate::handle::Handle;
use crate::seeds::Contact;
use bruit_node::Mismatch;
use bruit_proto::{CloseReason, PeerId};
use std::io;

impl<P: Stack, E: SubscriberEvent> Handle<P, E> {
    /// Returns the incompatibility that made the last connection to this [contact](Handle::contact) fail, such as a different
    /// key or label or a duplicate name. [`Event::Mismatch`](crate::Event::Mismatch) reports the same to subscribers.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn mismatch(&self, contact: PeerId) -> Result<Option<Mismatch>, Stopped> {
        self.call(move |node, _| node.mismatch(contact)).await
    }
}

/// Collects the reason why each seed of a join failed.
#[derive(Debug, Default)]
pub(crate) struct JoinFailures {
    seeds: Vec<String>,
    /// Whether any seed was unreachable, as opposed to incompatible.
    any_unreachable: bool,
}

impl JoinFailures {
    /// Records an address that was unreachable or rejected the join.
    pub(crate) fn add(&mut self, contact: Contact, why: CloseReason, mismatch: Option<Mismatch>) {
        self.any_unreachable |= mismatch.is_none();
        self.seeds.push(match mismatch {
            Some(mismatch) => format!("{contact} (it {mismatch})"),
            None => format!("{contact} ({})", format!("{why:?}").to_lowercase()),
        });
    }

    /// Records an address that this node cannot reach because of its own configuration.
    pub(crate) fn unroutable(&mut self, contact: Contact, problem: &str) {
        self.seeds.push(format!("{contact} ({problem})"));
    }

    /// Records a seed whose name did not resolve.
    pub(crate) fn unresolved(&mut self, seed: &str, why: &io::Error) {
        self.seeds.push(format!("{seed} ({why})"));
    }

    /// Combines the failures into one error, with a remedy if any seed was unreachable.
    pub(crate) fn error(self) -> JoinError {
        let remedy = if self.any_unreachable {
            ": check that a node of this cluster runs there and that UDP and TCP reach it"
        } else {
            ""
        };
        JoinError::Unreachable { seeds: self.seeds.join(", ") + remedy }
    }
}
