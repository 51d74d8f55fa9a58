//! Checks all members in parallel after many of them have failed at once.
//!
//! SWIM relies on the other members to share the probing and to spread its results. If most are
//! dead, a survivor is left with one probe per period, and Lifeguard takes the silence of its
//! helpers for a local fault. So a probe that fails without a nack from most of its helpers starts
//! a *survey*, which visits the members in random order, one batch per probe timeout.
//!
//! 1. **Search.** Until a member answers, the node may be cut off. It sends only direct pings, and
//!    accuses no member.
//! 2. **Check.** The members that have answered are the helpers of all probes. A silent member gets
//!    three pings, indirect pings and a ping over TCP, as in a probe, and is suspected only if a
//!    helper nacks.
//!
//! The nacks also control the rate. The batch doubles while most arrive in time. Otherwise the
//! network or this node is overloaded: the results are discarded, and the batch halves until the
//! survey ends. It also stops if most members turn out to answer, or a round trip shows congestion.
//!
//! If less than a third of the members answer, the suspicions are not gossiped, because gossip
//! could deliver one and lose its refutation. Each survivor then collects its own evidence. A
//! survey uses only messages that every release answers.
//!
//! A long pause of the local node also starts a survey, which visits every member that has been
//! silent since. The other nodes may have forgotten those that are gone, so no sync would report
//! them.

mod check;

use crate::message::MAX_ACCUSERS;
use crate::pings::Pings;
use crate::view::View;
use crate::view::suspicions::Suspicion;
use crate::{Cx, Message};
use bruit_proto::{Origin, PeerId, Rng, StreamEvent, StreamId, Time};
use check::Check;
pub(super) use check::Silent;
use std::collections::VecDeque;

/// The size of the first batch of checks, and the smallest of a search.
const MIN_BATCH: usize = 4;
/// The largest batch of checks. On a LAN that is 80 members per second. Two batches use TCP at a
/// time, which takes 48 of the 256 streams that a node may open.
const MAX_BATCH: usize = 24;
/// A search covers the members in this many batches, 3.6 s on a LAN, unless they would exceed
/// [`MAX_SEARCH_BATCH`].
const SEARCH_BATCHES: usize = 12;
/// The largest batch of a search. On a LAN it covers 1,000 members in 19 s, and a node reports its
/// isolation after 29 s.
const MAX_SEARCH_BATCH: usize = 16;
/// The maximum number of helpers remembered. The latest replace the earliest, which spreads the
/// load over the survivors.
const MAX_HELPERS: usize = 16;
/// The maximum number of timed-out pings of a search that are remembered: those of four to sixteen
/// probe timeouts.
const MAX_OVERDUE: usize = 4 * MAX_SEARCH_BATCH;
/// The fewest answers from which a survey concludes that most members are alive.
const MIN_ANSWERS: usize = 8;

/// A survey in progress. It lasts until its suspicions have ended, because probes need its helpers
/// until then.
pub(super) struct Survey {
    /// When the next step is due. `None` while a search has no pings left.
    step_at: Option<Time>,
    /// The members still to be visited, each at most once.
    queue: VecDeque<PeerId>,
    /// The last three batches, less the members that have answered.
    checks: Vec<Check>,
    /// Members that have answered a direct ping of this survey.
    helpers: Vec<PeerId>,
    /// The pings left for the search: one for each member, and after that [`MIN_BATCH`] for each
    /// failed probe.
    search_pings: usize,
    /// The sequence numbers of the latest pings of the search that have timed out, and when they
    /// were sent.
    overdue: VecDeque<(u32, Time)>,
    batch: usize,
    /// The number of members visited since the search succeeded, and how many of them have
    /// answered.
    visited: usize,
    answered: usize,
    /// Whether helpers have confirmed the silence of a batch.
    is_confirmed: bool,
}

/// What has become of the oldest batch of checks in a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Batch {
    Running,
    Ended,
    /// It has ended, and is the first whose silence the helpers have confirmed.
    FirstConfirmed,
}

/// An ack to a ping of the survey.
pub(super) enum Answer {
    InTime,
    /// `peer` has answered a ping of the search, sent at `sent`, after its timeout.
    Late {
        peer: PeerId,
        sent: Time,
    },
}

impl Survey {
    pub(super) fn new(view: &View, now: Time, rng: &mut Rng) -> Survey {
        let mut members: Vec<PeerId> = view.members().live_peers().collect();
        shuffle(&mut members, rng);
        Survey {
            step_at: Some(now),
            search_pings: members.len(),
            queue: members.into(),
            checks: Vec::new(),
            helpers: Vec::new(),
            overdue: VecDeque::new(),
            batch: MIN_BATCH,
            visited: 0,
            answered: 0,
            is_confirmed: false,
        }
    }

    /// Returns when the next step is due.
    pub(super) fn deadline(&self) -> Option<Time> {
        self.step_at
    }

