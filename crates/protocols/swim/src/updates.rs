use crate::maintenance::Duplicate;
use crate::member::{Status, is_far_ahead, supersedes};
use crate::suspicion_log::{SuspicionEnd, SuspicionOutcome};
use crate::{Event, Member, Message, Swim, Update};
use bruit_proto::{Change, Context, Origin, PeerId, Record, mutant};
use std::sync::Arc;

/// The maximum size of the member table, including dead and left members.
const MAX_MEMBERS: usize = 200_000;
/// The number of `Alive` updates from another process under the local name, each superseding the
/// last refutation, after which that process is assumed to keep running.
const NAME_CONFLICT_THRESHOLD: u32 = 5;

impl Swim {
    /// Applies a received membership update.
    pub(crate) fn on_update(&mut self, cx: &mut Context<'_, Self>, from: Origin, update: Update) {
        let peer = update.about();
        if peer == self.id() {
            return self.on_update_about_self(cx, from, update);
        }
        let by_stream = from.path.stream().is_some();
        match update {
            Update::Alive { incarnation, record } => self.on_alive(cx, from, incarnation, record),
            Update::Suspect { peer, incarnation, accusers } => {
                self.on_suspect(cx, from, peer, incarnation, &accusers)
            }
            Update::Dead { peer, incarnation, by } if by_stream => {
                self.on_synced_death(cx, from, peer, incarnation, by)
            }
            Update::Dead { peer, incarnation, by } => self.on_dead(cx, from, peer, incarnation, by),
            Update::Left { peer, incarnation, clock, prune } => {
                self.on_left(cx, from, peer, incarnation, clock, prune)
            }
        }
    }

    fn on_alive(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        incarnation: u64,
        record: Arc<Record>,
    ) {
        let peer = record.id();
        if self.is_input_stale(cx.now) && !self.members.status(peer).is_some_and(Status::is_live) {
            // Possibly buffered during a long pause. A live member will be announced again.
            return;
        }
        self.detect_reunion(&record);
        let Some(held) = self.members.get(peer) else {
            if self.members.len() >= MAX_MEMBERS {
                self.active.counters.members_refused += 1;
                return cx.reject(from, "the member limit is reached");
            }
            self.members.insert(record.clone(), incarnation, Status::Alive, cx.now);
            self.record_return(peer, cx.now);
            cx.set_peer_record(peer, Some(&record));
            cx.notify(Event::Peer { peer, change: Change::Up });
            return self.on_update_applied(cx, from, Update::Alive { incarnation, record });
        };
        if held.record.name() != record.name() {
            return cx.reject(from, "two node names hash to the same id");
        }
        if is_far_ahead(incarnation, held.incarnation) {
            return cx.reject(from, "incarnation far ahead");
        }
        if !supersedes((incarnation, Status::Alive), (held.incarnation, held.status)) {
            if !held.is_live()
                && held.record.session() != record.session()
                && from.path.stream().is_none()
            {
                // Another process has the name, and may never contact this node. It refutes the
                // tombstone of the earlier one.
                return self.send_tombstone(cx, peer);
            }
            if incarnation == held.incarnation {
                if record.digest() != held.record.digest() {
                    self.report_conflicting_record(cx, from, incarnation, record);
                }
                self.on_duplicate_update(peer);
            }
            return self.correct_stale_update(cx, from, peer, incarnation);
        }
        let was = held.status;
        let since = held.since;
        let changed = held.record.digest() != record.digest();
        let replaced = held.record.session() != record.session();
        let new = record.clone();
        self.members.update(peer, |m| {
            m.record = new;
            m.incarnation = incarnation;
            m.heard = cx.now;
            m.pruned = false;
            if replaced {
                m.clear_rtt();
            }
            if m.status != Status::Alive {
                m.status = Status::Alive;
                m.since = cx.now;
            }
        });
        if changed || !was.is_live() {
            cx.set_peer_record(peer, Some(&record));
        }
        if replaced {
            self.cease_probing(cx, peer);
            self.active.suspicions.log.restarted(peer);
        } else if matches!(was, Status::Suspect | Status::Dead) {
            self.active.suspicions.log.recovered(peer, cx.now);
        }
        if self.active.suspicions.end(peer) {
            self.active.counters.refuted += 1;
            let end = SuspicionEnd { at: cx.now, how: SuspicionOutcome::Refuted, from: from.peer };
            self.active.suspicions.log.close(peer, incarnation, end, self.health.score());
            self.schedule_suspicion_timer(cx);
            cx.notify(Event::Refuted { peer });
        }
        if was == Status::Dead && from.peer == Some(peer) {
            self.resend_leaves_since(cx, peer, since);
        }
        if !was.is_live() {
            self.record_return(peer, cx.now);
            cx.notify(Event::Peer { peer, change: Change::Up });
        } else if changed {
            cx.notify(Event::Peer { peer, change: Change::Changed });
        }
        self.on_update_applied(cx, from, Update::Alive { incarnation, record });
    }

