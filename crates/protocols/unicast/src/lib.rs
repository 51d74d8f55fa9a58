//! Direct messages between members, acknowledged and delivered at most once.
//!
//! ```text
//!   send ── DirectMessage, on a stream ──────> Event::Received ──> the receiver accepts or refuses
//!   Event::Done <──────────────── Ack ──────── acknowledge
//! ```
//!
//! The stream retransmits lost data, so a message is never sent twice and the receiver needs no
//! deduplication state. Messages that are in flight at the same time may arrive out of order.
//!
//! **Kept connections.** A sender follows its first message to a peer with an offer to keep the
//! connection. Once it is accepted, all messages to that peer share the connection, and are
//! acknowledged in order. It closes when it has been idle or silent for [`IDLE_TIMEOUT`], or when
//! the peer's membership changes. A message that finds no kept connection gets one of its own.
//!
//! **Slow peers.** However short the timeouts of its messages, a peer has one connection that is
//! given [`ACK_TIMEOUT`] once it is open. If that is the kept one, its messages still time out, so
//! that their senders can turn to other peers, but they are delivered when the peer resumes.

mod inbound;
mod link;
mod meaning;
mod message;

pub use message::{
    APPLICATION_PORT, DRAIN_PORT, DirectMessage, KEY_ROTATION_PORT, Message, QUERY_PORT,
};

use bruit_proto::{
    Change, Class, Context, Duration, Origin, Outlet, PeerId, Protocol, Room, StreamEvent,
    StreamId, Time,
};
use inbound::Inbound;
use link::{InFlight, Link};
use meaning::{Meaning, Role};
use std::collections::{BTreeMap, BTreeSet};

/// How long a sender waits for an acknowledgement. This gives TCP time for three attempts to
/// connect.
pub const ACK_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of messages that a node has in flight: a quarter of the streams that it may
/// open, and up to 2 MiB.
pub const MAX_PENDING: usize = 64;
/// How long a connection is kept that is unused, or on which nothing is acknowledged. It is half of
/// the time after which the receiver would drop it.
pub const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of peers to which a node keeps a connection: a quarter of the streams that it
/// may open.
pub const MAX_KEPT_CONNECTIONS: usize = 64;
/// The ids of the messages on kept connections start here, far above the id of any stream.
const FIRST_SHARED_ID: u64 = 1 << 63;
/// The name of the exchange in the log.
const EXCHANGE: &str = "request";

/// The reason why a message was not acknowledged. It may still have been delivered only if the
/// reason is [`Unanswered`](Undelivered::Unanswered).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Undelivered {
    /// The payload's size in bytes, which exceeds [`DirectMessage::MAX`].
    #[error("message is too large: {0} bytes; send at most {max}", max = DirectMessage::MAX)]
    TooLarge(usize),
    /// The receiver is not a live member.
    #[error("no live member has this name")]
    NotLive,
    /// [`MAX_PENDING`] other messages are in flight.
    #[error("too many messages in flight (limit {MAX_PENDING}); wait for one to complete")]
    Busy,
    /// The receiver has no open inbox, or its inbox is full.
    #[error("message refused: the member has no open inbox, or its inbox is full")]
    Refused,
    /// The receiver is unreachable, did not respond within [`ACK_TIMEOUT`], or does not support
    /// this protocol.
    #[error("no acknowledgement: the member is unreachable or runs an older version")]
    Unanswered,
    /// No connection was made, so nothing was sent. Only [`Unicast::send_unmetered`] tells this
    /// from [`Unanswered`](Undelivered::Unanswered).
    #[error("not sent: the member is unreachable")]
    NotConnected,
}

/// An event emitted by [`Unicast`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant's documentation covers its fields")]
pub enum Event {
    /// A message arrived on this stream from this member. The sender waits for a call of
    /// [`Unicast::acknowledge`].
    Received { stream: StreamId, from: PeerId, message: DirectMessage },
    /// The outcome of a call of [`Unicast::send`], emitted once for each message.
    Done { stream: StreamId, outcome: Result<(), Undelivered> },
}

/// A timer of [`Unicast`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Timer {
    /// A message has timed out, or a kept connection is idle.
    Deadline,
    /// The inbound connections that are not kept are due to be closed.
    Close,
    /// The batched acknowledgements are due.
    Acknowledge,
}

/// A message that waits for its own connection.
#[derive(Debug)]
struct Unsent {
    message: DirectMessage,
    /// When the attempt to connect is abandoned, if that is before the stream's own deadline.
    connect_by: Option<Time>,
}

/// The direct message protocol of one node.
#[derive(Debug, Default)]
pub struct Unicast {
    /// The messages whose own connections are not open yet.
    unsent: BTreeMap<StreamId, Unsent>,
    pending: BTreeSet<StreamId>,
    /// The messages in flight that do not count towards [`MAX_PENDING`].
    unmetered: BTreeSet<StreamId>,
    /// The connections that are kept, or have been offered to be. Each stays here until both sides
    /// have closed it.
    links: BTreeMap<PeerId, Link>,
    /// The number of messages that have been added to kept connections.
    shared: u64,
    /// When [`Timer::Deadline`] fires.
    armed: Option<Time>,
    inbound: Inbound,
}