    pub(super) fn is_due(&self, now: Time) -> bool {
        self.step_at.is_some_and(|at| at <= now)
    }

    /// The first half of a step: ends the checks whose time is up, and adapts the size of the
    /// batches to the share of their nacks that has arrived. Calls `suspect` for each member whose
    /// silence a helper has confirmed.
    pub(super) fn end_step(
        &mut self,
        cx: Cx,
        view: &mut View,
        mut suspect: impl FnMut(Cx, &mut View, Silent),
    ) -> Batch {
        self.helpers.retain(|helper| view.members().is_live_peer(*helper));
        if self.is_searching() {
            self.expire_search_pings(cx);
        }
        let ended: Vec<Check> = self.checks.extract_if(.., |check| check.is_last()).collect();
        if ended.is_empty() {
            return Batch::Running;
        }
        let nacks: usize = ended.iter().map(Check::nacks).sum();
        let is_reliable = nacks > ended.iter().map(Check::missing_nacks).sum();
        self.batch = if is_reliable { (self.batch * 2).min(MAX_BATCH) } else { self.batch / 2 };
        for mut check in ended {
            check.close(cx);
            if is_reliable && check.nacks() > 0 {
                let silent = check.fail(cx.now, self.can_gossip());
                suspect(cx, view, silent);
            } else {
                self.queue.push_back(check.target());
            }
        }
        let is_first = is_reliable && !std::mem::replace(&mut self.is_confirmed, true);
        if is_first { Batch::FirstConfirmed } else { Batch::Ended }
    }

    /// The second half of a step: continues the running checks, and starts a batch. Returns whether
    /// the survey continues.
    pub(super) fn begin_step(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) -> bool {
        if self.batch < MIN_BATCH {
            self.cancel_checks(cx);
            return false;
        }
        // The checks of a batch share their helpers, so that their requests and nacks share
        // packets.
        let helpers = self.pick_helpers(cx.rng, view.config().helpers, view.id());
        for check in &mut self.checks {
            check.advance(cx, view, &helpers);
        }
        if self.finds_most_alive() {
            let is_outdated = |member| view.staleness().predates_pause(member);
            self.queue.retain(|peer| view.members().get(*peer).is_some_and(is_outdated));
        }
        let end = self.checks.len() + self.take_batch_size();
        while self.checks.len() < end
            && let Some(target) = self.queue.pop_front()
        {
            self.visited += 1;
            if view.suspicions().accusers(target).len() < MAX_ACCUSERS {
                self.checks.extend(Check::start(cx, view, pings, target));
            }
        }
        let is_exhausted = self.is_searching() && self.checks.is_empty();
        self.step_at = (!is_exhausted).then(|| cx.now + view.timing().probe_timeout());
        self.has_work() || view.suspicions().iter().any(Suspicion::is_surveyed)
    }

    /// Lets the search continue, because another probe has failed without most of its nacks.
    pub(super) fn on_failed_probe(&mut self, now: Time) {
        self.extend_search(MIN_BATCH, now);
    }

    /// Makes a member that has sent a datagram the next target of the search. Returns whether it
    /// did.
    pub(super) fn note_survivor(&mut self, view: &View, peer: PeerId, now: Time) -> bool {
        let is_new = self.is_searching()
            && view.members().is_live_peer(peer)
            && self.checks.iter().all(|check| check.target() != peer);
        if is_new {
            self.queue.retain(|other| *other != peer);
            self.queue.push_front(peer);
            self.extend_search(1, now);
        }
        is_new
    }

    /// Returns whether an ack to the ping `seq` would count.
    pub(super) fn awaits(&self, seq: u32) -> bool {
        self.position(seq).is_some() || self.overdue.iter().any(|(other, _)| *other == seq)
    }

    fn position(&self, seq: u32) -> Option<usize> {
        self.checks.iter().position(|check| check.seq() == seq)
    }

    pub(super) fn on_ack(&mut self, cx: Cx, from: Origin, seq: u32) -> Option<Answer> {
        let Some(index) = self.position(seq) else {
            let (_, sent) = *self.overdue.iter().find(|(other, _)| *other == seq)?;
            return self.is_searching().then_some(Answer::Late { peer: from.peer?, sent });
        };
        let mut check = self.checks.swap_remove(index);
        check.close(cx);
        self.answered += 1;
        if from.peer == Some(check.target()) && from.path.stream().is_none() {
            self.helpers.insert(0, check.target());
            self.helpers.truncate(MAX_HELPERS);
        }
        Some(Answer::InTime)
    }

    /// Sends a surveyed suspect its suspicion, if it has acknowledged a ping `seq` that belongs to
    /// no check in flight. It runs, so the suspicion or its refutation may have been lost.
    pub(super) fn remind_suspect(&self, cx: Cx, view: &View, peer: PeerId, seq: u32) {
        if let Some(suspicion) = view.suspicions().get(peer).filter(|it| it.is_surveyed())
            && self.position(seq).is_none()
        {
            cx.send(peer, Message::Update(suspicion.as_update()));
        }
    }

