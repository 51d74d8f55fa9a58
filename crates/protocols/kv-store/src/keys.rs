use crate::row::Row;
use std::cmp::Ordering;
use std::ops::Bound;

/// The maximum number of rows in a block. A full block is split.
const MAX_BLOCK_ROWS: usize = 512;
/// The number of rows by which a block's capacity grows. Doubling would often leave half of it
/// unused.
const GROWTH_STEP: usize = 32;

/// An index of the rows in key byte order. It costs 21 bytes per row; a tree would take 50% more.
///
/// The index is a list of sorted blocks: a lookup is two binary searches, and an insert moves half
/// a block on average. With a million rows most are not in cache, so a block is searched through a
/// contiguous array of the four bytes that follow its keys' common prefix.
///
/// `T` is a row, or a row with further fields.
#[derive(Debug)]
pub struct KeyIndex<T = Row> {
    blocks: Vec<Block<T>>,
    len: usize,
}

#[derive(Debug)]
struct Block<T> {
    /// A lower bound on this block's keys, greater than all keys in the previous block. Empty for
    /// the first block.
    from: Box<[u8]>,
    rows: Vec<T>,
    /// The length of the prefix that all keys in the block share.
    prefix_len: usize,
    /// For each row, the four key bytes after the common prefix, as a big-endian integer.
    heads: Vec<u32>,
}

impl<T: AsRef<Row>> Block<T> {
    fn new(from: &[u8], rows: Vec<T>) -> Block<T> {
        let mut block = Block { from: from.into(), rows, prefix_len: 0, heads: Vec::new() };
        block.reindex();
        block
    }

    /// Recomputes the common prefix and `heads`.
    fn reindex(&mut self) {
        let [Some(first), Some(last)] = [self.rows.first(), self.rows.last()] else { return };
        let pairs = key_of(first).iter().zip(key_of(last));
        self.prefix_len = pairs.take_while(|(one, other)| one == other).count();
        self.heads = Vec::with_capacity(self.rows.capacity());
        self.heads.extend(self.rows.iter().map(|row| head(&key_of(row)[self.prefix_len..])));
    }

    /// Returns the index of `key`, or its insertion point as the error.
    fn find(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(first) = self.rows.first() else { return Err(0) };
        let shared_len = key.len().min(self.prefix_len);
        match key[..shared_len].cmp(&key_of(first)[..self.prefix_len]) {
            Ordering::Less => return Err(0),
            Ordering::Greater => return Err(self.rows.len()),
            Ordering::Equal => {}
        }
        let head = head(&key[shared_len..]);
        let from = self.heads.partition_point(|other| *other < head);
        let same = self.heads[from..].partition_point(|other| *other == head);
        let found = self.rows[from..from + same].binary_search_by(|row| key_of(row).cmp(key));
        found.map(|i| from + i).map_err(|i| from + i)
    }

    fn insert(&mut self, i: usize, row: T) {
        if self.rows.len() == self.rows.capacity() {
            self.rows.reserve_exact(GROWTH_STEP);
            self.heads.reserve_exact(GROWTH_STEP);
        }
        let first = self.rows.first().unwrap_or(&row);
        let has_prefix = key_of(&row).starts_with(&key_of(first)[..self.prefix_len]);
        self.heads.insert(i, if has_prefix { head(&key_of(&row)[self.prefix_len..]) } else { 0 });
        self.rows.insert(i, row);
        // The first few keys of a sequence share a longer prefix than later ones, so the prefix is
        // recomputed as the block grows.
        if !has_prefix || self.rows.len().is_power_of_two() {
            self.reindex();
        }
    }

    fn remove(&mut self, i: usize) {
        self.rows.remove(i);
        self.heads.remove(i);
    }
}

#[inline]
fn key_of(row: &impl AsRef<Row>) -> &[u8] {
    row.as_ref().key_bytes()
}

/// Returns the first four bytes, zero-padded, as an integer that sorts in byte order.
fn head(bytes: &[u8]) -> u32 {
    u32::from_be_bytes(padded(bytes))
}

fn padded<const N: usize>(bytes: &[u8]) -> [u8; N] {
    let mut head = [0; N];
    let length = bytes.len().min(N);
    head[..length].copy_from_slice(&bytes[..length]);
    head
}

impl<T> Default for KeyIndex<T> {
    fn default() -> Self {
        KeyIndex { blocks: Vec::new(), len: 0 }
    }
}

