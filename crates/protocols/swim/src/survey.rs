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
use crate::{Message, Swim, Timer};
use bruit_proto::{Context, Origin, PeerId, Peers, Rng, StreamEvent, StreamId, Time};
use check::{Check, Stage};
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
pub(crate) struct Survey {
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

impl Survey {
    fn new(mut members: Vec<PeerId>, now: Time, rng: &mut Rng) -> Survey {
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

    fn is_searching(&self) -> bool {
        self.helpers.is_empty()
    }

    fn has_work(&self) -> bool {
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
    fn expire_search_pings(&mut self, cx: &mut Context<'_, Swim>) {
        for check in &self.checks {
            self.overdue.push_front((check.seq, check.began));
        }
        self.overdue.truncate(MAX_OVERDUE);
        self.cancel_checks(cx);
        self.visited = 0;
        self.answered = 0;
    }

    /// Abandons the checks in flight, and returns their targets to the queue.
    fn cancel_checks(&mut self, cx: &mut Context<'_, Swim>) {
        for mut check in self.checks.drain(..) {
            check.close(cx);
            self.queue.push_back(check.target);
        }
    }
}

pub(crate) fn shuffle(peers: &mut [PeerId], rng: &mut Rng) {
    for last in (1..peers.len()).rev() {
        peers.swap(last, rng.below(last as u32 + 1) as usize);
    }
}

impl Swim {
    fn survey_mut(&mut self) -> Option<&mut Survey> {
        self.active.get_mut()?.survey.as_deref_mut()
    }

    /// Returns whether the node is checking its members in parallel, after a mass failure or its
    /// own long pause.
    pub fn is_surveying(&self) -> bool {
        self.survey_deadline().is_some()
    }

    pub(crate) fn survey_deadline(&self) -> Option<Time> {
        self.active.survey.as_ref()?.step_at
    }

    /// Starts a survey, or continues the current one.
    pub(crate) fn start_survey(&mut self, cx: &mut Context<'_, Self>) {
        match self.survey_mut() {
            Some(survey) if survey.has_work() => survey.extend_search(MIN_BATCH, cx.now),
            _ => {
                let members =
                    (0..self.members.live_count()).map(|i| self.members.live_at(i)).collect();
                self.active.survey = Some(Box::new(Survey::new(members, cx.now, cx.rng)));
            }
        }
        self.schedule_relay_timer(cx);
    }

    pub(crate) fn cancel_survey(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(mut survey) = self.active.get_mut().and_then(|active| active.survey.take()) {
            survey.cancel_checks(cx);
        }
    }

    /// Picks the helpers for a probe of `target` among the members that have answered the survey.
    /// Returns `None` if there is no confirmed survey, or no such member.
    pub(crate) fn helpers_after_mass_failure(
        &self,
        rng: &mut Rng,
        target: PeerId,
    ) -> Option<Vec<PeerId>> {
        let survey = self.active.survey.as_ref()?;
        let has_helper =
            survey.is_confirmed && survey.helpers.iter().any(|helper| *helper != target);
        has_helper.then(|| survey.pick_helpers(rng, self.config.helpers, target))
    }

    /// Takes the next step of the survey, if it is due.
    pub(crate) fn advance_survey(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() || self.is_partial() || self.is_congested(cx.now) {
            return self.cancel_survey(cx);
        }
        let Some(mut survey) =
            self.active.survey.take_if(|survey| survey.step_at.is_some_and(|at| at <= cx.now))
        else {
            return;
        };
        survey.helpers.retain(|helper| self.contains(*helper));
        if survey.is_searching() {
            survey.expire_search_pings(cx);
        }
        self.conclude_batch(cx, &mut survey);
        if survey.batch < MIN_BATCH {
            return survey.cancel_checks(cx);
        }
        // The checks of a batch share their helpers, so that their requests and nacks share
        // packets.
        let helpers = survey.pick_helpers(cx.rng, self.config.helpers, self.id());
        for check in &mut survey.checks {
            self.continue_check(cx, check, &helpers);
        }
        if survey.finds_most_alive() {
            survey.queue.retain(|peer| {
                self.members.get(*peer).is_some_and(|member| self.predates_long_pause(member))
            });
        }
        self.start_batch(cx, &mut survey);
        if survey.has_work() || self.active.suspicions.has_surveyed() {
            let is_exhausted = survey.is_searching() && survey.checks.is_empty();
            survey.step_at = (!is_exhausted).then(|| cx.now + self.probe_timeout());
            self.active.survey = Some(survey);
        }
    }

    fn start_batch(&mut self, cx: &mut Context<'_, Self>, survey: &mut Survey) {
        let end = survey.checks.len() + survey.take_batch_size();
        while survey.checks.len() < end
            && let Some(target) = survey.queue.pop_front()
        {
            survey.visited += 1;
            if self.accusers(target).len() < MAX_ACCUSERS {
                survey.checks.extend(self.start_check(cx, target));
            }
        }
    }

    /// Ends the checks whose time is up, and adapts the size of the batches to the share of their
    /// nacks that has arrived.
    fn conclude_batch(&mut self, cx: &mut Context<'_, Self>, survey: &mut Survey) {
        let (ended, running): (Vec<Check>, _) =
            survey.checks.drain(..).partition(|check| check.stage == Stage::Last);
        survey.checks = running;
        if ended.is_empty() {
            return;
        }
        let nacks: usize = ended.iter().map(|check| check.nacks.len()).sum();
        let missed: usize = ended.iter().map(|check| check.awaited.len()).sum();
        let is_reliable = nacks > missed;
        survey.batch =
            if is_reliable { (survey.batch * 2).min(MAX_BATCH) } else { survey.batch / 2 };
        for mut check in ended {
            check.close(cx);
            if is_reliable && !check.nacks.is_empty() {
                self.fail_check(cx, check, survey.can_gossip());
            } else {
                survey.queue.push_back(check.target);
            }
        }
        if is_reliable && !std::mem::replace(&mut survey.is_confirmed, true) {
            self.restore_probe_rate(cx);
        }
        self.schedule_suspicion_timer(cx);
    }

    /// Undoes the slowdown that dead helpers have caused, and abandons the probe in flight, whose
    /// helpers may be dead too.
    fn restore_probe_rate(&mut self, cx: &mut Context<'_, Self>) {
        self.health.reset();
        self.active.reachability.got_response = true;
        self.drop_probe(cx);
        cx.set(Timer::Probe, self.probe_period());
    }

    /// Makes a member that has sent a datagram the next target of the search.
    pub(crate) fn note_survivor(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if !self.active.survey.as_ref().is_some_and(|survey| survey.is_searching())
            || !self.contains(peer)
        {
            return;
        }
        let Some(survey) = self.survey_mut() else { return };
        if survey.checks.iter().all(|check| check.target != peer) {
            survey.queue.retain(|other| *other != peer);
            survey.queue.push_front(peer);
            survey.extend_search(1, cx.now);
            self.schedule_relay_timer(cx);
        }
    }

    pub(crate) fn on_survey_ack(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32) {
        let Some(survey) = self.survey_mut() else { return };
        let Some(index) = survey.checks.iter().position(|check| check.seq == seq) else {
            return self.on_late_survey_ack(cx, from, seq);
        };
        let mut check = survey.checks.swap_remove(index);
        check.close(cx);
        survey.answered += 1;
        if from.peer == Some(check.target) && from.path.stream().is_none() {
            survey.helpers.insert(0, check.target);
            survey.helpers.truncate(MAX_HELPERS);
        }
        self.end_isolation(cx);
    }

    /// Handles an ack that answers no check in flight.
    fn on_late_survey_ack(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32) {
        let Some(peer) = from.peer else { return };
        if self.active.suspicions.get(peer).is_some_and(|suspicion| suspicion.is_surveyed)
            && let Some(accusation) = self.active.suspicions.as_update(peer)
        {
            // The suspect runs, so the suspicion or its refutation may have been lost.
            cx.send(peer, Message::Update(accusation));
        }
        if let Some(survey) = self.survey_mut()
            && survey.is_searching()
            && let Some(&(_, sent)) = survey.overdue.iter().find(|(other, _)| *other == seq)
        {
            // The members are slow rather than dead.
            self.cancel_survey(cx);
            self.end_isolation(cx);
            self.on_round_trip(cx, peer, sent);
        }
    }

    pub(crate) fn on_survey_nack(&mut self, now: Time, helper: PeerId, seq: u32) {
        if let Some(check) = self
            .survey_mut()
            .and_then(|survey| survey.checks.iter_mut().find(|check| check.seq == seq))
        {
            check.on_nack(now, helper);
        }
    }

    pub(crate) fn survey_stream(&mut self, now: Time, stream: StreamId, event: StreamEvent) {
        if let Some(check) = self
            .survey_mut()
            .and_then(|survey| survey.checks.iter_mut().find(|it| it.stream == Some(stream)))
        {
            check.on_stream(now, event);
        }
    }
}