    pub(super) fn on_nack(&mut self, now: Time, helper: PeerId, seq: u32) {
        if let Some(index) = self.position(seq) {
            self.checks[index].on_nack(now, helper);
        }
    }

    pub(super) fn on_stream(&mut self, now: Time, stream: StreamId, event: StreamEvent) {
        for check in &mut self.checks {
            check.on_stream(now, stream, event);
        }
    }

    /// Picks the helpers for a probe of `target` among the members that have answered. Returns
    /// `None` if the survey is not confirmed, or has no such member.
    pub(super) fn helpers(
        &self,
        view: &View,
        rng: &mut Rng,
        target: PeerId,
    ) -> Option<Vec<PeerId>> {
        let has_helper = self.is_confirmed && self.helpers.iter().any(|helper| *helper != target);
        has_helper.then(|| self.pick_helpers(rng, view.config().helpers, target))
    }

    fn is_searching(&self) -> bool {
        self.helpers.is_empty()
    }

    pub(super) fn has_work(&self) -> bool {
        !self.queue.is_empty() || !self.checks.is_empty()
    }

    /// Lets the search send at least `pings` more pings.
    fn extend_search(&mut self, pings: usize, now: Time) {
        self.search_pings = self.search_pings.max(pings);
        self.step_at.get_or_insert(now);
    }

    /// Returns whether two thirds of the members answer, which is enough for ordinary probes and
    /// gossip.
    fn finds_most_alive(&self) -> bool {
        self.answered >= MIN_ANSWERS && 3 * self.answered >= 2 * self.visited
    }

    /// Returns whether a third of the members answer, so that more than one of the four targets of
    /// a gossip round is alive.
    fn can_gossip(&self) -> bool {
        3 * self.answered >= self.visited
    }

    /// Returns the size of the next batch, which a search pays for with its pings.
    fn take_batch_size(&mut self) -> usize {
        if !self.is_searching() {
            // Until nacks show that the network carries the load, one batch ends before the next
            // begins.
            return if self.is_confirmed || self.checks.is_empty() { self.batch } else { 0 };
        }
        let size = self
            .queue
            .len()
            .div_ceil(SEARCH_BATCHES)
            .clamp(MIN_BATCH, MAX_SEARCH_BATCH)
            .min(self.search_pings);
        self.search_pings -= size;
        size
    }

    fn pick_helpers(&self, rng: &mut Rng, count: u32, target: PeerId) -> Vec<PeerId> {
        let mut helpers: Vec<PeerId> =
            self.helpers.iter().copied().filter(|helper| *helper != target).collect();
        shuffle(&mut helpers, rng);
        helpers.truncate(count as usize);
        helpers
    }

    /// Ends a batch of the search that has found no helper.
    fn expire_search_pings(&mut self, cx: Cx) {
        for check in &self.checks {
            self.overdue.push_front((check.seq(), check.began()));
        }
        self.overdue.truncate(MAX_OVERDUE);
        self.cancel_checks(cx);
        self.visited = 0;
        self.answered = 0;
    }

    /// Abandons the checks in flight, and returns their targets to the queue.
    pub(super) fn cancel_checks(&mut self, cx: Cx) {
        for mut check in self.checks.drain(..) {
            check.close(cx);
            self.queue.push_back(check.target());
        }
    }
}

pub(super) fn shuffle(peers: &mut [PeerId], rng: &mut Rng) {
    for last in (1..peers.len()).rev() {
        peers.swap(last, rng.below(last as u32 + 1) as usize);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Rig;
    use bruit_proto::Path;

    #[test]
    fn survey_suspects_only_with_the_nack_of_a_member_that_has_answered() {
        let mut rig = Rig::new(4);
        let mut survey = rig.at(0, |cx, view, _| Survey::new(view, cx.now, cx.rng));
        let mut suspects = Vec::new();
        let mut step = |survey: &mut Survey, rig: &mut Rig, at| {
            rig.at(at, |cx, view, pings| {
                let batch = survey.end_step(cx, view, |_, _, silent| suspects.push(silent.peer));
                survey.begin_step(cx, view, pings);
                batch
            })
        };
        step(&mut survey, &mut rig, 0);
        let targets: Vec<PeerId> = survey.checks.iter().map(Check::target).collect();
        let survivor = Origin { peer: Some(targets[0]), path: Path::new(0, None) };
        rig.at(1, |cx, _, _| survey.on_ack(cx, survivor, 1));
        step(&mut survey, &mut rig, 300);
        for seq in [2, 3] {
            survey.on_nack(Time(540_000), targets[0], seq);
        }
        assert_eq!(step(&mut survey, &mut rig, 600), Batch::Running);
        assert_eq!(step(&mut survey, &mut rig, 900), Batch::FirstConfirmed);
        assert_eq!(suspects, targets[1..3]);
    }
}
