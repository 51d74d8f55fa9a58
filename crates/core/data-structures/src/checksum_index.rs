use crate::{Checksum, Position, Span};

/// The maximum number of entries in a block. A checksum of n entries adds up n / 256 blocks and two
/// partial blocks.
const MAX_BLOCK_LEN: usize = 256;
/// The number of entries by which a block's capacity grows. Doubling would often leave half a block
/// unused.
const GROWTH_STEP: usize = 32;
/// The number of entries that a search scans before it bisects. A hash is rarely further from its
/// estimate, but uneven or chosen positions can be.
const MAX_SCAN: usize = 24;

/// A sorted collection of fingerprinted entries that computes the checksum of any range in roughly
/// O(sqrt n).
///
/// It is a list of sorted blocks. A lookup takes logarithmic time, and an insertion moves half a
/// block on average. Several entries may have the same position.
#[derive(Clone, Debug)]
pub struct ChecksumIndex<T> {
    blocks: Vec<Block<T>>,
    len: usize,
}

#[derive(Clone, Debug)]
struct Block<T> {
    entries: Vec<Entry<T>>,
    fingerprint_sum: u64,
    /// The position of the last entry, duplicated here so that searching the blocks is
    /// cache-friendly.
    last: Position,
}

#[derive(Clone, Debug)]
struct Entry<T> {
    position: Position,
    fingerprint: u64,
    value: T,
}

impl<T> Block<T> {
    fn new(entries: Vec<Entry<T>>) -> Self {
        let fingerprint_sum =
            entries.iter().fold(0u64, |sum, entry| sum.wrapping_add(entry.fingerprint));
        let last = entries.last().map_or(Position::EDGE, |last| last.position);
        Block { entries, fingerprint_sum, last }
    }

    /// Returns the offset of the first entry at or after `position`, which lies between `floor`
    /// and the last entry. Most entries of a large index are not in cache, so a scan from an
    /// interpolated offset is twice as fast as bisection.
    fn find(&self, position: Position, floor: Position) -> usize {
        let len = self.entries.len();
        let spacing = ((self.last.0 - floor.0) / len as u64).saturating_add(1);
        let estimate = (((position.0 - floor.0) / spacing) as usize).min(len - 1);
        let is_before = |entry: &Entry<T>| entry.position < position;
        let (lower, upper) = self.entries.split_at(estimate);
        let found = if is_before(&upper[0]) {
            upper.iter().take(MAX_SCAN).position(|entry| !is_before(entry)).map(|n| estimate + n)
        } else {
            lower.iter().rev().take(MAX_SCAN).position(is_before).map(|n| estimate - n)
        };
        found.unwrap_or_else(|| self.entries.partition_point(is_before))
    }
}

impl<T> Default for ChecksumIndex<T> {
    fn default() -> Self {
        ChecksumIndex { blocks: Vec::new(), len: 0 }
    }
}

impl<T> ChecksumIndex<T> {
    /// Returns the number of entries.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether there are no entries.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Adds an entry.
    pub fn insert(&mut self, position: Position, fingerprint: u64, value: T) {
        self.insert_at(self.find(position), Entry { position, fingerprint, value });
    }

    /// Replaces and returns the first entry at `position`, or adds an entry if there is none.
    pub fn replace(&mut self, position: Position, fingerprint: u64, value: T) -> Option<T> {
        let (at, i) = self.find(position);
        let entry = Entry { position, fingerprint, value };
        let Some(block) = self.blocks.get_mut(at).filter(|it| it.entries[i].position == position)
        else {
            self.insert_at((at, i), entry);
            return None;
        };
        let old = std::mem::replace(&mut block.entries[i], entry);
        block.fingerprint_sum =
            block.fingerprint_sum.wrapping_sub(old.fingerprint).wrapping_add(fingerprint);
        Some(old.value)
    }

