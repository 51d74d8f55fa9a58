use bruit_proto::PeerId;
use std::collections::VecDeque;

/// Identifies a stream: the items published by one generation of one origin, numbered from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    /// The node that publishes the items.
    pub origin: PeerId,
    /// The origin's generation, drawn at random when it first publishes, so that a restarted origin
    /// starts a new stream.
    pub generation: u32,
}

/// The items that a node has of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The first missing sequence number. The node has all lower ones.
    pub next: u64,
    /// A bitmap of the sequence numbers after `next`, least significant bit first, without trailing
    /// zero bytes.
    pub have: Vec<u8>,
}

impl Report {
    /// Returns `true` if the report includes this sequence number.
    pub(crate) fn has(&self, seq: u64) -> bool {
        let Some(bit) = seq.checked_sub(self.next.saturating_add(1)) else {
            return seq < self.next;
        };
        let byte = usize::try_from(bit / 8).ok().and_then(|i| self.have.get(i));
        byte.is_some_and(|byte| byte >> (bit % 8) & 1 == 1)
    }

    /// Returns the highest sequence number that the report includes.
    pub(crate) fn highest(&self) -> u64 {
        let bits = self
            .have
            .last()
            .map_or(0, |last| self.have.len() as u64 * 8 - u64::from(last.leading_zeros()));
        if bits == 0 { self.next.saturating_sub(1) } else { self.next.saturating_add(bits) }
    }
}

/// A bounded window of the newest items of an origin.
#[derive(Debug)]
pub(crate) struct Stream<Id> {
    pub(crate) key: Key,
    /// The distance to the origin, in hops.
    pub(crate) hop: u8,
    /// The sequence number of the window's first slot.
    base: u64,
    /// The item id, if received, for each sequence number from `base` to the highest known.
    window: VecDeque<Option<Id>>,
}

impl<Id: Copy> Stream<Id> {
    pub(crate) fn new(key: Key) -> Self {
        Stream { key, hop: 1, base: 1, window: VecDeque::new() }
    }

    /// Returns the highest known sequence number, whether or not its item has arrived.
    pub(crate) fn highest(&self) -> u64 {
        self.base + self.window.len() as u64 - 1
    }

    /// Returns the first missing sequence number in or after the window.
    pub(crate) fn next(&self) -> u64 {
        self.missing().next().unwrap_or(self.highest() + 1)
    }

    /// Returns the sequence numbers in the window whose items are missing.
    pub(crate) fn missing(&self) -> impl Iterator<Item = u64> {
        (self.base..).zip(&self.window).filter(|(_, id)| id.is_none()).map(|(seq, _)| seq)
    }

    /// Returns the sequence numbers in the window whose items have arrived.
    pub(crate) fn present(&self) -> impl Iterator<Item = u64> {
        (self.base..).zip(&self.window).filter(|(_, id)| id.is_some()).map(|(seq, _)| seq)
    }

    pub(crate) fn get(&self, seq: u64) -> Option<Id> {
        let i = usize::try_from(seq.checked_sub(self.base)?).ok()?;
        self.window.get(i).copied().flatten()
    }

    /// Returns `true` if the item has arrived or is older than the window.
    pub(crate) fn has(&self, seq: u64) -> bool {
        seq < self.base || self.get(seq).is_some()
    }

    /// Extends the window to `highest`, keeping at most `max_len` slots. Returns the number of
    /// missing items that fell out of it.
    pub(crate) fn advance(&mut self, highest: u64, max_len: usize) -> u64 {
        let mut lost = 0;
        let first = highest.saturating_sub(max_len as u64) + 1;
        if first > self.highest() {
            lost = self.missing().count() as u64 + (first - self.highest() - 1);
            self.window.clear();
            self.base = first;
        }
        while self.highest() < highest {
            self.window.push_back(None);
        }
        while self.base < first {
            lost += u64::from(self.window.pop_front().flatten().is_none());
            self.base += 1;
        }
        lost
    }

    /// Adds an item that the local node publishes, and returns its sequence number.
    pub(crate) fn append(&mut self, id: Id, max_len: usize) -> u64 {
        let seq = self.highest() + 1;
        self.advance(seq, max_len);
        self.put(seq, id);
        self.hop = 0;
        seq
    }

    /// Stores an item's id, if its sequence number is within the window.
    pub(crate) fn put(&mut self, seq: u64, id: Id) {
        if let Some(place) =
            seq.checked_sub(self.base).and_then(|i| self.window.get_mut(i as usize))
        {
            *place = Some(id);
        }
    }

    pub(crate) fn report(&self) -> Report {
        let next = self.next();
        let mut have = Vec::new();
        for bit in self.present().filter(|seq| *seq > next).map(|seq| (seq - next - 1) as usize) {
            have.resize(have.len().max(bit / 8 + 1), 0);
            have[bit / 8] |= 1 << (bit % 8);
        }
        Report { next, have }
    }

    /// Returns the number of window slots.
    pub(crate) fn tracked_entries(&self) -> usize {
        self.window.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(have: &[u64], highest: u64, max_len: usize) -> Stream<u64> {
        let mut stream = Stream::new(Key { origin: PeerId(1), generation: 1 });
        stream.advance(highest, max_len);
        have.iter().for_each(|seq| stream.put(*seq, *seq));
        stream
    }

    #[test]
    fn report_lists_the_received_items() {
        for have in [
            &[][..],
            &[1, 2],
            &[2],
            &[1, 3, 12],
            &[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12],
            &[5, 12],
        ] {
            let stream = stream(have, 12, 64);
            let report = stream.report();
            (1..=13).for_each(|seq| {
                assert_eq!(report.has(seq), have.contains(&seq), "{seq} of {have:?}: {report:?}")
            });
            assert_eq!(report.highest(), have.last().copied().unwrap_or(0), "{have:?}");
            assert!(report.have.last() != Some(&0));
        }
    }

    #[test]
    fn window_is_bounded_and_counts_lost_items() {
        let mut stream = stream(&[1, 3], 4, 8);
        assert_eq!((stream.next(), stream.missing().collect::<Vec<_>>()), (2, vec![2, 4]));
        assert_eq!(stream.advance(11, 8), 1, "2 fell out");
        assert_eq!((stream.next(), stream.highest(), stream.tracked_entries()), (4, 11, 8));
        assert!(
            stream.has(2) && stream.has(3) && !stream.has(4),
            "items below the window count as received"
        );
        assert_eq!(
            stream.advance(1000, 8),
            8 + (992 - 11),
            "both missing and skipped items count as lost"
        );
        assert_eq!((stream.next(), stream.highest()), (993, 1000));
        stream.put(5, 5);
        assert_eq!(stream.get(5), None);
        assert_eq!(
            stream.advance(u64::MAX - 1, 8),
            u64::MAX - 1 - 1000,
            "a huge jump does not loop"
        );
    }
}
