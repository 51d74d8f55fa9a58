//! Questions that are asked each second while somebody wants to know.

use crate::aggregate::{Aggregate, Cx, Event};
use crate::message::{Message, Round};
use crate::number::Refused;
use crate::question::Question;
use crate::task::{Requester, Task};
use crate::totals::Totals;
use bruit_kit::Ring;
use bruit_proto::{Context, Duration, PeerId, Time};
use std::sync::Arc;

/// The most questions that are kept at once: 32.
pub const MAX_KEPT: usize = 32;
/// How often they are asked.
const EVERY: Duration = Duration::from_secs(1);
/// How long a question goes on after somebody last said that it is wanted.
const LEASE: Duration = Duration::from_secs(10);
/// Who wants to know and hears nothing for so long says so again.
pub(crate) const QUIET: Duration = Duration::from_millis(2500);

/// A question that is kept, as far as this node knows.
#[derive(Debug)]
pub(crate) struct StandingQuery {
    question: Arc<Question>,
    pub(crate) home: PeerId,
    /// How often this node's user wants to know.
    pub(crate) wanted: u32,
    /// Where nobody knows all members: who keeps it, and until when that is believed.
    pub(crate) keeper: Option<(PeerId, Time)>,
    /// What the last round found, and when that was told here.
    found: Option<(Arc<Totals>, Time)>,
    round: u32,
    /// Somebody wants to know until then.
    lease: Time,
    /// When this node says again that it wants to know, or keeps it itself.
    pub(crate) call: Option<Time>,
}

impl StandingQuery {
    pub(crate) fn next(&self) -> Option<Time> {
        self.call
    }
}

impl Aggregate {
    /// Has this asked each second, by one node for all, until [`release`](Aggregate::release): [`Event::Found`] comes each time.
    ///
    /// # Errors
    /// [`Refused::Long`] if its answer may be too long to be told to all, [`Refused::Busy`] if [`MAX_KEPT`] are kept.
    pub fn keep(&mut self, cx: &mut Context<'_, Self>, question: Question) -> Result<(), Refused> {
        if !question.is_short() {
            return Err(Refused::Long);
        }
        let i = self.entry(cx.now, &Arc::new(question)).ok_or(Refused::Busy)?;
        self.kept[i].wanted += 1;
        self.go_on(cx);
        Ok(())
    }

    /// Takes one [`keep`](Aggregate::keep) back. Others may want to know, at this node and elsewhere.
    pub fn release(&mut self, question: &Question) {
        if let Some(kept) = self.kept.iter_mut().find(|kept| *kept.question == *question) {
            kept.wanted = kept.wanted.saturating_sub(1);
            kept.call = kept.call.filter(|_| kept.wanted > 0);
        }
    }

    /// The number of calls to [`keep`](Aggregate::keep) that have not been released.
    pub fn watchers(&self) -> u32 {
        self.kept.iter().map(|kept| kept.wanted).sum()
    }

    /// What is kept, what it found last, and when that was told here.
    pub fn found(&self) -> impl Iterator<Item = (&Arc<Question>, &Arc<Totals>, Time)> {
        self.kept.iter().filter_map(|kept| kept.found.as_ref().map(|(totals, at)| (&kept.question, totals, *at)))
    }

    /// Whether it is this node that asks for all, anything.
    pub fn is_keeping(&self) -> bool {
        self.tasks.iter().any(|task| matches!(task.whose, Requester::All(_)))
    }

    pub(crate) fn entry(&mut self, now: Time, question: &Arc<Question>) -> Option<usize> {
        self.kept.retain(|kept| kept.wanted > 0 || kept.lease > now);
        let home = question.home();
        if let Some(i) = self.kept.iter().position(|kept| kept.home == home) {
            return Some(i);
        }
        if self.kept.len() >= MAX_KEPT {
            self.counters.refused += 1;
            return None;
        }
        let question = Arc::clone(question);
        self.kept.push(StandingQuery { question, home, wanted: 0, keeper: None, found: None, round: 0, lease: now, call: None });
        Some(self.kept.len() - 1)
    }

    /// Somebody wants to know.
    pub(crate) fn on_keep(&mut self, cx: Cx<'_, '_>, question: Arc<Question>) {
        if question.is_short()
            && let Some(i) = self.entry(cx.now, &question)
        {
            self.kept[i].lease = cx.now + LEASE;
        }
    }

