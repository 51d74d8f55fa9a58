//! A rateless invertible Bloom lookup table (IBLT): Yang, Gilad, Alizadeh, "Practical Rateless Set
//! Reconciliation", SIGCOMM 2024.
//!
//! Each element of a set is a 128-bit *symbol*. A *cell* is the XOR of the symbols that map to it.
//! All symbols map to the first cell, and progressively fewer to later ones. XORing the cells of
//! two sets cancels their common elements and leaves the cells of the symmetric difference. A cell
//! with a single symbol (a *pure* cell) is recognised by that symbol's checksum. Removing the
//! symbol from all its cells makes other cells pure, a process called *peeling*.
//!
//! About 1.36 cells per difference suffice, regardless of the size of the sets. A receiver that
//! cannot decode requests more cells, so the number of differences need not be known in advance.
//!
//! Here a symbol consists of a version's 64-bit key hash, 32 bits of its fingerprint, and a 32-bit
//! checksum of both. The key hash locates the item in the existing index, which also shows which
//! side holds a decoded symbol, so cells need no counts.

use bruit_proto::mix;

/// The representation of a version in a [`RatelessIblt`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Symbol {
    /// The hash of the version's key.
    pub key_hash: u64,
    /// The low 32 bits of the version's fingerprint.
    pub fingerprint: u32,
}

impl Symbol {
    /// Creates the symbol of a version from its key hash and
    /// [fingerprint](crate::Version::fingerprint).
    pub fn new(key_hash: u64, fingerprint: u64) -> Self {
        Symbol { key_hash, fingerprint: fingerprint as u32 }
    }

    fn bits(self) -> u128 {
        let check =
            mix(self.key_hash ^ mix(u64::from(self.fingerprint) ^ 0x9E37_79B9_7F4A_7C15)) as u32;
        u128::from(self.key_hash) << 64 | u128::from(self.fingerprint) << 32 | u128::from(check)
    }

    /// Returns the symbol in a pure cell. Any other cell passes this test with a probability of
    /// 2^-32.
    fn from_pure_cell(cell: u128) -> Option<Symbol> {
        let symbol = Symbol { key_hash: (cell >> 64) as u64, fingerprint: (cell >> 32) as u32 };
        (cell != 0 && symbol.bits() == cell).then_some(symbol)
    }

    /// Returns the infinite ascending sequence of cells that the symbol maps to.
    fn cells(self) -> impl Iterator<Item = usize> {
        let mut rng_state = self.key_hash ^ u64::from(self.fingerprint).rotate_left(32);
        let mut next = 0u32;
        std::iter::from_fn(move || {
            let at = next;
            rng_state = rng_state.wrapping_add(0x9E37_79B9_7F4A_7C15);
            next = at.saturating_add(gap(at, (mix(rng_state) >> 32) as u32));
            Some(at as usize)
        })
    }
}

/// Returns the distance from cell `at` to a symbol's next cell, given 32 random bits.
///
/// By section 4.2, a symbol maps to cell i with probability 1 / (1 + i / 2) if the gap is
/// `(i + 1.5) (r^-0.5 - 1)`, rounded up, with r uniform in (0, 1]. Square root and division are
/// correctly rounded, so the result is the same on every machine.
fn gap(at: u32, bits: u32) -> u32 {
    // The square root of 2^-32 is 2^-16.
    let root = 65_536.0 / (f64::from(bits) + 1.0).sqrt();
    ((f64::from(at) + 1.5) * (root - 1.0)) as u32 + 1
}

/// The first cells of a set's rateless IBLT, maintained incrementally. It takes 256 KiB, and each
/// element touches about 18 cells.
#[derive(Clone, Debug)]
pub struct RatelessIblt {
    cells: Vec<u128>,
    /// The number of symbols in each of the first cells, modulo 256.
    counts: [u8; RatelessIblt::COUNTED],
}

impl Default for RatelessIblt {
    fn default() -> Self {
        RatelessIblt { cells: vec![0; RatelessIblt::CELLS], counts: [0; RatelessIblt::COUNTED] }
    }
}

impl RatelessIblt {
    /// The number of cells maintained, which is enough for 11,700 differences.
    pub const CELLS: usize = 1 << 14;
    /// The number of cells whose symbols are counted. The estimate based on them has a relative
    /// error of sqrt(2 / 128) = 1/8.
    pub const COUNTED: usize = 128;

    /// Adds an element.
    pub fn insert(&mut self, symbol: Symbol) {
        self.toggle(symbol, 1);
    }

    /// Removes an element, which must have been added before.
    pub fn remove(&mut self, symbol: Symbol) {
        self.toggle(symbol, u8::MAX);
    }