    /// Handles two different records with the same name and incarnation, which result from a
    /// restart that did not learn its previous incarnation. The running process is sent the other
    /// record, and refutes it with a higher incarnation.
    fn report_conflicting_record(
        &self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        incarnation: u64,
        record: Arc<Record>,
    ) {
        let peer = record.id();
        let Some(held) = self.members.get(peer) else { return };
        let theirs = Update::Alive { incarnation, record };
        if from.peer == Some(peer) {
            cx.reply(from.path, Message::Update(held.alive()));
        } else {
            cx.send(peer, Message::Update(theirs));
        }
    }

    fn send_tombstone(&self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if let Some(held) = self.members.get(peer).filter(|held| !held.pruned && self.native()) {
            cx.send(peer, Message::Update(self.tombstone(held)));
        }
    }

    /// Answers a stale `Alive` update received in a sync session with the member's tombstone.
    fn correct_stale_update(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        peer: PeerId,
        incarnation: u64,
    ) {
        let Some(stream) = from.path.stream() else { return };
        let Some(held) = self.members.get(peer) else { return };
        if !held.is_live() && held.incarnation >= incarnation {
            let update = self.tombstone(held);
            self.enqueue(cx, stream, Message::Update(update));
        }
    }

    /// Returns the `Left` or `Dead` update for a member that is no longer live.
    pub(crate) fn tombstone(&self, member: &Member) -> Update {
        let peer = member.id();
        let incarnation = member.incarnation;
        match member.status {
            Status::Left => {
                Update::Left { peer, incarnation, clock: member.intent, prune: member.pruned }
            }
            _ => Update::Dead { peer, incarnation, by: self.id() },
        }
    }

    fn on_dead(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        peer: PeerId,
        incarnation: u64,
        by: PeerId,
    ) {
        let Some(held) = self.members.get(peer) else { return };
        if is_far_ahead(incarnation, held.incarnation) {
            return cx.reject(from, "incarnation far ahead");
        }
        if !mutant("left turned into dead by a late accusation")
            && self.reply_if_left(cx, from, peer, incarnation)
        {
            return;
        }
        if supersedes((incarnation, Status::Dead), (held.incarnation, held.status)) {
            if held.is_live()
                && self.checks_verdicts()
                && !mutant("dead overrides a higher incarnation")
            {
                return self.on_verdict(cx, from, peer, incarnation, by);
            }
            self.mark_gone(cx, peer, incarnation, Status::Dead, from.peer);
            self.on_update_applied(cx, from, Update::Dead { peer, incarnation, by });
        } else if (incarnation, Status::Dead) == (held.incarnation, held.status) {
            self.on_duplicate_update(peer);
        }
    }

