//! A TCP model over the simulated links. Delivery is ordered, and loss causes delay.
//!
//! Each host owns its half of a connection and learns about the other half only through segments.
//! The two never share state, so the order of nodes within a bucket is irrelevant. A connection
//! that crosses a limited link has a congestion window, which it sends once per round trip.

use super::net::{End, Input, NetContext, Segment};
use bruit_proto::{CloseReason, StreamId};
use std::collections::{BTreeMap, VecDeque};

/// A lost SYN is retransmitted after one second, then two, then four (RFC 6298 section 2.1, doubled
/// as in 5.5). After that, the connection attempt fails.
const SYN_RETRIES: u32 = 3;
const SYN_TIMEOUT: u64 = 1_000_000;
/// The initial retransmission timeout in microseconds: 200 ms, Linux's minimum. It doubles after
/// each further loss.
const RETRANSMIT_TIMEOUT: u64 = 200_000;
/// The retransmissions before a connection fails, spanning 25 s (0.2 x (2^7 - 1)). Linux's 15
/// minutes exceed any timeout here.
const MAX_RETRANSMITS: u32 = 7;
/// The maximum payload of a segment: Ethernet's 1,500 bytes less headers and options.
const MAX_SEGMENT_PAYLOAD: usize = 1_400;

/// Reno's congestion window, in segments.
struct Window {
    size: usize,
    /// The size at which slow start ends.
    threshold: usize,
    /// The segments sent in this round trip.
    used: usize,
}

impl Window {
    const INITIAL: Window = Window { size: 10, threshold: usize::MAX, used: 0 };

    /// Counts a segment, and returns whether it ends the round trip.
    fn on_sent(&mut self) -> bool {
        self.used += 1;
        let is_full = self.used >= self.size;
        if is_full {
            self.size += if self.size < self.threshold { self.size } else { 1 };
            self.used = 0;
        }
        is_full
    }

    fn on_loss(&mut self) {
        let size = (self.size / 2).max(1);
        *self = Window { size, threshold: size, used: 0 };
    }
}

/// An item in a connection's send queue.
enum Out {
    Bytes(Vec<u8>),
    Fin,
}

struct Half {
    stream: StreamId,
    /// The remote host, if one exists at the address.
    peer: Option<u32>,
    open: bool,
    /// Whether a sidecar has accepted the connection, so that the node takes it for open.
    is_proxied: bool,
    out: VecDeque<Out>,
    tries: u32,
    window: Window,
    /// The time of the pending retransmission. A retry event for any other time is stale.
    retry: Option<u64>,
    /// The arrival time of the last segment sent, which later segments must not overtake.
    arrives: u64,
    /// Whether the node has shut down its sending side.
    shut: bool,
    sent_fin: bool,
    got_fin: bool,
}

impl Half {
    fn new(stream: StreamId, peer: Option<u32>, open: bool) -> Half {
        Half {
            stream,
            peer,
            open,
            is_proxied: false,
            out: VecDeque::new(),
            tries: 0,
            window: Window::INITIAL,
            retry: None,
            arrives: 0,
            shut: false,
            sent_fin: false,
            got_fin: false,
        }
    }

    /// Returns the arrival time of a segment sent now: after the link latency, and not before any
    /// earlier segment.
    fn arrival(&mut self, net: &mut NetContext<'_>, to: u32, queued: u64) -> u64 {
        self.arrives = self.arrives.max(net.arrival(to, queued));
        self.arrives
    }
}

/// A stream event to deliver to the node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StreamEvent {
    Opened(StreamId),
    Received(StreamId, Vec<u8>),
    Sent(StreamId, usize),
    Ended(StreamId),
    Failed(StreamId, CloseReason),
}

/// The local halves of a host's connections.
#[derive(Default)]
pub(crate) struct Streams {
    halves: BTreeMap<End, Half>,
    ends: BTreeMap<StreamId, End>,
    dials: u32,
}

impl Streams {
    /// Returns the number of connections.
    pub(crate) fn len(&self) -> usize {
        self.halves.len()
    }

