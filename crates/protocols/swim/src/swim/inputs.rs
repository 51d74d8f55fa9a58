//! Passes each message, timer and stream event to the part that handles it.

use super::{Active, Swim};
use crate::detector::{Ack, Death};
use crate::pings::Purpose;
use crate::probe::{self, PingReq};
use crate::view::Departure;
use crate::view::suspect::Accusation;
use crate::view::tombstones::Left;
use crate::view::updates::{AboutSelf, Alive};
use crate::{Cx, Event, Message, Timer, Update};
use bruit_proto::{
    Duration, Origin, Outlet, PeerId, Peers, PersistError, Protocol, Receipt, Record, Room,
    StreamEvent, StreamId,
};
use std::sync::Arc;

impl Protocol for Swim {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: Cx) {
        self.view.start(cx);
        if self.is_partial() {
            return;
        }
        self.pings.start(cx.rng);
        self.detector.start(cx, &self.view);
        self.schedule.start(self.view.config(), cx.now);
        if let Some(active) = self.active.get_mut()
            && let Some(persistence) = &mut active.persistence
        {
            self.view.add_absent(cx, persistence.take_members(cx.wall));
            active.sessions.joiner_mut().begin_round(cx, &self.view);
        }
    }

    fn on_message(&mut self, cx: Cx, from: Origin, message: Message) {
        self.note_message(cx, from);
        // Queries and the lifecycle send some messages as pings. The stack has taken those of the
        // protocols that this node runs, and the others count as ordinary pings.
        let message = message.into_ping_or_ack();
        if self.is_partial() {
            return self.on_partial_message(cx, from, message);
        }
        let is_stream = from.path.stream().is_some();
        match message {
            Message::Ping { seq, digest } => self.on_ping(cx, from, seq, digest),
            Message::Ack { seq, digest } => self.on_ack(cx, Ack { from, seq, digest }),
            Message::PingReq { seq, target } if target == self.view.id() => {
                probe::answer_ping(cx, &self.view, from.path, seq)
            }
            Message::PingReq { seq, target } => {
                let request = PingReq { prober: from.path, seq, target };
                let is_new = self.active.sessions.is_new(cx.now);
                self.detector.on_ping_req(cx, &mut self.view, &mut self.pings, request, is_new);
            }
            Message::Nack { seq } => {
                if !is_stream && let Some(helper) = from.peer {
                    self.detector.on_nack(cx, &mut self.view, &mut self.pings, helper, seq);
                }
            }
            Message::Update(update) => self.on_update(cx, from, update),
            // The stream of a ping is closing, so a sync carries the answer.
            Message::RecordRequest if is_stream => {
                if let Some(peer) = from.peer.filter(|peer| self.contains(*peer)) {
                    self.active.sessions.syncs_mut().start_delta(cx, &self.view, peer);
                }
            }
            Message::RecordRequest => self.view.reply_with_own_entry(cx, from),
            Message::StateStreamsQuery => self.detector.paths().on_state_streams_query(cx, from),
            Message::StateStreamsReply => self.detector.paths_mut().on_state_streams_reply(from),
            Message::Join { incarnation, record } => self.on_join(cx, from, incarnation, record),
            Message::NameCheck { .. }
            | Message::NameCheckAck { .. }
            | Message::StaleIncarnation { .. }
            | Message::NameTaken
            | Message::Busy { .. }
            | Message::RecentMembers { .. }
            | Message::MemberRequest { .. }
            | Message::SyncEnd { .. }
            | Message::Checksums { .. }
            | Message::DifferingBuckets { .. } => self.on_session_message(cx, from, message),
            Message::QueryProbe { .. }
            | Message::QueryProbeAck { .. }
            | Message::LifecycleProbe { .. }
            | Message::LifecycleProbeAck { .. } => {
                unreachable!("probes have become pings and acks")
            }
        }
    }

    fn on_timer(&mut self, cx: Cx, timer: Timer) {
        let Swim { view, pings, detector, active, .. } = self;
        match timer {
            Timer::Probe => self.on_period(cx),
            Timer::Indirect => detector.on_ping_timeout(cx, view, pings),
            Timer::Relay => detector.on_relay_timer(cx, view, pings),
            Timer::Suspicion => detector.on_suspicion_timer(cx, view, pings),
            Timer::Gossip => view.run_gossip_round(cx),
            Timer::Join | Timer::Admission | Timer::Claim | Timer::Settle => {
                active.sessions.on_timer(cx, view, pings, timer)
            }
            Timer::Leave => {
                if let Some(leave) = &mut active.leave {
                    leave.send(cx, view);
                }
            }
            Timer::Ping => active.user_pings.expire(cx, pings),
        }
    }

    fn on_stream(&mut self, cx: Cx, stream: StreamId, event: StreamEvent) {
        self.detector.on_stream(cx, &mut self.view, &mut self.pings, stream, event);
        let Some(active) = self.active.get_mut() else { return };
        let has_joined = active.sessions.on_stream(cx, &mut self.view, stream, event);
        if event != StreamEvent::Opened
            && let Some(leave) = &mut active.leave
        {
            leave.on_closed(cx, &self.view, stream);
        }
        if has_joined {
            self.flush(cx);
        }
    }

    fn on_stored(&mut self, _: Cx, receipt: Receipt, outcome: Result<(), PersistError>) {
        if let Some(persistence) = self.active.get_mut().and_then(Active::persistence) {
            persistence.on_stored(receipt, outcome);
        }
    }

    fn on_pause(&mut self, cx: Cx, lost: Duration) {
        self.view.disruptions_mut().record_stall(cx.now, lost);
        if !self.is_partial() {
            self.view.on_pause(cx.now, lost, self.pings.last());
            self.detector.on_pause(cx, &self.view, &mut self.pings);
            self.view.health_mut().raise(1);
        }
        if let Some(active) = self.active.get_mut() {
            active.user_pings.shift(cx, lost);
        }
    }

    fn fill(&mut self, cx: Cx, to: Outlet, room: &mut Room<'_, Message>) {
        match to {
            Outlet::Packet(peer) => self.view.piggyback(cx.now, peer, room),
            Outlet::Stream(stream) => {
                self.active.sessions.syncs_mut().fill(&self.view, stream, room)
            }
        }
    }
}