    fn on_left(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        peer: PeerId,
        incarnation: u64,
        clock: u64,
        prune: bool,
    ) {
        if self.active.clock.witness(clock).is_err() {
            return cx.reject(from, "clock far ahead");
        }
        if self
            .removable_absent(peer, prune)
            .is_some_and(|absent| absent.incarnation <= incarnation)
        {
            self.promote_absent(peer, prune);
        }
        let Some(held) = self.members.get(peer) else { return };
        if is_far_ahead(incarnation, held.incarnation) {
            return cx.reject(from, "incarnation far ahead");
        }
        let prunes =
            prune && !held.pruned && held.status == Status::Left && incarnation >= held.incarnation;
        if supersedes((incarnation, Status::Left), (held.incarnation, held.status)) || prunes {
            self.mark_left(cx, from.peer, peer, incarnation, (clock, prune));
            self.on_update_applied(cx, from, Update::Left { peer, incarnation, clock, prune });
        } else if (incarnation, Status::Left) == (held.incarnation, held.status) {
            self.on_duplicate_update(peer);
        }
    }

    /// Marks a member as left. `from` is the peer that reported the leave, or `None` for a local
    /// force-leave.
    pub(crate) fn mark_left(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Option<PeerId>,
        peer: PeerId,
        incarnation: u64,
        (clock, prune): (u64, bool),
    ) {
        self.mark_gone(cx, peer, incarnation, Status::Left, from);
        self.members.update(peer, |m| {
            m.intent = clock;
            m.is_removed_here = false;
            m.pruned |= prune;
        });
        if prune {
            cx.set_peer_record(peer, None);
        }
        self.store_leave(cx, peer);
    }

    /// Sets a member's status to dead or left, ends its suspicion, and emits the event.
    pub(crate) fn mark_gone(
        &mut self,
        cx: &mut Context<'_, Self>,
        peer: PeerId,
        incarnation: u64,
        status: Status,
        from: Option<PeerId>,
    ) {
        let was = self.members.get(peer).map(|m| m.status);
        self.members.update(peer, |m| {
            m.incarnation = incarnation;
            m.status = status;
            m.since = cx.now;
        });
        self.active.suspicions.end(peer);
        self.schedule_suspicion_timer(cx);
        let (change, how) = if status == Status::Left {
            (Change::Left, SuspicionOutcome::Left)
        } else {
            (Change::Down, SuspicionOutcome::Dead)
        };
        if was != Some(status) {
            let end = SuspicionEnd { at: cx.now, how, from };
            self.active.suspicions.log.close(peer, incarnation, end, self.health.score());
            if status == Status::Dead {
                self.record_death(peer, cx.now);
            }
            cx.notify(Event::Peer { peer, change });
        }
        self.evict_excess_tombstones(cx);
        if mutant("tombstone dropped at once") {
            self.members.remove(peer);
        }
    }

    /// Records an applied update and gossips it, unless it came in a bulk sync: other nodes get
    /// those by sync too.
    fn on_update_applied(&mut self, cx: &mut Context<'_, Self>, from: Origin, update: Update) {
        self.note_recent_change(update.about());
        let relays = match from.path.stream() {
            Some(stream) => self.worth_relaying(stream) && !self.is_new(cx.now),
            // A new node does not relay `Alive` updates. Nodes that joined with it learn them by
            // comparing views, as it does.
            None => !matches!(update, Update::Alive { .. }) || !self.is_new(cx.now),
        };
        if relays && !self.is_input_stale(cx.now) {
            self.broadcast(cx, update, from.peer);
        } else {
            self.cancel_broadcast(update.about());
        }
    }

