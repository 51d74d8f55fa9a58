//! The steps of a graceful leave: hand the data and the events over, record the leave in the
//! history, and announce it.
//!
//! Once started, a leave runs to its end without its caller.

mod event_handover;

use super::{Phase, STORE_TIMEOUT};
use crate::stack::{Cx, Protocols};
use bruit_counters::Counters;
use bruit_history::{self as history, EntryId, Operation};
use bruit_kv::{HandoverState, Kv};
use bruit_proto::{Duration, Peers, Time, mutant};
use bruit_swim::Persistence;
use event_handover::EventHandover;
use std::collections::VecDeque;
use std::sync::Arc;

/// How long a leave waits by default for other replicas to take over the data.
pub const DEFAULT_HANDOVER_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a leave waits for its history entry to be replicated: two anti-entropy rounds.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);
/// The upper bound on waiting for a leave to be acknowledged, regardless of the configuration of
/// membership.
const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between attempts to append. The history refuses entries while a new node is
/// fetching it, which takes up to five seconds, and while the disk is behind.
const APPEND_INTERVAL: Duration = Duration::from_millis(100);
/// The maximum number of joins that wait for the history. Further ones are not recorded.
const MAX_PENDING_JOINS: usize = 1024;

/// A request to leave the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Departure {
    /// How long other nodes may take to confirm the node's data and events, or `None` to leave
    /// without a handover.
    pub handover: Option<Duration>,
    /// Whether the node stays in the cluster if the handover fails. Otherwise it leaves all the
    /// same, and a node with a disk may hand its data over to replicas without one.
    pub stays_on_failure: bool,
    /// The name under which the leave is recorded in the history.
    pub requester: Arc<str>,
}

/// What no other node has confirmed in the last handover.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Unconfirmed {
    pub(super) data: bool,
    pub(super) events: bool,
}

impl Unconfirmed {
    pub(super) fn any(self) -> bool {
        self.data || self.events
    }
}

#[derive(Debug, Default)]
enum Step {
    #[default]
    None,
    HandingOver {
        request: Departure,
        events: EventHandover,
    },
    Recording {
        requester: Arc<str>,
        entry: Option<EntryId>,
        deadline: Time,
    },
    /// The entry is replicated, or is not worth waiting for.
    Recorded,
    Announcing {
        deadline: Time,
    },
    /// The members that have left meanwhile are being written, so that a restart does not wait for
    /// them.
    Storing {
        deadline: Time,
    },
    Left,
}

/// The state of a leave, and the joins that have to be recorded before it.
#[derive(Debug, Default)]
pub(super) struct Departing {
    step: Step,
    pub(super) unconfirmed: Unconfirmed,
    pub(super) was_last_replica: bool,
    /// The requesters of the joins that are not in the history yet. A node learns the history
    /// before it appends to it.
    pending_joins: VecDeque<Arc<str>>,
    next_append: Time,
}

impl Departing {
    /// Returns the phase of a leave in progress.
    pub(super) fn phase(&self) -> Option<Phase> {
        match self.step {
            Step::None => None,
            Step::HandingOver { .. } => Some(Phase::HandingOver),
            Step::Recording { .. }
            | Step::Recorded
            | Step::Announcing { .. }
            | Step::Storing { .. } => Some(Phase::Leaving),
            Step::Left => Some(Phase::Left),
        }
    }

    /// Returns whether the node will leave, whatever becomes of its handover.
    pub(super) fn is_irrevocable(&self) -> bool {
        match &self.step {
            Step::None => false,
            Step::HandingOver { request, .. } => !request.stays_on_failure,
            _ => true,
        }
    }

    pub(super) fn add_join(&mut self, requester: Arc<str>) {
        if self.pending_joins.len() < MAX_PENDING_JOINS {
            self.pending_joins.push_back(requester);
        }
    }

