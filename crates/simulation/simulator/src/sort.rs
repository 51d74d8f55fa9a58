//! A stable sort that is compiled once.
//!
//! The standard library generates several kilobytes of code for each element type and each closure,
//! and the engines are instantiated for dozens of protocols. Use this in code that is not hot.

use std::cmp::Ordering;

/// Sorts as [`slice::sort_by_key`] does, with less generated code and an indirect call for each
/// comparison.
pub fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    if !items.is_sorted_by_key(&key) {
        let order = sorted_indices(items.len(), &|a, b| key(&items[a]).cmp(&key(&items[b])));
        permute(order, &mut |a, b| items.swap(a, b));
    }
}

fn sorted_indices(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order: Vec<usize> = (0..len).collect();
    order.sort_by(|a, b| compare(*a, *b));
    order
}

/// Moves the item at `order[i]` to `i`, one cycle of the permutation after another.
fn permute(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut to = start;
        loop {
            let from = std::mem::replace(&mut order[to], to);
            if from == start {
                break;
            }
            swap(to, from);
            to = from;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;

    #[test]
    fn agrees_with_the_standard_stable_sort() {
        let mut rng = Rng::seeded(1);
        for len in 0..200 {
            let mut items: Vec<(u32, usize)> = (0..len).map(|i| (rng.below(20), i)).collect();
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.0);
            sort_by_key(&mut items, |item| item.0);
            assert_eq!(items, expected);
        }
    }
}