    /// Returns `true` if this end belongs to an existing connection.
    pub(crate) fn contains(&self, end: End) -> bool {
        self.halves.contains_key(&end)
    }

    /// Opens an outbound connection.
    pub(crate) fn connect(
        &mut self,
        net: &mut NetContext<'_>,
        stream: StreamId,
        peer: Option<u32>,
    ) {
        self.dials += 1;
        net.traffic.dials += 1;
        let end = End { initiator: net.me, number: self.dials, is_acceptor: false };
        let is_proxied = net.network.sidecars.contains(&net.me);
        self.insert(end, Half { is_proxied, ..Half::new(stream, peer, false) });
        if is_proxied {
            net.later(net.wheel.width(), Input::Segment(end, Segment::SidecarAck));
        }
        self.send_syn(net, end);
    }

    /// Queues bytes for sending. Returns a `Sent` event if any were transmitted immediately.
    pub(crate) fn write(
        &mut self,
        net: &mut NetContext<'_>,
        stream: StreamId,
        bytes: Vec<u8>,
    ) -> Option<StreamEvent> {
        net.traffic.stream_bytes += bytes.len() as u64;
        self.put(net, stream, Out::Bytes(bytes))
    }

    /// Shuts down the sending side of a connection.
    pub(crate) fn shut(
        &mut self,
        net: &mut NetContext<'_>,
        stream: StreamId,
    ) -> Option<StreamEvent> {
        self.put(net, stream, Out::Fin)
    }

    /// Aborts a connection. If both sides have already shut down, the remaining data is still
    /// delivered.
    pub(crate) fn drop(&mut self, net: &mut NetContext<'_>, stream: StreamId) {
        let Some(end) = self.ends.remove(&stream) else { return };
        if self.halves.get(&end).is_some_and(|h| h.got_fin && h.shut) {
            return;
        }
        if let Some(mut half) = self.halves.remove(&end) {
            reset(net, end, &mut half);
        }
    }

    /// Resets all open connections, as the kernel does when the process ends.
    pub(crate) fn end(&mut self, net: &mut NetContext<'_>) {
        self.ends.clear();
        while let Some((end, mut half)) = self.halves.pop_first() {
            reset(net, end, &mut half);
        }
    }

    /// Discards all connections without sending anything, as when the host loses power.
    pub(crate) fn forget(&mut self) {
        self.ends.clear();
        self.halves.clear();
    }

    /// Registers an inbound connection that the node accepted as `stream`.
    pub(crate) fn accepted(&mut self, end: End, peer: u32, stream: StreamId) {
        self.insert(end, Half::new(stream, Some(peer), true));
    }

    /// Handles a segment and returns the resulting event, if any. A segment for an unknown
    /// connection is answered with a reset.
    pub(crate) fn receive(
        &mut self,
        net: &mut NetContext<'_>,
        from: u32,
        end: End,
        segment: Segment,
    ) -> Option<StreamEvent> {
        let Some(half) = self.halves.get_mut(&end) else {
            refuse(net, from, end, &segment);
            return None;
        };
        let stream = half.stream;
        match segment {
            Segment::Syn => None,
            // A SYN that is retransmitted while its SYN-ACK is in flight is answered twice. The
            // duplicate is ignored.
            Segment::SynAck if half.open => None,
            Segment::SynAck => {
                half.open = true;
                half.tries = 0;
                half.retry = None;
                if half.is_proxied {
                    self.flush(net, end)
                } else {
                    Some(StreamEvent::Opened(stream))
                }
            }
            Segment::SidecarAck => Some(StreamEvent::Opened(stream)),
            Segment::Data(bytes) => {
                net.traffic.stream_bytes_heard += bytes.len() as u64;
                Some(StreamEvent::Received(stream, bytes))
            }
            Segment::Fin => {
                half.got_fin = true;
                self.forget_if_done(end);
                Some(StreamEvent::Ended(stream))
            }
            Segment::Rst => {
                let is_open = half.open || half.is_proxied;
                let reason = if is_open { CloseReason::Reset } else { CloseReason::Refused };
                self.remove(end);
                Some(StreamEvent::Failed(stream, reason))
            }
        }
    }

