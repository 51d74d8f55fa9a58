//! Queries under partial membership: a query floods the overlay, and the reports return along the paths that it took.
//!
//! A node that receives a wave for the first time forwards it to its other neighbours, and reports once they have. It answers
//! later copies with an empty report, so each node is counted once however many paths lead to it.

use crate::aggregate::{Aggregate, Cx, MAX_WAIT, everybody};
use crate::message::{Ask, Message, Round, Wave};
use crate::overload::Refusals;
use crate::question::Question;
use crate::seen::{Seen, SeenWaves};
use crate::standing_query::QUIET;
use crate::task::{MIN_ROUND_TIMEOUT, Requester, Task};
use bruit_kit::Segment;
use bruit_proto::{Duration, PeerId, Time};
use std::sync::Arc;

/// The longest random delay before a node takes over a standing query, in milliseconds.
const MAX_TAKEOVER_JITTER_MS: u32 = 10_000;

/// The most one-off waves of this node that run at once. Each takes a slot on every other node.
const MAX_RUNNING: usize = 8;

/// The state of a node that knows only its neighbours.
#[derive(Debug, Default)]
pub(crate) struct Waves {
    pub(crate) seen: SeenWaves,
    refusals: Refusals,
    /// The number of this node's last wave. The first is random, to differ from those of an earlier process.
    last: Option<u32>,
}

impl Aggregate {
    /// Declares that the peers are only this node's neighbours, so that queries travel as waves.
    #[must_use]
    pub fn among_neighbours(mut self) -> Aggregate {
        self.near = Some(Waves::default());
        self
    }

    /// Starts a query that originates at this node.
    pub(crate) fn set_out(&mut self, cx: Cx<'_, '_>, mut task: Task) {
        task.members = everybody(cx);
        if self.near.is_none() {
            task.begin(cx, &mut self.task_cx, Segment::ALL);
        } else if matches!(task.whose, Requester::User(_)) {
            // The latest start: the running waves may all be waiting for a failed node.
            task.due = cx.now + task.until.since(cx.now) / 4;
        }
        self.tasks.push(task);
    }

    /// Starts the wave of a query of this node, if it is due or few others are running.
    pub(crate) fn start_wave(&mut self, cx: Cx<'_, '_>, i: usize) {
        let (Some(waves), task) = (&mut self.near, &self.tasks[i]) else { return };
        if task.wave.is_some() || matches!(task.whose, Requester::Peer(..)) {
            return;
        }
        let is_one_off = |task: &Task| matches!(task.whose, Requester::User(_));
        let running = self.tasks.iter().filter(|task| is_one_off(task) && task.wave.is_some() && !task.over);
        if cx.now >= task.due || (is_one_off(task) && running.count() < MAX_RUNNING) {
            let number = waves.last.map_or_else(|| cx.rng.bits() as u32, |last| last.wrapping_add(1));
            waves.last = Some(number);
            let task = &mut self.tasks[i];
            task.due = task.due.min(cx.now);
            task.wave = Some((Wave { origin: self.task_cx.me, number, left: 0 }, task.until));
        }
    }

    pub(crate) fn on_wave(&mut self, cx: Cx<'_, '_>, peer: PeerId, wave: Wave, ask: Ask) {
        if self.answer_retry(cx, peer, &ask, Some(&wave)) {
            return;
        }
        let empty = Message::Report(ask.id, Arc::default());
        // A node with full membership is queried by its own members.
        let Some(Waves { seen, refusals, .. }) = &mut self.near else { return self.task_cx.say(cx, peer, empty) };
        seen.prune(cx.now);
        let is_held = || self.tasks.iter().any(|task| task.is_for(&wave)) || self.replies.iter().any(|reply| reply.is_for(&wave));
        let state = match seen.get(&wave) {
            _ if wave.origin == self.task_cx.me => Seen::Yes,
            // It was a later wave of that origin whose report was dropped.
            Seen::Forgotten if is_held() => Seen::Yes,
            state => state,
        };
        match state {
            Seen::Yes => {
                self.tasks.iter_mut().for_each(|task| task.on_duplicate(peer, &wave));
                return self.task_cx.say(cx, peer, empty);
            }
            // The peer may be waiting for the dropped report. An empty one would hide the loss; silence reports it.
            Seen::Forgotten => return self.counters.refused += 1,
            Seen::No => {}
        }
        let after = |millis: u32| cx.now + Duration::from_millis(millis.into()).min(MAX_WAIT);
        let (until, end) = (after(ask.within), after(wave.left));
        // Each hop shortens the time for the report, so a wave that stops at zero cannot circulate.
        let is_barred = seen.is_full() || ask.within == 0 || refusals.is_too_late(cx.now, &wave);
        self.counters.refused += u64::from(is_barred);
        if is_barred || !self.make_room(cx.now) {
            if let Some(waves) = &mut self.near {
                waves.refusals.insert(cx.now, &wave, peer, (until, end));
            }
            return;
        }
        if ask.kept.as_ref().is_some_and(|round| !self.follows(cx, (wave.origin, end), &ask.question, round)) {
            return self.task_cx.say(cx, peer, empty);
        }
        let mut task = Task::new(Requester::Peer(peer, ask.id), ask.question, self.task_cx.me, cx.now, (cx.now, until));
        (task.wave, task.round) = (Some((wave, end)), ask.kept);
        if let Some(waves) = &mut self.near {
            waves.seen.insert(&wave, end);
            task.earlier_senders = waves.refusals.take(&wave);
        }
        self.tasks.push(task);
    }

    /// Records that this node can no longer report on a wave.
    pub(crate) fn forget_wave(&mut self, wave: Option<Wave>) {
        if let (Some(waves), Some(wave)) = (&mut self.near, wave) {
            waves.seen.forget(&wave);
        }
    }

    /// Whether to take part in a round of a standing query. Of several coordinators, the one with the lowest id continues.
    fn follows(&mut self, cx: Cx<'_, '_>, (origin, end): (PeerId, Time), question: &Arc<Question>, round: &Round) -> bool {
        let Some(i) = question.is_short().then(|| self.entry(cx.now, question)).flatten() else { return true };
        let own = self.keeps(self.kept[i].home).then_some(self.task_cx.me);
        let other = self.kept[i].keeper.filter(|keeper| cx.now < keeper.1).map(|keeper| keeper.0);
        if own.into_iter().chain(other).any(|keeper| keeper < origin) {
            return false;
        }
        // On slow links the next round starts only when this one has ended.
        let quiet = QUIET + end.since(cx.now).saturating_sub(MIN_ROUND_TIMEOUT);
        self.abandon(self.kept[i].home);
        self.kept[i].keeper = Some((origin, cx.now + quiet));
        self.hear(cx, i, round);
        self.wait_for_others(cx, i, quiet);
        true
    }

    /// Schedules this node to take a standing query over unless a round arrives first. Jitter keeps nodes from starting together.
    pub(crate) fn wait_for_others(&mut self, cx: Cx<'_, '_>, i: usize, quiet: Duration) {
        let max_jitter = cx.peers.cluster_size().min(MAX_TAKEOVER_JITTER_MS);
        let delay = quiet + Duration::from_millis(cx.rng.below(max_jitter + 1).into());
        let kept = &mut self.kept[i];
        kept.call = (kept.wanted > 0).then(|| cx.now + delay);
    }
}
