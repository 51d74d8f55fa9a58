//! Queries under partial membership: a query floods the overlay, and the reports return along the
//! paths that it took.
//!
//! A node that receives a wave for the first time forwards it to its other neighbours, and reports
//! once they have. It answers later copies with an empty report, so each node is counted once
//! however many paths lead to it.

use crate::aggregate::{Aggregate, Cx, MAX_WAIT, sorted_peers};
use crate::message::{Message, Request, Round, Wave};
use crate::overload::Refusals;
use crate::query::Query;
use crate::seen::{Seen, SeenWaves};
use crate::standing_query::ROUND_SILENCE_TIMEOUT;
use crate::task::{MIN_ROUND_TIMEOUT, Requester, Task};
use bruit_data_structures::Segment;
use bruit_proto::{Duration, PeerId, Time};
use std::sync::Arc;

/// The maximum random delay before a node takes over a standing query, in milliseconds.
const MAX_TAKEOVER_JITTER_MS: u32 = 10_000;

/// The maximum number of concurrent one-off waves from this node. Each takes a slot on every other
/// node.
const MAX_RUNNING: usize = 8;

/// The state of a node that knows only its neighbours.
#[derive(Debug, Default)]
pub(crate) struct Waves {
    pub(crate) seen: SeenWaves,
    refusals: Refusals,
    /// The number of this node's last wave. The first is random, to differ from those of an earlier
    /// process.
    last: Option<u32>,
}

impl Aggregate {
    /// Declares that the peers are only this node's neighbours, so that queries travel as waves.
    #[must_use]
    pub fn among_neighbours(mut self) -> Aggregate {
        self.waves = Some(Waves::default());
        self
    }

    /// Starts a query that originates at this node.
    pub(crate) fn start_task(&mut self, cx: Cx<'_, '_>, mut task: Task) {
        task.members = sorted_peers(cx);
        if self.waves.is_none() {
            task.begin(cx, &mut self.task_cx, Segment::ALL);
        } else if matches!(task.requester, Requester::User(_)) {
            // Start by this time at the latest, since the running waves may all be waiting for a
            // failed node.
            task.due = cx.now + task.deadline.since(cx.now) / 4;
        }
        self.tasks.push(task);
    }

    /// Starts the wave of a query of this node, if it is due or few others are running.
    pub(crate) fn start_wave(&mut self, cx: Cx<'_, '_>, i: usize) {
        let task = &self.tasks[i];
        let Some(waves) = &mut self.waves else { return };
        if task.wave.is_some() || matches!(task.requester, Requester::Peer(..)) {
            return;
        }
        let is_one_off = |task: &Task| matches!(task.requester, Requester::User(_));
        let running = self
            .tasks
            .iter()
            .filter(|task| is_one_off(task) && task.wave.is_some() && !task.is_finished);
        if cx.now >= task.due || (is_one_off(task) && running.count() < MAX_RUNNING) {
            let number =
                waves.last.map_or_else(|| cx.rng.bits() as u32, |last| last.wrapping_add(1));
            waves.last = Some(number);
            let task = &mut self.tasks[i];
            task.due = task.due.min(cx.now);
            task.wave = Some((Wave { origin: self.task_cx.me, number, left: 0 }, task.deadline));
        }
    }

