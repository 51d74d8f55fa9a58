//! Direct messages between members, acknowledged and delivered at most once.
//!
//! ```text
//!   send ── DirectMessage, on a new stream ──> Event::Came ──> the receiver accepts or refuses it
//!   Event::Done <──────────────── Ack ──────── acknowledge
//! ```
//!
//! The stream retransmits lost data, so a message is never sent twice and the receiver needs no deduplication state. Messages
//! that are in flight at the same time may arrive out of order.

mod deprecated;
mod message;

#[allow(deprecated)]
pub use deprecated::{DEADLINE, Letter};
pub use message::{DirectMessage, Message};

use bruit_proto::{Class, Context, Duration, Origin, PeerId, Protocol, StreamEvent, StreamId};
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::fmt;

/// How long a sender waits for an acknowledgement. This gives TCP time for three attempts to connect.
pub const ACK_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of messages that a node has in flight: a quarter of the streams that it may open, and up to 2 MiB.
pub const MAX_PENDING: usize = 64;

/// The reason why a message was not acknowledged. It may still have been delivered only if the reason is
/// [`Unanswered`](Undelivered::Unanswered).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Undelivered {
    /// The payload's size in bytes, which exceeds [`DirectMessage::MAX`].
    TooLarge(usize),
    /// The receiver is not a live member.
    NotLive,
    /// [`MAX_PENDING`] other messages are in flight.
    Busy,
    /// The receiver has no open inbox, or its inbox is full.
    Refused,
    /// The receiver is unreachable, did not respond within [`ACK_TIMEOUT`], or does not support this protocol.
    Unanswered,
    /// No connection was made, so nothing was sent. Only [`Unicast::send_unmetered`] tells this from
    /// [`Unanswered`](Undelivered::Unanswered).
    NotConnected,
}

impl fmt::Display for Undelivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Undelivered::TooLarge(size) => write!(f, "message is too large: {size} bytes; send at most {}", DirectMessage::MAX),
            Undelivered::NotLive => f.write_str("no live member has this name"),
            Undelivered::Busy => write!(f, "too many messages in flight (limit {MAX_PENDING}); wait for one to complete"),
            Undelivered::Refused => f.write_str("message refused: the member has no open inbox, or its inbox is full"),
            Undelivered::Unanswered => f.write_str("no acknowledgement: the member is unreachable or runs an older version"),
            Undelivered::NotConnected => f.write_str("not sent: the member is unreachable"),
        }
    }
}

impl std::error::Error for Undelivered {}

/// An event emitted by [`Unicast`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A message arrived on this stream from this member. The sender waits for a call of [`Unicast::acknowledge`].
    Came(StreamId, PeerId, DirectMessage),
    /// The outcome of a call of [`Unicast::send`], emitted once for each message.
    Done(StreamId, Result<(), Undelivered>),
}

/// The direct message protocol of one node.
#[derive(Debug, Default)]
pub struct Unicast {
    /// The messages whose streams are still connecting.
    unsent: Vec<(StreamId, DirectMessage)>,
    pending: BTreeSet<StreamId>,
    /// The messages in flight that do not count towards [`MAX_PENDING`].
    unmetered: BTreeSet<StreamId>,
}

impl Unicast {
    /// Sends a message and returns the id under which [`Event::Done`] reports the outcome.
    ///
    /// # Errors
    /// [`Undelivered`] if the message is too large, `to` is not a live peer, or too many are in flight. Nothing is sent then.
    pub fn send(&mut self, cx: &mut Context<'_, Self>, to: PeerId, message: DirectMessage) -> Result<StreamId, Undelivered> {
        check(cx, to, &message)?;
        if self.pending.len() == MAX_PENDING {
            return Err(Undelivered::Busy);
        }
        let stream = cx.open(to, Class::Ask, ACK_TIMEOUT);
        self.pending.insert(stream);
        self.unsent.push((stream, message));
        Ok(stream)
    }

    /// Sends a message like [`send`](Unicast::send), for a protocol that limits its own messages in flight. It does not count
    /// towards [`MAX_PENDING`], and its acknowledgement must arrive within `timeout`.
    ///
    /// # Errors
    /// [`Undelivered`] if the message is too large or `to` is not a live peer. Nothing is sent then.
    pub fn send_unmetered(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        message: DirectMessage,
        timeout: Duration,
    ) -> Result<StreamId, Undelivered> {
        check(cx, to, &message)?;
        let stream = cx.open(to, Class::Ask, timeout);
        self.unmetered.insert(stream);
        self.unsent.push((stream, message));
        Ok(stream)
    }

    /// Replies to a [received](Event::Came) message, reporting whether it was accepted.
    pub fn acknowledge(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, taken: bool) {
        // If the stream has already closed, the sender detects that on its side.
        _ = cx.write(stream, Message::Ack { taken });
        cx.close(stream);
    }

    /// Returns the number of messages in flight that count towards [`MAX_PENDING`].
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    fn finish(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, outcome: Result<(), Undelivered>) {
        if self.pending.remove(&stream) || self.unmetered.remove(&stream) {
            cx.notify(Event::Done(stream, outcome));
        }
    }
}

fn check(cx: &Context<'_, Unicast>, to: PeerId, message: &DirectMessage) -> Result<(), Undelivered> {
    message.check()?;
    if cx.peers.contains(to) { Ok(()) } else { Err(Undelivered::NotLive) }
}

impl Protocol for Unicast {
    type Message = Message;
    type Timer = Infallible;
    type Event = Event;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        let Some(stream) = from.path.stream() else { return cx.reject(from, "letters go by stream") };
        match (message, from.peer) {
            // The sender may have just joined, so membership is not checked. The cluster label and keys exclude outsiders.
            (Message::Letter(direct), Some(peer)) => return cx.notify(Event::Came(stream, peer, direct)),
            (Message::Letter(_), None) => cx.reject(from, "a letter without a sender"),
            (Message::Ack { taken }, _) => self.finish(cx, stream, if taken { Ok(()) } else { Err(Undelivered::Refused) }),
        }
        cx.close(stream);
    }

    fn on_timer(&mut self, _: &mut Context<'_, Self>, timer: Infallible) {
        match timer {}
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        let unsent = self.unsent.extract_if(.., |(id, _)| *id == stream).next();
        match (event, unsent) {
            (StreamEvent::Opened, Some((_, direct))) => {
                // The write cannot fail: the largest message fits in an empty stream buffer.
                _ = cx.write(stream, Message::Letter(direct));
                cx.close(stream);
            }
            (StreamEvent::Opened, None) => {}
            (StreamEvent::Closed(_), Some(_)) if self.unmetered.contains(&stream) => {
                self.finish(cx, stream, Err(Undelivered::NotConnected));
            }
            (StreamEvent::Closed(_), _) => self.finish(cx, stream, Err(Undelivered::Unanswered)),
        }
    }
}
