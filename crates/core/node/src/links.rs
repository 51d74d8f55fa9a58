//! Links: kept connections that carry packets in place of UDP.
//!
//! A packet travels on a link if the record of either end announces [`Transport::Tcp`]. A link is
//! a stream that the protocol never sees, and its packets are sealed as they are for UDP.

use crate::address_book::Destination;
use crate::effect_sink::EffectSink;
use crate::output::Output;
use crate::stream::{Reaction, Stream};
use bruit_data_structures::TokenBucket;
use bruit_proto::{CloseReason, PeerId, Protocol, Record, StreamId, Time};
use bruit_wire::{LinkMessage, Transport};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

/// The maximum number of links in each direction. The one with the oldest input gives way.
pub const MAX_LINKS: usize = 256;

/// The dials allowed in a second, after a burst of [`MAX_LINKS`].
const DIALS_PER_SECOND: u64 = 50;

/// The delay after a failed dial, so that traffic for a dead peer does not use up the dials.
const REDIAL_DELAY: Duration = Duration::from_millis(250);

/// The delay after a peer has hung up that may be of a release without links.
const OLD_PEER_DELAY: Duration = Duration::from_secs(10);

/// The part of a stream's state that makes it a link.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Link {
    /// The session of the peer, once it has announced it.
    pub(crate) session: Option<u64>,
    /// Whether the peer's record announced TCP when the link was dialled.
    is_invited: bool,
}

/// A dial that did not become a link.
#[derive(Clone, Copy, Debug)]
struct FailedDial {
    address: SocketAddr,
    retry_at: Time,
    /// Whether to start the next attempt in plaintext, if that is allowed. In permissive mode, the
    /// attempts alternate, because no packet can find out whether the peer has a key.
    tries_plaintext: bool,
}

/// Limits the dials of links. Only a node that has met [`Transport::Tcp`] has one.
#[derive(Debug)]
pub(crate) struct Dialler {
    dials: TokenBucket,
    failures: VecDeque<FailedDial>,
}

impl Dialler {
    pub(crate) fn new(now: Time) -> Dialler {
        let burst = MAX_LINKS as u64;
        let dials = TokenBucket::new(DIALS_PER_SECOND, burst, burst, now);
        Dialler { dials, failures: VecDeque::new() }
    }

    fn failure(&self, address: SocketAddr) -> Option<FailedDial> {
        self.failures.iter().copied().find(|failure| failure.address == address)
    }

    fn add_failure(&mut self, failure: FailedDial) {
        self.failures.retain(|earlier| earlier.address != failure.address);
        self.failures.truncate(MAX_LINKS - 1);
        self.failures.push_front(failure);
    }
}

impl<P: Protocol> EffectSink<P> {
    fn chose_tcp(&self, peer: PeerId) -> bool {
        self.book.record(peer).is_some_and(|record| Transport::of(record.tags()) == Transport::Tcp)
    }

    pub(crate) fn session_of(&self, peer: PeerId) -> Option<u64> {
        self.book.record(peer).map(|record| record.session())
    }

    /// Prepares for a member's new record, before the address book has it.
    pub(crate) fn prepare_links(&mut self, record: &Record, is_new_process: bool) {
        if Transport::of(record.tags()) == Transport::Tcp {
            self.book.ensure_dialler(self.now);
        }
        if is_new_process && let Some(dialler) = self.book.dialler() {
            dialler.failures.retain(|failure| !record.addresses().contains(&failure.address));
        }
    }

    /// Sends a finished datagram on a link if the rule asks for one, and otherwise by UDP.
    ///
    /// A peer that has not chosen TCP may not know links. It also gets a copy by UDP until it has
    /// answered.
    pub(crate) fn send_packet(&mut self, to: Destination, bytes: Vec<u8>) {
        if self.book.dialler().is_none() {
            return self.send_datagram(to.address, bytes);
        }
        let is_invited = self.chose_tcp(to.peer);
        let wants_link = is_invited || self.chose_tcp(self.me);
        // The source of a packet may be forged, or be the port of a connection that has closed.
        let may_dial = wants_link && self.book.find(to.peer) == Some(to.address);
        let mut link = self.find_link(to, wants_link);
        if link.is_none() && may_dial {
            link = self.dial_link(to.address, is_invited);
        }
        let is_answered = link.is_some_and(|id| self.send_on_link(id, &bytes));
        if !(is_answered || is_invited && may_dial) {
            self.send_datagram(to.address, bytes);
        }
    }

