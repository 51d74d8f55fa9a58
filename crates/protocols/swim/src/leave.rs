use crate::member::Status;
use crate::sync::HEDGE_DELAY;
use crate::{Event, Member, Message, Refused, Swim, Timer, Update, pick_live, suspicion_timeout};
use bruit_proto::{Class, Context, Duration, Origin, PeerId, StreamEvent, StreamId, Time};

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
    /// Whether to publish a `Left` update. `false` after losing a name conflict, because the other
    /// process keeps the name.
    announce_leave: bool,
}

/// The number of acks that complete a leave. Each receiver relays the update immediately.
const REQUIRED_ACKS: u32 = 3;
/// The interval at which the leave is sent again, to other members if possible.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The number of unacknowledged members from which no new ones are required, so that pings may be
/// repeated.
const MAX_UNACKED: usize = 64;
/// The maximum number of recent leaves that one node sends to a returning member: 256 updates of 30
/// bytes fill seven packets.
const MAX_RESENT_LEAVES: usize = 256;

impl Swim {
    /// Returns whether the node has stopped because another process has its name.
    pub fn has_lost_name(&self) -> bool {
        self.active.leave.as_ref().is_some_and(|leave| !leave.announce_leave)
    }

    /// Leaves the cluster gracefully. Idempotent.
    ///
    /// [`Event::Gone`] follows after three acks (fewer in a smaller cluster), or at the latest
    /// after [`Config::leave_within`](crate::Config::leave_within).
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() {
            return;
        }
        self.stop(cx, true);
        let peer = self.id();
        let clock = self.active.clock.tick();
        self.members.update(peer, |m| m.intent = clock);
        self.cancel_broadcast(peer);
        self.tell_fellow_leavers(cx);
        self.send_leave(cx);
        self.pass_on_leaves(cx);
    }

    /// Sends the recent leaves to the members that have just been pinged, if few remain. Gossip may
    /// have missed them, and a sync cannot repair that once all who know are gone. The last member
    /// would then declare one that has left dead.
    fn pass_on_leaves(&self, cx: &mut Context<'_, Self>) {
        let Some(leave) = &self.active.leave else { return };
        if !self.native() || self.is_partial() || self.members.live_count() > REQUIRED_ACKS {
            return;
        }
        let left = self.members.tombstones().filter(|member| self.has_just_left(member, cx.now));
        let left: Vec<Update> = left.take(MAX_RESENT_LEAVES).map(|m| self.tombstone(m)).collect();
        for &peer in &leave.unacked {
            for tombstone in &left {
                cx.send(peer, Message::Update(tombstone.clone()));
            }
        }
    }

    /// Returns whether `member` is another node whose own leave may still be in progress.
    fn has_just_left(&self, member: &Member, now: Time) -> bool {
        member.status == Status::Left
            && now.since(member.since) < self.config.leave_within
            && !member.pruned
            && !member.is_removed_here
            && member.id() != self.id()
    }

    /// Tells the members whose own leave may still be in progress, if few others remain. When a
    /// whole cluster stops at once, a member that has missed this leave would wait for the node
    /// after a restart.
    fn tell_fellow_leavers(&mut self, cx: &mut Context<'_, Self>) {
        let has_just_left = |member: &&Member| self.has_just_left(member, cx.now);
        let count = REQUIRED_ACKS.saturating_sub(self.members.live_count()) as usize;
        let peers: Vec<PeerId> =
            self.members.tombstones().filter(has_just_left).map(Member::id).take(count).collect();
        for peer in peers {
            self.send_leave_over_both(cx, peer);
        }
    }

    /// Sends the leave over TCP as well as UDP, either of which may be blocked. The leave does not
    /// end before the stream does.
    fn send_leave_over_both(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if !self.native() || self.is_partial() {
            return;
        }
        let Some(update) = self.leave_update() else { return };
        let timeout = self.paced(HEDGE_DELAY);
        let Some(leave) = &mut self.active.leave else { return };
        let ping = Message::Ping { seq: leave.seq, digest: self.members.digest() };
        let stream = cx.open(peer, Class::Ask, timeout);
        cx.label(stream, "leave");
        _ = cx.write(stream, Message::Update(update));
        _ = cx.write(stream, ping.clone());
        cx.close(stream);
        cx.send(peer, ping);
        leave.streams.push((peer, stream));
    }

    /// Stops waiting for a member once its stream has ended: it has heard of the leave, or cannot
    /// be reached.
    pub(crate) fn leave_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        let Some(leave) = self.active.get_mut().and_then(|active| active.leave.as_mut()) else {
            return;
        };
        if let Some(index) = leave
            .streams
            .iter()
            .position(|(_, other)| *other == stream && event != StreamEvent::Opened)
        {
            leave.streams.remove(index);
            self.finish_leave_if_acknowledged(cx);
        }
    }

    /// Returns whether the node has announced its leave, and no member has acknowledged that
    /// although some have not left.
    pub fn is_leave_unconfirmed(&self) -> bool {
        let is_unacknowledged =
            self.active.leave.as_ref().is_some_and(|leave| leave.announce_leave && leave.acks == 0);
        is_unacknowledged
            && !self.is_partial()
            && self.members().any(|member| member.status != Status::Left)
    }

    /// Marks the local node as left and stops probing, refuting and joining. `announce_leave`
    /// enables the `Left` update.
    pub(crate) fn stop(&mut self, cx: &mut Context<'_, Self>, announce_leave: bool) {
        let me = self.id();
        self.members.update(me, |m| {
            m.status = Status::Left;
            m.since = cx.now;
        });
        // Under partial membership the overlay protocol notifies the neighbours. Wait only for its
        // last packets to be sent.
        let timeout = if self.is_partial() { RETRY_INTERVAL } else { self.config.leave_within };
        let seq = self.next_seq();
        self.active.leave = Some(Leave {
            deadline: cx.now + timeout,
            seq,
            unacked: Vec::new(),
            acks: 0,
            has_used_tcp: false,
            streams: Vec::new(),
            finished: false,
            announce_leave,
        });
        self.restart_probing(cx);
        for timer in [Timer::Probe, Timer::Suspicion, Timer::Join, Timer::Settle] {
            cx.cancel(timer);
        }
        self.flush(cx);
    }

    pub(crate) fn send_leave(&mut self, cx: &mut Context<'_, Self>) {
        self.finish_leave_if_acknowledged(cx);
        let Some(leave) = self.active.get_mut().and_then(|active| active.leave.as_mut()) else {
            return;
        };
        if leave.finished || cx.now >= leave.deadline {
            return self.finish_leave(cx);
        }
        let is_first_retry =
            !leave.unacked.is_empty() && !std::mem::replace(&mut leave.has_used_tcp, true);
        let silent = if is_first_retry { leave.unacked.clone() } else { Vec::new() };
        let allow_repeats =
            leave.unacked.len() >= (self.members.live_count() as usize).min(MAX_UNACKED);
        for peer in pick_live(&self.members, cx.rng, REQUIRED_ACKS, |peer| {
            !allow_repeats && leave.unacked.contains(&peer)
        }) {
            cx.send(peer, Message::Ping { seq: leave.seq, digest: self.members.digest() });
            if !leave.unacked.contains(&peer) {
                leave.unacked.push(peer);
            }
        }
        for peer in silent {
            self.send_leave_over_both(cx, peer);
        }
        cx.set(Timer::Leave, RETRY_INTERVAL);
    }

    /// Writes the local node's `Left` update to a stream, if it has left.
    ///
    /// Everything that a left node sends must carry this update, or it would be taken as a sign of
    /// life. `fill` adds it to datagrams.
    pub(crate) fn write_leave_update(&self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if let Some(leave_update) = self.leave_update() {
            let _ = cx.write(stream, Message::Update(leave_update));
        }
    }

    /// Returns the local node's `Left` update, if it is leaving gracefully.
    pub(crate) fn leave_update(&self) -> Option<Update> {
        self.active
            .leave
            .as_ref()
            .filter(|leave| leave.announce_leave)
            .map(|_| self.tombstone(self.me()))
    }

    /// Counts an ack towards the leave, if it answers one of the leave's pings.
    pub(crate) fn on_leave_ack(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, seq: u32) {
        let Some(leave) = self.active.get_mut().and_then(|active| active.leave.as_mut()) else {
            return;
        };
        if seq != leave.seq {
            return;
        }
        leave.streams.retain(|(other, _)| *other != peer);
        if let Some(index) = leave.unacked.iter().position(|other| *other == peer) {
            leave.unacked.remove(index);
            leave.acks += 1;
        }
        self.finish_leave_if_acknowledged(cx);
    }

    fn finish_leave_if_acknowledged(&mut self, cx: &mut Context<'_, Self>) {
        let required = if self.is_partial() {
            REQUIRED_ACKS
        } else {
            REQUIRED_ACKS.min(self.members.live_count())
        };
        if self
            .active
            .leave
            .as_ref()
            .is_some_and(|leave| leave.acks >= required && leave.streams.is_empty())
        {
            self.finish_leave(cx);
        }
    }

    /// Sends `peer`, which was declared dead at `dead_since` and has returned, the leaves that it
    /// may have missed.
    ///
    /// Digests cover only live members, so a sync would not reveal them. The updates are also
    /// broadcast again, for members that return later.
    pub(crate) fn resend_leaves_since(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        dead_since: Time,
    ) {
        if !self.native() {
            return;
        }
        // The outage began earlier, by up to one probe period at the worst health plus the longest
        // suspicion timeout.
        let max_suspicion = self
            .paced(suspicion_timeout(&self.config, self.members.count(), 0))
            .max(self.evidence(peer).floor());
        let since = dead_since
            - (self.config.probe_every * u32::from(self.config.health_limit) + max_suspicion);
        let mut left: Vec<_> = self
            .members
            .tombstones()
            .filter(|m| m.status == Status::Left && m.since >= since)
            .collect();
        left.sort_unstable_by_key(|m| (std::cmp::Reverse(m.since), m.id()));
        let tombstones: Vec<Update> =
            left.into_iter().take(MAX_RESENT_LEAVES).map(|m| self.tombstone(m)).collect();
        for tombstone in tombstones {
            cx.send(peer, Message::Update(tombstone.clone()));
            if !self.is_broadcasting(tombstone.about()) {
                self.broadcast(cx, tombstone, Some(peer));
            }
        }
    }

    /// Answers an accusation of a member that has left with its tombstone, so that the accuser does
    /// not list it as dead permanently. Returns whether it did.
    pub(crate) fn reply_if_left(
        &self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        peer: PeerId,
        incarnation: u64,
    ) -> bool {
        let Some(held) = self.members.get(peer) else { return false };
        if !self.native() || held.status != Status::Left || held.incarnation < incarnation {
            return false;
        }
        cx.reply(from.path, Message::Update(self.tombstone(held)));
        true
    }

    fn finish_leave(&mut self, cx: &mut Context<'_, Self>) {
        let Some(leave) = self.active.get_mut().and_then(|active| active.leave.as_mut()) else {
            return;
        };
        cx.cancel(Timer::Leave);
        if !std::mem::replace(&mut leave.finished, true) {
            cx.notify(Event::Gone);
        }
    }

    /// Marks another member as left on its behalf. With `prune`, also removes it from the member
    /// list. A member that is still alive refutes this. Unless it is pruned, this node keeps
    /// pinging it like a dead one, so that the sides of a partition meet again even if each has
    /// removed the other.
    ///
    /// # Errors
    /// [`Refused::Unknown`] if no other member has this name; [`Refused::Leaving`] if the local
    /// node has begun to leave.
    pub fn force_leave(
        &mut self,
        cx: &mut Context<'_, Self>,
        name: &str,
        prune: bool,
    ) -> Result<(), Refused> {
        if self.is_leaving() {
            return Err(Refused::Leaving);
        }
        let peer = PeerId::named(name);
        let known = self.member(peer).or_else(|| self.removable_absent(peer, prune));
        let known = known.filter(|m| m.record.name() == name && peer != self.id());
        let incarnation = known.ok_or_else(|| Refused::Unknown(name.into()))?.incarnation;
        self.promote_absent(peer, prune);
        let clock = self.active.clock.tick();
        let has_left_itself =
            self.members.get(peer).is_some_and(|m| m.status == Status::Left && !m.is_removed_here);
        self.mark_left(cx, None, peer, incarnation, (clock, prune));
        self.members.update(peer, |m| m.is_removed_here = !has_left_itself);
        self.note_recent_change(peer);
        self.broadcast(cx, Update::Left { peer, incarnation, clock, prune }, None);
        Ok(())
    }
}