    /// A round of it reaches this node, with what the last one found.
    pub(crate) fn on_round(&mut self, cx: Cx<'_, '_>, question: &Arc<Question>, round: &Round) {
        if !question.is_short() {
            return;
        }
        let Some(i) = self.entry(cx.now, question) else { return };
        let (home, wanted) = (self.kept[i].home, self.kept[i].wanted > 0);
        let keeper = self.keeper(cx, home);
        if keeper != self.task_cx.me {
            // Of two that kept it one stops.
            self.abandon(home);
            if wanted && wants_to_say(cx, round.lease) {
                self.task_cx.say(cx, keeper, Message::Keep(question.clone()));
            }
        }
        self.hear(cx, i, round);
    }

    /// What the last round found, and that this one is under way.
    pub(crate) fn hear(&mut self, cx: Cx<'_, '_>, i: usize, round: &Round) {
        let kept = &mut self.kept[i];
        kept.round = kept.round.max(round.number);
        kept.lease = cx.now + Duration::from_secs(round.lease.into());
        kept.call = (kept.wanted > 0).then(|| cx.now + QUIET);
        if let Some(totals) = &round.found {
            kept.found = Some((totals.clone(), cx.now));
            cx.notify(Event::Found { question: kept.question.clone(), totals: totals.clone() });
        }
    }

    /// Who asks it for all: the member next to its home, as each sees it.
    fn keeper(&self, cx: Cx<'_, '_>, home: PeerId) -> PeerId {
        Ring { peers: cx.peers, me: self.task_cx.me, root: home, fan_out: self.task_cx.config.fan_out }.top()
    }

    /// Whether this node asks it for all.
    pub(crate) fn keeps(&self, home: PeerId) -> bool {
        self.tasks.iter().any(|task| task.whose == Requester::All(home))
    }

    pub(crate) fn abandon(&mut self, home: PeerId) {
        for task in self.tasks.iter_mut().filter(|task| task.whose == Requester::All(home)) {
            task.abandon(&mut self.task_cx);
        }
    }

    /// Begins to ask what falls to this node, and says what it wants to know.
    pub(crate) fn tend(&mut self, cx: Cx<'_, '_>) {
        for i in 0..self.kept.len() {
            let StandingQuery { home, wanted, lease, call, .. } = self.kept[i];
            let wanted = wanted > 0;
            if !wanted && lease <= cx.now || self.keeps(home) {
                continue;
            }
            if self.near.is_some() {
                match call.filter(|_| wanted) {
                    Some(call) if call <= cx.now => self.begin_round(cx, i, cx.now),
                    None if wanted => self.wait_for_others(cx, i, Duration::ZERO),
                    _ => {}
                }
                continue;
            }
            let keeper = self.keeper(cx, home);
            if keeper == self.task_cx.me {
                self.begin_round(cx, i, cx.now);
            } else if wanted && call.is_none_or(|call| call <= cx.now) {
                self.kept[i].call = Some(cx.now + EVERY);
                let question = self.kept[i].question.clone();
                self.task_cx.say(cx, keeper, Message::Keep(question));
            }
        }
    }

    fn begin_round(&mut self, cx: Cx<'_, '_>, i: usize, due: Time) {
        let kept = &mut self.kept[i];
        if kept.wanted > 0 {
            kept.lease = cx.now + LEASE;
        }
        kept.round = kept.round.wrapping_add(1);
        kept.call = None;
        let found = kept.found.as_ref().map(|found| found.0.clone());
        let lease = kept.lease.since(cx.now).as_secs() as u8;
        let timeout = match self.near {
            Some(_) => self.task_cx.wave_round_timeout(cx.peers.cluster_size()),
            None => self.task_cx.tree_round_timeout(),
        };
        let mut task = Task::new(Requester::All(kept.home), kept.question.clone(), self.task_cx.me, cx.now, (due, due + timeout));
        task.round = Some(Round { number: kept.round, due: 0, lease, found });
        self.set_out(cx, task);
    }

    /// A round of this node's is over. What it found goes out with the next one.
    pub(crate) fn end_round(&mut self, cx: Cx<'_, '_>, home: PeerId, due: Time, totals: Totals) {
        let Some(i) = self.kept.iter().position(|kept| kept.home == home) else { return };
        let (kept, totals) = (&mut self.kept[i], Arc::new(totals));
        kept.found = Some((totals.clone(), cx.now));
        cx.notify(Event::Found { question: kept.question.clone(), totals });
        if kept.wanted > 0 || kept.lease > cx.now {
            self.begin_round(cx, i, (due + EVERY).max(cx.now));
        }
    }
}

/// Whether one of those who want to know says so, with so many seconds left: a few of all, more as time runs out.
fn wants_to_say(cx: Cx<'_, '_>, left: u8) -> bool {
    let few = match left {
        0..=1 => return true,
        2..=3 => 64_000_000,
        4..=6 => 4_000_000,
        _ => return false,
    };
    cx.rng.chance((few / (cx.peers.cluster_size() + 1)).min(1_000_000))
}
