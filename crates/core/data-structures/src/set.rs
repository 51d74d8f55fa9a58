use std::collections::BTreeSet;
use std::fmt::Debug;

/// A collection of items that rumor mongering, anti-entropy or multicast disseminates. The owner of
/// the data implements it.
pub trait Set {
    /// The identifier of an item.
    type Id: Copy + Ord + Debug;
    /// An item, or a handle to one if items are expensive to clone.
    type Item: Clone + Debug;

    /// Returns the id of an item.
    fn id(item: &Self::Item) -> Self::Id;

    /// Returns whether the item is present, or was present and is now obsolete.
    fn has(&self, id: Self::Id) -> bool;

    /// Returns the item if it is present.
    fn get(&self, id: Self::Id) -> Option<Self::Item>;

    /// Inserts an item, and returns whether it was new.
    fn insert(&mut self, item: Self::Item) -> bool;
}

/// A set in which each item is its own id.
impl<T: Copy + Ord + Debug> Set for BTreeSet<T> {
    type Id = T;
    type Item = T;

    fn id(item: &T) -> T {
        *item
    }
    fn has(&self, id: T) -> bool {
        self.contains(&id)
    }
    fn get(&self, id: T) -> Option<T> {
        BTreeSet::get(self, &id).copied()
    }
    fn insert(&mut self, item: T) -> bool {
        BTreeSet::insert(self, item)
    }
}
