use crate::descriptor::PeerDescriptor;
use bruit_proto::{PeerId, Rng};

/// The passive view: candidates for the active view.
///
/// A peer that has answered the local node is *proven*, and is never evicted for one that another
/// node merely listed. At most half of the entries are proven, so there is always room for new
/// ones, and a flood of fake peers can fill only the other half.
#[derive(Debug, Default)]
pub(crate) struct PassiveView {
    entries: Vec<(PeerDescriptor, bool)>,
    heap: usize,
}

/// The memory budget per entry, in bytes: a 51-byte descriptor (a 35-byte name and an IPv4 address)
/// plus 24 bytes of overhead. A hundred take 7.5 kB, plus 3.2 kB for the list. With longer names,
/// fewer entries are kept.
const BYTES_PER_ENTRY: usize = 75;

impl PassiveView {
    /// Returns the memory used, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.heap + self.entries.capacity() * size_of::<(PeerDescriptor, bool)>()
    }

    pub(crate) fn descriptors(&self) -> impl Iterator<Item = &PeerDescriptor> {
        self.entries.iter().map(|(descriptor, _)| descriptor)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = PeerId> {
        self.descriptors().map(PeerDescriptor::id)
    }

    pub(crate) fn get(&self, id: PeerId) -> Option<&PeerDescriptor> {
        self.descriptors().find(|descriptor| descriptor.id() == id)
    }

    /// Inserts a peer into a view of at most `max` entries. "A node will first attempt to remove
    /// identifiers sent to the peer. If no such identifiers remain in the passive view, it will
    /// remove identifiers at random."
    pub(crate) fn insert(
        &mut self,
        rng: &mut Rng,
        max: usize,
        descriptor: PeerDescriptor,
        proven: bool,
        sent: &[PeerId],
    ) {
        if let Some(i) = self.entries.iter().position(|entry| entry.0.id() == descriptor.id()) {
            if self.entries[i].1 && !proven {
                return; // do not replace a proven entry with second-hand information
            }
            self.remove_at(i);
        }
        while self.entries.len() >= max || self.heap + descriptor.heap() > max * BYTES_PER_ENTRY {
            let sent = |entry: &(PeerDescriptor, bool)| !entry.1 && sent.contains(&entry.0.id());
            let victim =
                self.entries.iter().position(sent).or_else(|| self.random(rng, |entry| !entry.1));
            let Some(i) = victim.or_else(|| self.random(rng, |_| proven)) else { return };
            self.remove_at(i);
        }
        if proven
            && self.entries.iter().filter(|entry| entry.1).count() >= max / 2
            && let Some(i) = self.random(rng, |entry| entry.1)
        {
            self.entries[i].1 = false;
        }
        self.heap += descriptor.heap();
        if self.entries.len() == self.entries.capacity() {
            // Grow in steps, because doubling would allocate 128 slots for 100 entries.
            self.entries.reserve_exact((max - self.entries.len()).min(max.div_ceil(4)));
        }
        self.entries.push((descriptor, proven));
    }

    pub(crate) fn remove(&mut self, id: PeerId) -> Option<PeerDescriptor> {
        let i = self.entries.iter().position(|entry| entry.0.id() == id)?;
        Some(self.remove_at(i))
    }

    /// Picks a random entry that `skip` does not exclude. With `prefer_unproven`, picks an unproven
    /// one if there is any.
    pub(crate) fn pick(
        &self,
        rng: &mut Rng,
        prefer_unproven: bool,
        skip: impl Fn(PeerId) -> bool,
    ) -> Option<&PeerDescriptor> {
        let first = if prefer_unproven {
            self.random(rng, |entry| !entry.1 && !skip(entry.0.id()))
        } else {
            None
        };
        let i = first.or_else(|| self.random(rng, |entry| !skip(entry.0.id())))?;
        Some(&self.entries[i].0)
    }

    fn random(
        &self,
        rng: &mut Rng,
        fits: impl Fn(&(PeerDescriptor, bool)) -> bool,
    ) -> Option<usize> {
        let n = self.entries.iter().filter(|entry| fits(entry)).count();
        let nth = rng.below(n as u32) as usize;
        self.entries.iter().enumerate().filter(|(_, entry)| fits(entry)).nth(nth).map(|(i, _)| i)
    }

    fn remove_at(&mut self, i: usize) -> PeerDescriptor {
        let (descriptor, _) = self.entries.swap_remove(i);
        self.heap -= descriptor.heap();
        descriptor
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{Record, Tags};

    fn descriptor(name: &str) -> PeerDescriptor {
        PeerDescriptor::of(
            &Record::new(name, 1, vec!["10.0.0.1:1".parse().unwrap()], Tags::default()).unwrap(),
        )
    }

    #[test]
    fn unproven_entries_never_evict_proven_ones() {
        let (mut passive, mut rng) = (PassiveView::default(), Rng::seeded(1));
        (0..5).for_each(|i| {
            passive.insert(&mut rng, 10, descriptor(&format!("proven{i}")), true, &[])
        });
        (0..10_000).for_each(|i| {
            passive.insert(&mut rng, 10, descriptor(&format!("named{i}")), false, &[])
        });
        assert_eq!(passive.entries.len(), 10);
        assert!((0..5).all(|i| passive.get(descriptor(&format!("proven{i}")).id()).is_some()));
        (0..100)
            .for_each(|i| passive.insert(&mut rng, 10, descriptor(&format!("more{i}")), true, &[]));
        assert_eq!(passive.entries.iter().filter(|entry| entry.1).count(), 5);
    }

    #[test]
    fn sent_entries_are_evicted_first_and_long_names_reduce_capacity() {
        let (mut passive, mut rng) = (PassiveView::default(), Rng::seeded(1));
        (0..10)
            .for_each(|i| passive.insert(&mut rng, 10, descriptor(&format!("n{i}")), false, &[]));
        let sent: Vec<PeerId> = ["n3", "n7"].map(|name| descriptor(name).id()).into();
        (0..2).for_each(|i| {
            passive.insert(&mut rng, 10, descriptor(&format!("new{i}")), false, &sent)
        });
        assert!(sent.iter().all(|id| passive.get(*id).is_none()) && passive.entries.len() == 10);
        (0..100).for_each(|i| {
            passive.insert(&mut rng, 10, descriptor(&format!("{i:0128}")), false, &[])
        });
        assert!(
            passive.heap <= 10 * BYTES_PER_ENTRY && (2..10).contains(&passive.entries.len()),
            "{}",
            passive.entries.len()
        );
    }
}
