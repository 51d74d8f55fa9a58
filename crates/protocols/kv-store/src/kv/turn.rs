//! The end of a turn. Each group of steps reads what the earlier ones have changed:
//!
//! 1. **Collect** what anti-entropy has found, and run the periodic work.
//! 2. **Decide**, from the widest question to the narrowest. Only an admitted database may be
//!    purged. A purge starts the follower. The follower and the sync state share the one transfer,
//!    so the latter rests while the former runs. A handover depends on all of them.
//! 3. **Publish** the result: the origin first, because peers accept updates only from a database
//!    that they know. Sending to a presumed replica requests a handshake, so the contacts follow.
//! 4. **Report** to the peers that await acknowledgements and to the application.

use super::{Cx, Event, Kv, PartEvent, Reported, TICK, Timer};
use crate::sync::{Input, SyncState};
use bruit_antientropy as antientropy;
use bruit_proto::{Duration, Time, mutant};
use std::mem::discriminant;

impl Kv {
    /// Runs everything that is due, emits the resulting messages, batches and events, and sets the
    /// timer. Every turn ends here.
    pub(super) fn flush(&mut self, cx: Cx<'_, '_>) {
        self.replicas.set_peer_count(cx.peers.len() as usize);
        self.repair.transfers_mut().update(cx.now, |stream| cx.moved(stream));
        self.note_transfers(cx);
        self.handle_repair_events(cx);
        if cx.now.since(self.schedule.last_tick) >= TICK {
            self.tick(cx);
        }

        self.advance_admission();
        let purge = self.advance_purge(cx);
        let following = self.advance_following(cx);
        let sync = if self.is_following() { None } else { self.advance_sync(cx) };
        let handover = self.advance_handover(cx);
        let audit = self.audit_expiry(cx);

        self.announce(cx);
        self.save(cx);
        self.disseminate(cx);
        let notice = self.advance_notices(cx);
        self.advance_writes(cx);
        let contacts = self.advance_contacts(cx);
        let requested_sync = self.run_requested_sync(cx);

        self.answer_requests(cx);
        self.report(cx);
        let expiry = self.table().next_expiry().map(|after| cx.now + Duration::from_millis(after));
        let deadlines = [
            purge,
            following,
            sync,
            handover,
            audit,
            notice,
            contacts,
            requested_sync,
            self.dissemination.next_send(),
            self.acks.next_timeout(),
            expiry,
        ];
        let next = deadlines.into_iter().flatten().fold(self.schedule.last_tick + TICK, Time::min);
        if self.schedule.armed.replace(next) != Some(next) {
            cx.set(Timer::Wake, next.since(cx.now));
        }
    }

    fn handle_repair_events(&mut self, cx: Cx<'_, '_>) {
        // Check this before accepting the end of a transfer, whose last entries may not have
        // fitted.
        if self.table_mut().take_overflow() {
            self.on_out_of_room(cx);
        }
        while let Some(PartEvent::Repair(event)) = self.wiring.next_event() {
            match event {
                antientropy::Event::NewItem(item) => self.on_repaired(&item),
                antientropy::Event::Progress { permille, .. } => self.copier.on_progress(permille),
                antientropy::Event::FetchComplete => self.on_transferred(cx),
            }
        }
    }

    /// Runs the step that the current sync state requires. Returns the next deadline.
    fn advance_sync(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        // Anti-entropy starts a transfer automatically when a peer holds more than twice as many
        // entries.
        if self.repair.is_fetching() {
            self.apply(cx, Input::FellBehind);
        }
        match self.state() {
            SyncState::Discovering => return self.discover(cx),
            SyncState::CatchingUp => return self.advance_catch_up(cx),
            SyncState::Bootstrapping | SyncState::Degraded(_) => self.find_donor(cx),
            SyncState::Synced => {}
        }
        None
    }

    fn tick(&mut self, cx: Cx<'_, '_>) {
        self.schedule.last_tick = cx.now;
        self.saver.resume();
        self.follower.request_review();
        if self.saver.detect_clock_step(self.repair.ledger()) {
            self.expiry.on_clock_step();
        }
        self.expiry.retain_streams(|stream| self.repair.has_stream(stream));
        self.advance_downtime(cx.now);
        self.absences.on_tick(cx.now);
        self.retry_handshakes(cx);
        self.maintain_tunnels(cx);
        let actions = self.copier.on_tick(&self.evidence(cx), cx.rng);
        self.carry_out(cx, actions);
        self.review_differences(cx);
        self.renew_protection(cx);
    }

    fn save(&mut self, cx: Cx<'_, '_>) {
        while let Some((batch, pending)) =
            self.saver.next_batch(self.repair.ledger_mut(), || self.discovery.stored_origin())
        {
            let position = self.saver.begin(pending, cx.persist(batch));
            if mutant("write acknowledged before the disk has it") {
                self.acks.on_persisted(position, self.config.disk);
            }
        }
    }

    fn report(&mut self, cx: Cx<'_, '_>) {
        let now = Reported {
            cursor: self.table().cursor(),
            status: Some((self.state(), self.is_ready(), self.handover())),
            purge: self.purge_status().map(|status| (status.id, discriminant(&status.stage))),
            is_following: self.is_following(),
            lost: self.lost_total(),
        };
        let before = std::mem::replace(&mut self.schedule.reported, now);
        if before != now {
            cx.notify(Event::Changed(before.cursor));
        }
    }
}
