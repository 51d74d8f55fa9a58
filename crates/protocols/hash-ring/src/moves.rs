use crate::ring::{Ring, SLOTS};
use bruit_proto::PeerId;

/// The assignment of a slot to a new owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Move {
    /// The slot number.
    pub slot: u16,
    /// The owner that is replaced, or the previous first owner if no owner is removed. `None` if
    /// the ring was empty.
    pub from: Option<PeerId>,
    /// The new owner.
    pub to: PeerId,
}

impl Ring {
    /// Returns the changes from this ring to `next`, with `owners` owners per slot: one move for
    /// each new owner of a slot.
    pub fn moves<'a>(&'a self, next: &'a Ring, owners: usize) -> impl Iterator<Item = Move> + 'a {
        let list = move |ring: &Ring, slot| ring.owners(slot).take(owners).collect::<Vec<_>>();
        (0..SLOTS).flat_map(move |slot| {
            let before = list(self, slot);
            let after = list(next, slot);
            let gone = before.iter().filter(|owner| !after.contains(owner));
            let mut from: Vec<PeerId> = gone.copied().collect();
            from.reverse();
            let new: Vec<PeerId> =
                after.into_iter().filter(|owner| !before.contains(owner)).collect();
            new.into_iter().map(move |to| Move {
                slot,
                from: from.pop().or(before.first().copied()),
                to,
            })
        })
    }
}
