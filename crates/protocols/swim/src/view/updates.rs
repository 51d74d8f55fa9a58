//! The changes of a member's status to `Alive`, and the local node's own entry.

use super::disruptions::Disruptions;
use super::suspicion_log::{SuspicionEnd, SuspicionOutcome};
use super::{Departure, View};
use crate::member::{Status, is_far_ahead, supersedes};
use crate::{Cx, Event, Message, Refused, Update};
use bruit_proto::{Change, Origin, PeerId, Record, Time, mutant};
use std::sync::Arc;

/// The maximum size of the member table, including dead and left members.
const MAX_MEMBERS: usize = 200_000;

/// The result of an `Alive` update about another member.
pub(crate) enum Alive {
    Ignored,
    /// The table has something newer: this tombstone, if the member is not live.
    Outdated(Option<Update>),
    Applied {
        /// Whether another process has taken the member's place.
        is_restart: bool,
        /// Whether it has ended a suspicion.
        is_refutation: bool,
    },
}

/// The result of an update about the local node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AboutSelf {
    Harmless,
    Refuted,
    /// Another process keeps the name, so this one must stop.
    NameTaken,
}

impl View {
    /// Applies the claim that the member with `record` is alive at `incarnation`.
    pub(crate) fn on_alive(
        &mut self,
        cx: Cx,
        from: Origin,
        incarnation: u64,
        record: &Arc<Record>,
    ) -> Alive {
        let peer = record.id();
        if self.staleness().is_stale(cx.now) && !self.members.is_live_peer(peer) {
            // Possibly buffered during a long pause. A live member will be announced again.
            return Alive::Ignored;
        }
        if self.missing().get(peer).is_some_and(|it| it.record.session() == record.session()) {
            self.active.absent.note_reunion(peer);
        }
        let refusal = match self.members.get(peer) {
            None if self.members.len() >= MAX_MEMBERS => {
                self.active.counts.refused += 1;
                "the member limit is reached"
            }
            None => return self.add_member(cx, incarnation, record),
            Some(held) if held.record.name() != record.name() => {
                "two node names hash to the same id"
            }
            Some(held) if is_far_ahead(incarnation, held.incarnation) => "incarnation far ahead",
            Some(held) if supersedes((incarnation, Status::Alive), held.rank()) => {
                return self.mark_alive(cx, from, incarnation, record);
            }
            Some(_) => return self.on_outdated_alive(cx, from, incarnation, record),
        };
        cx.reject(from, refusal);
        Alive::Ignored
    }

    fn add_member(&mut self, cx: Cx, incarnation: u64, record: &Arc<Record>) -> Alive {
        let peer = record.id();
        self.members.insert(record.clone(), incarnation, Status::Alive, cx.now);
        self.active.deaths.record_return(peer, cx.now);
        cx.set_peer_record(peer, Some(record));
        cx.notify(Event::Peer { peer, change: Change::Up });
        Alive::Applied { is_restart: false, is_refutation: false }
    }

    fn mark_alive(
        &mut self,
        cx: Cx,
        from: Origin,
        incarnation: u64,
        record: &Arc<Record>,
    ) -> Alive {
        let peer = record.id();
        let held = self.members.get(peer).expect("the update supersedes an entry");
        let was = held.status;
        let since = held.since;
        let has_changed = held.record.digest() != record.digest();
        let is_restart = held.record.session() != record.session();
        self.members.update(peer, |m| {
            m.record = record.clone();
            m.incarnation = incarnation;
            m.heard = cx.now;
            m.pruned = false;
            if is_restart {
                m.clear_rtt();
            }
            if m.status != Status::Alive {
                m.status = Status::Alive;
                m.since = cx.now;
            }
        });
        if has_changed || !was.is_live() {
            cx.set_peer_record(peer, Some(record));
        }
        if is_restart {
            self.active.log.restarted(peer);
        } else if matches!(was, Status::Suspect | Status::Dead) {
            self.active.log.recovered(peer, cx.now);
        }
        let is_refutation = self.active.suspicions.end(peer);
        if is_refutation {
            self.active.counts.refuted += 1;
            let end = SuspicionEnd { at: cx.now, how: SuspicionOutcome::Refuted, from: from.peer };
            self.active.log.close(peer, incarnation, end, self.health.score());
            cx.notify(Event::Refuted { peer });
        }
        if was == Status::Dead && from.peer == Some(peer) {
            self.resend_leaves_since(cx, peer, since);
        }
        if !was.is_live() {
            self.active.deaths.record_return(peer, cx.now);
            cx.notify(Event::Peer { peer, change: Change::Up });
        } else if has_changed {
            cx.notify(Event::Peer { peer, change: Change::Changed });
        }
        Alive::Applied { is_restart, is_refutation }
    }

