//! Sets of sequence numbers.

use bruit_proto::{Malformed, Reader, Wire, mix, put_varint};
use std::ops::Range;

/// The most ranges in a set. A node that loses a quarter of the datagrams has about 40 before
/// repair fills the gaps. Beyond the limit it forgets the highest, whose cells it is sent again.
const MAX_RANGES: usize = 100;

/// The sequence numbers of the updates of a column that a node has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sequences {
    /// Ascending, with a gap between any two.
    ranges: Vec<Range<u64>>,
}

impl Sequences {
    /// Adds the numbers in a range, which must not be empty.
    pub fn insert(&mut self, new: Range<u64>) {
        let first = self.ranges.partition_point(|range| range.end < new.start);
        let end = self.ranges.partition_point(|range| range.start <= new.end);
        if first == end {
            self.ranges.insert(first, new);
            self.ranges.truncate(MAX_RANGES);
        } else {
            self.ranges[first] =
                new.start.min(self.ranges[first].start)..new.end.max(self.ranges[end - 1].end);
            self.ranges.drain(first + 1..end);
        }
    }

    pub(crate) fn extend(&mut self, other: &Sequences) {
        for range in &other.ranges {
            self.insert(range.clone());
        }
    }

    /// Returns the number after the highest one.
    pub(crate) fn end(&self) -> u64 {
        self.ranges.last().map_or(0, |range| range.end)
    }

    pub(crate) fn contains(&self, number: u64) -> bool {
        self.covers(number..number + 1)
    }

    /// Returns whether this set has all numbers of `other` that are below `end`.
    pub(crate) fn includes(&self, other: &Sequences, end: u64) -> bool {
        let mut below = other.ranges.iter().take_while(|range| range.start < end);
        below.all(|range| self.covers(range.start..range.end.min(end)))
    }

    pub(crate) fn checksum(&self, seed: u64) -> u64 {
        self.ranges.iter().fold(seed, |sum, range| mix(mix(sum ^ range.start) ^ range.end))
    }

    fn covers(&self, numbers: Range<u64>) -> bool {
        let at = self.ranges.partition_point(|range| range.end < numbers.end);
        self.ranges.get(at).is_some_and(|range| range.start <= numbers.start)
    }
}

/// Encoded as the number of ranges, and the gap before each and its length as varints.
impl Wire for Sequences {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.ranges.len() as u8);
        let mut previous = 0;
        for range in &self.ranges {
            put_varint(out, range.start - previous);
            put_varint(out, range.end - range.start);
            previous = range.end;
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Sequences, Malformed> {
        const INVALID: Malformed = Malformed("invalid sequence numbers of counts");
        let mut sequences = Sequences::default();
        for _ in 0..input.u8()? {
            let start = sequences.end().checked_add(input.varint()?).ok_or(INVALID)?;
            let end = start.checked_add(input.varint()?).filter(|end| *end > start);
            sequences.insert(start..end.ok_or(INVALID)?);
        }
        Ok(sequences)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;
    use std::collections::BTreeSet;

    fn random(rng: &mut Rng) -> (Sequences, BTreeSet<u64>) {
        let mut sequences = Sequences::default();
        let mut plain = BTreeSet::new();
        for _ in 0..rng.below(20) {
            let start = u64::from(rng.below(30));
            let range = start..start + 1 + u64::from(rng.below(4));
            plain.extend(range.clone());
            sequences.insert(range);
        }
        (sequences, plain)
    }

    #[test]
    fn behaves_like_a_set() {
        let mut rng = Rng::seeded(1);
        for _ in 0..2000 {
            let (mut one, plain_one) = random(&mut rng);
            let (other, plain_other) = random(&mut rng);
            let end = rng.below(35).into();
            assert_eq!(
                one.includes(&other, end),
                plain_other.range(..end).all(|number| plain_one.contains(number))
            );
            one.extend(&other);
            let members = BTreeSet::from_iter((0..40).filter(|number| one.contains(*number)));
            assert_eq!(members, &plain_one | &plain_other);
            assert!(one.ranges.windows(2).all(|pair| pair[0].end < pair[1].start));
        }
    }

    #[test]
    fn too_many_gaps_forget_the_highest_numbers() {
        let mut sequences = Sequences::default();
        for number in (0..1000).step_by(2) {
            sequences.insert(number..number + 1);
        }
        assert_eq!(sequences.ranges.len(), MAX_RANGES);
        assert!(sequences.contains(0) && !sequences.contains(998));
    }
}
