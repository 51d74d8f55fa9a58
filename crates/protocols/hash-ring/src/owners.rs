//! Lists all owners of a slot: first those in the ring's table, and then the others by weight.

use crate::ring::{Ring, heaviest};
use bruit_proto::PeerId;

/// An iterator over the owners of a slot in rank order, returned by [`Ring::owners`].
#[derive(Clone, Debug)]
pub struct Owners<'a> {
    ring: &'a Ring,
    slot: u16,
    yielded: usize,
    /// The yielded owners beyond those in the precomputed table.
    further: Vec<u16>,
}

impl Owners<'_> {
    pub(crate) fn new(ring: &Ring, slot: u16) -> Owners<'_> {
        Owners { ring, slot, yielded: 0, further: Vec::new() }
    }

    /// Returns the heaviest member not yet yielded, from an unused zone if one remains.
    fn heaviest(&self) -> Option<u16> {
        let members = &self.ring.members;
        let previous = || self.ring.owners[usize::from(self.slot)].iter().chain(&self.further);
        let needs_new_zone = self.yielded < usize::from(self.ring.zones);
        let is_free = |index: &u16| {
            previous().all(|t| {
                t != index
                    && !(needs_new_zone
                        && members[usize::from(*t)].zone == members[usize::from(*index)].zone)
            })
        };
        let among = 0..members.len() as u16;
        heaviest(self.slot, members, among, |(_, index)| is_free(&index)).map(|(_, index)| index)
    }
}

impl Iterator for Owners<'_> {
    type Item = PeerId;

    fn next(&mut self) -> Option<PeerId> {
        if self.yielded == self.ring.len() {
            return None;
        }
        let index = match self.ring.owners[usize::from(self.slot)].get(self.yielded) {
            Some(index) => *index,
            None => {
                let index = self.heaviest()?;
                self.further.push(index);
                index
            }
        };
        self.yielded += 1;
        Some(self.ring.members[usize::from(index)].id)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.ring.len() - self.yielded;
        (left, Some(left))
    }
}

impl ExactSizeIterator for Owners<'_> {}
