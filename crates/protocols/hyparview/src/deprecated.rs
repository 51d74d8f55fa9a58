//! Deprecated aliases of renamed items.

use crate::{HyParView, PeerDescriptor};
use bruit_proto::{PeerId, Record, Rng};

/// Former name of [`PeerDescriptor`].
#[deprecated(since = "0.2.0", note = "renamed to `PeerDescriptor`")]
pub type Card = PeerDescriptor;

impl HyParView {
    /// Former name of [`passive_view`](Self::passive_view).
    #[deprecated(since = "0.2.0", note = "renamed to `passive_view`")]
    pub fn reserve(&self) -> impl Iterator<Item = PeerId> {
        self.passive_view()
    }

    /// Former name of [`passive_descriptors`](Self::passive_descriptors).
    #[deprecated(since = "0.2.0", note = "renamed to `passive_descriptors`")]
    pub fn reserve_cards(&self) -> impl Iterator<Item = &PeerDescriptor> {
        self.passive_descriptors()
    }

    /// Former name of [`add_passive`](Self::add_passive).
    #[deprecated(since = "0.2.0", note = "renamed to `add_passive`")]
    pub fn hear_of(&mut self, rng: &mut Rng, record: &Record) {
        self.add_passive(rng, record)
    }
}
