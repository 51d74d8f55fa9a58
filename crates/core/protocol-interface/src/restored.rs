use crate::SortedRows;
use crate::compose::Part;
use std::collections::{BTreeMap, BTreeSet};

/// The rows that earlier runs of this node persisted. A protocol with durable state is constructed
/// from them. They are empty at the first start and after the data is lost.
///
/// This is the counterpart of [`Context::persist`](crate::Context::persist). A composition passes
/// each part its own rows, using [`part`](Restored::part) to copy a few or [`take`](Restored::take)
/// to move millions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restored(PrefixedRows);

#[derive(Clone, Debug, Default)]
struct PrefixedRows {
    rows: SortedRows,
    /// The prefix that all stored keys share, hidden from callers. Each `take` extends it by one
    /// part index.
    prefix: Vec<u8>,
}

impl Restored {
    /// Creates a `Restored` from a map of rows.
    pub fn new(rows: BTreeMap<Vec<u8>, Vec<u8>>) -> Restored {
        let mut sorted = SortedRows::default();
        for (key, value) in rows {
            sorted.push(&key, &value);
        }
        Restored::from(sorted)
    }

    /// Copies the rows that part `X` of a composition persisted, without the part's key prefix.
    pub fn part<X: Part>(&self) -> Restored {
        let prefix = self.key(X::KEY_PREFIX);
        let mut subset = SortedRows::default();
        let rows = self
            .0
            .rows
            .iter_from(prefix.clone())
            .map_while(|(key, value)| Some((key.strip_prefix(&*prefix)?, value)));
        for (key, value) in rows {
            subset.push(key, value);
        }
        Restored::from(subset)
    }

    /// Moves out the rows that part `X` of a composition persisted, without the part's key prefix.
    pub fn take<X: Part>(&mut self) -> Restored {
        let prefix = self.key(X::KEY_PREFIX);
        let mut subset = self.0.rows.split_off(&prefix);
        let mut end = prefix.clone();
        *end.last_mut().expect("a part has a prefix") += 1;
        self.0.rows.append(subset.split_off(&end));
        Restored(PrefixedRows { rows: subset, prefix })
    }

    /// Returns the value of `key`.
    pub fn get(&self, key: &[u8]) -> Option<&[u8]> {
        let key = self.key(key);
        self.0.rows.iter_from(key.clone()).next().filter(|row| row.0 == key).map(|row| row.1)
    }

    /// Iterates over the rows in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.0.rows.iter().map(|(key, value)| (&key[self.0.prefix.len()..], value))
    }

    /// Converts into an iterator over the rows in key order. Their memory is freed as the iterator
    /// advances.
    pub fn into_rows(self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let prefix = self.0.prefix.len();
        self.0.rows.into_map(move |key, value| (key[prefix..].to_vec(), value.to_vec()))
    }

    /// Adds the keys that are absent, with empty values. Drivers restore [write-ahead
    /// keys](crate::Context::write_ahead) with it.
    pub fn add_missing(&mut self, keys: impl IntoIterator<Item = Vec<u8>>) {
        let missing: BTreeSet<Vec<u8>> = keys
            .into_iter()
            .filter(|key| self.get(key).is_none())
            .map(|key| self.key(&key))
            .collect();
        self.0.rows.apply(missing.iter().map(|key| (&key[..], Some(&[][..]))));
    }

    /// Returns whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.0.rows.is_empty()
    }

    fn key(&self, key: &[u8]) -> Vec<u8> {
        [&self.0.prefix, key].concat()
    }
}

impl From<SortedRows> for Restored {
    fn from(rows: SortedRows) -> Restored {
        Restored(PrefixedRows { rows, prefix: Vec::new() })
    }
}

impl PartialEq for PrefixedRows {
    fn eq(&self, other: &PrefixedRows) -> bool {
        let prefix_len = |subset: &PrefixedRows| subset.prefix.len();
        let rows = self.rows.iter().map(|(key, value)| (&key[prefix_len(self)..], value));
        rows.eq(other.rows.iter().map(|(key, value)| (&key[prefix_len(other)..], value)))
    }
}

impl Eq for PrefixedRows {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, Origin, Protocol};

    struct Noop;

    impl Protocol for Noop {
        type Message = ();
        type Timer = ();
        type Event = ();
        fn on_start(&mut self, _: &mut Context<'_, Self>) {}
        fn on_message(&mut self, _: &mut Context<'_, Self>, _: Origin, (): ()) {}
        fn on_timer(&mut self, _: &mut Context<'_, Self>, (): ()) {}
    }

    struct In<const N: u8>;

    impl<const N: u8> Part for In<N> {
        type Outer = Noop;
        type Inner = Noop;
        type PartEvent = ();
        const INDEX: u8 = N;
        fn message((): ()) {}
        fn unwrap_message((): ()) -> Option<()> {
            None
        }
        fn timer((): ()) {}
        fn event((): ()) {}
    }

    #[test]
    fn take_moves_out_only_the_rows_of_the_part() {
        let keys: [&[u8]; 6] = [&[], &[0, 5], &[1], &[1, 1, 7], &[1, 2], &[2, 1]];
        let all = Restored::new(keys.iter().map(|key| (key.to_vec(), key.to_vec())).collect());
        let mut rest = all.clone();
        let taken = rest.take::<In<1>>();
        assert_eq!(taken, all.part::<In<1>>());
        assert_eq!(taken.iter().map(|(key, _)| key).collect::<Vec<_>>(), [&[][..], &[1, 7], &[2]]);
        assert_eq!((taken.get(&[1, 7]), taken.get(&[1, 1, 7])), (Some(&[1, 1, 7][..]), None));
        assert_eq!(
            rest.iter().map(|(key, _)| key).collect::<Vec<_>>(),
            [keys[0], keys[1], keys[5]]
        );
        // Nested compositions.
        assert_eq!(taken.clone().take::<In<1>>(), taken.part::<In<1>>());
        assert_eq!(
            taken.clone().take::<In<1>>().into_rows().collect::<Vec<_>>(),
            [(vec![7], vec![1, 1, 7])]
        );
        assert!(taken.part::<In<3>>().is_empty() && rest.take::<In<1>>().is_empty());
    }
}
