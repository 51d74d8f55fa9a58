//! The start and end of the local node, its periodic work, and the arrival and removal of others.

use super::{Phase, State, Timer};
use crate::table::Entry;
use crate::writer::Action;
use crate::{Cx, Delta, Event, Key, Message, Refused, Status, Update, inherit, repair};
use bruit_proto::{PeerId, mutant};

/// The maximum number of peers that are notified of a shutdown directly. They forward it to the
/// rest.
const MAX_SHUTDOWN_NOTICES: usize = 1_000;

impl State {
    /// Replaces the seeds, which are used only if phi decides liveness. A node that has seeds when
    /// it starts begins with a shadow round.
    pub fn set_seeds(&mut self, seeds: &[PeerId]) {
        if let Some(heartbeats) = self.gossip.heartbeats_mut() {
            heartbeats.set_seeds(&self.table, seeds);
        }
    }

    /// Starts running. `previous` is what the shadow round has found of the previous generation.
    pub(super) fn start(&mut self, cx: Cx, previous: Option<Delta>) {
        self.phase = Phase::Running;
        let seen = previous.as_ref().map(|delta| delta.generation);
        let action = self.writer.start(cx, &mut self.table, seen);
        self.act(cx, action);
        let action = self.writer.restore_shared(cx, &mut self.table);
        self.act(cx, action);
        self.gossip.on_start(cx, &self.table);
        if let Some(delta) = previous {
            let action = self.writer.adopt(cx, &mut self.table, &delta.values);
            self.act(cx, action);
        }
    }

    /// Runs one step of a round of [heartbeats](crate::heartbeats).
    pub(super) fn round(&mut self, cx: Cx) {
        let Some(heartbeats) = self.gossip.heartbeats_mut() else { return };
        let is_first = heartbeats.begin_step(cx, &mut self.table);
        if is_first {
            self.writer.beat(&mut self.table);
            self.sweep(cx);
        }
        if let Some(heartbeats) = self.gossip.heartbeats() {
            heartbeats.end_step(cx, &self.table, &mut self.outbox, is_first);
        }
    }

    /// Takes over the shared values of nodes that will soon expire, and drops those that have.
    pub(super) fn sweep(&mut self, cx: Cx) {
        if !self.store.is_on_all_members() {
            let values = inherit::due_values(cx.now, cx.peers, &self.table);
            let action = self.writer.take_over(cx, &mut self.table, &values);
            self.act(cx, action);
        }
        let swept = self.expiry.sweep(cx, &mut self.table);
        if swept.has_retired {
            self.gossip.record_change(cx.now);
        }
        for node in swept.dropped {
            self.outbox.forget(node);
        }
    }

    /// Carries out what the writer has returned.
    pub(super) fn act(&mut self, cx: Cx, action: Action) {
        let node = self.table.me();
        let above = match action {
            Action::None => return,
            Action::Push(above) => above,
            Action::PushGeneration => {
                self.outbox.forget(node);
                0
            }
            Action::Stop => {
                self.stop(cx);
                return cx.notify(Event::Removed(node));
            }
        };
        self.gossip.push(cx, &self.table, &mut self.outbox, Update { node, above, from: None });
    }

    /// Announces a graceful shutdown and stops the protocol. Peers mark this node as dead
    /// immediately, and only a higher generation can bring it back.
    pub fn shutdown(&mut self, cx: Cx) {
        if !self.is_running() {
            return self.stop(cx);
        }
        let me = self.table.me();
        let above = self.table.own().max_version();
        self.writer.beat(&mut self.table);
        self.table.change(me, |own| own.status = Status::Shutdown);
        if let Some(delta) = self.table.delta(me, above, cx.now) {
            for peer in self.table.partners().live().iter().take(MAX_SHUTDOWN_NOTICES) {
                cx.send(*peer, Message::Push(delta.clone()));
            }
        }
        self.stop(cx);
    }

    /// Stops the protocol until the process restarts.
    fn stop(&mut self, cx: Cx) {
        self.phase = Phase::Stopped;
        self.outbox.stop();
        if let Some(checksums) = self.gossip.checksums_mut() {
            checksums.stop();
        }
        use Timer::{Announce, Deadline, Rebuild, Round, Shadow, Sweep};
        for timer in [Round, Deadline, Shadow, Announce, Sweep, Rebuild] {
            cx.cancel(timer);
        }
    }
}