impl KeyIndex {
    /// Builds the index of rows with distinct keys, several times faster than inserting them in a
    /// random order.
    pub(crate) fn of(rows: Vec<Row>) -> KeyIndex {
        let first = rows.first().map_or(&[][..], Row::key_bytes);
        let shared = |row: &Row| first.iter().zip(key_of(row)).take_while(|(a, b)| a == b).count();
        let prefix_len = rows.iter().map(shared).min().unwrap_or(0);
        // Most comparisons then end at the head, without reading a row that is not in cache.
        let with_head = |row: Row| (u128::from_be_bytes(padded(&key_of(&row)[prefix_len..])), row);
        let mut sorted = Vec::from_iter(rows.into_iter().map(with_head));
        sorted.sort_unstable_by(|a, b| {
            a.0.cmp(&b.0).then_with(|| a.1.key_bytes().cmp(b.1.key_bytes()))
        });
        let mut index = KeyIndex::default();
        index.insert_run(sorted.into_iter().map(|(_, row)| row));
        index
    }
}

impl<T: AsRef<Row>> KeyIndex<T> {
    /// Inserts rows without comparing them. Their keys must ascend, and the index must have no key
    /// from the first of them to the last.
    pub fn insert_run(&mut self, run: impl ExactSizeIterator<Item = T>) {
        self.len += run.len();
        let mut run = run.peekable();
        let Some(first) = run.peek() else { return };
        let (at, i) = self.before(key_of(first));
        let mut later = self.blocks.split_off(at).into_iter();
        let mut lower = later.next().map(|block| block.rows).unwrap_or_default();
        let upper = lower.split_off(i);
        let mut rows = lower.into_iter().chain(run).chain(upper).peekable();
        while let Some(first) = rows.peek() {
            let from = if self.blocks.is_empty() { Vec::new() } else { key_of(first).to_vec() };
            self.blocks.push(Block::new(&from, rows.by_ref().take(MAX_BLOCK_ROWS).collect()));
        }
        // The run may have passed the lower bound of the next block.
        let next = later.next().map(|next| Block { from: key_of(&next.rows[0]).into(), ..next });
        self.blocks.extend(next.into_iter().chain(later));
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the row with this key.
    pub fn get(&self, key: &[u8]) -> Option<&T> {
        let (at, i) = self.find(key);
        self.blocks.get(at)?.rows.get(i.ok()?)
    }

    /// Inserts a row. Returns `true` if it replaced a row with the same key.
    pub fn replace(&mut self, row: T) -> bool {
        if self.blocks.is_empty() {
            self.blocks.push(Block::new(&[], Vec::new()));
        }
        let (mut at, i) = self.find(key_of(&row));
        let mut i = match i {
            Ok(i) => {
                self.blocks[at].rows[i] = row;
                return true;
            }
            Err(i) => i,
        };
        if self.blocks[at].rows.len() == MAX_BLOCK_ROWS {
            // An append past the last key starts a new block, so that sequential inserts leave full
            // blocks.
            let is_last = i == MAX_BLOCK_ROWS && at + 1 == self.blocks.len();
            let half = if is_last { MAX_BLOCK_ROWS } else { MAX_BLOCK_ROWS / 2 };
            let rest = self.blocks[at].rows.split_off(half);
            if !is_last {
                self.blocks[at].rows.shrink_to_fit();
                self.blocks[at].reindex();
            }
            let from = key_of(rest.first().unwrap_or(&row)).to_vec();
            self.blocks.insert(at + 1, Block::new(&from, rest));
            if i > half || is_last {
                at += 1;
                i -= half;
            }
        }
        self.blocks[at].insert(i, row);
        self.len += 1;
        false
    }

    /// Removes the row with this key, if there is one.
    pub fn remove(&mut self, key: &[u8]) {
        let (at, Ok(i)) = self.find(key) else { return };
        self.blocks[at].remove(i);
        self.len -= 1;
        if self.blocks[at].rows.is_empty() {
            self.blocks.remove(at);
            if let Some(first) = self.blocks.first_mut() {
                first.from = Box::default();
            }
        }
    }

    /// Returns the rows between two bounds, in key order.
    pub fn range(
        &self,
        from: Bound<&[u8]>,
        to: Bound<&[u8]>,
    ) -> impl Iterator<Item = &T> + use<'_, T> {
        let start = match from {
            Bound::Unbounded => (0, 0),
            Bound::Included(key) => self.before(key),
            Bound::Excluded(key) => self.after(key),
        };
        let end = start.max(match to {
            Bound::Unbounded => (self.blocks.len(), 0),
            Bound::Included(key) => self.after(key),
            Bound::Excluded(key) => self.before(key),
        });
        self.blocks.iter().enumerate().take(end.0 + 1).skip(start.0).flat_map(move |(at, block)| {
            let from = if at == start.0 { start.1 } else { 0 };
            let to = if at == end.0 { end.1 } else { block.rows.len() };
            &block.rows[from..to]
        })
    }

    /// Returns the block and index at which the keys below `key` end.
    fn before(&self, key: &[u8]) -> (usize, usize) {
        let (at, i) = self.find(key);
        (at, i.unwrap_or_else(|i| i))
    }

    /// Returns the block and index at which the keys above `key` begin.
    fn after(&self, key: &[u8]) -> (usize, usize) {
        let (at, i) = self.find(key);
        (at, i.map_or_else(|i| i, |i| i + 1))
    }