    /// Starts a leave. A further request can only make it more certain or quicker.
    pub(super) fn start(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>, request: Departure) {
        match (&mut self.step, request.handover) {
            (Step::None, Some(timeout)) => {
                self.unconfirmed = Unconfirmed::default();
                self.step =
                    Step::HandingOver { request, events: EventHandover::until(cx.now + timeout) };
                protocols.start_kv_handover(cx, timeout);
                protocols.call_counters(cx, Counters::hand_over);
                protocols.request_pass();
            }
            (Step::HandingOver { request: running, .. }, Some(_)) => {
                running.stays_on_failure &= request.stays_on_failure
            }
            (Step::None, None) => {
                self.unconfirmed = Unconfirmed::default();
                self.begin_recording(cx.now, request.requester);
            }
            (Step::HandingOver { events, .. }, None) => {
                self.unconfirmed = Unconfirmed {
                    data: data_handover(protocols) != HandoverState::Complete,
                    events: !events.is_complete(protocols),
                };
                self.begin_recording(cx.now, request.requester);
            }
            _ => {}
        }
        if matches!(self.step, Step::HandingOver { .. }) && self.is_irrevocable() {
            protocols.change_kv(cx, |kv, _| kv.allow_handover_to_memory());
        }
    }

    fn begin_recording(&mut self, now: Time, requester: Arc<str>) {
        self.step = Step::Recording { requester, entry: None, deadline: now + RECORD_TIMEOUT };
        self.next_append = now;
    }

    pub(super) fn on_history_event(&mut self, event: &history::Event, is_alone: bool) {
        let Step::Recording { entry: Some(entry), .. } = self.step else { return };
        let is_done = match *event {
            history::Event::Stored(id) => id == entry && is_alone,
            history::Event::Shared(newest) => newest >= entry,
            // A full disk must not prevent the leave.
            history::Event::Lost(id) => id == entry,
            _ => false,
        };
        if is_done {
            self.step = Step::Recorded;
        }
    }

    pub(super) fn on_gone(&mut self, now: Time) {
        if !matches!(self.step, Step::Left) {
            self.step = Step::Storing { deadline: now + STORE_TIMEOUT };
        }
    }

    /// Lets the join finish before it is recorded. Its first peer is the seed, from which all
    /// joiners would fetch the history.
    pub(super) fn on_first_peer(&mut self, now: Time) {
        self.next_append = now + APPEND_INTERVAL;
    }

    pub(super) fn on_joined(&mut self, now: Time) {
        self.next_append = now;
    }

    /// Takes the steps that are due. Returns the next deadline.
    pub(super) fn advance(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) -> Option<Time> {
        let next_request = self.advance_handover(protocols, cx);
        let next_append = self.append_pending(protocols, cx);
        let is_recorded = match self.step {
            // The history is not replicated under partial membership.
            Step::Recording { deadline, .. } => cx.now >= deadline || protocols.swim().is_partial(),
            Step::Recorded => true,
            // Membership has begun to leave by itself, or has lost the node's name.
            Step::None | Step::HandingOver { .. } => protocols.swim().is_leaving(),
            Step::Announcing { .. } | Step::Storing { .. } | Step::Left => false,
        };
        if is_recorded {
            self.was_last_replica = is_last_replica(protocols, cx.now);
            self.step = Step::Announcing { deadline: cx.now + ANNOUNCE_TIMEOUT };
            if !protocols.swim().is_leaving() {
                protocols.leave(cx);
                protocols.request_pass();
            }
        }
        if matches!(self.step, Step::Storing { .. }) {
            protocols.call_swim(cx, |swim, cx| swim.store_members(cx));
        }
        match self.step {
            Step::Storing { deadline }
                if cx.now < deadline
                    && protocols.swim().persistence().is_some_and(Persistence::is_storing) =>
            {
                Some(deadline)
            }
            Step::Storing { .. } => {
                self.step = Step::Left;
                None
            }
            Step::Announcing { deadline } if cx.now >= deadline => {
                self.step = Step::Left;
                None
            }
            Step::Recording { deadline, .. } | Step::Announcing { deadline } => {
                super::earliest(Some(deadline), next_append)
            }
            _ => super::earliest(next_request, next_append),
        }
    }