impl Unicast {
    /// Sends a message and returns the id under which [`Event::Done`] reports the outcome.
    ///
    /// # Errors
    /// [`Undelivered`] if the message is too large, `to` is not a live peer, or too many are in
    /// flight. Nothing is sent then.
    pub fn send(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        message: DirectMessage,
    ) -> Result<StreamId, Undelivered> {
        check(cx, to, &message)?;
        if self.pending.len() == MAX_PENDING {
            return Err(Undelivered::Busy);
        }
        let id = self.start(cx, to, message, ACK_TIMEOUT);
        self.pending.insert(id);
        Ok(id)
    }

    /// Sends a message like [`send`](Unicast::send), for a protocol that limits its own messages in
    /// flight. It does not count towards [`MAX_PENDING`], and fails after `timeout` unless it has
    /// an open connection of its own to a peer without a kept one.
    ///
    /// # Errors
    /// [`Undelivered`] if the message is too large or `to` is not a live peer. Nothing is sent
    /// then.
    pub fn send_unmetered(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        message: DirectMessage,
        timeout: Duration,
    ) -> Result<StreamId, Undelivered> {
        check(cx, to, &message)?;
        let id = self.start(cx, to, message, timeout);
        self.unmetered.insert(id);
        Ok(id)
    }

    /// Replies to a [received](Event::Received) message, reporting whether it was accepted. The
    /// messages of one stream must be acknowledged in the order of their arrival.
    pub fn acknowledge(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, accepted: bool) {
        self.inbound.acknowledge(cx, stream, accepted);
    }

    /// Accepts a message like [`acknowledge`](Unicast::acknowledge), for a sender that does not
    /// wait for that. On a busy connection, the acknowledgements of a millisecond share one write.
    pub fn acknowledge_in_batch(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        self.inbound.acknowledge_in_batch(cx, stream);
    }

    /// Returns the number of messages in flight that count towards [`MAX_PENDING`].
    pub fn pending(&self) -> usize {
        self.pending.len()
    }

    /// Closes the kept connections once their messages have an outcome. Call this when the
    /// encryption keys change, so that no later message uses a connection whose key is about to be
    /// removed.
    pub fn renew_connections(&mut self, cx: &mut Context<'_, Self>) {
        for link in self.links.values_mut() {
            link.retire();
            link.close_if_done(cx);
        }
    }

    fn start(
        &mut self,
        cx: &mut Context<'_, Self>,
        to: PeerId,
        message: DirectMessage,
        timeout: Duration,
    ) -> StreamId {
        let deadline = cx.now + timeout;
        let has_room = self.links.len() < MAX_KEPT_CONNECTIONS;
        match self.links.get_mut(&to) {
            Some(link) if link.is_usable(cx.now) => {
                self.shared += 1;
                let id = StreamId(FIRST_SHARED_ID + self.shared);
                link.push(cx, InFlight { id, deadline, unsent: Some(message) });
                self.arm(cx, Some(deadline));
                id
            }
            None if has_room => {
                let id = cx.open(to, Class::Bulk, IDLE_TIMEOUT + ACK_TIMEOUT);
                let first = InFlight { id, deadline, unsent: Some(message) };
                let link = self.links.entry(to).or_insert(Link::new(id, cx.now, first));
                let deadline = link.next_deadline();
                self.arm(cx, deadline);
                id
            }
            link => {
                let limit = if link.is_some() { timeout } else { timeout.max(ACK_TIMEOUT) };
                let id = cx.open(to, Class::Ask, limit);
                let connect_by = (timeout < limit).then_some(deadline);
                self.unsent.insert(id, Unsent { message, connect_by });
                self.arm(cx, connect_by);
                id
            }
        }
    }

    fn arm(&mut self, cx: &mut Context<'_, Self>, at: Option<Time>) {
        if let Some(at) = at.filter(|at| self.armed.is_none_or(|armed| *at < armed)) {
            self.armed = Some(at);
            cx.set(Timer::Deadline, at.since(cx.now));
        }
    }

    fn link_on(&mut self, stream: StreamId) -> Option<(PeerId, &mut Link)> {
        self.links
            .iter_mut()
            .find(|(_, link)| link.stream == stream)
            .map(|(peer, link)| (*peer, link))
    }

    fn role_on(&self, stream: StreamId) -> Role {
        if let Some(link) = self.links.values().find(|link| link.stream == stream) {
            Role::Initiator { awaits_acceptance: link.awaits_acceptance() }
        } else if self.pending.contains(&stream) || self.unmetered.contains(&stream) {
            Role::Initiator { awaits_acceptance: false }
        } else {
            Role::Responder
        }
    }

