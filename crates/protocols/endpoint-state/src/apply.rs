//! Applies received deltas, including those that describe the local node.

use crate::config::Detector;
use crate::counters::Counters;
use crate::delta::{Delta, fit};
use crate::digest::Digest;
use crate::endpoint::Status;
use crate::event::Event;
use crate::fetch::Fetches;
use crate::heart_beat::HeartBeat;
use crate::message::{Ack2, Message};
use crate::state::{Phase, State, Timer};
use crate::table::{Effect, Entry, KeyChanges};
use crate::tree::Tree;
use crate::validator::Validator;
use crate::value::{Key, Value};
use bruit_data_structures::Hlc;
use bruit_proto::{Context, Origin, PeerId, Time, Wall};

impl State {
    /// Applies a delta, and returns whether it was new. A new delta is pushed on if `push` is set,
    /// and otherwise forwarded along the tree. Missing versions are added to `gaps`.
    pub(crate) fn apply_delta(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        delta: &Delta,
        push: bool,
        gaps: &mut Vec<Digest>,
    ) -> bool {
        let node = delta.node;
        if node == self.me {
            self.on_own_digest(cx, delta.digest());
            self.verify_copy(cx, from, delta);
            self.adopt(cx, &delta.values);
            return false;
        }
        let before = self.local_digest(node);
        if !self.is_acceptable(cx, delta) {
            self.stalls.close(before);
            return false;
        }
        self.detect_conflict(delta);
        self.restore(cx, delta);
        if delta.age == 0 {
            self.make_room(cx, node);
        }
        let (held, max) = self.table.get(node).map_or((HeartBeat::default(), 0), |entry| {
            (entry.endpoint.heart_beat, entry.endpoint.max_version())
        });
        let later = delta.generation > held.generation;
        let was_removed = max == HeartBeat::REMOVED;
        if later && delta.above == 0 {
            self.validator.forget(node);
        }
        let State { table, validator, hlc, counters, .. } = self;
        let outcome = table.apply(delta, cx.now, &mut |key, value| {
            admits(validator, hlc, counters, (cx.now, cx.wall), node, key, value)
        });
        if !self.handle_effect(cx, from, delta, outcome.effect, gaps) {
            self.confirm_generation(cx, from, delta);
            return false;
        }
        if self.local_digest(node) != before {
            self.stalls.close(before);
        }
        self.update_retirement(cx.now, node);
        // A pruned member may refute its removal before membership on this node has seen it leave.
        let has_returned =
            was_removed && delta.status == Status::Running && cx.peers.contains(node);
        if has_returned && self.config.detector != Detector::Phi && !self.is_alive(node) {
            self.mark_alive(cx, node);
        }
        self.counters.news += 1;
        if push || !delta.values.is_empty() {
            self.pacer.record_change(cx.now);
        }
        self.notify_keys(cx, node, outcome.keys);
        self.confirm_generation(cx, from, delta);
        if self.config.beats() && delta.age == 0 {
            self.on_heartbeat(cx, node, later);
        }
        self.sweep_later(cx);
        if self.table.get(node).is_some_and(Entry::is_retired) {
            return true;
        }
        let above = if later { 0 } else { max };
        if push {
            self.disseminate(cx, node, above, from.peer);
        } else {
            self.forward(cx, node, above, from.peer);
        }
        if later {
            self.attach_soon(cx);
        }
        true
    }

    pub(crate) fn notify_keys(&self, cx: &mut Context<'_, Self>, node: PeerId, keys: KeyChanges) {
        for (key, value) in keys.changed {
            cx.notify(Event::Changed { node, key, value });
        }
        for key in keys.gone {
            self.notify_key_removed(cx, node, key);
        }
    }

    /// Returns `false`, and counts the delta, if its generation is quarantined or its node has
    /// expired.
    fn is_acceptable(&mut self, cx: &Context<'_, Self>, delta: &Delta) -> bool {
        let dropped = self.is_quarantined(cx, delta.node, delta.generation);
        let old = u64::from(delta.age) >= self.config.expire.as_secs();
        self.counters.quarantined += u64::from(dropped);
        self.counters.expired += u64::from(old && !dropped);
        !dropped && !old
    }

