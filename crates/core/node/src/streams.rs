use crate::links::Link;
use crate::stream::Stream;
use bruit_proto::{CloseReason, Moved, StreamId, Time};
use bruit_wire::Channel;

/// The maximum number of inbound streams, enough for a thousand nodes that join through one seed at
/// once.
///
/// Each may buffer 64 KiB of output, or 64 MiB in total if all are slow. Their input is bounded by
/// [`MAX_PARTIAL_BYTES`].
pub const MAX_INBOUND: usize = 1_024;

/// The maximum number of outbound streams. It is far more than any protocol uses at once, and their
/// buffers take at most 16 MiB.
pub const MAX_OUTBOUND: usize = 256;

/// The maximum bytes of incomplete frames buffered over all streams: 32 MiB, or 128 frames of the
/// maximum size. The stream that would exceed it is reset.
pub const MAX_PARTIAL_BYTES: usize = 32 * 1024 * 1024;

/// All streams of a node. Most nodes have none most of the time, so the table is boxed.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    last: u64,
    table: Option<Box<Table>>,
}

#[derive(Debug)]
struct Table {
    /// The streams, sorted by id and therefore by age.
    list: Vec<(StreamId, Box<Stream>)>,
    /// The numbers of streams in each direction, without links.
    outbound: usize,
    inbound: usize,
    /// The bytes of incomplete frames over all streams.
    partial_bytes: usize,
    /// A lower bound on all deadlines. If its stream has since been extended or closed, the wake-up
    /// at that time only recomputes the bound.
    soonest: (Time, StreamId),
}

/// The value of `soonest` when there is no deadline.
const NEVER: (Time, StreamId) = (Time::MAX, StreamId(u64::MAX));

impl Default for Table {
    fn default() -> Self {
        Table { list: Vec::new(), outbound: 0, inbound: 0, partial_bytes: 0, soonest: NEVER }
    }
}

impl Table {
    fn count_of(&mut self, stream: &Stream) -> &mut usize {
        if stream.inbound { &mut self.inbound } else { &mut self.outbound }
    }

    fn position(&self, id: StreamId) -> Result<usize, usize> {
        self.list.binary_search_by_key(&id, |x| x.0)
    }

    fn get(&mut self, id: StreamId) -> Option<&mut Stream> {
        let i = self.position(id).ok()?;
        Some(&mut self.list[i].1)
    }
}

impl Streams {
    /// Allocates a new stream id.
    pub(crate) fn next_id(&mut self) -> StreamId {
        self.last += 1;
        StreamId(self.last)
    }

    pub(crate) fn get(&mut self, id: StreamId) -> Option<&mut Stream> {
        self.table.as_mut()?.get(id)
    }

    pub(crate) fn moved(&self, id: StreamId) -> Option<Moved> {
        let table = self.table.as_ref()?;
        table.list[table.position(id).ok()?].1.moved()
    }

    /// Returns the ids of all streams, oldest first.
    pub(crate) fn ids(&self) -> Vec<StreamId> {
        self.table.as_ref().map_or(Vec::new(), |table| table.list.iter().map(|x| x.0).collect())
    }

    /// Inserts a new stream, or one that was temporarily removed.
    pub(crate) fn add(&mut self, stream: Box<Stream>) {
        let table = self.table.get_or_insert_default();
        let Err(i) = table.position(stream.id) else {
            unreachable!("{:?} is already in the table", stream.id)
        };
        table.soonest = table.soonest.min((stream.deadline.0, stream.id));
        *table.count_of(&stream) += usize::from(stream.link.is_none());
        table.partial_bytes += stream.channel.buffered();
        table.list.insert(i, (stream.id, stream));
    }

    pub(crate) fn remove(&mut self, id: StreamId) -> Option<Box<Stream>> {
        let table = self.table.as_mut()?;
        let i = table.position(id).ok()?;
        let (_, stream) = table.list.remove(i);
        *table.count_of(&stream) -= usize::from(stream.link.is_none());
        table.partial_bytes -= stream.channel.buffered();
        if table.list.is_empty() {
            self.table = None;
        }
        Some(stream)
    }

    pub(crate) fn inbound(&self) -> usize {
        self.table.as_ref().map_or(0, |table| table.inbound)
    }

    pub(crate) fn outbound(&self) -> usize {
        self.table.as_ref().map_or(0, |table| table.outbound)
    }

    pub(crate) fn links(&self) -> impl Iterator<Item = (&Stream, Link)> {
        let streams = self.table.iter().flat_map(|table| &table.list);
        streams.filter_map(|(_, stream)| Some((&**stream, stream.link?)))
    }

    /// Returns whether an outbound stream to a contact is still waiting for the contact's hello.
    pub(crate) fn has_unanswered_outbound(&self) -> bool {
        self.table.as_ref().is_some_and(|table| table.list.iter().any(|x| x.1.is_unanswered()))
    }

    /// Takes a stream's channel out of the table while input is added to it and decoded.
    pub(crate) fn take_channel(&mut self, id: StreamId) -> Option<Channel> {
        let table = self.table.as_mut()?;
        let channel = std::mem::replace(&mut table.get(id)?.channel, Channel::inbound());
        table.partial_bytes -= channel.buffered();
        Some(channel)
    }

    /// Puts a channel back. If that would exceed [`MAX_PARTIAL_BYTES`], resets its stream instead
    /// and returns `false`.
    pub(crate) fn restore_channel(&mut self, id: StreamId, channel: Channel) -> bool {
        let Some(table) = &mut self.table else { return true };
        let total = table.partial_bytes + channel.buffered();
        let Some(stream) = table.get(id) else { return true };
        if total > MAX_PARTIAL_BYTES {
            stream.end(CloseReason::Reset);
            return false;
        }
        stream.channel = channel;
        table.partial_bytes = total;
        true
    }

    /// Returns when the deadlines must be checked next.
    pub(crate) fn next(&self) -> Option<(Time, StreamId)> {
        self.table.as_ref().map(|table| table.soonest).filter(|soonest| *soonest != NEVER)
    }

    /// Ends or closes every stream whose deadline has passed, and returns their ids.
    pub(crate) fn expire(&mut self, now: Time) -> Vec<StreamId> {
        let mut expired = Vec::new();
        let Some(table) = self.table.as_mut().filter(|table| table.soonest.0 <= now) else {
            return expired;
        };
        table.soonest = NEVER;
        for (id, stream) in &mut table.list {
            if stream.open && stream.deadline.0 <= now {
                stream.update_timeout(|timeout| timeout.on_expiry(now));
            }
            if stream.deadline.0 <= now {
                stream.on_deadline(now);
                expired.push(*id);
            }
            if stream.deadline.0 > now {
                table.soonest = table.soonest.min((stream.deadline.0, *id));
            }
        }
        expired
    }
}