    pub(crate) fn on_wave(&mut self, cx: Cx<'_, '_>, peer: PeerId, wave: Wave, request: Request) {
        if self.answer_retry(cx, peer, &request, Some(&wave)) {
            return;
        }
        let empty = Message::Report { id: request.id, totals: Arc::default() };
        // A node with full membership is queried by its own members.
        let Some(Waves { seen, refusals, .. }) = &mut self.waves else {
            return self.task_cx.send(cx, peer, empty);
        };
        seen.prune(cx.now);
        let is_tracked = || {
            self.tasks.iter().any(|task| task.is_for(&wave))
                || self.replies.iter().any(|reply| reply.is_for(&wave))
        };
        let state = match seen.get(&wave) {
            _ if wave.origin == self.task_cx.me => Seen::Yes,
            // The dropped report belonged to a later wave of the same origin.
            Seen::Forgotten if is_tracked() => Seen::Yes,
            state => state,
        };
        match state {
            Seen::Yes => {
                for task in self.tasks.iter_mut() {
                    task.on_duplicate(peer, &wave);
                }
                return self.task_cx.send(cx, peer, empty);
            }
            // The peer may be waiting for the dropped report. An empty one would hide the loss; a
            // timeout exposes it.
            Seen::Forgotten => return self.counters.refused += 1,
            Seen::No => {}
        }
        let after = |millis: u32| cx.now + Duration::from_millis(millis.into()).min(MAX_WAIT);
        let deadline = after(request.timeout_ms);
        let end = after(wave.left);
        // Each hop shortens the time for the report, so a wave that stops at zero cannot circulate.
        let is_barred =
            seen.is_full() || request.timeout_ms == 0 || refusals.is_too_late(cx.now, &wave);
        self.counters.refused += u64::from(is_barred);
        if is_barred || !self.make_room(cx.now) {
            if let Some(waves) = &mut self.waves {
                waves.refusals.insert(cx.now, &wave, peer, (deadline, end));
            }
            return;
        }
        if request
            .round
            .as_ref()
            .is_some_and(|round| !self.joins_round(cx, (wave.origin, end), &request.query, round))
        {
            return self.task_cx.send(cx, peer, empty);
        }
        let mut task = Task::new(
            Requester::Peer(peer, request.id),
            request.query,
            self.task_cx.me,
            cx.now,
            (cx.now, deadline),
        );
        task.wave = Some((wave, end));
        task.round = request.round;
        if let Some(waves) = &mut self.waves {
            waves.seen.insert(&wave, end);
            task.earlier_senders = waves.refusals.take(&wave);
        }
        self.tasks.push(task);
    }

    /// Records that this node can no longer report on a wave.
    pub(crate) fn forget_wave(&mut self, wave: Option<Wave>) {
        if let (Some(waves), Some(wave)) = (&mut self.waves, wave) {
            waves.seen.forget(&wave);
        }
    }

    /// Decides whether to take part in a round of a standing query. Of several coordinators, the
    /// lowest id continues.
    fn joins_round(
        &mut self,
        cx: Cx<'_, '_>,
        (origin, end): (PeerId, Time),
        query: &Arc<Query>,
        round: &Round,
    ) -> bool {
        if !query.has_small_result() {
            return true;
        }
        let Some(i) = self.find_or_insert(cx.now, query) else { return true };
        let own = self.coordinates(self.standing[i].hash).then_some(self.task_cx.me);
        let other = self.standing[i]
            .coordinator
            .filter(|coordinator| cx.now < coordinator.1)
            .map(|coordinator| coordinator.0);
        if own.into_iter().chain(other).any(|coordinator| coordinator < origin) {
            return false;
        }
        // On slow links the next round starts only when this one has ended.
        let quiet = ROUND_SILENCE_TIMEOUT + end.since(cx.now).saturating_sub(MIN_ROUND_TIMEOUT);
        self.abandon(self.standing[i].hash);
        self.standing[i].coordinator = Some((origin, cx.now + quiet));
        self.apply_round(cx, i, round);
        self.schedule_takeover(cx, i, quiet);
        true
    }

    /// Schedules this node to take a standing query over unless a round arrives first. Jitter keeps
    /// nodes from starting together.
    pub(crate) fn schedule_takeover(&mut self, cx: Cx<'_, '_>, i: usize, quiet: Duration) {
        let max_jitter = cx.peers.cluster_size().min(MAX_TAKEOVER_JITTER_MS);
        let delay = quiet + Duration::from_millis(cx.rng.below(max_jitter + 1).into());
        let standing = &mut self.standing[i];
        standing.next_action = (standing.subscribers > 0).then(|| cx.now + delay);
    }
}