// Pings and acks.
impl Swim {
    fn on_ping(&mut self, cx: Cx, from: Origin, seq: u32, digest: u32) {
        probe::answer_ping(cx, &self.view, from.path, seq);
        self.detector.note_ping(cx, &mut self.view, &mut self.pings, from);
        if from.path.stream().is_none() {
            self.compare_digests(cx, from, digest);
        }
    }

    /// Passes an ack to the part that has sent its ping.
    fn on_ack(&mut self, cx: Cx, ack: Ack) {
        self.note_ack(cx, ack);
        let Swim { view, pings, detector, active, .. } = self;
        let is_datagram = ack.from.path.stream().is_none();
        match (pings.purpose(ack.seq), ack.from.peer) {
            (Some(Purpose::Probe), _) => {
                if let Some(peer) = detector.on_probe_ack(cx, view, pings, ack) {
                    self.compare_digests_over_tcp(cx, peer, ack.digest);
                }
            }
            (Some(Purpose::Relay), _) => detector.on_relay_ack(cx, view, pings, ack.seq),
            (Some(Purpose::Survey), _) => detector.on_survey_ack(cx, view, pings, ack),
            (Some(Purpose::Confirmation), _) => detector.on_confirmation_ack(),
            (Some(Purpose::Address), _) if is_datagram => {
                detector.paths_mut().reachability_mut().trust_address(pings)
            }
            (Some(Purpose::Seed), Some(peer)) if is_datagram => {
                pings.close(ack.seq);
                self.note_merge(peer);
            }
            (Some(Purpose::Settle), _) if is_datagram && ack.digest == view.advertised_digest() => {
                active.sessions.comparisons_mut().on_settling_match(cx)
            }
            (Some(Purpose::Leave), Some(peer)) => {
                if let Some(leave) = &mut active.leave {
                    leave.on_ack(cx, view, peer);
                }
            }
            (Some(Purpose::User), Some(peer)) => {
                active.user_pings.on_ack(cx, view, pings, peer, ack.seq)
            }
            _ => {}
        }
    }

    /// Notes what any message shows: that its sender runs, and reaches this node.
    fn note_message(&mut self, cx: Cx, from: Origin) {
        if let Some(peer) = from.peer {
            self.view.note_heard(peer, cx.now);
            if self.is_empty() {
                self.active.sessions.joiner_mut().note_caller(cx.now);
            }
        }
        if from.path.stream().is_none() {
            self.detector.note_datagram(cx, &self.view, from.peer);
        }
    }

    /// Notes what any ack shows, whichever ping it answers.
    fn note_ack(&mut self, cx: Cx, ack: Ack) {
        if let Some((overlay, peer)) = self.overlay.as_mut().zip(ack.from.peer) {
            overlay.note_digest(peer, ack.digest);
        }
        if ack.from.path.stream().is_none() {
            self.view.note_ack(ack.seq, self.pings.last(), cx.now);
            self.detector.note_datagram_ack(cx, &mut self.view, &mut self.pings, ack);
            self.compare_digests(cx, ack.from, ack.digest);
        }
        self.detector.note_ack(cx, &self.view, ack);
    }

    fn compare_digests(&mut self, cx: Cx, from: Origin, digest: u32) {
        let Some(peer) = self.active.sessions.comparisons().screen(cx, &self.view, from) else {
            return;
        };
        if digest != self.view.advertised_digest() {
            return self.active.sessions.on_different_digest(cx, &self.view, peer);
        }
        self.on_equal_digest(peer);
        if let Some(active) = self.active.get_mut() {
            active.sessions.comparisons_mut().on_match();
        }
    }

