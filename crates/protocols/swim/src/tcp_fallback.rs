//! Keeps membership working with a peer that answers probes only over TCP, and identifies such
//! peers.
//!
//! * A probe over TCP carries the suspicion of its target, and a digest mismatch in its ack starts
//!   a delta sync.
//! * A node that does not know the sender of a ping says so, and the sender starts a delta sync.
//! * The stack is told of the peer, so that its other protocols can catch up too
//!   ([`Swim::take_tcp_answer`]).
//! * The peer is pinged by datagram in every period until it answers, which distinguishes a
//!   firewall from packet loss. So is a peer that has answered only through a helper.

use crate::sync::IDLE_TIMEOUT;
use crate::{Message, Status, Swim};
use bruit_proto::{Class, Context, Duration, Origin, PeerId, Peers, StreamId, mutant};

/// The maximum number of peers that are pinged in every period, for each [`Detour`].
const MAX_WATCHED: usize = 3;
/// The consecutive unanswered pings that establish a fault. With 30 % packet loss, 20 have a chance
/// of about 1e-6.
const MIN_UNANSWERED: u32 = 20;
/// The direct pings that a probe has sent by the time that it is answered over TCP.
const PINGS_PER_PROBE: u32 = 2;

/// A peer that answers only through helpers for this long is reported.
const MIN_RELAYED_TIME: Duration = Duration::from_secs(60);

/// How a peer has answered a probe whose direct pings were lost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Detour {
    Tcp,
    Helper,
}

/// A peer that has answered a probe by a detour.
struct Watched {
    peer: PeerId,
    detour: Detour,
    /// The pings by datagram that it has not answered since.
    unanswered: u32,
}

/// A probe that was answered over TCP, and not by datagram before that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TcpAnswer {
    /// The target of the probe.
    pub peer: PeerId,
    /// Whether both nodes have called [`Swim::enable_state_streams`].
    pub has_state_streams: bool,
}

pub(crate) struct TcpFallback {
    has_state_streams: bool,
    /// The stream on which the target of a probe has last confirmed that it has them too.
    confirmed_on: Option<StreamId>,
    answer: Option<TcpAnswer>,
    /// The last answer whose digest differed, until a sync with its sender has ended.
    unsynced: Option<TcpAnswer>,
    watched: Vec<Watched>,
}

impl TcpFallback {
    /// Counts `pings` that `peer` has left unanswered. One answer over TCP shows that only datagrams
    /// are lost, however later probes are answered.
    fn watch(&mut self, peer: PeerId, detour: Detour, pings: u32) {
        let has_room = self.watched.iter().filter(|it| it.detour == detour).count() < MAX_WATCHED;
        match self.watched.iter_mut().find(|it| it.peer == peer) {
            Some(watched) => {
                watched.unanswered = watched.unanswered.saturating_add(pings);
                if detour == Detour::Tcp && has_room {
                    watched.detour = detour;
                }
            }
            None if has_room => self.watched.push(Watched { peer, detour, unanswered: pings }),
            None => {}
        }
    }
}

bruit_data_structures::idle!(TcpFallback {
    has_state_streams: false,
    confirmed_on: None,
    answer: None,
    unsynced: None,
    watched: Vec::new()
});

impl Swim {
    /// Declares that the stack exchanges endpoint state over streams, which probes over TCP then
    /// negotiate.
    pub fn enable_state_streams(&mut self) {
        self.active.tcp_fallback.has_state_streams = true;
    }

    /// Takes the last probe that was answered over TCP, unless it has been taken.
    pub fn take_tcp_answer(&mut self) -> Option<TcpAnswer> {
        self.active.get_mut()?.tcp_fallback.answer.take()
    }

    /// Returns up to three members that answer probes over TCP, but have answered none of many
    /// pings by datagram.
    pub fn tcp_only_members(&self) -> Vec<PeerId> {
        self.silent_members(Detour::Tcp, MIN_UNANSWERED)
    }

    /// Returns up to three live members that have answered only through others for a minute.
    pub fn relayed_members(&self) -> Vec<PeerId> {
        let periods = MIN_RELAYED_TIME.div_duration_f32(self.probe_interval());
        self.silent_members(Detour::Helper, periods as u32)
    }

    fn silent_members(&self, detour: Detour, min_unanswered: u32) -> Vec<PeerId> {
        // While probes fail, this node may be cut off altogether.
        let is_established = |it: &&Watched| {
            it.detour == detour
                && it.unanswered >= min_unanswered
                && self.probe.unanswered == 0
                && self.members.status(it.peer) == Some(Status::Alive)
        };
        self.active.tcp_fallback.watched.iter().filter(is_established).map(|it| it.peer).collect()
    }

    /// Handles a probe of `peer` that a helper has answered.
    pub(crate) fn on_relayed_answer(&mut self, peer: PeerId) {
        if self.native() && !mutant("relayed answers hide a broken path") {
            self.active.tcp_fallback.watch(peer, Detour::Helper, 1);
        }
    }

