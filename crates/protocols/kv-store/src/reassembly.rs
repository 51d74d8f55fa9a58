//! The updates that are arriving on the streams of [`push`](crate::push), and the reassembly of
//! their pieces.

use crate::item::Item;
use crate::message::Message;
use crate::row::{MAX_KEY, MAX_VALUE};
use crate::tree::Root;
use bruit_proto::{Duration, PeerId, Reader, StreamId, Time, Wire};
use std::collections::BTreeMap;

/// The maximum total size of the items being reassembled: one of the largest from each of 16
/// writers. Further items are skipped, and anti-entropy delivers them.
const MAX_BUFFERED_BYTES: usize = 16 * MAX_ITEM_SIZE;
/// The maximum number of items that arrive at once. It equals the node's limit on inbound streams.
const MAX_ITEMS: usize = 1024;
/// The size of the largest item. Its version, lifetime and lengths take less than 64 bytes.
const MAX_ITEM_SIZE: usize = MAX_VALUE + MAX_KEY + 64;

/// The item that each stream is carrying.
#[derive(Debug, Default)]
pub(crate) struct Reassembly {
    items: BTreeMap<StreamId, PartialItem>,
}

#[derive(Debug)]
pub(crate) struct PartialItem {
    pub(crate) root: Root,
    pub(crate) last: PeerId,
    pub(crate) started: Time,
    size: usize,
    received: usize,
    /// `None` before the first piece, and if the item is skipped.
    buffer: Option<Vec<u8>>,
}

/// The result of adding a piece.
#[derive(Debug, PartialEq)]
pub(crate) enum Progress {
    Incomplete,
    /// The last piece of an item that there was no room for.
    Skipped,
    /// The update with its item, and the time since it began to arrive.
    Complete(Message, Duration),
}

impl Reassembly {
    /// Starts an item that is to be relayed up to `last` in the tree of `root`.
    pub(crate) fn start(&mut self, stream: StreamId, root: Root, last: PeerId, now: Time) {
        if self.items.len() < MAX_ITEMS {
            self.items.insert(
                stream,
                PartialItem { root, last, started: now, size: 0, received: 0, buffer: None },
            );
        }
    }

    pub(crate) fn expects(&self, stream: StreamId) -> bool {
        self.items.contains_key(&stream)
    }

    /// Returns each update that has begun to arrive, with its stream.
    pub(crate) fn arriving(&self) -> impl Iterator<Item = (StreamId, &PartialItem)> + Clone {
        self.items.iter().map(|(stream, item)| (*stream, item))
    }

    /// Handles an update that has arrived in one message, or the end of its stream.
    pub(crate) fn finish(&mut self, stream: StreamId) {
        self.items.remove(&stream);
    }

    /// Adds the piece at offset `at` of an item of `size` bytes. An error discards the item.
    pub(crate) fn add(
        &mut self,
        stream: StreamId,
        at: usize,
        size: usize,
        bytes: &[u8],
        now: Time,
    ) -> Result<Progress, &'static str> {
        const MISFIT: &str = "fragment with a wrong offset or size";
        let mut item = self.items.remove(&stream).ok_or(MISFIT)?;
        if at != item.received
            || (at > 0 && size != item.size)
            || size > MAX_ITEM_SIZE
            || bytes.len() > size - at
        {
            return Err(MISFIT);
        }
        if at == 0 {
            let buffered: usize = self
                .items
                .values()
                .filter(|other| other.buffer.is_some())
                .map(|other| other.size)
                .sum();
            item.size = size;
            item.buffer = (buffered + size <= MAX_BUFFERED_BYTES).then(|| Vec::with_capacity(size));
        }
        item.received += bytes.len();
        if let Some(buffer) = &mut item.buffer {
            buffer.extend_from_slice(bytes);
        }
        if item.received < size {
            self.items.insert(stream, item);
            return Ok(Progress::Incomplete);
        }
        let Some(buffer) = item.buffer else { return Ok(Progress::Skipped) };
        let mut input = Reader::new(&buffer);
        let decoded = Item::decode(&mut input).map_err(|malformed| malformed.0)?;
        if !input.is_empty() {
            return Err(MISFIT);
        }
        Ok(Progress::Complete(
            Message::Update { root: item.root, last: item.last, items: vec![decoded] },
            now.since(item.started),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_piece(
        reassembly: &mut Reassembly,
        stream: u64,
        size: usize,
    ) -> Result<Progress, &'static str> {
        reassembly.start(StreamId(stream), Root::Writer(PeerId(1)), PeerId(2), Time::ZERO);
        reassembly.add(StreamId(stream), 0, size, &[0], Time::ZERO)
    }

    #[test]
    fn items_beyond_the_memory_limit_are_skipped() {
        let mut reassembly = Reassembly::default();
        (0..16).for_each(|stream| {
            assert_eq!(
                first_piece(&mut reassembly, stream, MAX_ITEM_SIZE),
                Ok(Progress::Incomplete)
            )
        });
        assert_eq!(first_piece(&mut reassembly, 16, 1), Ok(Progress::Skipped));
        reassembly.finish(StreamId(0));
        assert!(
            first_piece(&mut reassembly, 16, 1).is_err(),
            "the item is buffered, and fails to decode"
        );
    }

    #[test]
    fn inconsistent_pieces_discard_the_item() {
        let mut reassembly = Reassembly::default();
        assert!(
            first_piece(&mut reassembly, 0, MAX_ITEM_SIZE + 1).is_err()
                && first_piece(&mut reassembly, 0, 0).is_err()
        );
        for (at, size, length) in [(2, 10, 1), (1, 11, 1), (1, 0, 1), (1, 10, 10)] {
            assert_eq!(first_piece(&mut reassembly, 0, 10), Ok(Progress::Incomplete));
            assert!(reassembly.add(StreamId(0), at, size, &vec![0; length], Time::ZERO).is_err());
            assert!(!reassembly.expects(StreamId(0)));
        }
    }
}
