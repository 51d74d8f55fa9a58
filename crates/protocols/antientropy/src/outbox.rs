use crate::antientropy::AntiEntropy;
use crate::message::Message;
use bruit_data_structures::{Ledger, Version};
use bruit_proto::{Context, MAX_PER_TURN, Path, PeerId, StreamId, Wire};

/// The maximum number of messages in a turn. Each may be accompanied by an event, and
/// [`MAX_PER_TURN`] limits both together.
const MAX_MESSAGES: u32 = MAX_PER_TURN / 2;
/// The bytes reserved for the final message that continues the exchange.
const RESERVED_BYTES: usize = 64;

/// The maximum bytes of control messages that a turn may queue on a stream: a 256 KiB sketch and
/// 10,000 versions of 50 bytes.
pub(crate) const MAX_STREAM_BYTES: usize = 1 << 20;

/// The destination of a turn's messages.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Destination {
    Peer(PeerId),
    /// The path that a packet arrived on, and its claimed sender.
    Path(Path, Option<PeerId>),
    /// An existing stream.
    Stream(StreamId),
}

impl Destination {
    pub(crate) fn stream(self) -> Option<StreamId> {
        if let Destination::Stream(stream) = self { Some(stream) } else { None }
    }
}

/// The output of a turn that is to be sent on a stream.
pub(crate) struct StreamOutput<L: Ledger> {
    pub(crate) messages: Vec<Message<L::Key, L::Item>>,
    /// The versions of the items to send. Each item is looked up when the stream has room for it.
    pub(crate) items: Vec<Version<L::Key>>,
    /// Whether the items are sent without an [offer](crate::intake).
    pub(crate) is_requested: bool,
}

impl<L: Ledger> Default for StreamOutput<L> {
    fn default() -> Self {
        StreamOutput { messages: Vec::new(), items: Vec::new(), is_requested: false }
    }
}

/// Sends the messages of one turn, which is the handling of one input, to one peer within a budget.
pub(crate) struct Outbox<'a, 'b, L: Ledger>
where
    L::Key: Wire,
    L::Item: Wire,
{
    pub(crate) cx: &'a mut Context<'b, AntiEntropy<L>>,
    /// The local data, which the messages describe.
    pub(crate) ledger: &'a L,
    pub(crate) to: Destination,
    /// Whether further messages are sent on a stream.
    streams: bool,
    pub(crate) output: StreamOutput<L>,
    /// Whether the local node was found to lack most of the peer's items.
    pub(crate) lacks_most: bool,
    /// The remaining budget, in bytes.
    left: usize,
    /// The bytes and messages sent in datagrams.
    pub(crate) bytes: u64,
    pub(crate) messages: u32,
    /// The size of the largest of those messages.
    pub(crate) longest: usize,
}

impl<'a, 'b, L: Ledger> Outbox<'a, 'b, L>
where
    L::Key: Wire,
    L::Item: Wire,
{
    pub(crate) fn new(
        cx: &'a mut Context<'b, AntiEntropy<L>>,
        ledger: &'a L,
        to: Destination,
        left: usize,
    ) -> Self {
        let streams = matches!(to, Destination::Stream(_));
        let left = if streams { MAX_STREAM_BYTES } else { left };
        Outbox {
            cx,
            ledger,
            to,
            streams,
            output: StreamOutput::default(),
            lacks_most: false,
            left,
            bytes: 0,
            messages: 0,
            longest: 0,
        }
    }

    /// Returns `true` if the budget allows `bytes` and one more short message.
    pub(crate) fn fits(&self, bytes: usize) -> bool {
        (self.streams || self.messages + 1 < MAX_MESSAGES) && bytes + RESERVED_BYTES <= self.left
    }

    /// Sends all further messages on a stream, because they would exceed a burst of packets.
    pub(crate) fn by_stream(&mut self) {
        if !self.streams {
            self.streams = true;
            self.left = MAX_STREAM_BYTES;
        }
    }

    /// Returns `true` if further messages are sent on a stream.
    pub(crate) fn is_by_stream(&self) -> bool {
        self.streams
    }

    /// Sends or queues a message. Returns `false` if the budget is exhausted and the message was
    /// dropped.
    pub(crate) fn send(&mut self, message: Message<L::Key, L::Item>) -> bool {
        let size = message.size();
        if (self.messages == MAX_MESSAGES && !self.streams) || size > self.left {
            return false;
        }
        if self.streams {
            self.left -= size;
            self.output.messages.push(message);
            return true;
        }
        self.left -= size;
        self.bytes += size as u64;
        self.messages += 1;
        self.longest = self.longest.max(size);
        match self.to {
            Destination::Peer(peer) => self.cx.send(peer, message),
            Destination::Path(path, _) => self.cx.reply(path, message),
            Destination::Stream(_) => unreachable!("a turn on a stream never sends datagrams"),
        }
        true
    }
}