    /// Handles the retransmission timeout scheduled for `due`, and returns the resulting event, if
    /// any.
    pub(crate) fn retry(
        &mut self,
        net: &mut NetContext<'_>,
        end: End,
        due: u64,
    ) -> Option<StreamEvent> {
        let half = self.halves.get_mut(&end).filter(|h| h.retry == Some(due))?;
        let stream = half.stream;
        half.retry = None;
        let (limit, reason) = if half.open {
            (MAX_RETRANSMITS, CloseReason::Reset)
        } else {
            (SYN_RETRIES, if half.is_proxied { CloseReason::Reset } else { CloseReason::Late })
        };
        if half.tries > limit {
            self.remove(end);
            return Some(StreamEvent::Failed(stream, reason));
        }
        if half.open {
            return self.flush(net, end);
        }
        self.send_syn(net, end);
        None
    }

    /// Sends a SYN if both it and its SYN-ACK will get through, and schedules a retransmission in
    /// case it is not answered.
    fn send_syn(&mut self, net: &mut NetContext<'_>, end: End) {
        let Some(half) = self.halves.get_mut(&end) else { return };
        let links = &net.network.links;
        if let Some(peer) = half.peer.filter(|p| net.network.rejects.contains(&(net.me, *p))) {
            let round_trip = 2 * links.latency(net.me, peer, net.rng);
            net.later(round_trip, Input::Segment(end, Segment::Rst));
        } else if let Some(peer) = half.peer.filter(|p| net.network.connects(net.me, *p))
            && !links.loses_segment(net.rng)
            && !links.loses_segment(net.rng)
            && let Some(queued) = net.enqueue(peer, 0)
        {
            let at = half.arrival(net, peer, queued);
            net.at(at, peer, Input::Segment(end.other(), Segment::Syn));
        }
        schedule_retransmit(net, end, half, SYN_TIMEOUT);
    }

    fn put(
        &mut self,
        net: &mut NetContext<'_>,
        stream: StreamId,
        item: Out,
    ) -> Option<StreamEvent> {
        let end = *self.ends.get(&stream)?;
        let half = self.halves.get_mut(&end)?;
        half.shut |= matches!(item, Out::Fin);
        half.out.push_back(item);
        self.flush(net, end)
    }

    /// Transmits the send queue up to the first segment that is lost.
    fn flush(&mut self, net: &mut NetContext<'_>, end: End) -> Option<StreamEvent> {
        let half = self.halves.get_mut(&end)?;
        let peer = half.peer?;
        if !half.open || half.retry.is_some() {
            return None;
        }
        let mut sent = 0;
        let is_limited = net.bottlenecks.between(net.me, peer).bandwidth.is_some();
        while let Some(mut first) = half.out.pop_front() {
            if is_limited
                && let Out::Bytes(bytes) = &mut first
                && bytes.len() > MAX_SEGMENT_PAYLOAD
            {
                half.out.push_front(Out::Bytes(bytes.split_off(MAX_SEGMENT_PAYLOAD)));
            }
            let (segment, rest) = transmit(net, peer, first);
            if let Some((segment, queued)) = segment {
                half.tries = 0;
                match &segment {
                    Segment::Data(bytes) => sent += bytes.len(),
                    _ => half.sent_fin = true,
                }
                let at = half.arrival(net, peer, queued);
                net.at(at, peer, Input::Segment(end.other(), segment));
            }
            if let Some(rest) = rest {
                half.out.push_front(rest);
                if is_limited {
                    half.window.on_loss();
                }
                if is_limited && half.arrives > net.at {
                    await_acks(net, end, half, peer);
                } else {
                    schedule_retransmit(net, end, half, RETRANSMIT_TIMEOUT);
                }
                break;
            }
            if is_limited && half.window.on_sent() {
                await_acks(net, end, half, peer);
                break;
            }
        }
        let stream = half.stream;
        self.forget_if_done(end);
        (sent > 0).then_some(StreamEvent::Sent(stream, sent))
    }

