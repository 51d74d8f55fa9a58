//! With whom a node cannot talk, and why.

use crate::driver::{Stack, Told};
use crate::error::{JoinError, Stopped};
use crate::handle::Handle;
use crate::seeds::Contact;
use bruit_node::Mismatch;
use bruit_proto::{PeerId, Why};
use std::io;

impl<P: Stack, E: Told> Handle<P, E> {
    /// Why the last stream to this [contact](Handle::contact) led nowhere, if it is known that the two nodes do not fit: another
    /// key, another label, the same name. [`Event::Mismatch`](crate::Event::Mismatch) tells it unasked.
    ///
    /// # Errors
    /// [`Stopped`].
    ///
    /// Cancellation: nothing happened.
    pub async fn mismatch(&self, contact: PeerId) -> Result<Option<Mismatch>, Stopped> {
        self.order(move |node, _| node.mismatch(contact)).await
    }
}

/// What became of the seeds that a join asked.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    seeds: Vec<String>,
    /// One of them was not reached.
    missed: bool,
}

impl Refusals {
    /// This address did not let us in.
    pub(crate) fn add(&mut self, contact: Contact, why: Why, mismatch: Option<Mismatch>) {
        self.missed |= mismatch.is_none();
        self.seeds.push(match mismatch {
            Some(mismatch) => format!("{contact} (it {mismatch})"),
            None => format!("{contact} ({})", format!("{why:?}").to_lowercase()),
        });
    }

    /// This node cannot reach the address because of its own configuration.
    pub(crate) fn unroutable(&mut self, contact: Contact, problem: &str) {
        self.seeds.push(format!("{contact} ({problem})"));
    }

    /// This name leads nowhere.
    pub(crate) fn unresolved(&mut self, seed: &str, why: &io::Error) {
        self.seeds.push(format!("{seed} ({why})"));
    }

    /// All of them together, with the remedy for those that were not reached.
    pub(crate) fn error(self) -> JoinError {
        let remedy =
            if self.missed { ": check that a node of this cluster runs there and that UDP and TCP reach it" } else { "" };
        JoinError::Unreachable { seeds: self.seeds.join(", ") + remedy }
    }
}