    pub(crate) fn catches_up_over_tcp(&self) -> bool {
        self.native() && !mutant("no catch-up over TCP")
    }

    /// Writes what precedes the ping of a probe over TCP. The target closes the stream when it
    /// answers the ping.
    pub(crate) fn begin_tcp_probe(
        &self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        target: PeerId,
    ) {
        if !self.catches_up_over_tcp() {
            return;
        }
        if self.config.buddy
            && let Some(accusation) = self.active.suspicions.as_update(target)
        {
            _ = cx.write(stream, Message::Update(accusation));
        }
        if self.active.tcp_fallback.has_state_streams {
            _ = cx.write(stream, Message::StateStreamsQuery);
        }
    }

    pub(crate) fn on_state_streams_query(&self, cx: &mut Context<'_, Self>, from: Origin) {
        if self.active.tcp_fallback.has_state_streams && from.path.stream().is_some() {
            cx.reply(from.path, Message::StateStreamsReply);
        }
    }

    pub(crate) fn on_state_streams_reply(&mut self, from: Origin) {
        if self.active.tcp_fallback.has_state_streams && from.path.stream().is_some() {
            self.active.tcp_fallback.confirmed_on = from.path.stream();
        }
    }

    /// Handles the ack with which `peer` has answered a probe on `stream`.
    pub(crate) fn on_tcp_answer(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        stream: StreamId,
        digest: u32,
    ) {
        if !self.native() {
            return;
        }
        self.active.tcp_fallback.watch(peer, Detour::Tcp, PINGS_PER_PROBE);
        if !self.catches_up_over_tcp() {
            return;
        }
        let has_state_streams = self.active.tcp_fallback.confirmed_on == Some(stream);
        self.active.tcp_fallback.answer = Some(TcpAnswer { peer, has_state_streams });
        if digest == self.advertised_digest() {
            self.on_equal_view(peer);
        } else {
            self.active.tcp_fallback.unsynced = self.active.tcp_fallback.answer;
            self.start_delta(cx, peer);
        }
    }

    /// Reports the answer of `peer` again after the sync that it has caused. Until then, both sides
    /// have ignored the state of members that they did not know.
    pub(crate) fn repeat_tcp_answer(&mut self, peer: Option<PeerId>) {
        let fallback = &mut self.active.tcp_fallback;
        if let Some(answer) = fallback.unsynced.take_if(|answer| Some(answer.peer) == peer) {
            fallback.answer = Some(answer);
        }
    }

    /// Answers a ping over TCP with `RecordRequest` if its sender is unknown, as
    /// [`compare`](Swim::compare) does for a datagram. A rebuilt node may have no other way to find
    /// its cluster.
    pub(crate) fn ask_unknown_peer_over_tcp(&self, cx: &mut Context<'_, Self>, from: Origin) {
        let is_unknown = from.peer.is_some_and(|peer| self.members.get(peer).is_none());
        if is_unknown && self.catches_up_over_tcp() {
            cx.reply(from.path, Message::RecordRequest);
        }
    }

    /// Handles `RecordRequest` on the stream of a ping. That stream is closing, so a sync carries
    /// the answer.
    pub(crate) fn on_stream_record_request(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        if let Some(peer) = from.peer.filter(|peer| self.contains(*peer)) {
            self.start_delta(cx, peer);
        }
    }

    /// Stops watching a peer that has answered by datagram, or not even by a detour.
    pub(crate) fn unwatch(&mut self, peer: PeerId) {
        if let Some(active) = self.active.get_mut() {
            active.tcp_fallback.watched.retain(|it| it.peer != peer);
        }
    }

    /// Pings the watched peers by datagram. Called once per period.
    pub(crate) fn ping_watched(&mut self, cx: &mut Context<'_, Self>) {
        if self.active.tcp_fallback.watched.is_empty() {
            return;
        }
        let mut watched = std::mem::take(&mut self.active.tcp_fallback.watched);
        watched.retain(|it| self.contains(it.peer));
        // A second ping to the target of the probe would share its packet.
        let probed = self.probe.target();
        for Watched { peer, unanswered, .. } in
            watched.iter_mut().filter(|it| Some(it.peer) != probed)
        {
            *unanswered = unanswered.saturating_add(1);
            let seq = self.next_seq();
            self.send_ping(cx, *peer, seq);
        }
        self.active.tcp_fallback.watched = watched;
    }

    /// Sends a suspect its suspicion over TCP, if datagrams are unlikely to reach it or to bring
    /// its refutation back.
    pub(crate) fn last_call_over_tcp(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let mut watched = self.active.tcp_fallback.watched.iter();
        let is_watched = watched.any(|it| it.peer == peer && it.detour == Detour::Tcp);
        if !self.catches_up_over_tcp()
            || !(is_watched || self.active.reachability.lacks_datagram_acks())
        {
            return;
        }
        if self.active.suspicions.get(peer).is_some() {
            let stream = cx.open(peer, Class::Ask, self.paced(IDLE_TIMEOUT));
            cx.label(stream, "probe over TCP");
            self.accuse_over_tcp(cx, stream, peer);
        }
    }
}
