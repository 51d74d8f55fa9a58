//! Joins and syncs: the exchanges over streams that bring member tables together.
//!
//! [`Sessions`] passes messages, timers and results between these parts.
//!
//! | part | decides |
//! |---|---|
//! | [`Joiner`] | through which contact the local node joins |
//! | [`Admission`] | which joiners it serves as a contact, and when |
//! | [`Claims`] | whether a joiner may take a name that is in use |
//! | [`Syncs`] | which members to send on a stream |
//! | [`Comparisons`] | when differing digests call for a sync |

mod admission;
mod claims;
mod comparisons;
mod join;
mod sync;
#[cfg(test)]
mod tests;

use crate::member::is_far_ahead;
use crate::pings::Pings;
use crate::view::View;
use crate::{Counters, Cx, Message, Status, Timer};
use admission::{Admission, Applicant};
use bruit_proto::{Origin, PeerId, Record, StreamEvent, StreamId, Time};
use claims::Claims;
use comparisons::Comparisons;
use join::Joiner;
use sync::Syncs;

/// What a message has achieved.
#[derive(Clone, Copy, Default)]
pub(crate) struct Outcome {
    pub(crate) has_joined: bool,
    /// Whether the contact has turned the local node away, because its name is in use.
    pub(crate) has_lost_name: bool,
    /// The peer with which a sync that this node initiated has ended.
    pub(crate) synced_with: Option<PeerId>,
}

pub(crate) struct Sessions {
    joiner: Joiner,
    admission: Admission,
    claims: Claims,
    syncs: Syncs,
    comparisons: Comparisons,
}

bruit_data_structures::idle!(Sessions {
    joiner: Joiner::FRESH,
    admission: Admission::FRESH,
    claims: Claims::FRESH,
    syncs: Syncs::FRESH,
    comparisons: Comparisons::FRESH,
});

impl Sessions {
    pub(crate) fn joiner(&self) -> &Joiner {
        &self.joiner
    }

    pub(crate) fn joiner_mut(&mut self) -> &mut Joiner {
        &mut self.joiner
    }

    pub(crate) fn syncs_mut(&mut self) -> &mut Syncs {
        &mut self.syncs
    }

    pub(crate) fn comparisons(&self) -> &Comparisons {
        &self.comparisons
    }

    pub(crate) fn comparisons_mut(&mut self) -> &mut Comparisons {
        &mut self.comparisons
    }

    /// Returns whether the node has just begun to join or is still settling.
    pub(crate) fn is_new(&self, now: Time) -> bool {
        self.comparisons.is_settling() || self.joiner.started_recently(now)
    }

    /// Returns whether an update that has been applied is worth gossiping.
    ///
    /// Other nodes get most of those in a bulk sync by sync too. A new node does not relay `Alive`
    /// updates: nodes that joined with it learn them by comparing views, as it does.
    pub(crate) fn is_news(&mut self, from: Origin, is_alive: bool, now: Time) -> bool {
        match from.path.stream() {
            Some(stream) => self.syncs.worth_relaying(stream) && !self.is_new(now),
            None => !is_alive || !self.is_new(now),
        }
    }

    /// Handles a message of a join or a sync, other than the request to join.
    pub(crate) fn on_message(
        &mut self,
        cx: Cx,
        view: &mut View,
        from: Origin,
        message: Message,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        match (message, from.path.stream()) {
            (Message::NameCheck { seq, session }, _) => {
                claims::answer(cx, view, from, seq, session)
            }
            (Message::NameCheckAck { seq }, _) => self.claims.on_ack(cx, view, from, seq),
            (
                Message::StaleIncarnation { .. } | Message::NameTaken | Message::Busy { .. },
                None,
            ) => {}
            (_, None) => {
                cx.reject(from, "membership sync message in a datagram instead of a stream")
            }
            (Message::StaleIncarnation { incarnation }, Some(stream)) => {
                self.on_stale_incarnation(cx, view, from, stream, incarnation)
            }
            (Message::NameTaken, Some(stream)) => {
                outcome.has_lost_name = self.joiner.on_name_taken(cx, stream)
            }
            (Message::Busy { ask }, Some(stream)) => self.joiner.on_busy(cx, view, stream, ask),
            (Message::SyncEnd { digest, clock }, Some(stream)) => {
                view.clock_mut().witness_clamped(clock);
                outcome = self.on_sync_end(cx, view, from, stream, digest);
            }
            (message, Some(stream)) => self.syncs.on_message(cx, view, from, stream, message),
        }
        outcome
    }

    /// Handles `StaleIncarnation`: the cluster has the local name at `incarnation`, so the join is
    /// repeated with a higher one.
    fn on_stale_incarnation(
        &mut self,
        cx: Cx,
        view: &mut View,
        from: Origin,
        stream: StreamId,
        incarnation: u64,
    ) {
        if !self.syncs.is_initiated(stream) {
            return;
        }
        let is_implausible =
            is_far_ahead(incarnation, view.me().incarnation) && self.joiner.has_joined();
        match incarnation.checked_add(1) {
            Some(next) if !is_implausible => {
                view.raise_incarnation(next);
                self.joiner.send_request(cx, view, &mut self.syncs, stream);
            }
            _ => cx.reject(from, "incarnation far ahead"),
        }
    }