    fn insert(&mut self, end: End, half: Half) {
        self.ends.insert(half.stream, end);
        self.halves.insert(end, half);
    }

    fn remove(&mut self, end: End) {
        if let Some(half) = self.halves.remove(&end) {
            self.ends.remove(&half.stream);
        }
    }

    fn forget_if_done(&mut self, end: End) {
        if self.halves.get(&end).is_some_and(|h| h.sent_fin && h.got_fin) {
            self.remove(end);
        }
    }
}

/// Answers a segment for an unknown connection with a reset, as a kernel does. A reset is never
/// answered.
pub(crate) fn refuse(net: &mut NetContext<'_>, from: u32, end: End, segment: &Segment) {
    if !matches!(segment, Segment::Rst | Segment::SidecarAck) && net.network.connects(net.me, from)
    {
        let queued = net.enqueue_reliably(from);
        let at = net.arrival(from, queued);
        net.at(at, from, Input::Segment(end.other(), Segment::Rst));
    }
}

/// Answers a SYN, as a kernel does even while the process is paused. The loss of the SYN-ACK was
/// drawn along with the SYN's.
pub(crate) fn send_syn_ack(net: &mut NetContext<'_>, from: u32, end: End) {
    let queued = net.enqueue_reliably(from);
    let at = net.arrival(from, queued);
    net.at(at, from, Input::Segment(end.other(), Segment::SynAck));
}

/// Sends a reset to the remote end, if the connection is established and the peer is reachable.
fn reset(net: &mut NetContext<'_>, end: End, half: &mut Half) {
    if let Some(peer) = half.peer.filter(|p| half.open && net.network.connects(net.me, *p)) {
        let queued = net.enqueue_reliably(peer);
        let at = half.arrival(net, peer, queued);
        net.at(at, peer, Input::Segment(end.other(), Segment::Rst));
    }
}

/// Pauses sending until the last segment has been acknowledged.
fn await_acks(net: &mut NetContext<'_>, end: End, half: &mut Half, peer: u32) {
    let back = net.network.links.latency(peer, net.me, net.rng);
    let after = (half.arrives.saturating_sub(net.at) + back).max(net.wheel.width());
    half.retry = Some(net.at + after);
    net.later(after, Input::Retry(end));
}

fn schedule_retransmit(net: &mut NetContext<'_>, end: End, half: &mut Half, first: u64) {
    let after = (first << half.tries).max(net.wheel.width());
    half.tries += 1;
    half.retry = Some(net.at + after);
    net.later(after, Input::Retry(end));
}

/// Returns the part that gets through now, with its delay at the bottleneck, and the part that has
/// to be sent again.
fn transmit(
    net: &mut NetContext<'_>,
    peer: u32,
    item: Out,
) -> (Option<(Segment, u64)>, Option<Out>) {
    if !net.network.connects(net.me, peer) {
        return (None, Some(item));
    }
    if let Out::Bytes(bytes) = &item
        && net.network.path_mtu(net.me, peer).is_some_and(|mtu| mtu.stalls_write(bytes.len()))
    {
        return (None, Some(item));
    }
    let mut send = |payload| {
        if net.network.links.loses_segment(net.rng) { None } else { net.enqueue(peer, payload) }
    };
    match item {
        Out::Fin => {
            send(0).map_or((None, Some(Out::Fin)), |queued| (Some((Segment::Fin, queued)), None))
        }
        Out::Bytes(mut bytes) => {
            let mut sent = 0;
            let mut queued = 0;
            while sent < bytes.len() {
                let payload = MAX_SEGMENT_PAYLOAD.min(bytes.len() - sent);
                let Some(delay) = send(payload) else {
                    let rest = bytes.split_off(sent);
                    return (
                        (sent > 0).then_some((Segment::Data(bytes), queued)),
                        Some(Out::Bytes(rest)),
                    );
                };
                sent += payload;
                queued = delay;
            }
            (Some((Segment::Data(bytes), queued)), None)
        }
    }
}