    /// Syncs on the first mismatch, because a peer that answers only over TCP is rarely heard from.
    fn compare_digests_over_tcp(&mut self, cx: Cx, peer: PeerId, digest: u32) {
        if digest == self.view.advertised_digest() {
            self.on_equal_digest(peer);
        } else {
            self.active.sessions.syncs_mut().start_delta(cx, &self.view, peer);
        }
    }

    fn on_equal_digest(&mut self, peer: PeerId) {
        self.view.note_equal_digest();
        if let Some(has_record) =
            self.active.get_mut().and_then(|it| it.record_checks.get_mut(&peer))
        {
            *has_record = true;
        }
    }
}

// Membership updates, joins and syncs.
impl Swim {
    /// Passes accusations to the detector, which checks them, and other updates to the view.
    fn on_update(&mut self, cx: Cx, from: Origin, update: Update) {
        let Swim { view, pings, detector, .. } = self;
        if update.about() == view.id() {
            return match view.on_update_about_self(cx, from, &update) {
                AboutSelf::Harmless => {}
                AboutSelf::Refuted => detector.paths_mut().reachability_mut().on_accusation(),
                AboutSelf::NameTaken => self.lose_name(cx),
            };
        }
        let is_applied = match update {
            Update::Suspect { peer, incarnation, ref accusers } => {
                let claim = Accusation { peer, incarnation, accusers, from: from.peer };
                return detector.on_suspect(cx, view, pings, from, claim);
            }
            Update::Dead { peer, incarnation, by } => {
                return detector.on_dead(cx, view, pings, Death { peer, incarnation, by, from });
            }
            Update::Alive { incarnation, ref record } => {
                self.on_alive(cx, from, incarnation, record)
            }
            Update::Left { peer, incarnation, clock, prune } => {
                let is_applied = view.on_left(cx, from, Left { peer, incarnation, clock, prune });
                if is_applied {
                    self.after_leave_of(cx, peer);
                }
                is_applied
            }
        };
        if is_applied {
            let is_alive = matches!(update, Update::Alive { .. });
            let is_news = self.active.sessions.is_news(from, is_alive, cx.now);
            self.view.spread(cx, update, from.peer, is_news);
        }
    }

    /// Returns whether the update has been applied.
    fn on_alive(&mut self, cx: Cx, from: Origin, incarnation: u64, record: &Arc<Record>) -> bool {
        match self.view.on_alive(cx, from, incarnation, record) {
            Alive::Applied { is_restart, is_refutation } => {
                // A missing ack would concern only the previous process.
                if is_restart && self.detector.target() == Some(record.id()) {
                    self.detector.drop_probe(cx);
                }
                if is_refutation {
                    self.detector.on_suspicion_ended(cx, &self.view);
                }
                return true;
            }
            Alive::Outdated(tombstone) => {
                if let Some((stream, tombstone)) = from.path.stream().zip(tombstone) {
                    let syncs = self.active.sessions.syncs_mut();
                    syncs.enqueue(cx, &self.view, stream, Message::Update(tombstone));
                }
            }
            Alive::Ignored => {}
        }
        false
    }

    /// Lets the other parts follow after the view has marked `peer` as left.
    pub(super) fn after_leave_of(&mut self, cx: Cx, peer: PeerId) {
        self.detector.on_suspicion_ended(cx, &self.view);
        if let Some(persistence) = self.active.get_mut().and_then(Active::persistence) {
            persistence.on_left(cx, &self.view, peer);
        }
    }

    fn on_join(&mut self, cx: Cx, from: Origin, incarnation: u64, record: Arc<Record>) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "join request in a datagram instead of a stream");
        };
        let Swim { view, pings, active, .. } = self;
        if let Some(joiner) = active.sessions.screen(cx, view, pings, stream, incarnation, &record)
        {
            self.on_update(cx, from, Update::Alive { incarnation, record });
            self.active.sessions.admit(cx, &mut self.view, joiner);
        }
    }

    fn on_session_message(&mut self, cx: Cx, from: Origin, message: Message) {
        let outcome = self.active.sessions.on_message(cx, &mut self.view, from, message);
        if outcome.has_joined {
            self.flush(cx);
        }
        if outcome.has_lost_name {
            self.lose_name(cx);
        }
        if let Some(peer) = outcome.synced_with {
            self.detector.paths_mut().repeat_answer(peer);
        }
    }

    /// Stops the node after it has lost a name conflict.
    fn lose_name(&mut self, cx: Cx) {
        if !self.is_leaving() {
            self.stop(cx, Departure::NameTaken);
            cx.notify(Event::NameTaken);
        }
    }
}