    /// Updates counters and liveness, and emits events, for the result of applying a delta. Returns
    /// whether the delta was new.
    fn handle_effect(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        delta: &Delta,
        effect: Effect,
        gaps: &mut Vec<Digest>,
    ) -> bool {
        let node = delta.node;
        match effect {
            Effect::Duplicate => {
                self.counters.same += 1;
                self.reconsider_retirement(cx, delta);
                self.spread.on_duplicate(node, self.cluster_size(cx));
                return false;
            }
            Effect::Gap(version) => {
                self.counters.gaps += 1;
                gaps.push(Digest { node, generation: delta.generation, version });
                return false;
            }
            Effect::Refused(why) => {
                self.counters.refused += 1;
                self.note_refusal(from, node);
                cx.reject(from, why);
                return false;
            }
            Effect::Joined => cx.notify(Event::Joined(node)),
            Effect::NewGeneration { restarted, lost } => {
                self.spread.forget(node);
                if restarted {
                    cx.notify(Event::Restarted(node));
                    self.return_shared_values(cx, from, delta, lost);
                }
                self.liveness().on_generation(self, cx, node, delta.status);
            }
            Effect::Continued(lost) => {
                self.spread.forget(node);
                self.return_shared_values(cx, from, delta, lost);
            }
            Effect::Newer => {}
            Effect::Shutdown => self.mark_dead(cx, node),
            Effect::Removed => {
                self.detection.remove_live(node);
                self.validator.forget(node);
                self.spread.forget(node);
                cx.notify(Event::Removed(node));
            }
        }
        true
    }

    /// Sends a restarted node the shared values of its previous generation, which would otherwise
    /// be lost. Only does so if the delta came directly from that node.
    fn return_shared_values(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        delta: &Delta,
        mut values: Vec<(Key, Value)>,
    ) {
        if from.peer != Some(delta.node) || values.is_empty() {
            return;
        }
        values.sort_by_key(|x| x.1.version);
        let generation = (delta.generation - 1).max(1);
        let lost = Delta {
            generation,
            status: Status::Running,
            above: 0,
            heartbeat: 0,
            end: 0,
            age: 0,
            values,
            node: delta.node,
        };
        let (deltas, more) =
            fit(vec![lost], generation, self.config.packet - 16, &self.config, cx.rng);
        cx.send(delta.node, Message::Ack2(Ack2 { deltas, more }));
    }

    /// Republishes shared values of an earlier generation of this node, unless they have since been
    /// overwritten or removed.
    pub(crate) fn adopt(&mut self, cx: &mut Context<'_, Self>, values: &[(Key, Value)]) {
        let above = self.own().max_version();
        let mut adopted = false;
        for (key, value) in values.iter().filter(|x| x.0.is_shared()) {
            let newer =
                self.table.visible(key).is_none_or(|(_, visible)| visible.stamp < value.stamp);
            let is_valid =
                newer && value.stamp.is_some_and(|stamp| self.hlc.witness(stamp, cx.wall).is_ok());
            if !is_valid
                || self.was_removed(key, value)
                || !self.validator.admits(self.me, key, value, cx.now)
            {
                continue;
            }
            if self.republish(cx, key, value) {
                adopted = true;
                cx.notify(Event::Changed {
                    node: self.me,
                    key: key.clone(),
                    value: value.value.clone(),
                });
            }
        }
        if adopted {
            self.disseminate(cx, self.me, above, None);
        }
    }

    /// Adds a shared value to this node's state with its original timestamp. Returns whether there
    /// was room.
    pub(crate) fn republish(
        &mut self,
        cx: &mut Context<'_, Self>,
        key: &Key,
        value: &Value,
    ) -> bool {
        let version = self.versions.issue();
        let is_stored = self.table.put(self.me, key, Value { version, ..value.clone() }).is_ok();
        if is_stored {
            self.persist_shared(cx, key);
        }
        is_stored
    }

    /// Stops the protocol until the process restarts.
    pub(crate) fn stop(&mut self, cx: &mut Context<'_, Self>) {
        self.phase = Phase::Stopped;
        self.tree = Tree::default();
        self.fetches = Fetches::default();
        use Timer::{Announce, Deadline, Rebuild, Round, Shadow, Sweep};
        for timer in [Round, Deadline, Shadow, Announce, Sweep, Rebuild] {
            cx.cancel(timer);
        }
    }
}

/// Returns whether a remote value is acceptable: its timestamp is not too far ahead, and it
/// satisfies its schema.
pub(crate) fn admits(
    validator: &mut Validator,
    hlc: &mut Hlc,
    counters: &mut Counters,
    (now, wall): (Time, Wall),
    node: PeerId,
    key: &Key,
    value: &Value,
) -> bool {
    if value.stamp.is_some_and(|stamp| hlc.witness(stamp, wall).is_err()) {
        counters.too_far += 1;
        return false;
    }
    let is_valid = validator.admits(node, key, value, now);
    validator.record_outcome(node, key, value, is_valid);
    counters.breaches += u64::from(!is_valid);
    is_valid
}