    fn insert_at(&mut self, (mut at, mut i): (usize, usize), entry: Entry<T>) {
        if at == self.blocks.len() {
            // Append after the last entry. Most timestamps arrive in order, so a full block is kept
            // instead of split.
            match self.blocks.last() {
                Some(last) if last.entries.len() < MAX_BLOCK_LEN => {
                    (at, i) = (at - 1, last.entries.len())
                }
                _ => self.blocks.push(Block::new(Vec::new())),
            }
        }
        if self.blocks[at].entries.len() == MAX_BLOCK_LEN {
            let block = &mut self.blocks[at];
            let rest = Block::new(block.entries.split_off(MAX_BLOCK_LEN / 2));
            block.entries.shrink_to_fit();
            *block = Block::new(std::mem::take(&mut block.entries));
            self.blocks.insert(at + 1, rest);
            if i > MAX_BLOCK_LEN / 2 {
                at += 1;
                i -= MAX_BLOCK_LEN / 2;
            }
        }
        let block = &mut self.blocks[at];
        if block.entries.len() == block.entries.capacity() {
            block.entries.reserve_exact(GROWTH_STEP);
        }
        block.fingerprint_sum = block.fingerprint_sum.wrapping_add(entry.fingerprint);
        block.last = block.last.max(entry.position);
        block.entries.insert(i, entry);
        self.len += 1;
    }

    /// Removes and returns the first entry at `position` whose fingerprint and value satisfy
    /// `matches`.
    pub fn remove(&mut self, position: Position, matches: impl Fn(u64, &T) -> bool) -> Option<T> {
        let (mut at, mut i) = self.find(position);
        loop {
            let block = self.blocks.get_mut(at)?;
            let Some(entry) = block.entries.get(i) else {
                at += 1;
                i = 0;
                continue;
            };
            if entry.position != position {
                return None;
            }
            if matches(entry.fingerprint, &entry.value) {
                let Entry { fingerprint, value, .. } = block.entries.remove(i);
                block.fingerprint_sum = block.fingerprint_sum.wrapping_sub(fingerprint);
                match block.entries.last() {
                    Some(last) => block.last = last.position,
                    None => _ = self.blocks.remove(at),
                }
                self.len -= 1;
                return Some(value);
            }
            i += 1;
        }
    }

    /// Iterates over the entries in `span` in ascending order.
    pub fn iter(&self, span: Span) -> impl DoubleEndedIterator<Item = (Position, &T)> {
        let (from, upto) = self.bounds(span);
        let last = if upto.1 > 0 { upto.0 + 1 } else { upto.0 };
        let blocks = self.blocks.get(from.0..last).unwrap_or_default().iter().enumerate();
        blocks.flat_map(move |(k, block)| {
            let begin = if k == 0 { from.1 } else { 0 };
            let end = if from.0 + k == upto.0 { upto.1 } else { block.entries.len() };
            block.entries[begin..end].iter().map(|entry| (entry.position, &entry.value))
        })
    }

    /// Iterates over the entries at `position`.
    pub fn at(&self, position: Position) -> impl Iterator<Item = &T> {
        let (at, i) = self.find(position);
        let rest = self.blocks.get(at..).unwrap_or_default().iter().enumerate();
        let entries = rest.flat_map(move |(k, block)| &block.entries[if k == 0 { i } else { 0 }..]);
        entries.take_while(move |entry| entry.position == position).map(|entry| &entry.value)
    }

    /// Returns the checksum of the entries in `span`.
    pub fn sum(&self, span: Span) -> Checksum {
        let (from, upto) = self.bounds(span);
        if upto <= from {
            return Checksum::default();
        }
        let mut sum = Checksum::default();
        let mut add = |entries: &[Entry<T>], fingerprint_sum: Option<u64>| {
            sum.count += entries.len() as u64;
            let fingerprint_sum = fingerprint_sum.unwrap_or_else(|| {
                entries.iter().fold(0, |sum, entry| sum.wrapping_add(entry.fingerprint))
            });
            sum.prints = sum.prints.wrapping_add(fingerprint_sum);
        };
        if from.0 == upto.0 {
            add(&self.blocks[from.0].entries[from.1..upto.1], None);
            return sum;
        }
        add(
            &self.blocks[from.0].entries[from.1..],
            (from.1 == 0).then_some(self.blocks[from.0].fingerprint_sum),
        );
        for block in self.blocks[from.0 + 1..upto.0].iter() {
            add(&block.entries, Some(block.fingerprint_sum));
        }
        if upto.1 > 0 {
            add(&self.blocks[upto.0].entries[..upto.1], None);
        }
        sum
    }

    /// Returns the block index and offset of the first entry at or after `position`.
    fn find(&self, position: Position) -> (usize, usize) {
        let at = self.blocks.partition_point(|block| block.last < position);
        let floor = at.checked_sub(1).map_or(Position::EDGE, |before| self.blocks[before].last);
        (at, self.blocks.get(at).map_or(0, |block| block.find(position, floor)))
    }

