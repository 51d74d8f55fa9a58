use crate::{Reader, put_bytes, varint_size};
use std::fmt;

/// The size of a block: 16 KiB. A lookup scans one block, and a larger row has a block of its own.
const BLOCK: usize = 16 << 10;

/// Key-value rows in key order, packed into blocks with about two bytes of overhead per row.
///
/// [`Restored`](crate::Restored) holds its rows in this form. Operations that consume the rows free
/// each block as they pass it, so converting millions of rows into another structure does not need
/// memory for both.
#[derive(Clone, Default)]
pub struct SortedRows {
    /// Each block holds at least one row: key and value, both with a length prefix.
    blocks: Vec<Vec<u8>>,
}

/// Returns the key and value of the row at `at`, and advances `at` to the next row.
fn next_row<'a>(block: &'a [u8], at: &mut usize) -> Option<(&'a [u8], &'a [u8])> {
    let mut input = Reader::new(&block[*at..]);
    let row = (input.bytes(usize::MAX).ok()?, input.bytes(usize::MAX).ok()?);
    *at = block.len() - input.rest().len();
    Some(row)
}

fn rows(block: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    let mut at = 0;
    std::iter::from_fn(move || next_row(block, &mut at))
}

fn first_key(block: &[u8]) -> &[u8] {
    rows(block).next().expect("no block is empty").0
}

impl SortedRows {
    /// Adds a row. Its key must be greater than all keys so far, or lookups give wrong results.
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        let size = varint_size(key.len() as u64)
            + key.len()
            + varint_size(value.len() as u64)
            + value.len();
        let block = self.block_with_space(size);
        put_bytes(block, key);
        put_bytes(block, value);
    }

    fn block_with_space(&mut self, size: usize) -> &mut Vec<u8> {
        if self.blocks.last().is_none_or(|block| block.capacity() - block.len() < size) {
            self.push_block(Vec::with_capacity(size.max(BLOCK)));
        }
        self.blocks.last_mut().expect("a block with enough space was added")
    }

    /// Adds rows that are already encoded.
    fn push_encoded(&mut self, rows: &[u8]) {
        if !rows.is_empty() {
            self.block_with_space(rows.len()).extend_from_slice(rows);
        }
    }

    fn push_block(&mut self, block: Vec<u8>) {
        if let Some(last) =
            self.blocks.last_mut().filter(|last| last.capacity() - last.len() > BLOCK / 32)
        {
            last.shrink_to_fit();
        }
        self.blocks.push(block);
    }

    /// Sets the keys that come with a value and removes the others. `changes` must be in key order,
    /// without duplicates.
    pub fn apply<'a>(&mut self, changes: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>) {
        let mut changes = changes.peekable();
        let mut blocks = std::mem::take(&mut self.blocks).into_iter().peekable();
        while let Some(block) = blocks.next() {
            let is_later = |key: &[u8]| blocks.peek().is_some_and(|next| key >= first_key(next));
            if changes.peek().map(|change| change.0).is_none_or(is_later) {
                self.push_block(block);
                continue;
            }
            // The unchanged rows from `copied` to `at` are copied in one piece.
            let mut copied = 0;
            let mut at = 0;
            let mut end = 0;
            while let Some((key, _)) = next_row(&block, &mut end) {
                while let Some(change) = changes.next_if(|change| change.0 <= key) {
                    self.push_encoded(&block[copied..at]);
                    copied = if change.0 == key { end } else { at };
                    if let Some(value) = change.1 {
                        self.push(change.0, value);
                    }
                }
                at = end;
            }
            self.push_encoded(&block[copied..]);
        }
        for (key, value) in changes.filter_map(|(key, value)| Some((key, value?))) {
            self.push(key, value);
        }
    }

    /// Returns the packed size of all rows, in bytes.
    pub fn size(&self) -> usize {
        self.blocks.iter().map(Vec::len).sum()
    }

    /// Returns whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Iterates over the rows in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.blocks.iter().flat_map(|block| rows(block))
    }

    /// Iterates over the values in key order, so that they can be overwritten in place.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut [u8]> {
        self.blocks.iter_mut().flat_map(|block| {
            let mut rest = block.as_mut_slice();
            std::iter::from_fn(move || {
                let mut end = 0;
                let length = next_row(rest, &mut end)?.1.len();
                Some(&mut rest.split_off_mut(..end)?[end - length..])
            })
        })
    }

    /// Passes each row to `convert`, in key order, and frees each block after its last row.
    pub fn into_map<T>(
        self,
        mut convert: impl FnMut(&[u8], &[u8]) -> T,
    ) -> impl Iterator<Item = T> {
        let mut blocks = self.blocks.into_iter();
        let mut block = Vec::new();
        let mut at = 0;
        std::iter::from_fn(move || {
            if at == block.len() {
                block = blocks.next()?;
                at = 0;
            }
            next_row(&block, &mut at).map(|(key, value)| convert(key, value))
        })
    }

    /// Returns the index of the block that contains `key`, or would contain it.
    fn block_of(&self, key: &[u8]) -> usize {
        self.blocks.partition_point(|block| first_key(block) <= key).saturating_sub(1)
    }

    /// Iterates over the rows whose keys are not less than `from`.
    pub(crate) fn iter_from(&self, from: Vec<u8>) -> impl Iterator<Item = (&[u8], &[u8])> {
        let blocks = &self.blocks[self.block_of(&from)..];
        blocks.iter().flat_map(|block| rows(block)).skip_while(move |row| *row.0 < *from)
    }

    /// Removes and returns the rows whose keys are not less than `from`.
    pub(crate) fn split_off(&mut self, from: &[u8]) -> SortedRows {
        let mut blocks = self.blocks.split_off(self.block_of(from)).into_iter();
        let mut rest = SortedRows::default();
        for (key, value) in rows(&blocks.next().unwrap_or_default()) {
            if key < from { self.push(key, value) } else { rest.push(key, value) }
        }
        rest.blocks.extend(blocks);
        rest
    }

    /// Adds rows whose keys are all greater than the keys so far.
    pub(crate) fn append(&mut self, later: SortedRows) {
        self.blocks.extend(later.blocks);
    }
}