    fn on_outdated_alive(
        &mut self,
        cx: Cx,
        from: Origin,
        incarnation: u64,
        record: &Arc<Record>,
    ) -> Alive {
        let peer = record.id();
        let held = self.members.get(peer).expect("an entry supersedes the update");
        let tombstone = (!held.is_live()).then(|| self.members.tombstone(held));
        if let Some(tombstone) = &tombstone
            && held.record.session() != record.session()
            && from.path.stream().is_none()
        {
            // Another process has the name, and may never contact this node. It refutes the
            // tombstone of the earlier one.
            if !held.pruned && self.config.is_native() {
                cx.send(peer, Message::Update(tombstone.clone()));
            }
            return Alive::Ignored;
        }
        if incarnation == held.incarnation {
            // Two records with the same name and incarnation result from a restart that did not
            // learn its previous incarnation. The running process is sent the other record, and
            // refutes it with a higher incarnation.
            if record.digest() != held.record.digest() {
                if from.peer == Some(peer) {
                    cx.reply(from.path, Message::Update(held.alive()));
                } else {
                    let theirs = Update::Alive { incarnation, record: record.clone() };
                    cx.send(peer, Message::Update(theirs));
                }
            }
            self.on_duplicate_update(peer);
        }
        Alive::Outdated(tombstone)
    }

    /// Handles an update about the local node, and refutes it if necessary.
    pub(crate) fn on_update_about_self(
        &mut self,
        cx: Cx,
        from: Origin,
        update: &Update,
    ) -> AboutSelf {
        let mine = self.me().incarnation;
        let accused = update.incarnation();
        if let Update::Alive { record, .. } = update {
            let session = self.me().record.session();
            if record.session() == session || accused < mine {
                return AboutSelf::Harmless;
            }
            if self.active.rival.takes_name(session, record.session()) {
                return AboutSelf::NameTaken;
            }
        }
        if !self.is_leaving() && is_far_ahead(accused, mine) {
            cx.reject(from, "incarnation far ahead");
            return AboutSelf::Harmless;
        }
        let mut result = AboutSelf::Harmless;
        if !self.is_leaving() {
            if mutant("refute forgotten") {
                return result;
            }
            Disruptions::record_accusation(&mut self.active.disruptions, cx.now, update, mine);
            if accused >= mine {
                self.refute(cx, from.peer, update);
                result = AboutSelf::Refuted;
            }
        }
        self.reply_with_own_entry(cx, from);
        result
    }

    /// Overrides an accusation of the local node with a higher incarnation (SWIM section 4.2).
    fn refute(&mut self, cx: Cx, from: Option<PeerId>, accusation: &Update) {
        let accused = accusation.incarnation();
        self.active.log.refuted_own(accusation, accused, cx.now, from, self.health.score());
        let step = u64::from(!mutant("refute with the same incarnation"));
        self.raise_incarnation(accused.saturating_add(step));
        self.health.raise(1);
        self.active.counts.refutations += 1;
        self.broadcast(cx, self.me().alive(), None);
    }

    /// Replies with the local node's record, or with its `Left` update.
    pub(crate) fn reply_with_own_entry(&self, cx: Cx, from: Origin) {
        let entry = if self.is_leaving() { self.leave_update() } else { Some(self.me().alive()) };
        if let Some(entry) = entry {
            cx.reply(from.path, Message::Update(entry));
        }
    }

    pub(crate) fn start(&mut self, cx: Cx) {
        // A member of a shared view has `since` zero. Skip the update at time zero, so that no
        // override is allocated.
        if self.me().since != cx.now {
            self.members.update(self.id(), |m| m.since = cx.now);
        }
        cx.set_peer_record(self.id(), Some(&self.me().record));
    }

    /// Raises the local incarnation to at least `incarnation`.
    pub(crate) fn raise_incarnation(&mut self, incarnation: u64) {
        self.members.update(self.id(), |m| m.incarnation = m.incarnation.max(incarnation));
    }

    /// Replaces the local node's record, and gossips it.
    pub(crate) fn announce(&mut self, cx: Cx, record: Record) -> Result<(), Refused> {
        if self.is_leaving() {
            return Err(Refused::Leaving);
        }
        if record.digest() != self.me().record.digest() {
            let me = self.me().id();
            self.members.update(me, |m| {
                m.record = Arc::new(record);
                m.incarnation = m.incarnation.saturating_add(1);
            });
            if !self.is_partial() {
                self.broadcast(cx, self.me().alive(), None);
            }
        }
        Ok(())
    }

    /// Marks the local node as left. It then refutes nothing.
    pub(crate) fn stop(&mut self, now: Time, departure: Departure) {
        self.members.update(self.id(), |m| {
            m.status = Status::Left;
            m.since = now;
        });
        self.active.departure = Some(departure);
    }

    /// Orders the local node's leave after all known intents, and stops gossiping its record.
    pub(crate) fn stamp_own_leave(&mut self) {
        let me = self.id();
        let clock = self.active.clock.tick();
        self.members.update(me, |m| m.intent = clock);
        self.active.broadcasts.cancel(me);
    }
}

// Partial membership, where an overlay protocol decides on the members.
impl View {
    pub(crate) fn make_partial(&mut self) {
        self.is_partial = true;
    }

    /// Adds a neighbour, or replaces its record.
    pub(crate) fn add_neighbour(&mut self, record: Arc<Record>, now: Time) {
        self.members.remove(record.id());
        self.members.insert(record, 0, Status::Alive, now);
    }

    pub(crate) fn mark_neighbour(&mut self, peer: PeerId, status: Status, now: Time) {
        self.members.update(peer, |m| {
            m.status = status;
            m.since = now;
        });
    }

    pub(crate) fn remove_neighbour(&mut self, peer: PeerId) {
        self.members.remove(peer);
    }
}
