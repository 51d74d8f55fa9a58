//! Where nobody knows all members: a question goes from neighbour to neighbour, and the answers come back the way it came.
//!
//! Whoever is asked for the first time asks all its other neighbours, and answers when they have. Who is asked again has nothing to
//! add: so nobody is counted twice, however many ways there are to it.

use crate::aggregate::{Aggregate, Cx, MAX_ASKED, MAX_TASKS, MAX_WAIT, everybody};
use crate::message::{Ask, Message, Round, Wave};
use crate::question::Question;
use crate::standing_query::QUIET;
use crate::task::{Requester, Task};
use bruit_kit::Segment;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most questions of all nodes at once: 256. A node answers no more than that.
const MAX_WAVES: usize = 256;
/// The longest that nodes take to agree on who keeps a question when its keeper is gone.
const LONGEST: u32 = 10_000;

/// Questions that came by here, until nobody asks them any more.
#[derive(Debug, Default)]
pub(crate) struct Waves(BTreeMap<(PeerId, u32), Time>);

impl Waves {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    fn pass(&mut self, now: Time) {
        self.0.retain(|_, end| *end > now);
    }

    fn note(&mut self, wave: &Wave, end: Time) {
        self.0.insert((wave.origin, wave.number), end);
    }

    fn has(&self, wave: &Wave) -> bool {
        self.0.contains_key(&(wave.origin, wave.number))
    }
}

impl Aggregate {
    /// Its peers are its neighbours, and not all members. Questions go round in waves from then on.
    #[must_use]
    pub fn among_neighbours(mut self) -> Aggregate {
        self.near = Some(Waves::default());
        self
    }

    /// Sends a question of this node's own on its way.
    pub(crate) fn set_out(&mut self, cx: Cx<'_, '_>, mut task: Task) {
        task.members = everybody(cx);
        if let Some(waves) = &mut self.near {
            let wave = Wave { origin: self.task_cx.me, number: cx.rng.bits() as u32, left: 0 };
            waves.pass(cx.now);
            waves.note(&wave, task.until);
            task.wave = Some((wave, task.until));
        } else {
            task.begin(cx, &mut self.task_cx, Segment::ALL);
        }
        self.tasks.push(task);
    }

    pub(crate) fn on_wave(&mut self, cx: Cx<'_, '_>, peer: PeerId, wave: Wave, ask: Ask) {
        let whose = Requester::Peer(peer, ask.id);
        if let Some(i) = self.tasks.iter().position(|task| task.whose == whose) {
            return self.answer(cx, i, true);
        }
        let nothing = Message::Report(ask.id, Arc::default());
        // Who knows all members is asked by them.
        let Some(waves) = &mut self.near else { return self.task_cx.say(cx, peer, nothing) };
        waves.pass(cx.now);
        if waves.has(&wave) {
            return self.task_cx.say(cx, peer, nothing);
        }
        if waves.len() >= MAX_WAVES || self.tasks.len() >= MAX_ASKED + MAX_TASKS {
            return self.counters.refused += 1;
        }
        if ask.kept.as_ref().is_some_and(|round| !self.follows(cx, wave.origin, &ask.question, round)) {
            return self.task_cx.say(cx, peer, nothing);
        }
        let after = |millis: u32| cx.now + Duration::from_millis(millis.into()).min(MAX_WAIT);
        let (until, end) = (after(ask.within), after(wave.left));
        self.near.iter_mut().for_each(|waves| waves.note(&wave, end));
        let mut task = Task::new(whose, ask.question, self.task_cx.me, cx.now, (cx.now, until));
        (task.wave, task.round) = (Some((wave, end)), ask.kept);
        self.tasks.push(task);
    }

    /// Somebody keeps a question. Of several the one with the lowest id goes on: whether this is that one, as far as is known here.
    fn follows(&mut self, cx: Cx<'_, '_>, origin: PeerId, question: &Arc<Question>, round: &Round) -> bool {
        let Some(i) = question.is_short().then(|| self.entry(cx.now, question)).flatten() else { return true };
        let own = self.keeps(self.kept[i].home).then_some(self.task_cx.me);
        let other = self.kept[i].keeper.filter(|keeper| cx.now < keeper.1).map(|keeper| keeper.0);
        if own.into_iter().chain(other).any(|keeper| keeper < origin) {
            return false;
        }
        self.abandon(self.kept[i].home);
        self.kept[i].keeper = Some((origin, cx.now + QUIET));
        self.hear(cx, i, round);
        self.wait_for_others(cx, i, QUIET);
        true
    }

    /// If nobody keeps it until then, this node does. Not all begin at once: what one asks is heard by the others first.
    pub(crate) fn wait_for_others(&mut self, cx: Cx<'_, '_>, i: usize, quiet: Duration) {
        let most = cx.peers.cluster_size().min(LONGEST);
        let patience = quiet + Duration::from_millis(cx.rng.below(most + 1).into());
        let kept = &mut self.kept[i];
        kept.call = (kept.wanted > 0).then(|| cx.now + patience);
    }
}
