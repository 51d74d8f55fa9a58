//! The end of a turn. Each group of steps reads what the earlier ones have changed:
//!
//! 1. **Collect** what anti-entropy has found, and run the periodic work.
//! 2. **Decide**, from the widest question to the narrowest. Only an admitted database may be
//!    purged. A purge starts the follower. The follower and the sync state share the one transfer,
//!    so the latter rests while the former runs. A handover depends on all of them.
//! 3. **Save and publish** the result. The origin goes first, because peers accept updates only
//!    from a database that they know. The changes then go to the disk and down the tree at once.
//!    The writes that have enough copies are answered, and the others ask for them. A request
//!    precedes its update, so that the replica knows to flush it. Sending to a presumed replica
//!    requests a handshake, so the contacts follow.
//! 4. **Report** to the peers that await acknowledgements, and the changes to the application.

use super::{Cx, Event, Kv, TICK, Timer};
use crate::links::ESCALATION_DELAY;
use crate::repairer::CatchUpStep;
use crate::sync::Input;
use crate::{Cursor, HandoverState, PurgeStage, SyncState};
use bruit_proto::{Duration, Time, mutant};
use std::mem::{Discriminant, discriminant};

/// When the next turn is due, and what the earlier ones have reported.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    next_tick: Time,
    /// When [`Timer::Wake`] fires.
    armed: Option<Time>,
    /// The state that was last reported to the application.
    reported: Reported,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Reported {
    cursor: Cursor,
    status: Option<(SyncState, bool, Option<HandoverState>)>,
    purge: Option<(u32, Discriminant<PurgeStage>)>,
    is_following: bool,
    lost: u64,
}

impl Schedule {
    pub(super) fn new(now: Time, cursor: Cursor) -> Schedule {
        let reported = Reported { cursor, ..Reported::default() };
        Schedule { next_tick: now + TICK, armed: None, reported }
    }

    /// Requests a turn without delay, which the commands that are queued until then share.
    pub(super) fn flush_soon(&mut self, cx: Cx) {
        self.armed = Some(cx.now);
        cx.set(Timer::Wake, Duration::ZERO);
    }

    pub(super) fn on_wake(&mut self) {
        self.armed = None;
    }
}

impl Kv {
    /// Runs a turn without input.
    pub fn poll(&mut self, cx: Cx) {
        self.store.expire(cx);
        self.flush(cx);
    }

    /// Runs everything that is due, emits the resulting messages, batches and events, and sets the
    /// timer. Every turn ends here.
    pub(super) fn flush(&mut self, cx: Cx) {
        self.links.set_peer_count(cx.peers.len() as usize);

        self.repair.note_transfers(cx, &self.store);
        self.handle_repair_events(cx);
        // Only the turn of its own timer runs the tick. Anti-entropy is due at the same time, and
        // the replies to a shared packet would be too large for a broken path.
        if self.schedule.armed.is_none() && cx.now >= self.schedule.next_tick {
            self.tick(cx);
        }

        self.lineage.advance_admission(&mut self.store, &mut self.links);
        let is_leaving = self.handover.is_leaving();
        let purge = self.lineage.advance_purge(cx, &mut self.store, &mut self.links, is_leaving);
        self.carry_out(cx, purge.request);
        let following = self.advance_following(cx);
        let sync = if self.store.is_following() { None } else { self.advance_sync(cx) };
        if let Some(peer) = self.handover.run(cx, &mut self.store, &mut self.links) {
            self.repair.begin(cx, &self.store, &self.links, peer);
        }
        let is_receiving = self.repair.reconciler().source().is_some();
        let audit = self.expiry.advance(cx, &mut self.store, &self.links, is_receiving);

        self.links.send_announcement(cx, &self.store);
        // The steps of a put are `save`, `advance_writes`, `disseminate` and `answer_requests`.
        if self.acks.waits_for_disk() {
            self.store.request_flush();
        }
        let saving = self.store.save(cx);
        if mutant("write acknowledged before the disk has it")
            && let Some(position) = saving
        {
            self.acks.on_persisted(position, self.store.config().disk);
        }
        self.acks.advance_writes(cx, &self.store, &mut self.links, self.broadcast.next_updates());
        self.broadcast.disseminate(cx, &self.store, &mut self.links);
        let transfers = self.repair.reconciler().transfers();
        let notice = self.broadcast.advance_notices(cx, &mut self.links, transfers);
        self.repair.await_tree(&self.store, cx.now, self.broadcast.arrival(transfers));
        let contacts = self.advance_contacts(cx);
        let requested_sync = self.repair.run_early_sync(cx, &self.store, &self.links);

        self.acks.answer_requests(cx, &self.store, &self.links);
        self.report(cx);
        let expiry = self.table().next_expiry().map(|after| cx.now + Duration::from_millis(after));
        let deadlines = [
            purge.deadline,
            following,
            sync,
            self.handover.next_timeout(),
            audit,
            notice,
            contacts,
            requested_sync,
            self.broadcast.next_send(),
            self.acks.next_timeout(),
            expiry,
        ];
        let next = deadlines.into_iter().flatten().fold(self.schedule.next_tick, Time::min);
        if self.schedule.armed.replace(next) != Some(next) {
            cx.set(Timer::Wake, next.since(cx.now));
        }
    }

