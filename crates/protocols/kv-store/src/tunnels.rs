//! Streams that carry the store's datagrams to and from peers whose UDP is blocked.
//!
//! A handshake that stays unanswered is repeated on a stream. If the peer answers there, the stream
//! is a *tunnel*: both sides send all their datagrams for each other on it, until a handshake
//! succeeds by datagram again.

use crate::kv::Kv;
use crate::message::END;
use crate::message::Message;
use bruit_antientropy::IDLE_TIMEOUT;
use bruit_proto::{
    Batch, Class, Context, Duration, Moved, Origin, Path, PeerId, Protocol, Receipt, Record, Sink,
    StreamId, Time,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long a handshake stays unanswered before it is repeated on a stream. It is retried by
/// datagram in this time.
const DATAGRAM_TIMEOUT: Duration = Duration::from_millis(1500);
/// The interval between the handshakes that keep a tunnel open. It is well below the
/// [`IDLE_TIMEOUT`].
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(3);
/// The maximum number of tunnels that stay open. Their buffers take 4 MiB. The oldest make way for
/// new ones.
const MAX_TUNNELS: usize = 64;
/// The maximum number of streams that are opened per tick, so that a congested link is not flooded
/// with connections.
const OPENED_PER_TICK: usize = 8;

/// The return path of a message that arrived in a tunnel. It has no stream, so the message is
/// handled as a datagram.
pub(crate) const TUNNEL_PATH: Path = Path::new(u64::MAX, None);

type Cx<'a, 'b> = &'a mut Context<'b, Kv>;

/// The tunnels, and the handshakes that may need one.
#[derive(Debug, Default)]
pub(crate) struct Tunnels {
    /// The peers that have not answered a handshake by datagram.
    unanswered: BTreeMap<PeerId, Unanswered>,
    streams: BTreeMap<StreamId, Tunnel>,
    is_network_slow: bool,
}

#[derive(Debug)]
struct Unanswered {
    /// When the first handshake was sent.
    since: Time,
    /// Whether there is other evidence that the peer's UDP is blocked.
    is_suspected: bool,
}

#[derive(Debug)]
struct Tunnel {
    peer: PeerId,
    stage: Stage,
    /// When the next handshake is due. `None` if the peer opened the stream.
    keepalive_at: Option<Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The peer has not answered on the stream yet.
    Unconfirmed,
    Open,
    /// The local side is closed.
    Closing,
}

impl Tunnel {
    fn end(&mut self, cx: Cx, stream: StreamId) {
        if std::mem::replace(&mut self.stage, Stage::Closing) != Stage::Closing {
            // If the buffer is full, the peer closes its side at the idle timeout.
            _ = cx.write(stream, END);
            cx.close(stream);
        }
    }
}

impl Tunnels {
    pub(crate) fn set_network_slow(&mut self, is_slow: bool) {
        self.is_network_slow = is_slow;
    }

    fn stream_to(&self, peer: PeerId) -> Option<StreamId> {
        self.streams
            .iter()
            .rfind(|(_, tunnel)| tunnel.peer == peer && tunnel.stage == Stage::Open)
            .map(|(stream, _)| *stream)
    }

    pub(crate) fn has_stream_to(&self, peer: PeerId) -> bool {
        self.streams.values().any(|tunnel| tunnel.peer == peer && tunnel.stage != Stage::Closing)
    }

    /// Sends a message by datagram, or in the peer's tunnel. A tunnel whose buffer is full drops
    /// it, as the network would.
    pub(crate) fn send(&self, cx: Cx, peer: PeerId, message: Message) {
        match self.stream_to(peer) {
            Some(stream) => _ = cx.write(stream, message),
            None => cx.send(peer, message),
        }
    }

    /// Records that a handshake has been sent to `peer`.
    pub(crate) fn expect_answer(&mut self, peer: PeerId, now: Time) {
        if !self.has_stream_to(peer) {
            self.unanswered.entry(peer).or_insert(Unanswered { since: now, is_suspected: false });
        }
    }

    /// Records evidence that the UDP of `peer` is blocked. Returns whether that needs a handshake,
    /// because the peer has no tunnel and is not being tested.
    pub(crate) fn suspect(&mut self, peer: PeerId, now: Time) -> bool {
        let is_new = !self.unanswered.contains_key(&peer) && !self.has_stream_to(peer);
        self.expect_answer(peer, now);
        if let Some(unanswered) = self.unanswered.get_mut(&peer) {
            unanswered.is_suspected = true;
        }
        is_new
    }

    pub(crate) fn contains(&self, stream: StreamId) -> bool {
        self.streams.contains_key(&stream)
    }

    /// Records the arrival of a handshake. On a stream, it makes that stream a tunnel. An answer by
    /// datagram ends the tunnels to its sender.
    pub(crate) fn on_handshake(&mut self, cx: Cx, from: Origin, is_request: bool) {
        let Some(peer) = from.peer else { return };
        // A request does not prove that datagrams reach the peer, but the peer tests that itself.
        self.unanswered.remove(&peer);
        match from.path.stream() {
            Some(stream) => self.confirm(stream, peer),
            None if !is_request => self.remove(cx, peer),
            None => {}
        }
    }

    /// Closes a tunnel that the peer has ended.
    pub(crate) fn on_end(&mut self, cx: Cx, stream: StreamId) {
        if let Some(tunnel) = self.streams.get_mut(&stream) {
            tunnel.stage = Stage::Closing;
            cx.close(stream);
        }
    }

    fn confirm(&mut self, stream: StreamId, peer: PeerId) {
        let tunnel = self.streams.entry(stream).or_insert(Tunnel {
            peer,
            stage: Stage::Open,
            keepalive_at: None,
        });
        if tunnel.stage == Stage::Unconfirmed {
            tunnel.stage = Stage::Open;
        }
    }

    /// Ends the tunnels to a peer that is gone or no longer needs them.
    pub(crate) fn remove(&mut self, cx: Cx, peer: PeerId) {
        self.unanswered.remove(&peer);
        for (stream, tunnel) in self.streams.iter_mut().filter(|(_, tunnel)| tunnel.peer == peer) {
            tunnel.end(cx, *stream);
        }
    }

    /// Returns the peer of a stream that has connected, if it needs its first handshake.
    pub(crate) fn on_opened(&mut self, stream: StreamId, now: Time) -> Option<PeerId> {
        let tunnel =
            self.streams.get_mut(&stream).filter(|tunnel| tunnel.stage == Stage::Unconfirmed)?;
        tunnel.keepalive_at = Some(now + KEEPALIVE_INTERVAL);
        Some(tunnel.peer)
    }

    /// Forgets a stream. Returns its peer if it was a tunnel that broke.
    pub(crate) fn on_closed(&mut self, stream: StreamId) -> Option<PeerId> {
        self.streams
            .remove(&stream)
            .filter(|tunnel| tunnel.stage == Stage::Open)
            .map(|tunnel| tunnel.peer)
    }

    /// Opens streams for the handshakes that have timed out, and ends those that are unanswered or
    /// in excess. Returns the tunnels that are due for a handshake.
    pub(crate) fn tick(&mut self, cx: Cx) -> Vec<(StreamId, PeerId)> {
        let open = self.streams.values().filter(|tunnel| tunnel.stage == Stage::Open).count();
        let oldest = self.streams.iter_mut().filter(|(_, tunnel)| tunnel.stage == Stage::Open);
        for (stream, tunnel) in oldest.take(open.saturating_sub(MAX_TUNNELS)) {
            tunnel.end(cx, *stream);
        }
        let mut due = Vec::new();
        for (stream, tunnel) in &mut self.streams {
            if tunnel.keepalive_at.is_none_or(|at| cx.now < at) {
                continue;
            }
            tunnel.keepalive_at = Some(cx.now + KEEPALIVE_INTERVAL);
            match tunnel.stage {
                Stage::Open => due.push((*stream, tunnel.peer)),
                Stage::Unconfirmed | Stage::Closing => tunnel.end(cx, *stream),
            }
        }
        self.open_overdue(cx);
        due
    }

    fn open_overdue(&mut self, cx: Cx) {
        if self.is_network_slow {
            self.unanswered.retain(|_, unanswered| unanswered.is_suspected);
        }
        let mut overdue: Vec<(Time, PeerId)> =
            self.unanswered.iter().map(|(peer, it)| (it.since, *peer)).collect();
        overdue.retain(|(since, _)| cx.now.since(*since) >= DATAGRAM_TIMEOUT);
        overdue.sort_unstable();
        let room = (2 * MAX_TUNNELS).saturating_sub(self.streams.len());
        for (_, peer) in overdue.into_iter().take(room.min(OPENED_PER_TICK)) {
            self.unanswered.remove(&peer);
            let stream = cx.open(peer, Class::Bulk, IDLE_TIMEOUT);
            cx.label(stream, "key-value handshake");
            self.streams
                .insert(stream, Tunnel { peer, stage: Stage::Unconfirmed, keepalive_at: None });
        }
    }
}

/// Passes the effects of anti-entropy to a context, and diverts its datagrams into the tunnels.
pub(crate) struct TunnelSink<'a, 'b> {
    pub(crate) cx: Cx<'a, 'b>,
    pub(crate) tunnels: &'a Tunnels,
    /// The peer that [`TUNNEL_PATH`] leads to.
    pub(crate) sender: Option<PeerId>,
}

impl Sink<Kv> for TunnelSink<'_, '_> {
    fn send(&mut self, to: PeerId, message: Message) {
        self.tunnels.send(self.cx, to, message);
    }

    fn reply(&mut self, path: Path, message: Message) {
        match self.sender {
            Some(peer) if path == TUNNEL_PATH => self.send(peer, message),
            _ => self.cx.reply(path, message),
        }
    }

    fn open(&mut self, to: PeerId, class: Class, deadline: Duration) -> StreamId {
        self.cx.open(to, class, deadline)
    }

    fn write(&mut self, stream: StreamId, message: Message) -> Result<(), Message> {
        self.cx.write(stream, message)
    }

    fn wake(&mut self, stream: StreamId) {
        self.cx.wake(stream);
    }

    fn close(&mut self, stream: StreamId) {
        self.cx.close(stream);
    }

    fn set(&mut self, timer: <Kv as Protocol>::Timer, after: Duration) {
        self.cx.set(timer, after);
    }

    fn cancel(&mut self, timer: <Kv as Protocol>::Timer) {
        self.cx.cancel(timer);
    }

    fn join_tick(&mut self) -> Option<bruit_proto::Tick> {
        self.cx.join_tick()
    }

    fn persist(&mut self, batch: Batch) -> Receipt {
        self.cx.persist(batch)
    }

    fn know(&mut self, peer: PeerId, record: Option<&Arc<Record>>) {
        self.cx.set_peer_record(peer, record);
    }

    fn reject(&mut self, from: Origin, reason: &'static str) {
        self.cx.reject(from, reason);
    }

    fn moved(&self, stream: StreamId) -> Option<Moved> {
        self.cx.moved(stream)
    }

    fn label(&mut self, stream: StreamId, exchange: &'static str) {
        self.cx.label(stream, exchange);
    }

    fn report(&mut self, peer: PeerId, exchange: &'static str, reason: &'static str) {
        self.cx.report(peer, exchange, reason);
    }

    fn notify(&mut self, event: <Kv as Protocol>::Event) {
        self.cx.notify(event);
    }
}
