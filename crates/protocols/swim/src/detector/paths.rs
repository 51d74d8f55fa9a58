//! Keeps membership working with a peer that answers probes only over TCP, and identifies such
//! peers.
//!
//! * A probe over TCP carries the suspicion of its target, and a digest mismatch in its ack starts
//!   a delta sync.
//! * A node that does not know the sender of a ping says so, and the sender starts a delta sync.
//! * The stack is told of the peer, so that its other protocols can catch up too
//!   ([`TcpAnswer`]).
//! * The peer is pinged by datagram in every period until it answers, which distinguishes a
//!   firewall from packet loss. So is a peer that has answered only through a helper.

use super::Ack;
use super::reachability::Reachability;
use crate::pings::Pings;
use crate::view::View;
use crate::{Cx, IDLE_TIMEOUT, Message, Status};
use bruit_proto::{Class, Duration, Origin, PeerId, StreamId, mutant};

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
    /// Whether both nodes have called [`enable_state_streams`](crate::Swim::enable_state_streams).
    pub has_state_streams: bool,
}

/// What the answers to probes show about the paths to other members.
pub(crate) struct Paths {
    reachability: Reachability,
    has_state_streams: bool,
    /// The stream on which the target of a probe has last confirmed that it has them too.
    confirmed_on: Option<StreamId>,
    answer: Option<TcpAnswer>,
    /// The last answer whose digest differed, until a sync with its sender has ended.
    unsynced: Option<TcpAnswer>,
    watched: Vec<Watched>,
}

bruit_data_structures::idle!(Paths {
    reachability: Reachability::FRESH,
    has_state_streams: false,
    confirmed_on: None,
    answer: None,
    unsynced: None,
    watched: Vec::new()
});

impl Paths {
    pub(crate) fn reachability(&self) -> &Reachability {
        &self.reachability
    }

    pub(crate) fn reachability_mut(&mut self) -> &mut Reachability {
        &mut self.reachability
    }

    pub(super) fn on_datagram_ack(&mut self, from: Option<PeerId>) {
        self.reachability.on_datagram_ack();
        if let Some(peer) = from {
            self.unwatch(peer);
        }
    }

    /// Handles the ack that ends the indirect phase of a probe of `target`. Returns whether it came
    /// over TCP, and its digest is to be compared.
    pub(super) fn on_indirect_ack(
        &mut self,
        cx: Cx,
        view: &View,
        target: PeerId,
        ack: Ack,
    ) -> bool {
        let is_native = view.config().is_native();
        let Some(stream) = ack.from.path.stream() else {
            let is_relayed = ack.from.peer != Some(target);
            if is_relayed && is_native && !mutant("relayed answers hide a broken path") {
                self.watch(target, Detour::Helper, 1);
            }
            return false;
        };
        self.reachability.on_tcp_ack(target);
        cx.report(target, "probe over UDP", "no answer, although the peer answers over TCP");
        if is_native {
            self.watch(target, Detour::Tcp, PINGS_PER_PROBE);
        }
        if !view.config().catches_up_over_tcp() {
            return false;
        }
        let has_state_streams = self.confirmed_on == Some(stream);
        self.answer = Some(TcpAnswer { peer: target, has_state_streams });
        if ack.digest != view.advertised_digest() {
            self.unsynced = self.answer;
        }
        true
    }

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

    /// Stops watching a peer that has answered by datagram, or not even by a detour.
    pub(super) fn unwatch(&mut self, peer: PeerId) {
        self.watched.retain(|it| it.peer != peer);
    }

    /// Pings the watched peers by datagram. Called once per period. A second ping to the `probed`
    /// member would share the packet of the first.
    pub(super) fn ping_watched(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        probed: Option<PeerId>,
    ) {
        self.watched.retain(|it| view.members().is_live_peer(it.peer));
        for watched in self.watched.iter_mut().filter(|it| Some(it.peer) != probed) {
            watched.unanswered = watched.unanswered.saturating_add(1);
            view.ping(cx, watched.peer, pings.next());
        }
    }

    /// Returns the members that answer over TCP, but have answered none of many datagrams.
    pub(crate) fn tcp_only_members(&self, view: &View) -> Vec<PeerId> {
        self.silent_members(view, Detour::Tcp, MIN_UNANSWERED)
    }

    /// Returns the members that have answered only through others for [`MIN_RELAYED_TIME`].
    pub(crate) fn relayed_members(&self, view: &View) -> Vec<PeerId> {
        let periods = MIN_RELAYED_TIME.div_duration_f32(view.config().probe_every);
        self.silent_members(view, Detour::Helper, periods as u32)
    }

    fn silent_members(&self, view: &View, detour: Detour, min_unanswered: u32) -> Vec<PeerId> {
        let is_established = |it: &&Watched| {
            it.detour == detour
                && it.unanswered >= min_unanswered
                && view.members().status(it.peer) == Some(Status::Alive)
        };
        self.watched.iter().filter(is_established).map(|it| it.peer).collect()
    }