impl fmt::Debug for SortedRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rng;
    use std::collections::BTreeMap;

    #[test]
    fn behaves_like_a_sorted_map() {
        let (mut rng, mut packed, mut model) =
            (Rng::seeded(1), SortedRows::default(), BTreeMap::new());
        let key = |rng: &mut Rng| {
            rng.below(3_000).to_be_bytes()[2 + rng.below(20) as usize / 18..].to_vec()
        };
        for round in 0..40 {
            let change = |rng: &mut Rng| {
                let length = if rng.below(100) == 0 { 2 * BLOCK } else { rng.below(200) as usize };
                (key(rng), (rng.below(4) > 0).then(|| vec![round; length]))
            };
            let changes: BTreeMap<_, _> =
                (0..[3, 500][usize::from(round % 2)]).map(|_| change(&mut rng)).collect();
            packed.apply(changes.iter().map(|(key, value)| (key.as_slice(), value.as_deref())));
            for (key, value) in changes {
                _ = if let Some(value) = value {
                    model.insert(key, value)
                } else {
                    model.remove(&key)
                };
            }
            let from = key(&mut rng);
            let later: Vec<_> = model
                .range(from.clone()..)
                .map(|(key, value)| (key.as_slice(), value.as_slice()))
                .collect();
            assert!(packed.iter_from(from.clone()).eq(later.iter().map(|row| (row.0, row.1))));
            let rest = packed.split_off(&from);
            assert!(rest.iter().eq(later));
            packed.append(rest);
        }
        assert!(packed.blocks.len() > 10);
        packed
            .values_mut()
            .chain(model.values_mut().map(Vec::as_mut_slice))
            .for_each(|value| value.fill(value.len() as u8));
        assert!(packed.into_map(|key, value| (key.to_vec(), value.to_vec())).eq(model));
    }
}
