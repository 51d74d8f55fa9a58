//! The comparison of two sorted lists that share most of their items.

use std::cmp::Ordering;

/// An item of the old list and its counterpart in the new one. At least one exists.
pub(super) type Pair<'a, T> = (Option<&'a T>, Option<&'a T>);

/// Pairs the items of two lists that are sorted by `order`, and omits those that `is_shared`.
pub(super) fn difference<'a, T>(
    mut old: &'a [T],
    mut new: &'a [T],
    is_shared: impl Fn(&T, &T) -> bool,
    order: impl Fn(&T, &T) -> Ordering,
) -> Vec<Pair<'a, T>> {
    let mut pairs = Vec::new();
    while !std::ptr::eq(old, new) {
        let shared = old.iter().zip(new).take_while(|(a, b)| is_shared(a, b)).count();
        old = &old[shared..];
        new = &new[shared..];
        let ordering = match (old.first(), new.first()) {
            (Some(a), Some(b)) => order(a, b),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => break,
        };
        pairs.push(match ordering {
            Ordering::Less => (old.split_off_first(), None),
            Ordering::Equal => (old.split_off_first(), new.split_off_first()),
            Ordering::Greater => (None, new.split_off_first()),
        });
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_changed_and_added_items_are_paired() {
        let old = ["a1", "b1", "c1", "e1", "f1"];
        let new = ["b1", "c2", "d1", "e1"];
        assert_eq!(
            difference(&old, &new, |a, b| a == b, |a, b| a[..1].cmp(&b[..1])),
            [
                (Some(&"a1"), None),
                (Some(&"c1"), Some(&"c2")),
                (None, Some(&"d1")),
                (Some(&"f1"), None)
            ]
        );
    }
}
