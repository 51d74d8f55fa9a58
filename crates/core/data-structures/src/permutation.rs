use bruit_proto::mix;

/// A keyed permutation of `0..n` for any `n`, in constant memory. It applies a Feistel network over
/// the next even power of two until the result is in range (cycle walking: Black, Rogaway 2002,
/// "Ciphers with arbitrary finite domains").
///
/// It provides round-robin probing in random order (SWIM section 4.3) without a shuffled list of N
/// entries.
#[derive(Clone, Copy, Debug)]
pub struct Permutation {
    key: u64,
    n: u32,
    half_bits: u32,
}

const ROUNDS: u64 = 4;

impl Permutation {
    /// Creates the permutation of `0..n` that `key` selects.
    pub fn new(key: u64, n: u32) -> Permutation {
        let bits = 32 - n.saturating_sub(1).leading_zeros();
        Permutation { key, n, half_bits: bits.div_ceil(2).max(1) }
    }

    /// Returns `n`, the size of the domain.
    pub fn len(&self) -> u32 {
        self.n
    }

    /// Returns whether the domain is empty.
    pub fn is_empty(&self) -> bool {
        self.n == 0
    }

    /// Returns the image of `i`. This takes fewer than four passes on average, because the
    /// network's domain is smaller than 4 `n`.
    ///
    /// # Panics
    /// If `i` is not below [`len`](Permutation::len).
    pub fn get(&self, i: u32) -> u32 {
        assert!(i < self.n, "index {i} is out of range for a permutation of {}", self.n);
        let mut x = self.pass(u64::from(i));
        while x >= u64::from(self.n) {
            x = self.pass(x);
        }
        x as u32
    }

    fn pass(&self, x: u64) -> u64 {
        let mask = (1 << self.half_bits) - 1;
        let mut left = x >> self.half_bits;
        let mut right = x & mask;
        for round in 0..ROUNDS {
            left ^= mix(self.key ^ mix(right | round << 40)) & mask;
            std::mem::swap(&mut left, &mut right);
        }
        left << self.half_bits | right
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_a_bijection() {
        for n in (1..70).chain([255, 256, 257, 1000, 4097]) {
            let p = Permutation::new(u64::from(n) * 77, n);
            let mut seen = vec![false; n as usize];
            (0..n).for_each(|i| seen[p.get(i) as usize] = true);
            assert!(seen.iter().all(|s| *s), "{n}");
        }
    }

    #[test]
    fn different_keys_give_different_orders() {
        let order = |key| (0..100).map(|i| Permutation::new(key, 100).get(i)).collect::<Vec<_>>();
        assert_ne!(order(1), order(2));
    }
}