    fn toggle(&mut self, symbol: Symbol, delta: u8) {
        let bits = symbol.bits();
        for at in symbol.cells() {
            let Some(cell) = self.cells.get_mut(at) else { return };
            *cell ^= bits;
            if let Some(count) = self.counts.get_mut(at) {
                *count = count.wrapping_add(delta);
            }
        }
    }

    /// Returns the cells.
    pub fn cells(&self) -> &[u128] {
        &self.cells
    }

    /// Returns the number of symbols in each of the first cells, modulo 256.
    pub fn counts(&self) -> &[u8; RatelessIblt::COUNTED] {
        &self.counts
    }

    /// Estimates the number of differences between this set of `local_len` elements and a remote
    /// set of `remote_len` elements with the given `counts`.
    ///
    /// A differing element maps to a cell with a known probability r, on one side or the other.
    /// After subtracting what the set sizes explain, the squared difference of a cell's counts is
    /// therefore expected to be r (1 - r) times the number of differences. With counts modulo 256
    /// this holds up to about 20,000. Beyond that, the estimate still exceeds what the table can
    /// decode.
    pub fn estimate(
        &self,
        local_len: u64,
        counts: &[u8; RatelessIblt::COUNTED],
        remote_len: u64,
    ) -> u64 {
        let size_difference = local_len as f64 - remote_len as f64;
        let square = |at: usize| {
            let density = DENSITY[at];
            let seen = self.counts[at].wrapping_sub(counts[at]);
            let expected = size_difference * density;
            let rounded = expected.round();
            // Cast through `i64` so that values above 255 wrap instead of saturating.
            let deviation =
                f64::from(seen.wrapping_sub(rounded as i64 as u8) as i8) + rounded - expected;
            deviation * deviation / (density * (1.0 - density))
        };
        let sum: f64 = (1..RatelessIblt::COUNTED).map(square).sum();
        (sum / (RatelessIblt::COUNTED - 1) as f64).round() as u64
    }

    /// Returns the number of cells that decode `differences` differences in 90% of cases: 1.36
    /// each, plus a measured margin that matters for small numbers. The receiver requests more
    /// cells if decoding fails.
    pub fn cells_needed(differences: u64) -> usize {
        let n = differences as f64;
        (1.36 * n + 2.0 * n.sqrt()).ceil() as usize + 1
    }

    /// Decodes the symmetric difference from the first cells of a remote set, some of which may be
    /// missing. Returns `None` if the cells do not suffice.
    ///
    /// Time and memory are bounded for any input: it finds at most one symbol per cell, and makes
    /// at most 64 updates per cell. Only a checksum of the sets can confirm that the result is
    /// correct and complete.
    pub fn difference(&self, theirs: &[Option<u128>]) -> Option<Vec<Symbol>> {
        let mut cells: Vec<_> = theirs
            .iter()
            .zip(&self.cells)
            .map(|(theirs, mine)| theirs.map(|cell| cell ^ mine))
            .collect();
        let mut found = Vec::new();
        let mut work = 64 * cells.len();
        let mut candidates: Vec<usize> = (0..cells.len()).rev().collect();
        while let Some(at) = candidates.pop() {
            let Some(symbol) = cells[at].and_then(Symbol::from_pure_cell) else { continue };
            if found.len() == cells.len() {
                return None;
            }
            found.push(symbol);
            for at in symbol.cells().take_while(|at| *at < theirs.len().min(self.cells.len())) {
                work = work.checked_sub(1)?;
                if let Some(cell) = &mut cells[at] {
                    *cell ^= symbol.bits();
                    candidates.push(at);
                }
            }
        }
        cells.iter().flatten().all(|cell| *cell == 0).then_some(found)
    }
}