    fn on_sync_end(
        &mut self,
        cx: Cx,
        view: &mut View,
        from: Origin,
        stream: StreamId,
        digest: u32,
    ) -> Outcome {
        let mut outcome = Outcome::default();
        if !self.syncs.is_initiated(stream) {
            cx.close(stream); // the initiator's final message
            return outcome;
        }
        outcome.has_joined = self.joiner.on_full_sync(cx, stream);
        if outcome.has_joined {
            self.on_joined(cx, view);
        }
        let is_equal = digest == view.members().digest();
        if is_equal {
            view.note_equal_digest();
        }
        if self.syncs.on_end(cx, view, stream, is_equal) {
            self.comparisons.schedule_settling(cx, view);
            outcome.synced_with = from.peer;
        }
        outcome
    }

    fn on_joined(&mut self, cx: Cx, view: &View) {
        self.comparisons.begin_settling(cx, view);
        self.joiner.begin_round(cx, view);
    }

    /// Handles an event on any stream. Returns whether it has completed a join.
    pub(crate) fn on_stream(
        &mut self,
        cx: Cx,
        view: &mut View,
        stream: StreamId,
        event: StreamEvent,
    ) -> bool {
        let has_joined = self.joiner.on_stream(cx, view, &mut self.syncs, stream, event);
        if has_joined {
            self.on_joined(cx, view);
        }
        if event == StreamEvent::Opened {
            self.syncs.on_opened(stream);
            return has_joined;
        }
        if self.syncs.on_closed(stream) {
            self.comparisons.schedule_settling(cx, view);
        }
        self.admission.on_closed(view, stream);
        self.claims.on_closed(stream);
        has_joined
    }

    /// Checks a request to join. The incarnation orders updates about a name; the record's session
    /// identifies the process. If the request is in order, the caller applies the joiner's record,
    /// and then calls [`admit`](Sessions::admit).
    pub(crate) fn screen(
        &mut self,
        cx: Cx,
        view: &View,
        pings: &mut Pings,
        stream: StreamId,
        incarnation: u64,
        record: &Record,
    ) -> Option<Applicant> {
        let peer = record.id();
        let me = &view.me().record;
        if peer == me.id() || !self.syncs.open(stream) {
            // A seed's hostname may resolve to the local node, so the joiner can be this very
            // process.
            let is_taken = peer == me.id() && record.session() != me.session();
            let refusal = if is_taken { Message::NameTaken } else { Message::Busy { ask: None } };
            _ = cx.write(stream, refusal);
            cx.close(stream);
            return None;
        }
        if let Some(held) = view.members().get(peer) {
            if self.claims.is_disputed(held, record) {
                self.claims.add(stream, record, pings.next(), cx.now);
                self.claims.send_checks(cx, view, &mut self.syncs);
                return None;
            }
            let is_repeated =
                held.record.digest() == record.digest() && held.status == Status::Alive;
            if held.rank() >= (incarnation, Status::Alive) && !is_repeated {
                let above = Message::StaleIncarnation { incarnation: held.incarnation };
                self.syncs.enqueue(cx, view, stream, above);
                return None;
            }
        }
        let is_new = !view.members().is_live_peer(peer);
        if is_new {
            // The admission decides when to gossip it.
            self.syncs.suppress_relaying(stream);
        }
        Some(Applicant { stream, peer, is_new })
    }

    pub(crate) fn admit(&mut self, cx: Cx, view: &mut View, applicant: Applicant) {
        let is_joining = self.joiner.started_recently(cx.now);
        self.admission.on_join(cx, view, &mut self.syncs, applicant, is_joining);
    }

    pub(crate) fn on_timer(&mut self, cx: Cx, view: &mut View, pings: &mut Pings, timer: Timer) {
        match timer {
            Timer::Join => self.joiner.on_timer(cx, view),
            Timer::Admission if self.joiner.started_recently(cx.now) => Admission::postpone(cx),
            Timer::Admission => self.admission.on_timer(cx, view, pings, &mut self.syncs),
            Timer::Claim => self.claims.send_checks(cx, view, &mut self.syncs),
            Timer::Settle => self.comparisons.settle(cx, view, pings),
            _ => unreachable!("{timer:?} is not a timer of the sessions"),
        }
    }

    /// Starts a delta sync if the digest of `peer`, which differs, has done so for long enough.
    pub(crate) fn on_different_digest(&mut self, cx: Cx, view: &View, peer: PeerId) {
        if self.comparisons.on_mismatch(view, peer, cx.now) {
            self.syncs.start_delta(cx, view, peer);
        }
    }

    /// Runs memberlist's periodic push/pull with a random member, if it is due.
    pub(crate) fn push_pull(&mut self, cx: Cx, view: &View) {
        if let Some(peer) = self.comparisons.next_push_pull(cx, view) {
            self.syncs.start_delta(cx, view, peer);
        }
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        self.syncs.count(counters);
        self.admission.count(counters);
    }
}