    fn bounds(&self, span: Span) -> ((usize, usize), (usize, usize)) {
        let end =
            if span.upto == Position::EDGE { (self.blocks.len(), 0) } else { self.find(span.upto) };
        let from = self.find(span.from);
        (from, end.max(from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{Rng, mix};

    fn position(rng: &mut Rng) -> Position {
        Position(1 + u64::from(rng.below(3000)), u64::from(rng.below(2)))
    }

    /// Covers duplicate positions and several blocks.
    #[test]
    fn behaves_like_a_sorted_list() {
        let mut rng = Rng::seeded(3);
        let mut index = ChecksumIndex::default();
        let mut plain: Vec<(Position, u64)> = Vec::new();
        for i in 0..6000u64 {
            let position = position(&mut rng);
            index.insert(position, mix(i), i);
            plain.push((position, i));
            if rng.below(3) == 0 {
                let (position, i) = plain.swap_remove(rng.below(plain.len() as u32) as usize);
                assert_eq!(
                    index.remove(position, |fingerprint, value| *value == i
                        && fingerprint == mix(i)),
                    Some(i)
                );
                assert_eq!(index.remove(position, |_, value| *value == i), None);
            }
        }
        assert!(index.blocks.len() > 4 && index.len() == plain.len());
        plain.sort_unstable();
        for case in 0..500 {
            let (from, upto) = (position(&mut rng), position(&mut rng));
            let span = [
                Span { from, upto },
                Span { from, upto: Position::EDGE },
                Span { from: Position::EDGE, upto },
            ][case % 3];
            let within: Vec<_> =
                plain.iter().filter(|x| x.0 >= span.from && span.ends_after(x.0)).collect();
            let fingerprint_sum = within.iter().fold(0u64, |sum, x| sum.wrapping_add(mix(x.1)));
            assert_eq!(
                index.sum(span),
                Checksum { count: within.len() as u64, prints: fingerprint_sum },
                "{span:?}"
            );
            let sorted = |mut numbers: Vec<u64>| {
                numbers.sort_unstable();
                numbers
            };
            let (seen, held) =
                (index.iter(span).map(|x| *x.1).collect(), within.iter().map(|x| x.1).collect());
            assert_eq!(sorted(seen), sorted(held), "{span:?}");
            assert!(
                index.iter(span).rev().map(|x| x.0).eq(within.iter().rev().map(|x| x.0)),
                "{span:?}"
            );
            assert_eq!(index.at(from).count(), plain.iter().filter(|x| x.0 == from).count());
        }
        assert_eq!(index.sum(Span::ALL).count, plain.len() as u64);
    }

    #[test]
    fn replacing_matches_a_map_however_the_positions_are_distributed() {
        let even = |n| Position(mix(n), 0);
        let exponential = |n: u64| Position(1 << (n % 64), n);
        let extreme = |n: u64| Position(if n < 1000 { 0 } else { u64::MAX }, n);
        for position_of in [even, exponential, extreme] {
            let mut rng = Rng::seeded(3);
            let mut index = ChecksumIndex::default();
            let mut plain = std::collections::BTreeMap::new();
            for i in 0..4000 {
                let position = position_of(u64::from(rng.below(2000)));
                assert_eq!(index.replace(position, i, i), plain.insert(position, i));
            }
            assert!(index.iter(Span::ALL).eq(plain.iter().map(|(position, i)| (*position, i))));
            let sum = Checksum { count: plain.len() as u64, prints: plain.values().sum() };
            assert_eq!(index.sum(Span::ALL), sum);
        }
    }

    #[test]
    fn in_order_inserts_fill_blocks_completely() {
        let mut index = ChecksumIndex::default();
        (1..=10 * MAX_BLOCK_LEN as u64).for_each(|i| index.insert(Position(i, 0), i, ()));
        assert_eq!(index.blocks.len(), 10);
        assert_eq!(
            index.sum(Span { from: Position(1, 0), upto: Position(4, 0) }),
            Checksum { count: 3, prints: 6 }
        );
        (1..=10 * MAX_BLOCK_LEN as u64)
            .for_each(|i| assert!(index.remove(Position(i, 0), |_, ()| true).is_some()));
        assert!(
            index.is_empty()
                && index.blocks.is_empty()
                && index.sum(Span::ALL) == Checksum::default()
        );
    }
}