/// The probability that a symbol maps to each of the first cells.
///
/// The paper's 1 / (1 + i / 2) assumes gaps that are not rounded up. This table instead sums over
/// the symbol's previous cell i, from which the gap exceeds g with probability
/// `((i + 1.5) / (i + 1.5 + g))^2`.
const DENSITY: [f64; RatelessIblt::COUNTED] = {
    let mut density = [0.0; RatelessIblt::COUNTED];
    density[0] = 1.0;
    let mut at = 1;
    while at < RatelessIblt::COUNTED {
        let mut before = 0;
        while before < at {
            let from = before as f64 + 1.5;
            let to = at as f64 + 1.5;
            let at_least = from / (to - 1.0);
            let beyond = from / to;
            density[at] += density[before] * (at_least * at_least - beyond * beyond);
            before += 1;
        }
        at += 1;
    }
    density
};

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;

    fn symbol(i: u64) -> Symbol {
        Symbol::new(mix(i + 1), mix(!i))
    }

    /// Builds two sets with `common` shared elements, and `differ` further elements that alternate
    /// between them.
    fn sides(common: u64, differ: u64, seed: u64) -> [RatelessIblt; 2] {
        let mut first = RatelessIblt::default();
        (0..common).for_each(|i| first.insert(symbol(i)));
        let mut sides = [first.clone(), first];
        (0..differ).for_each(|i| sides[(i % 2) as usize].insert(symbol((seed + 1) << 32 | i)));
        sides
    }

    fn prefix(table: &RatelessIblt, cells: usize) -> Vec<Option<u128>> {
        table.cells()[..cells].iter().copied().map(Some).collect()
    }

    #[test]
    fn remove_undoes_insert() {
        let [mut one, other] = sides(100, 9, 0);
        (0..9).step_by(2).for_each(|i| one.remove(symbol(1 << 32 | i)));
        (1..9).step_by(2).for_each(|i| one.insert(symbol(1 << 32 | i)));
        assert_eq!((one.cells(), one.counts()), (other.cells(), other.counts()));
        assert_eq!(one.difference(&prefix(&other, 1)), Some(vec![]));
    }

    /// Section 7.1 reports 1.72 cells per difference for small differences, falling to 1.35.
    #[test]
    fn decoding_overhead_matches_the_paper() {
        for (differ, runs, max_each) in
            [(1, 100, 1.0), (10, 100, 2.0), (100, 40, 1.5), (1_000, 10, 1.42), (10_000, 1, 1.4)]
        {
            let (mut needed, mut decoded) = (0, 0);
            for seed in 0..runs {
                let [one, other] = sides(50, differ, seed);
                let decodes = |cells: usize| one.difference(&prefix(&other, cells)).is_some();
                // Binary search works because more cells nearly always decode if fewer do, except
                // close to the threshold.
                let (mut few, mut many) = (0, RatelessIblt::CELLS);
                while few + 1 < many {
                    let at = few.midpoint(many);
                    if decodes(at) { many = at } else { few = at }
                }
                needed += many;
                decoded += u64::from(decodes(RatelessIblt::cells_needed(differ)));
                let mut found =
                    one.difference(&prefix(&other, many)).expect("this many cells decoded before");
                let mut expected: Vec<Symbol> =
                    (0..differ).map(|i| symbol((seed + 1) << 32 | i)).collect();
                found.sort_unstable();
                expected.sort_unstable();
                assert_eq!(found, expected);
            }
            let each = needed as f64 / (runs * differ) as f64;
            assert!(
                each <= max_each && decoded * 10 >= runs * 9,
                "{differ}: {each} cells each, {decoded} of {runs} runs decoded"
            );
        }
    }

    #[test]
    fn decoding_tolerates_missing_cells() {
        let [one, other] = sides(50, 300, 1);
        let mut cells = prefix(&other, 2 * RatelessIblt::cells_needed(300));
        cells[70..140].fill(None);
        assert_eq!(one.difference(&cells).map(|found| found.len()), Some(300));
    }

    #[test]
    fn counts_estimate_the_number_of_differences() {
        for (common, differ) in [(0, 40), (1_000, 100), (50_000, 1_000), (0, 10_000), (0, 20_000)] {
            let (mut sum, mut squares, runs) = (0.0, 0.0, 30);
            for seed in 0..runs {
                let [one, mut other] = sides(common, differ, seed);
                // Make the sets differ in size.
                (0..common / 2)
                    .for_each(|i| other.remove(symbol((i + seed * common / 30) % common)));
                let [mine, theirs] = [common + differ / 2, common - common / 2 + differ / 2];
                let seen = one.estimate(mine, other.counts(), theirs) as f64
                    / (differ + common / 2) as f64;
                (sum, squares) = (sum + seen, squares + (seen - 1.0) * (seen - 1.0));
            }
            let (mean, deviation) =
                (sum / f64::from(runs as u32), (squares / f64::from(runs as u32)).sqrt());
            assert!(
                (mean - 1.0).abs() < 0.15 && deviation < 0.25,
                "{common} {differ}: {mean} {deviation}"
            );
        }
    }

    /// For arbitrary input, decoding terminates and finds at most one symbol per cell.
    #[test]
    fn decoding_arbitrary_cells_is_bounded() {
        let (table, mut rng) = (sides(20, 0, 0)[0].clone(), Rng::seeded(5));
        for case in 0..400 {
            let n = rng.below(200) as usize + 1;
            let hostile: Vec<Option<u128>> = (0..n)
                .map(|at| match rng.below(4) {
                    // A symbol in cells that it does not map to: peeling it from one cell makes it
                    // appear in others.
                    0 | 1 => Some(symbol(case % 3).bits() ^ table.cells()[at]),
                    2 => Some(u128::from(rng.bits()) << 64 | u128::from(rng.bits())),
                    _ => None,
                })
                .collect();
            assert!(table.difference(&hostile).is_none_or(|found| found.len() <= n));
        }
        let everywhere = vec![Some(symbol(1).bits()); RatelessIblt::CELLS + 5];
        assert_eq!(RatelessIblt::default().difference(&everywhere), None);
    }
}
