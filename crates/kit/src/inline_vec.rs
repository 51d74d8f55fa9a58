use std::ops::{Deref, DerefMut};

/// A list that stores a single item without allocating, for lists that nearly always hold at most one.
#[derive(Clone, Debug)]
pub struct InlineVec<T>(Storage<T>);

#[derive(Clone, Debug)]
enum Storage<T> {
    None,
    One(T),
    Many(Vec<T>),
}

impl<T> Default for InlineVec<T> {
    fn default() -> Self {
        InlineVec(Storage::None)
    }
}

impl<T> InlineVec<T> {
    /// Appends an item.
    pub fn push(&mut self, item: T) {
        self.0 = match std::mem::replace(&mut self.0, Storage::None) {
            Storage::None => Storage::One(item),
            Storage::One(first) => Storage::Many(vec![first, item]),
            Storage::Many(mut items) => {
                items.push(item);
                Storage::Many(items)
            }
        };
    }

    /// Removes and returns the item at index `i`.
    ///
    /// # Panics
    /// If `i` is out of bounds.
    pub fn remove(&mut self, i: usize) -> T {
        match std::mem::replace(&mut self.0, Storage::None) {
            Storage::One(item) if i == 0 => item,
            Storage::Many(mut items) => {
                let item = items.remove(i);
                self.0 = Storage::Many(items);
                item
            }
            _ => panic!("index {i} is out of bounds"),
        }
    }

    /// Retains only the items for which `keep` returns `true`. `keep` may modify them.
    pub fn retain_mut(&mut self, mut keep: impl FnMut(&mut T) -> bool) {
        match &mut self.0 {
            Storage::None => {}
            Storage::One(item) => {
                if !keep(item) {
                    self.0 = Storage::None;
                }
            }
            Storage::Many(items) => items.retain_mut(keep),
        }
    }
}

impl<T> Deref for InlineVec<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match &self.0 {
            Storage::None => &[],
            Storage::One(item) => std::slice::from_ref(item),
            Storage::Many(items) => items,
        }
    }
}

impl<T> DerefMut for InlineVec<T> {
    fn deref_mut(&mut self) -> &mut [T] {
        match &mut self.0 {
            Storage::None => &mut [],
            Storage::One(item) => std::slice::from_mut(item),
            Storage::Many(items) => items,
        }
    }
}

impl<T> IntoIterator for InlineVec<T> {
    type Item = T;
    type IntoIter = std::iter::Chain<std::option::IntoIter<T>, std::vec::IntoIter<T>>;

    fn into_iter(self) -> Self::IntoIter {
        let (one, many) = match self.0 {
            Storage::None => (None, Vec::new()),
            Storage::One(item) => (Some(item), Vec::new()),
            Storage::Many(items) => (None, items),
        };
        one.into_iter().chain(many)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;

    #[test]
    fn behaves_like_a_vec() {
        let (mut rng, mut list, mut model) = (Rng::seeded(1), InlineVec::default(), Vec::new());
        for item in 0..10_000 {
            match rng.below(4) {
                0 if !model.is_empty() => {
                    let i = rng.below(model.len() as u32) as usize;
                    assert_eq!(list.remove(i), model.remove(i));
                }
                1 => {
                    let third = rng.below(3);
                    let keep = |x: &mut u32| {
                        *x += 1;
                        *x % 3 != third
                    };
                    list.retain_mut(keep);
                    model.retain_mut(keep);
                }
                _ if model.len() < 4 => {
                    list.push(item);
                    model.push(item);
                }
                _ => list.iter_mut().chain(&mut model).for_each(|x| *x += 1),
            }
            assert_eq!(*list, *model);
            assert!(list.clone().into_iter().eq(model.iter().copied()));
        }
    }

    #[test]
    #[should_panic(expected = "index 1 is out of bounds")]
    fn remove_panics_out_of_bounds() {
        let mut list = InlineVec::default();
        list.push('a');
        list.remove(1);
    }
}