    /// Returns the block that `key` belongs to, and its index or insertion point in that block.
    fn find(&self, key: &[u8]) -> (usize, Result<usize, usize>) {
        let at = self.blocks.partition_point(|block| *block.from <= *key).saturating_sub(1);
        (at, self.blocks.get(at).map_or(Err(0), |block| block.find(key)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::version::Version;
    use bruit_proto::Rng;
    use std::collections::BTreeSet;

    fn row(key: &str, value: &str) -> Row {
        Row::new(Version::default(), None, key, value.as_bytes())
    }

    /// Compares the index with a `BTreeSet` across several blocks, including emptying the first and
    /// the last block.
    #[test]
    fn index_matches_a_sorted_set() {
        let (mut rng, mut keys, mut model) = (Rng::seeded(5), KeyIndex::default(), BTreeSet::new());
        for round in 0..12_000u32 {
            // The index grows, shrinks from both ends, and grows again.
            let key =
                format!("{:04}", if round % 3 == 0 { rng.below(500) } else { rng.below(5000) });
            if round / 4000 != 1 {
                assert_eq!(keys.replace(row(&key, "")), !model.insert(key));
            } else if let Some(key) =
                if round % 2 == 0 { model.pop_first() } else { model.pop_last() }
            {
                keys.remove(key.as_bytes());
                keys.remove(key.as_bytes());
            }
            assert_eq!(keys.len(), model.len());
            if round % 500 == 0 {
                let key = format!("{:04}", rng.below(5000));
                assert_eq!(
                    keys.get(key.as_bytes()).map(Row::key),
                    model.get(&key).map(String::as_str)
                );
                let end = format!("{key}5").max(format!("{:04}", rng.below(5000)));
                let bounds = |key| [Bound::Included(key), Bound::Excluded(key), Bound::Unbounded];
                for from in bounds(&key) {
                    for to in bounds(&end) {
                        let rows = keys.range(from.map(String::as_bytes), to.map(String::as_bytes));
                        let expected = model.range::<String, _>((from, to));
                        assert!(rows.map(Row::key).eq(expected), "{from:?} {to:?}");
                    }
                }
            }
        }
        assert!(keys.blocks.len() > 4);
        let first = model.first().expect("the set is not empty");
        assert!(keys.replace(row(first, "new")));
        assert_eq!(keys.get(first.as_bytes()).map(Row::value), Some(&b"new"[..]));
    }

    #[test]
    fn an_index_that_is_built_at_once_is_sorted_and_takes_inserts() {
        let mut rng = Rng::seeded(5);
        for count in [0, 1, MAX_BLOCK_ROWS, 3 * MAX_BLOCK_ROWS + 1] {
            // Some keys differ only beyond the head, or only in length.
            let key = |i| format!("app/{}{}", ["", "\0", &"x".repeat(20)][i % 3], i / 3);
            let mut rows = Vec::from_iter((0..count).map(|i| row(&key(i), "")));
            rows.sort_by_cached_key(|_| rng.bits());
            let mut keys = KeyIndex::of(rows);
            let mut model = BTreeSet::from_iter((0..count).map(key));
            for added in ["", "app/1x", "z"] {
                assert_eq!(keys.replace(row(added, "")), !model.insert(added.into()));
            }
            assert_eq!(keys.len(), model.len());
            assert!(keys.range(Bound::Unbounded, Bound::Unbounded).map(Row::key).eq(&model));
            assert!(model.iter().all(|key| keys.get(key.as_bytes()).is_some()));
        }
    }

    #[test]
    fn a_run_fills_any_gap() {
        let key = |i| format!("{i:04}");
        let rows = |range: std::ops::Range<usize>| range.map(|i| row(&key(i), ""));
        for gap in [0..0, 0..700, 100..101, 400..600, 512..1024, 520..1900, 1500..2000, 0..2000] {
            let mut keys = KeyIndex::of(rows(0..2000).collect());
            for i in gap.clone() {
                keys.remove(key(i).as_bytes());
            }
            keys.insert_run(rows(gap.clone()));
            let all = keys.range(Bound::Unbounded, Bound::Unbounded);
            assert!(keys.len() == 2000 && all.cloned().eq(rows(0..2000)), "{gap:?}");
            assert!((0..2000).all(|i| keys.get(key(i).as_bytes()).is_some()), "{gap:?}");
        }
    }

    #[test]
    fn sequential_inserts_fill_their_blocks() {
        let mut keys = KeyIndex::default();
        (0..10 * MAX_BLOCK_ROWS).for_each(|i| _ = keys.replace(row(&format!("{i:05}"), "")));
        assert!(
            keys.blocks.len() == 10
                && keys.blocks.iter().all(|block| block.rows.capacity() == MAX_BLOCK_ROWS)
        );
    }
}