    /// Ends a handover once all of its parts have an outcome. Returns the next deadline; the
    /// store has its own timer.
    fn advance_handover(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) -> Option<Time> {
        let Step::HandingOver { request, events } = &mut self.step else { return None };
        let event_state = events.advance(protocols, cx);
        if event_state == HandoverState::Running {
            return Some(events.next_deadline());
        }
        let data_state = data_handover(protocols);
        if data_state == HandoverState::Running {
            return None;
        }
        // Counts expire soon, so their loss does not fail the handover.
        if cx.now < events.deadline()
            && protocols.counters.as_deref().is_some_and(Counters::is_handing_over)
        {
            return Some(events.deadline());
        }
        self.unconfirmed = Unconfirmed {
            data: data_state == HandoverState::Failed
                && !mutant("failed handover reported as success"),
            events: event_state == HandoverState::Failed,
        };
        if self.unconfirmed.any() && request.stays_on_failure {
            self.step = Step::None;
            protocols.change_kv(cx, Kv::cancel_handover);
        } else {
            let requester = Arc::clone(&request.requester);
            self.begin_recording(cx.now, requester);
        }
        None
    }

    /// Appends the pending joins, and then the leave. Returns when to try again.
    fn append_pending(&mut self, protocols: &mut Protocols, cx: Cx<'_, '_>) -> Option<Time> {
        // The join through the seeds is pending from the start, but has happened only if there is a
        // peer. Until they have its state, members of 0.7.0 leave it out of the history's tree, and
        // its entry would cost every member a sync.
        let has_join = !self.pending_joins.is_empty()
            && !protocols.swim().is_empty()
            && !protocols.awaits_initial_state();
        if !has_join && !matches!(self.step, Step::Recording { entry: None, .. }) {
            return None;
        }
        if cx.now < self.next_append {
            return Some(self.next_append);
        }
        self.next_append = cx.now + APPEND_INTERVAL;
        if self.append_joins(protocols, cx).is_err() {
            return Some(self.next_append);
        }
        if let Step::Recording { requester, entry: entry @ None, .. } = &mut self.step {
            let me = Arc::clone(&protocols.swim().me().record);
            match protocols.change_history(cx, |history, cx| {
                history.append(cx, Operation::Leave, me.name(), requester)
            }) {
                Ok(id) => *entry = Some(id),
                Err(history::Refused::Joining | history::Refused::Waiting) => {
                    return Some(self.next_append);
                }
                Err(_) => self.step = Step::Recorded,
            }
        }
        self.next_append = cx.now;
        None
    }

    /// Appends the pending joins, if the node has a peer. Fails if the history cannot take one yet.
    pub(super) fn append_joins(
        &mut self,
        protocols: &mut Protocols,
        cx: Cx<'_, '_>,
    ) -> Result<(), history::Refused> {
        let me = Arc::clone(&protocols.swim().me().record);
        while let Some(requester) = self.pending_joins.front()
            && !protocols.swim().is_empty()
        {
            if let Err(busy @ (history::Refused::Joining | history::Refused::Waiting)) = protocols
                .change_history(cx, |history, cx| {
                    history.append(cx, Operation::Join, me.name(), requester)
                })
            {
                return Err(busy);
            }
            self.pending_joins.pop_front();
        }
        Ok(())
    }
}

/// Returns the state of the store's handover. A node without the store has no data to hand over.
fn data_handover(protocols: &Protocols) -> HandoverState {
    protocols.kv().and_then(|kv| kv.handover().state()).unwrap_or(HandoverState::Complete)
}

fn is_last_replica(protocols: &Protocols, now: Time) -> bool {
    protocols.kv().is_some_and(|kv| kv.store().identity().is_some())
        && !protocols.lifecycle().is_searching()
        && protocols.kv.peers.is_empty()
        && protocols.members_awaited_by_kv(now).is_empty()
}