    fn handle_repair_events(&mut self, cx: Cx) {
        // Check this before accepting the end of a transfer, whose last entries may not have
        // fitted.
        if self.store.table_mut().take_overflow() {
            self.repair.on_out_of_room(cx, &self.store, &mut self.links);
            self.apply(cx, Input::OutOfRoom);
        }
        while self.repair.take_finished_transfer(&self.store, cx.now) {
            if self.store.is_following() {
                let has_overflowed = self.repair.copier().has_overflowed();
                let request =
                    self.lineage.on_copied(&mut self.store, &self.links, cx.now, has_overflowed);
                self.carry_out(cx, request);
            } else if self.repair.on_copied(&self.store)
                && self.repair.accept_copy(&self.store, cx.now)
            {
                self.apply(cx, Input::TransferVerified);
            }
        }
    }

    /// Runs the step that the current sync state requires. Returns the next deadline.
    fn advance_sync(&mut self, cx: Cx) -> Option<Time> {
        // Anti-entropy starts a transfer automatically when a peer holds more than twice as many
        // entries.
        if self.repair.reconciler().is_fetching() {
            self.apply(cx, Input::FellBehind);
        }
        match self.state() {
            SyncState::Discovering => return self.discover(cx),
            SyncState::CatchingUp => {
                let is_verifying = self.expiry.expects_verification();
                match self.repair.advance_catch_up(cx, &self.store, &mut self.links, is_verifying) {
                    CatchUpStep::Done => self.apply(cx, Input::CaughtUp),
                    CatchUpStep::Wait(deadline) => return deadline,
                }
            }
            SyncState::Bootstrapping | SyncState::Degraded(_) => {
                self.repair.find_donor(cx, &self.store, &mut self.links)
            }
            SyncState::Synced => {}
        }
        None
    }

    /// Feeds the sync state machine and carries out the consequences of a transition.
    pub(super) fn apply(&mut self, cx: Cx, input: Input) {
        let Some(old) = self.store.change_state(input, cx.now) else { return };
        let is_readable = self.state().is_readable();
        self.repair.reset_catch_up();
        self.links.select_replicas(&self.store);
        self.review_sides(cx);
        if self.state() == SyncState::Synced {
            self.repair.abort_transfer();
        }
        if is_readable == old.is_readable() {
            return;
        }
        if is_readable {
            self.release_entries();
        }
        self.store.save_completeness(input);
        self.links.announce_change();
        if is_readable {
            cx.notify(Event::Whole);
        }
    }

    /// Reviews the contacts if that is due, and sends the requested handshakes. Returns the next
    /// deadline.
    fn advance_contacts(&mut self, cx: Cx) -> Option<Time> {
        if self.links.take_due_review(cx.now) {
            let needs_all = self.repair.asks_all(cx, &self.store, &self.links)
                || self.handover.is_stalled(&self.links, ESCALATION_DELAY);
            if self.links.review_contacts(cx, &self.store, needs_all) {
                self.repair.resume_full_rate();
            }
        }
        let is_deciding = self.is_deciding();
        self.links.advance_contacts(cx, &self.store, is_deciding, self.broadcast.unconfirmed_mut())
    }

    fn tick(&mut self, cx: Cx) {
        self.schedule.next_tick = cx.now + cx.round_to_tick(TICK);
        self.store.saver_mut().resume();
        self.lineage.request_review();
        if self.store.detect_clock_step() {
            self.expiry.on_clock_step();
        }
        self.expiry.retain_streams(|stream| self.repair.reconciler().has_stream(stream));
        if self.store.advance_downtime(cx.now, self.links.replicas(), self.expiry.is_verified()) {
            self.links.announce_change();
        }
        self.links.absences_mut().on_tick(cx.now);
        self.links.retry_handshakes(cx, &self.store);
        for (stream, peer) in self.links.tunnels_mut().tick(cx) {
            self.links.send_both_ways(cx, &self.store, stream, peer);
            // In a large cluster, the random partners of anti-entropy rarely have a tunnel.
            if self.state().is_readable() && self.links.replicas().is_active(peer) {
                self.repair.begin(cx, &self.store, &self.links, peer);
            }
        }
        self.repair.tick(cx, &self.store, &mut self.links, self.lineage.follower().is_copying());
        self.links.renew_protection(cx, &self.store);
    }

    fn report(&mut self, cx: Cx) {
        let now = Reported {
            cursor: self.table().cursor(),
            status: Some((self.state(), self.is_ready(), self.handover.state())),
            purge: self.lineage.purge_status().map(|it| (it.id, discriminant(&it.stage))),
            is_following: self.store.is_following(),
            lost: self.store.lost_total(),
        };
        let before = std::mem::replace(&mut self.schedule.reported, now);
        if before != now {
            cx.notify(Event::Changed(before.cursor));
        }
    }
}