    /// Writes what precedes the ping of a probe over TCP. The target closes the stream when it
    /// answers the ping.
    pub(super) fn begin_tcp_probe(&self, cx: Cx, view: &View, stream: StreamId, target: PeerId) {
        if !view.config().catches_up_over_tcp() {
            return;
        }
        if view.config().buddy
            && let Some(suspicion) = view.suspicions().get(target)
        {
            _ = cx.write(stream, Message::Update(suspicion.as_update()));
        }
        if self.has_state_streams {
            _ = cx.write(stream, Message::StateStreamsQuery);
        }
    }

    /// Sends a suspect its suspicion over TCP, if datagrams are unlikely to reach it or to bring
    /// its refutation back.
    pub(super) fn last_call_over_tcp(&self, cx: Cx, view: &View, pings: &mut Pings, peer: PeerId) {
        let is_watched = self.watched.iter().any(|it| it.peer == peer && it.detour == Detour::Tcp);
        if view.config().catches_up_over_tcp()
            && (is_watched || self.reachability.lacks_datagram_acks())
            && view.suspicions().get(peer).is_some()
        {
            let stream = cx.open(peer, Class::Ask, view.timing().paced(IDLE_TIMEOUT));
            cx.label(stream, "probe over TCP");
            accuse_over_tcp(cx, view, pings, stream, peer);
        }
    }

    pub(crate) fn enable_state_streams(&mut self) {
        self.has_state_streams = true;
    }

    pub(crate) fn on_state_streams_query(&self, cx: Cx, from: Origin) {
        if self.has_state_streams && from.path.stream().is_some() {
            cx.reply(from.path, Message::StateStreamsReply);
        }
    }

    pub(crate) fn on_state_streams_reply(&mut self, from: Origin) {
        if self.has_state_streams && from.path.stream().is_some() {
            self.confirmed_on = from.path.stream();
        }
    }

    pub(crate) fn take_answer(&mut self) -> Option<TcpAnswer> {
        self.answer.take()
    }

    /// Reports the answer of `peer` again after the sync that it has caused. Until then, both sides
    /// have ignored the state of members that they did not know.
    pub(crate) fn repeat_answer(&mut self, peer: PeerId) {
        if let Some(answer) = self.unsynced.take_if(|answer| answer.peer == peer) {
            self.answer = Some(answer);
        }
    }
}

/// Closes the stream of a ping that has been answered. An unknown sender is asked for its record,
/// as after a datagram: a rebuilt node may have no other way to find its cluster.
pub(super) fn finish_tcp_ping(cx: Cx, view: &View, from: Origin, stream: StreamId) {
    let is_unknown = from.peer.is_some_and(|peer| view.members().get(peer).is_none());
    if is_unknown && view.config().catches_up_over_tcp() {
        cx.reply(from.path, Message::RecordRequest);
    }
    view.write_leave_update(cx, stream);
    cx.close(stream);
}

/// Sends a suspect its suspicion on `stream`, and a ping, which makes it close the stream.
pub(super) fn accuse_over_tcp(
    cx: Cx,
    view: &View,
    pings: &mut Pings,
    stream: StreamId,
    peer: PeerId,
) {
    if view.config().catches_up_over_tcp()
        && let Some(suspicion) = view.suspicions().get(peer)
    {
        _ = cx.write(stream, Message::Update(suspicion.as_update()));
    }
    _ = cx.write(stream, view.members().ping_message(pings.next()));
    cx.close(stream);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Unreachable;
    use crate::testing::{Rig, from, n};
    use bruit_data_structures::Idle;
    use bruit_proto::Path;

    #[test]
    fn member_that_answers_only_over_tcp_is_reported_until_a_datagram_arrives() {
        let mut rig = Rig::new(2);
        let mut paths = Paths::FRESH;
        let from = Origin { path: Path::new(0, Some(StreamId(1))), ..from(1) };
        let ack = Ack { from, seq: 1, digest: 0 };
        for _ in 0..MIN_UNANSWERED / PINGS_PER_PROBE {
            assert_eq!(paths.tcp_only_members(&rig.view), []);
            assert!(rig.at(0, |cx, view, _| paths.on_indirect_ack(cx, view, n(1), ack)));
        }
        let report = |it: &Paths| {
            (it.tcp_only_members(&rig.view), it.reachability.fault(rig.view.members()))
        };
        let fault = Unreachable::Datagrams { peers: vec![n(1)], is_local: true };
        assert_eq!(report(&paths), (vec![n(1)], Some(fault)));
        paths.on_datagram_ack(Some(n(1)));
        assert_eq!(report(&paths), (vec![], None));
    }
}