    fn on_acceptance(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if let Some((_, link)) = self.link_on(stream) {
            link.on_acceptance(cx.now);
            let deadline = link.next_deadline();
            self.arm(cx, deadline);
        }
    }

    fn on_ack(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, accepted: bool) {
        let outcome = if accepted { Ok(()) } else { Err(Undelivered::Refused) };
        if let Some((_, link)) = self.link_on(stream) {
            let completed = link.on_ack(cx.now);
            link.close_if_done(cx);
            let deadline = link.next_deadline();
            self.arm(cx, deadline);
            if let Some(id) = completed {
                self.finish(cx, id, outcome);
            }
        } else {
            self.finish(cx, stream, outcome);
            self.inbound.close(cx, stream);
        }
    }

    fn expire(&mut self, cx: &mut Context<'_, Self>) {
        let mut expired = Vec::new();
        for (peer, link) in &mut self.links {
            let messages = link.expire(cx.now);
            if !messages.is_empty() && link.is_open() {
                cx.report(*peer, EXCHANGE, "the peer did not answer in time");
            }
            expired.extend(messages);
            link.close_if_done(cx);
        }
        for message in expired {
            self.fail(cx, message.id, message.unsent.is_some());
        }
        for (stream, unsent) in &mut self.unsent {
            if unsent.connect_by.take_if(|at| *at <= cx.now).is_some() {
                cx.close(*stream);
            }
        }
        self.armed = None;
        let connecting = self.unsent.values().filter_map(|unsent| unsent.connect_by);
        self.arm(cx, self.links.values().filter_map(Link::next_deadline).chain(connecting).min());
    }

    fn fail(&mut self, cx: &mut Context<'_, Self>, id: StreamId, is_unsent: bool) {
        let reason = if is_unsent && self.unmetered.contains(&id) {
            Undelivered::NotConnected
        } else {
            Undelivered::Unanswered
        };
        self.finish(cx, id, Err(reason));
    }

    /// Reports the outcome of a message, if it is in flight.
    fn finish(
        &mut self,
        cx: &mut Context<'_, Self>,
        id: StreamId,
        outcome: Result<(), Undelivered>,
    ) {
        let was_in_flight = self.pending.remove(&id) || self.unmetered.remove(&id);
        if was_in_flight {
            cx.notify(Event::Done { stream: id, outcome });
        }
    }
}

fn check(
    cx: &Context<'_, Unicast>,
    to: PeerId,
    message: &DirectMessage,
) -> Result<(), Undelivered> {
    message.check()?;
    if cx.peers.contains(to) { Ok(()) } else { Err(Undelivered::NotLive) }
}

impl Protocol for Unicast {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, _: &mut Context<'_, Self>) {}

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "direct message in a datagram instead of a stream");
        };
        match (Meaning::new(message, self.role_on(stream)), from.peer) {
            // The sender may have just joined, so membership is not checked. The cluster label and
            // keys exclude outsiders.
            (Meaning::Direct(direct), Some(peer)) => {
                self.inbound.on_message(stream);
                cx.notify(Event::Received { stream, from: peer, message: direct });
            }
            (Meaning::Direct(_), None) => {
                cx.reject(from, "direct message from an unidentified sender");
                cx.close(stream);
            }
            (Meaning::Ack { accepted }, _) => self.on_ack(cx, stream, accepted),
            (Meaning::Offer, _) => self.inbound.on_offer(cx, stream),
            (Meaning::Acceptance, _) => self.on_acceptance(cx, stream),
            (Meaning::End, _) => self.inbound.close(cx, stream),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Deadline => self.expire(cx),
            Timer::Close => self.inbound.close_finished(cx),
            Timer::Acknowledge => self.inbound.send_batches(cx),
        }
    }

    /// The peer may have restarted, in which case its connection is broken.
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, _: Change) {
        if let Some(link) = self.links.get_mut(&peer) {
            link.retire();
            link.close_if_done(cx);
        }
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        let unsent = self.unsent.remove(&stream);
        match (event, self.link_on(stream), unsent) {
            (StreamEvent::Opened, Some((_, link)), _) => {
                link.on_opened(cx);
                link.close_if_done(cx);
            }
            (StreamEvent::Opened, None, Some(Unsent { message, .. })) => {
                // The write cannot fail: the largest message fits in an empty stream buffer.
                _ = cx.write(stream, Message::Direct(message));
                cx.close(stream);
            }
            (StreamEvent::Opened, None, None) => {}
            (StreamEvent::Closed(_), Some((peer, _)), _) => {
                for message in self.links.remove(&peer).into_iter().flat_map(Link::into_messages) {
                    self.fail(cx, message.id, message.unsent.is_some());
                }
            }
            (StreamEvent::Closed(_), None, unsent) => self.fail(cx, stream, unsent.is_some()),
        }
        if event != StreamEvent::Opened {
            self.inbound.forget(stream);
        }
    }

    fn fill(&mut self, _: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        if let Outlet::Stream(stream) = to
            && let Some((_, link)) = self.link_on(stream)
        {
            link.fill(room);
        }
    }
}