// Other nodes.
impl State {
    pub(super) fn on_member_up(&mut self, cx: Cx, node: PeerId) {
        self.make_room(cx, node);
        if self.table.on_member_up(cx, node) {
            self.expiry.end_quarantine(node);
        }
    }

    pub(super) fn on_member_down(&mut self, cx: Cx, node: PeerId) {
        self.table.mark_dead(cx, node);
        self.expiry.sweep_later(cx, &self.table);
    }

    /// Records whether a member runs endpoint state. Call this after each change of the member.
    pub fn set_runs_state(&mut self, cx: Cx, peer: PeerId, runs_state: bool) {
        let is_stateless = !runs_state && cx.peers.contains(peer);
        if is_stateless == self.table.partners().is_stateless(peer) {
            return;
        }
        self.table.set_stateless(peer, is_stateless);
        if let Some(checksums) = self.gossip.checksums_mut() {
            checksums.on_partners_changed(cx.now, &self.table);
        }
        if is_stateless {
            // No new generation will replace what an earlier process has published. It stays if it
            // may have the only copy of shared values.
            let held = self.endpoint(peer);
            if held.is_some_and(|it| !it.is_blank() && !it.is_partial() && !it.has_shared_values())
            {
                self.prune(cx, peer);
            }
        } else if cx.peers.contains(peer) && !self.is_alive(peer) {
            self.on_member_up(cx, peer);
        }
        if self.is_running()
            && let Some(checksums) = self.gossip.checksums_mut()
        {
            checksums.set_deadline(cx);
        }
    }

    /// Removes the state of a member that an operator has pruned, on all nodes. Shared keys that it
    /// wrote remain. If the member is still running, or restarts, it publishes its state again.
    pub fn prune(&mut self, cx: Cx, node: PeerId) {
        let Some(generation) = repair::pruned_generation(&self.table, node) else { return };
        if !self.is_running() {
            return;
        }
        if !self.store.is_on_all_members() {
            let values = inherit::values_of(&self.table, node);
            let action = self.writer.take_over(cx, &mut self.table, &values);
            self.act(cx, action);
        }
        self.on_member_down(cx, node);
        let gone = self.expiry.remove(cx.now, &mut self.table, node, generation);
        self.announce_removal(cx, node, gone);
    }

    /// Removes a dead node from the state of all nodes. Only a higher generation of it can return.
    ///
    /// # Errors
    /// Returns [`Refused`] if the node is unknown, alive or the local node, if the local node has
    /// stopped, or if the membership protocol decides liveness.
    pub fn assassinate(&mut self, cx: Cx, node: PeerId) -> Result<(), Refused> {
        if !self.table.phi_decides() {
            return Err(Refused::Membership);
        }
        if node == self.table.me() {
            return Err(Refused::Own);
        }
        if !self.is_running() {
            return Err(Refused::Stopped);
        }
        let entry = self.table.get(node).ok_or(Refused::Unknown(node))?;
        if entry.alive {
            return Err(Refused::Alive(node));
        }
        if entry.endpoint.status == Status::Removed {
            return Ok(());
        }
        let generation = entry.endpoint.heart_beat.generation;
        let mut gone = Vec::new();
        if mutant("a removal is a drop") {
            self.table.remove(node);
        } else {
            gone = self.expiry.remove(cx.now, &mut self.table, node, generation);
        }
        self.announce_removal(cx, node, gone);
        Ok(())
    }

    /// Reports and pushes the removal of a node, with which the keys `gone` have vanished.
    fn announce_removal(&mut self, cx: Cx, node: PeerId, gone: Vec<Key>) {
        self.outbox.forget(node);
        self.table.notify_node_removed(cx, node, gone);
        self.gossip.push(cx, &self.table, &mut self.outbox, Update { node, above: 0, from: None });
    }

    /// Drops the local copy of a pruned node, if it is retired. The node that pruned it may have
    /// had no copy, and so could not [announce the removal](State::prune).
    #[doc(hidden)]
    pub fn drop_if_retired(&mut self, cx: Cx, node: PeerId) {
        if self.table.get(node).is_some_and(Entry::is_retired) {
            self.expiry.drop_node(cx, &mut self.table, node);
            self.outbox.forget(node);
        }
    }

    pub(super) fn make_room(&mut self, cx: Cx, node: PeerId) {
        if let Some(dropped) = self.expiry.make_room(cx, &mut self.table, node) {
            self.outbox.forget(dropped);
        }
    }
}