    /// Handles an update about the local node, and refutes it if necessary.
    fn on_update_about_self(&mut self, cx: &mut Context<'_, Self>, from: Origin, update: Update) {
        let mine = self.me().incarnation;
        let accused = match update {
            Update::Alive { incarnation, ref record } => {
                if record.session() == self.me().record.session() || incarnation < mine {
                    return;
                }
                if self.loses_name_to(record.session()) {
                    return self.lose_name(cx);
                }
                incarnation
            }
            Update::Suspect { incarnation, .. }
            | Update::Dead { incarnation, .. }
            | Update::Left { incarnation, .. } => incarnation,
        };
        if self.is_leaving() {
            if let Some(leave_update) = self.leave_update() {
                cx.reply(from.path, Message::Update(leave_update));
            }
            return;
        }
        if is_far_ahead(accused, mine) {
            return cx.reject(from, "incarnation far ahead");
        }
        if mutant("refute forgotten") {
            return;
        }
        self.record_accusation(cx.now, &update);
        if accused >= mine {
            self.log_own_accusation(cx, from, &update, accused);
            let next = if mutant("refute with the same incarnation") {
                accused
            } else {
                accused.saturating_add(1)
            };
            let me = self.id();
            self.members.update(me, |m| m.incarnation = next);
            self.health.raise(1);
            self.active.counters.refutations += 1;
            self.active.reachability.on_accusation();
            self.broadcast_own_record(cx);
        }
        let answer = self.local_update();
        cx.reply(from.path, Message::Update(answer));
    }

    /// Counts an update from another process under the local name, and returns whether the local
    /// node has lost the conflict.
    ///
    /// If both keep running, the lower session wins. A process whose join is rejected sends one or
    /// two updates and stops, so the count is per session.
    fn loses_name_to(&mut self, session: u64) -> bool {
        if session > self.me().record.session() {
            return false;
        }
        let duplicate = &mut self.active.isolation.duplicate;
        if duplicate.session != session {
            *duplicate = Duplicate { session, updates: 0 };
        }
        duplicate.updates += 1;
        duplicate.updates >= NAME_CONFLICT_THRESHOLD
    }

    /// Logs an accusation of the local node, and its refutation.
    fn log_own_accusation(
        &mut self,
        cx: &Context<'_, Self>,
        from: Origin,
        update: &Update,
        incarnation: u64,
    ) {
        let me = self.id();
        let health = self.health.score();
        let log = &mut self.active.suspicions.log;
        log.open(me, incarnation, cx.now, from.peer, health);
        match update {
            Update::Suspect { accusers, .. } => {
                for by in accusers.iter() {
                    log.accused(me, *by, cx.now);
                }
            }
            Update::Dead { by, .. } => log.accused(me, *by, cx.now),
            Update::Alive { .. } | Update::Left { .. } => {}
        }
        log.close(
            me,
            incarnation,
            SuspicionEnd { at: cx.now, how: SuspicionOutcome::Refuted, from: None },
            health,
        );
    }

    /// Stops the node after it has lost a name conflict.
    pub(crate) fn lose_name(&mut self, cx: &mut Context<'_, Self>) {
        if !self.is_leaving() {
            self.stop(cx, false);
            cx.notify(Event::NameTaken);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, Profile};
    use bruit_proto::Tags;

    fn with_session(session: u64) -> Swim {
        let record =
            Record::new("n1", session, vec!["127.0.0.1:1".parse().unwrap()], Tags::default())
                .unwrap();
        Swim::new(Arc::new(Config::of(Profile::Lan)), Arc::new(record))
    }

    /// A supervisor keeps restarting the duplicate, and each of its joins is rejected (simulator
    /// seed 7923702).
    #[test]
    fn only_a_persistent_duplicate_takes_the_name() {
        let mut swim = with_session(100);
        assert!(
            !(1..100).any(|session| swim.loses_name_to(session)),
            "each process sends only one update"
        );
        assert!(!(0..100).any(|_| swim.loses_name_to(101)), "the local session is lower and wins");
        assert_eq!((0..10).position(|_| swim.loses_name_to(50)), Some(4));
    }

    /// The two processes with the higher sessions lose, one after the other.
    #[test]
    fn one_of_three_duplicates_survives() {
        let (mut second, mut third) = (with_session(2), with_session(3));
        assert!(!(0..10).any(|_| third.loses_name_to(2) || third.loses_name_to(1)));
        assert!((0..10).any(|_| second.loses_name_to(3) || second.loses_name_to(1)));
        assert!((0..10).any(|_| third.loses_name_to(1)));
    }
}