    /// Returns the link to `to` that has had input most recently. If no link is wanted, only a
    /// reply to the source of a connection takes one.
    fn find_link(&self, to: Destination, wants_link: bool) -> Option<StreamId> {
        let session = self.session_of(to.peer);
        let leads_there = |stream: &Stream, link: Link| {
            let has_address = stream.address == Some(to.address);
            let has_process =
                stream.peer == to.peer && session.is_some() && link.session == session;
            if wants_link { has_address || has_process } else { has_address && stream.inbound }
        };
        self.streams
            .links()
            .filter(|(stream, link)| stream.is_writable() && leads_there(stream, *link))
            .max_by_key(|(stream, link)| (link.session.is_some(), stream.deadline.0))
            .map(|(stream, _)| stream.id)
    }

    fn dial_link(&mut self, address: SocketAddr, is_invited: bool) -> Option<StreamId> {
        let now = self.now;
        let dialler = self.book.dialler()?;
        let failure = dialler.failure(address);
        if failure.is_some_and(|failure| now < failure.retry_at) {
            return None;
        }
        if !dialler.dials.try_take(now) {
            self.counters.links_mut().dials_limited += 1;
            return None;
        }
        self.make_room_for_link(false);
        self.counters.links_mut().dialled += 1;
        let id = self.streams.next_id();
        let prefers_encryption = failure.is_none_or(|failure| !failure.tries_plaintext);
        let link = Link { session: None, is_invited };
        let mut stream = Stream::outbound_link(id, address, link, prefers_encryption, now);
        stream.write(&self.opening());
        self.streams.add(Box::new(stream));
        self.output(Output::Dial { stream: id, to: address });
        Some(id)
    }

    fn opening(&self) -> LinkMessage<'static> {
        LinkMessage::Open { session: self.session_of(self.me).unwrap_or_default() }
    }

    fn make_room_for_link(&mut self, inbound: bool) {
        let others = || {
            let links = self.streams.links().map(|(stream, _)| stream);
            links.filter(|stream| stream.inbound == inbound && stream.ended.is_none())
        };
        let oldest = others().min_by_key(|stream| stream.deadline.0).map(|stream| stream.id);
        if let Some(id) = oldest.filter(|_| others().count() >= MAX_LINKS) {
            self.counters.links_mut().evicted += 1;
            self.reset_stream(id);
        }
    }

    /// Queues a datagram on a link, or drops it if the buffer is full. Returns whether the peer has
    /// answered on that link.
    pub(crate) fn send_on_link(&mut self, id: StreamId, bytes: &[u8]) -> bool {
        let Some(stream) = self.streams.get(id) else { return false };
        let counters = self.counters.links_mut();
        if stream.is_writable() && stream.write(&LinkMessage::Packet(bytes.into())) {
            counters.packets_sent += 1;
        } else {
            counters.packets_dropped += 1;
        }
        let is_answered = stream.link.is_some_and(|link| link.session.is_some());
        self.touch(id);
        is_answered
    }

    /// Handles the peer's first message on a link. An inbound stream becomes a link by it.
    pub(crate) fn on_link_opened(&mut self, id: StreamId, session: u64) {
        let dialler = self.book.ensure_dialler(self.now);
        let Some(mut stream) = self.streams.remove(id) else { return };
        if let Some(link) = &mut stream.link {
            link.session = Some(session);
            dialler.failures.retain(|failure| Some(failure.address) != stream.address);
        } else {
            self.make_room_for_link(true);
            self.counters.links_mut().accepted += 1;
            stream.become_link(Link { session: Some(session), is_invited: false });
            stream.write(&self.opening());
        }
        self.streams.add(stream);
        self.touch(id);
    }

    /// Returns the source of the packets on a link: the address of the member at its other end, or
    /// else that of the connection.
    pub(crate) fn link_source(&mut self, id: StreamId) -> Option<SocketAddr> {
        let &mut Stream { peer, inbound, address, link, .. } = self.streams.get(id)?;
        let is_member = inbound && self.session_of(peer) == Some(link?.session?);
        is_member.then(|| self.book.find(peer)).flatten().or(address)
    }

    /// Delays the next dial if the peer has never answered on a link that has ended.
    pub(crate) fn on_link_ended(&mut self, stream: &Stream, link: Link, why: CloseReason) {
        let (Some(dialler), Some(address)) = (self.book.dialler(), stream.address) else { return };
        if link.session.is_some() {
            return;
        }
        self.counters.links_mut().dials_failed += 1;
        let has_hung_up = stream.open && why != CloseReason::Late;
        // Only a peer that has completed the handshake, or needs none, has seen the first message.
        let may_be_old = has_hung_up
            && !link.is_invited
            && (stream.channel.is_plaintext() || stream.reaction == Some(Reaction::Replied));
        let retry_at = self.now + if may_be_old { OLD_PEER_DELAY } else { REDIAL_DELAY };
        let tries_plaintext = has_hung_up && !may_be_old && !stream.channel.is_plaintext();
        dialler.add_failure(FailedDial { address, retry_at, tries_plaintext });
    }
}
