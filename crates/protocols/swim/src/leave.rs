//! The announcement of the local node's leave: pings that carry its `Left` update, until enough of
//! them are acknowledged.

use crate::view::View;
use crate::view::tombstones::MAX_RESENT_LEAVES;
use crate::{Cx, Event, HEDGE_DELAY, Member, Message, Status, Timer, Update};
use bruit_proto::{Class, Duration, PeerId, StreamId, Time};

/// The number of acks that complete a leave. Each receiver relays the update immediately.
const REQUIRED_ACKS: u32 = 3;
/// The interval at which the leave is sent again, to other members if possible.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The number of unacknowledged members from which no new ones are required, so that pings may be
/// repeated.
const MAX_UNACKED: usize = 64;

/// The state of a graceful leave.
pub(crate) struct Leave {
    deadline: Time,
    /// The sequence number shared by all pings of the leave, so that an ack counts even after the
    /// ping was repeated.
    seq: u32,
    /// Members that were pinged and have not acknowledged.
    unacked: Vec<PeerId>,
    /// The number of acks. One member may contribute several, so that a recent crash does not stall
    /// a leave in a small cluster.
    acks: u32,
    /// Whether the members that ignored the first pings have been told over TCP.
    has_used_tcp: bool,
    /// The members that are being told over TCP and have not acknowledged, each with its stream.
    streams: Vec<(PeerId, StreamId)>,
    finished: bool,
}

impl Leave {
    /// Announces the leave, with pings that have the sequence number `seq`.
    pub(crate) fn begin(cx: Cx, view: &View, seq: u32) -> Leave {
        // Under partial membership the overlay protocol notifies the neighbours. Wait only for its
        // last packets to be sent.
        let timeout = if view.is_partial() { RETRY_INTERVAL } else { view.config().leave_within };
        let mut leave = Leave {
            deadline: cx.now + timeout,
            seq,
            unacked: Vec::new(),
            acks: 0,
            has_used_tcp: false,
            streams: Vec::new(),
            finished: false,
        };
        leave.tell_fellow_leavers(cx, view);
        leave.send(cx, view);
        leave.pass_on_leaves(cx, view);
        leave
    }

    /// Pings a few members, unless the leave is over.
    pub(crate) fn send(&mut self, cx: Cx, view: &View) {
        self.finish_if_acknowledged(cx, view);
        if self.finished || cx.now >= self.deadline {
            return self.finish(cx);
        }
        let is_first_retry =
            !self.unacked.is_empty() && !std::mem::replace(&mut self.has_used_tcp, true);
        let silent = if is_first_retry { self.unacked.clone() } else { Vec::new() };
        let members = view.members();
        let allow_repeats = self.unacked.len() >= (members.live_count() as usize).min(MAX_UNACKED);
        let is_skipped = |peer| !allow_repeats && self.unacked.contains(&peer);
        for peer in members.pick_live(cx.rng, REQUIRED_ACKS, is_skipped) {
            cx.send(peer, members.ping_message(self.seq));
            if !self.unacked.contains(&peer) {
                self.unacked.push(peer);
            }
        }
        for peer in silent {
            self.send_over_both(cx, view, peer);
        }
        cx.set(Timer::Leave, RETRY_INTERVAL);
    }

    /// Tells the members whose own leave may still be in progress, if few others remain. When a
    /// whole cluster stops at once, a member that has missed this leave would wait for the node
    /// after a restart.
    fn tell_fellow_leavers(&mut self, cx: Cx, view: &View) {
        let count = REQUIRED_ACKS.saturating_sub(view.members().live_count()) as usize;
        for member in just_left(view, cx.now).take(count) {
            self.send_over_both(cx, view, member.id());
        }
    }

    /// Sends the recent leaves to the members that have just been pinged, if few remain. Gossip may
    /// have missed them, and a sync cannot repair that once all who know are gone. The last member
    /// would then declare one that has left dead.
    fn pass_on_leaves(&self, cx: Cx, view: &View) {
        let members = view.members();
        if !view.config().is_native() || view.is_partial() || members.live_count() > REQUIRED_ACKS {
            return;
        }
        let left = just_left(view, cx.now).take(MAX_RESENT_LEAVES);
        let left: Vec<Update> = left.map(|member| members.tombstone(member)).collect();
        for &peer in &self.unacked {
            for tombstone in &left {
                cx.send(peer, Message::Update(tombstone.clone()));
            }
        }
    }

    /// Sends the leave over TCP as well as UDP, either of which may be blocked. The leave does not
    /// end before the stream does.
    fn send_over_both(&mut self, cx: Cx, view: &View, peer: PeerId) {
        if !view.config().is_native() || view.is_partial() {
            return;
        }
        let ping = view.members().ping_message(self.seq);
        let stream = cx.open(peer, Class::Ask, view.timing().paced(HEDGE_DELAY));
        cx.label(stream, "leave");
        view.write_leave_update(cx, stream);
        _ = cx.write(stream, ping.clone());
        cx.close(stream);
        cx.send(peer, ping);
        self.streams.push((peer, stream));
    }

    /// Stops waiting for a member once its stream has ended: it has heard of the leave, or cannot
    /// be reached.
    pub(crate) fn on_closed(&mut self, cx: Cx, view: &View, stream: StreamId) {
        if let Some(index) = self.streams.iter().position(|(_, other)| *other == stream) {
            self.streams.remove(index);
            self.finish_if_acknowledged(cx, view);
        }
    }

    pub(crate) fn on_ack(&mut self, cx: Cx, view: &View, peer: PeerId) {
        self.streams.retain(|(other, _)| *other != peer);
        if let Some(index) = self.unacked.iter().position(|other| *other == peer) {
            self.unacked.remove(index);
            self.acks += 1;
        }
        self.finish_if_acknowledged(cx, view);
    }

    pub(crate) fn is_unacknowledged(&self) -> bool {
        self.acks == 0
    }

    fn finish_if_acknowledged(&mut self, cx: Cx, view: &View) {
        let reachable = if view.is_partial() { u32::MAX } else { view.members().live_count() };
        if self.acks >= REQUIRED_ACKS.min(reachable) && self.streams.is_empty() {
            self.finish(cx);
        }
    }

    fn finish(&mut self, cx: Cx) {
        cx.cancel(Timer::Leave);
        if !std::mem::replace(&mut self.finished, true) {
            cx.notify(Event::Gone);
        }
    }
}

/// Returns the other members whose own leave may still be in progress.
fn just_left(view: &View, now: Time) -> impl Iterator<Item = &Member> {
    view.members().tombstones().filter(move |member| {
        member.status == Status::Left
            && now.since(member.since) < view.config().leave_within
            && !member.pruned
            && !member.is_removed_here
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, n};
    use crate::view::Departure;

    #[test]
    fn silent_member_is_told_over_tcp_before_the_leave_ends() {
        let mut rig = Rig::new(1);
        rig.view.stop(Time::ZERO, Departure::Leave);
        let mut leave = rig.at(0, |cx, view, _| Leave::begin(cx, view, 7));
        assert_eq!(rig.sent(), ["n1: ping 7"]);
        rig.at(100, |cx, view, _| leave.send(cx, view));
        assert_eq!(rig.sent()[1..4], ["open n1", "stream 1: left n0:0", "stream 1: ping 7"]);
        assert_eq!(rig.out.events, []);
        rig.at(110, |cx, view, _| leave.on_ack(cx, view, n(1)));
        assert_eq!(rig.out.events, [Event::Gone]);
    }
}
