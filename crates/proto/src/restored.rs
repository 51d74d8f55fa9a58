use crate::SortedRows;
use crate::compose::Part;
use std::collections::{BTreeMap, BTreeSet};

/// What earlier processes of this node persisted, by key: what a protocol that keeps something is made with. Empty at the
/// first start, and after the disk was lost.
///
/// It is the way back of [`Context::persist`](crate::Context::persist). A composition hands each part its own share: a copy
/// of a few rows by [`part`](Restored::part), millions by [`take`](Restored::take).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored(Share);

#[derive(Clone, Debug, Default)]
struct Share {
    rows: SortedRows,
    /// What all keys begin with and nobody is shown: the lanes that were taken.
    under: Vec<u8>,
}

impl Restored {
    /// These rows.
    pub fn new(rows: BTreeMap<Vec<u8>, Vec<u8>>) -> Restored {
        let mut sorted = SortedRows::default();
        rows.into_iter().for_each(|(key, value)| sorted.push(&key, &value));
        Restored::from(sorted)
    }

    /// What part `X` of a composition persisted, under the keys that it gave.
    pub fn part<X: Part>(&self) -> Restored {
        let (prefix, mut share) = (self.key(&[X::LANE]), SortedRows::default());
        let rows = self.0.rows.iter_from(prefix.clone()).map_while(|(key, value)| Some((key.strip_prefix(&*prefix)?, value)));
        rows.for_each(|(key, value)| share.push(key, value));
        Restored::from(share)
    }

    /// As [`part`](Restored::part), but the rows are moved out instead of copied.
    pub fn take<X: Part>(&mut self) -> Restored {
        let under = self.key(&[X::LANE]);
        let mut share = self.0.rows.split_off(&under);
        self.0.rows.append(share.split_off(&self.key(&[X::LANE + 1])));
        Restored(Share { rows: share, under })
    }

    /// The value under a key.
    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let key = self.key(key);
        self.0.rows.iter_from(key.clone()).next().filter(|row| row.0 == key).map(|row| row.1)
    }

    /// All rows, by key.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.rows.iter().map(|(key, value)| (&key[self.0.under.len()..], value))
    }

    /// All rows, by key, moved out. Their memory is freed as the iterator advances.
    pub fn into_rows(self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let under = self.0.under.len();
        self.0.rows.into_map(move |key, value| (key[under..].to_vec(), value.to_vec()))
    }

    /// Adds the keys that are absent, with empty values. Drivers restore [write-ahead keys](crate::Context::write_ahead) with it.
    pub fn add_missing(&mut self, keys: impl IntoIterator<Item = Vec<u8>>) {
        let missing: BTreeSet<Vec<u8>> =
            keys.into_iter().filter(|key| self.get(key).is_none()).map(|key| self.key(&key)).collect();
        self.0.rows.apply(missing.iter().map(|key| (&key[..], Some(&[][..]))));
    }

    /// Whether there is nothing.
    pub fn is_empty(&self) -> bool {
        self.0.rows.is_empty()
    }

    fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.0.under, key].concat()
    }
}

impl From<SortedRows> for Restored {
    fn from(rows: SortedRows) -> Restored {
        Restored(Share { rows, under: Vec::new() })
    }
}

impl PartialEq for Share {
    fn eq(&self, other: &Share) -> bool {
        let shown = |share: &Share| share.under.len();
        let rows = self.rows.iter().map(|(key, value)| (&key[shown(self)..], value));
        rows.eq(other.rows.iter().map(|(key, value)| (&key[shown(other)..], value)))
    }
}

impl Eq for Share {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, Origin, Protocol};

    struct Still;

    impl Protocol for Still {
        type Message = ();
        type Timer = ();
        type Event = ();
        fn on_start(&mut self, _: &mut Context<'_, Self>) {}
        fn on_message(&mut self, _: &mut Context<'_, Self>, _: Origin, (): ()) {}
        fn on_timer(&mut self, _: &mut Context<'_, Self>, (): ()) {}
    }

    struct In<const N: u8>;

    impl<const N: u8> Part for In<N> {
        type Whole = Still;
        type Of = Still;
        type Said = ();
        const LANE: u8 = N;
        fn message((): ()) {}
        fn back((): ()) -> Option<()> {
            None
        }
        fn timer((): ()) {}
        fn said((): ()) {}
    }

    #[test]
    fn what_is_taken_is_what_the_part_has_and_the_rest_stays() {
        let keys: [&[u8]; 6] = [&[], &[0, 5], &[1], &[1, 1, 7], &[1, 2], &[2, 1]];
        let all = Restored::new(keys.iter().map(|key| (key.to_vec(), key.to_vec())).collect());
        let mut rest = all.clone();
        let taken = rest.take::<In<1>>();
        assert_eq!(taken, all.part::<In<1>>());
        assert_eq!(taken.iter().map(|(key, _)| key).collect::<Vec<_>>(), [&[][..], &[1, 7], &[2]]);
        assert_eq!((taken.get(&[1, 7]), taken.get(&[1, 1, 7])), (Some(&[1, 1, 7][..]), None));
        assert_eq!(rest.iter().map(|(key, _)| key).collect::<Vec<_>>(), [keys[0], keys[1], keys[5]]);
        // A composition within a composition.
        assert_eq!(taken.clone().take::<In<1>>(), taken.part::<In<1>>());
        assert_eq!(taken.clone().take::<In<1>>().into_rows().collect::<Vec<_>>(), [(vec![7], vec![1, 1, 7])]);
        assert!(taken.part::<In<3>>().is_empty() && rest.take::<In<1>>().is_empty());
    }
}
