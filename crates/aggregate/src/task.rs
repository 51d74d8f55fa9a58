use crate::aggregate::{Cx, everybody};
use crate::config::Config;
use crate::message::{Ask, Below, Message, Round, Wave};
use crate::overload::RetryBudget;
use crate::question::Question;
use crate::totals::Totals;
use bruit_kit::{Ring, Segment};
use bruit_proto::{Duration, PeerId, Sorted, Time, mix, mutant};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Nodes that are asked at once, over all questions: each costs a packet a turn, which must stay below 10,000.
pub(crate) const MAX_OPEN: usize = 2048;
/// Questions without any answer after which a node's children are asked by whoever asked it. At 20 % loss each way a node that
/// lives is silent so often once in 3,000 times, and then nothing but packets is lost.
const SILENT: u32 = 8;
/// Retries of an unacknowledged request that need no budget, so that a busy link still recovers from a lost packet.
const FREE_RETRIES: u32 = 2;
/// The shortest timeout of a round of a standing query. At 20 % loss each way a node three levels down has been asked eleven
/// times by then, and one in 80,000 has not answered.
pub(crate) const MIN_ROUND_TIMEOUT: Duration = Duration::from_millis(700);
/// The longest, with full membership.
const MAX_TREE_ROUND_TIMEOUT: Duration = Duration::from_secs(3);
/// The longest with partial membership, where paths have many more hops.
const MAX_WAVE_ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// For whom something is found out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    /// This node's user, under this number.
    User(u32),
    /// A peer, under its number.
    Peer(PeerId, u32),
    /// All, each second; the question's home on the ring.
    All(PeerId),
}

/// A question that this node was asked, and the answers so far.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) whose: Requester,
    pub(crate) question: Arc<Question>,
    pub(crate) begun: Time,
    /// When the nodes' numbers are read.
    pub(crate) due: Time,
    /// When it ends, whoever is silent.
    pub(crate) until: Time,
    /// If it is asked each second.
    pub(crate) round: Option<Round>,
    /// If it goes from neighbour to neighbour, and when that ends everywhere.
    pub(crate) wave: Option<(Wave, Time)>,
    /// Whom it is about, but for this node: as they were when it began, in order of their ids. Where nobody knows all, its neighbours.
    pub(crate) members: Vec<PeerId>,
    pub(crate) totals: Totals,
    /// This node's own number is in there.
    pub(crate) sampled: bool,
    /// When the requester last asked for it.
    pub(crate) requested: Time,
    /// Nobody waits for it any more.
    pub(crate) over: bool,
    /// Neighbours whose copies of the wave were refused before this task began. They report elsewhere.
    pub(crate) earlier_senders: Vec<PeerId>,
    /// Neighbours whose numbers are in `totals`, for a wave.
    counted: Vec<PeerId>,
    root: PeerId,
    open: Vec<Outstanding>,
}

/// Somebody who was asked and has not answered.
#[derive(Debug)]
struct Outstanding {
    id: u32,
    peer: PeerId,
    /// The part of the ring that it asks on our behalf; nothing, if it is asked alone.
    held: Option<Segment>,
    asked: Time,
    /// When it was asked again, first.
    again: Option<Time>,
    tries: u32,
    /// It said that it asks others.
    heard: bool,
    /// It sent the same wave to this node, so it reports to another neighbour.
    has_other_parent: bool,
    next: Time,
}

/// What all tasks of a node share.
#[derive(Debug)]
pub(crate) struct TaskContext {
    pub(crate) me: PeerId,
    pub(crate) config: Arc<Config>,
    /// The last number given to a question.
    pub(crate) last: u32,
    /// How many are open, over all tasks.
    pub(crate) open: usize,
    /// How long an answer takes that is not lost.
    pub(crate) round_trip: Duration,
    /// Who did not answer last time: asked alone, and seldom.
    silent: BTreeSet<PeerId>,
    /// Limits the retries of one-off waves.
    retries: RetryBudget,
    /// Messages sent.
    pub(crate) sent: u64,
}

impl TaskContext {
    pub(crate) fn new(me: PeerId, config: Arc<Config>) -> TaskContext {
        TaskContext {
            me,
            config,
            last: 0,
            open: 0,
            round_trip: Duration::ZERO,
            silent: BTreeSet::new(),
            retries: RetryBudget::default(),
            sent: 0,
        }
    }

    /// How long to wait before a silent node is asked again: on slow links, until an answer has had time to come.
    fn again(&self) -> Duration {
        self.config.again.max(self.round_trip * 2)
    }

    /// The time that each hop sets aside for the request to travel down and the report to return.
    fn hop_allowance(&self) -> Duration {
        (self.config.again * 2).max(self.round_trip * 3 / 2)
    }

    /// The timeout of a round of a standing query that travels down a tree: a few attempts at each level.
    pub(crate) fn tree_round_timeout(&self) -> Duration {
        (self.round_trip * 24).clamp(MIN_ROUND_TIMEOUT, MAX_TREE_ROUND_TIMEOUT)
    }

    /// The same for a wave. Its paths are shorter than log2 of the cluster's size; twice that allows for detours around losses.
    pub(crate) fn wave_round_timeout(&self, cluster_size: u32) -> Duration {
        let hops = 2 * cluster_size.max(1).ilog2() + 6;
        (self.hop_allowance() * hops).clamp(MIN_ROUND_TIMEOUT, MAX_WAVE_ROUND_TIMEOUT)
    }

    /// A requester that is still waiting retries every third interval. After four missed retries it is presumed gone.
    pub(crate) fn idle_timeout(&self) -> Duration {
        self.again() * 12
    }

    /// An answer came so long after the first question. It may have been lost and asked for again, which can only make it later:
    /// sooner ones count for more.
    fn answered(&mut self, after: Duration) {
        let after = after.min(Duration::from_secs(2));
        self.round_trip = match after.checked_sub(self.round_trip) {
            Some(more) => self.round_trip + more / 32,
            None => (self.round_trip + after) / 2,
        };
    }

    /// A peer is there again, or is no member any more.
    pub(crate) fn excuse(&mut self, peer: PeerId) {
        self.silent.remove(&peer);
    }

    /// When somebody who has been asked so often is asked again, in multiples of the shortest wait.
    fn pace(open: &Outstanding, was_silent: bool) -> u32 {
        match open.tries {
            _ if open.heard => 3,
            // Once more in a while, if it was silent before.
            tries if was_silent => 1 << (2 * tries).min(10),
            tries if tries < SILENT => (1 + tries / 3).min(3),
            tries => 3 << (tries - SILENT).min(10),
        }
    }

    pub(crate) fn say(&mut self, cx: Cx<'_, '_>, to: PeerId, message: Message) {
        self.sent += 1;
        cx.send(to, message);
    }
}

/// A hash of members, whatever their order.
pub(crate) fn digest(members: impl Iterator<Item = PeerId>) -> (u32, u32) {
    members.fold((0, 0), |(count, sum), peer| (count + 1, sum.wrapping_add((mix(peer.0) >> 32) as u32)))
}

impl Task {
    pub(crate) fn new(whose: Requester, question: Arc<Question>, root: PeerId, now: Time, times: (Time, Time)) -> Task {
        Task {
            whose,
            question,
            begun: now,
            due: times.0,
            until: times.1,
            round: None,
            wave: None,
            members: Vec::new(),
            totals: Totals::default(),
            sampled: false,
            requested: times.0,
            over: false,
            earlier_senders: Vec::new(),
            counted: Vec::new(),
            root,
            open: Vec::new(),
        }
    }

    fn ring<'a>(&self, task_cx: &TaskContext, members: &'a Sorted<'a>) -> Ring<'a> {
        Ring { peers: members, me: task_cx.me, root: self.root, fan_out: task_cx.config.fan_out }
    }

    fn is_one_off_wave(&self) -> bool {
        self.wave.is_some() && self.round.is_none()
    }

    /// The shortest interval between retries. An estimate of the round trip that dates from an overload must leave time for some.
    fn retry_interval(&self, task_cx: &TaskContext) -> Duration {
        let limit = if self.is_one_off_wave() { self.until.since(self.due) / 8 } else { Duration::MAX };
        task_cx.again().min(limit).max(task_cx.config.again)
    }

    /// How much of the time that is `left` a peer gets for its report. The rest is for the way there and back.
    ///
    /// The estimate of the round trip may date from an overload, so it never takes more than a third.
    fn time_for_peer(&self, task_cx: &TaskContext, left: Duration) -> Duration {
        let least = if self.wave.is_some() { left / 8 } else { (left / 8).max(task_cx.config.again * 2) };
        left.saturating_sub(task_cx.hop_allowance().min(left / 3).max(least))
    }

    /// Asks this node's children in its own segment.
    pub(crate) fn begin(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext, segment: Segment) {
        let me = task_cx.me;
        self.hand_out(cx, task_cx, segment, me);
    }

    /// Asks all neighbours but the one that asked, if it goes from one to the other.
    pub(crate) fn spread(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext) {
        if self.wave.is_some() {
            let from = if let Requester::Peer(peer, _) = self.whose { Some(peer) } else { None };
            let others = everybody(cx).into_iter().filter(|peer| Some(*peer) != from);
            others.for_each(|peer| self.ask(cx, task_cx, peer, None));
        }
    }

    /// Asks the children of a segment's holder.
    pub(crate) fn hand_out(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext, segment: Segment, holder: PeerId) {
        let members = std::mem::take(&mut self.members);
        let below = self.ring(task_cx, &Sorted(&members)).below(segment, holder);
        self.members = members;
        for (peer, held) in below {
            let alone = self.size(task_cx, peer, Some(held)) == 1;
            let silent = task_cx.silent.contains(&peer);
            self.ask(cx, task_cx, peer, Some(held).filter(|_| !alone && !silent));
            if silent && !alone {
                self.hand_out(cx, task_cx, held, peer);
            }
        }
    }

    fn ask(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext, peer: PeerId, held: Option<Segment>) {
        if task_cx.open >= MAX_OPEN {
            return self.give_up(task_cx, peer, held);
        }
        task_cx.last = task_cx.last.wrapping_add(1);
        task_cx.open += 1;
        // Who asks others needs the time of a hop more.
        let timeout = self.retry_interval(task_cx) * if held.is_some() { 2 } else { 1 };
        let asked = cx.now.max(self.due);
        let open = Outstanding {
            id: task_cx.last,
            peer,
            held,
            asked,
            again: None,
            tries: 0,
            heard: false,
            has_other_parent: self.earlier_senders.contains(&peer),
            next: asked + timeout,
        };
        self.send(cx, task_cx, &open);
        self.open.push(open);
    }

    fn send(&self, cx: Cx<'_, '_>, task_cx: &mut TaskContext, open: &Outstanding) {
        let members = Sorted(&self.members);
        let ring = self.ring(task_cx, &members);
        let below = open.held.map(|held| {
            let (count, digest) = digest(ring.among(held, open.peer));
            let last = PeerId(self.root.0.wrapping_add(held.last()));
            Below { root: self.root, last, count, digest }
        });
        // All read their numbers at about the same moment: the question is on its way for half a round trip.
        let wait = self.due.since(cx.now).saturating_sub(task_cx.round_trip / 2);
        let within = self.time_for_peer(task_cx, self.until.since(cx.now.max(self.due)));
        let round = self.round.clone().map(|round| Round { due: wait.as_millis() as u32, ..round });
        let ask = Ask { id: open.id, within: within.as_millis() as u32, question: self.question.clone(), below, kept: round };
        let message = match self.wave {
            Some((wave, end)) => Message::Wave(Wave { left: end.since(cx.now).as_millis() as u32, ..wave }, ask),
            None => Message::Ask(ask),
        };
        task_cx.say(cx, open.peer, message);
    }

    /// Of how many nodes an answer from here is.
    fn size(&self, task_cx: &TaskContext, peer: PeerId, held: Option<Segment>) -> u64 {
        let members = Sorted(&self.members);
        1 + held.map_or(0, |held| self.ring(task_cx, &members).among(held, peer).count() as u64)
    }

    fn give_up(&mut self, task_cx: &mut TaskContext, peer: PeerId, held: Option<Segment>) {
        if task_cx.silent.len() >= MAX_OPEN {
            task_cx.silent.pop_first();
        }
        task_cx.silent.insert(peer);
        if mutant("silent node counted as one that answered") {
            return self.totals.answered += self.size(task_cx, peer, held) as u32;
        }
        if self.wave.is_none() || !self.totals.missing.contains(&peer) {
            self.totals.miss(peer);
        }
        if let Some(held) = held {
            let members = std::mem::take(&mut self.members);
            self.ring(task_cx, &Sorted(&members)).among(held, peer).for_each(|peer| self.totals.miss(peer));
            self.members = members;
        }
    }

    /// An answer to the question of this number: whether there is one. A second one finds none.
    pub(crate) fn on_report(
        &mut self,
        cx: Cx<'_, '_>,
        task_cx: &mut TaskContext,
        report: (PeerId, u32),
        totals: &Totals,
    ) -> Result<bool, &'static str> {
        let Some(i) = self.open.iter().position(|open| (open.peer, open.id) == report) else { return Ok(false) };
        let Outstanding { peer, held, asked, .. } = self.open[i];
        let size = self.size(task_cx, peer, held);
        // Who knows others than we do answers for itself.
        let alone = size > 1 && totals.nodes() == 1;
        let nodes = if alone { 1 } else { size };
        totals.check(Some(nodes).filter(|_| self.wave.is_none()), &self.question)?;
        let question = self.question.clone();
        self.totals.add(&totals.clone().renamed(PeerId::NONE, peer), &question);
        if self.wave.is_some() {
            // Whoever is silent is so to several neighbours.
            self.totals.missing.sort_unstable();
            self.totals.missing.dedup();
            self.counted.extend((totals.answered + totals.outside > 0).then_some(peer));
        }
        if mutant("report added twice") {
            self.totals.add(totals, &question);
        }
        self.close(task_cx, i);
        if size == 1 && totals.nodes() <= 1 {
            task_cx.answered(cx.now.since(asked));
        }
        if let Some(held) = held.filter(|_| alone) {
            self.hand_out(cx, task_cx, held, peer);
        }
        Ok(true)
    }

    pub(crate) fn on_heard(&mut self, now: Time, task_cx: &mut TaskContext, heard: (PeerId, u32)) {
        let interval = self.retry_interval(task_cx);
        if let Some(open) = self.open.iter_mut().find(|open| (open.peer, open.id) == heard) {
            // It says so when it is asked for the second time.
            open.again.take().into_iter().for_each(|again| task_cx.answered(now.since(again)));
            (open.heard, open.tries, open.next) = (true, 0, now + interval * 3);
        }
    }

    /// Whether this task handles the given request of a peer.
    pub(crate) fn serves(&self, peer: PeerId, id: u32) -> bool {
        self.whose == Requester::Peer(peer, id) && !self.over
    }

    pub(crate) fn is_for(&self, wave: &Wave) -> bool {
        !self.over && self.wave.is_some_and(|(own, _)| (own.origin, own.number) == (wave.origin, wave.number))
    }

    /// Takes the result. A node that one neighbour could not reach may be counted through another, and is then not missing.
    pub(crate) fn take_totals(&mut self, me: PeerId) -> Totals {
        let mut totals = std::mem::take(&mut self.totals);
        if let Some((wave, _)) = self.wave {
            // If this report reaches the origin, the nodes on its way are counted too.
            let parent = if let Requester::Peer(peer, _) = self.whose { peer } else { me };
            self.counted.extend([me, parent, wave.origin].iter().chain(totals.called.keys()));
            totals.missing.retain(|peer| !self.counted.contains(peer));
        }
        totals
    }

    /// A neighbour sent a wave that this node already has. That neighbour is counted elsewhere, and cannot be missing here.
    pub(crate) fn on_duplicate(&mut self, peer: PeerId, wave: &Wave) {
        if self.is_for(wave)
            && let Some(open) = self.open.iter_mut().find(|open| open.peer == peer)
        {
            open.has_other_parent = true;
        }
    }

    fn close(&mut self, task_cx: &mut TaskContext, i: usize) -> Outstanding {
        task_cx.open -= 1;
        self.open.swap_remove(i)
    }

    /// A peer is no member any more: whom it would have asked, this node asks.
    pub(crate) fn on_gone(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext, peer: PeerId) {
        while let Some(i) = self.open.iter().position(|open| open.peer == peer) {
            let Outstanding { held, .. } = self.close(task_cx, i);
            self.give_up(task_cx, peer, None);
            if let Some(held) = held {
                self.hand_out(cx, task_cx, held, peer);
            }
        }
    }

    /// Asks again who is silent, and gives up at the end.
    pub(crate) fn press(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext) {
        let is_settled = |open: &mut Outstanding| open.has_other_parent && cx.now >= open.next.min(self.until);
        task_cx.open -= self.open.extract_if(.., is_settled).count();
        if cx.now >= self.until {
            for Outstanding { peer, held, .. } in std::mem::take(&mut self.open) {
                task_cx.open -= 1;
                self.give_up(task_cx, peer, held);
            }
            return;
        }
        let late = |open: &Outstanding| open.next <= cx.now;
        let silent: Vec<u32> = self.open.iter().filter(|open| late(open)).map(|open| open.id).collect();
        let (interval, is_one_off_wave) = (self.retry_interval(task_cx), self.is_one_off_wave());
        for id in silent {
            let Some(i) = self.open.iter().position(|open| open.id == id) else { continue };
            let open = &mut self.open[i];
            let is_budgeted = is_one_off_wave && (open.heard || open.tries >= FREE_RETRIES);
            if is_budgeted && !task_cx.retries.take(cx.now, open.peer, task_cx.config.again * 2) {
                // Older requests back off further, which leaves the budget to new ones.
                open.next = cx.now + interval.max(cx.now.since(open.asked) / 4);
                continue;
            }
            let was_silent = !is_one_off_wave && task_cx.silent.contains(&open.peer);
            open.tries += 1;
            open.again = open.again.or(Some(cx.now).filter(|_| !open.heard));
            open.next = cx.now + interval * TaskContext::pace(open, was_silent);
            // A one-off query waits for a neighbour until its deadline, as for a member. A standing query keeps its pace instead.
            let may_skip = self.wave.is_some() && (self.round.is_some() || !cx.peers.contains(open.peer));
            match open.held.filter(|_| open.tries >= SILENT) {
                Some(held) => {
                    let peer = self.close(task_cx, i).peer;
                    self.ask(cx, task_cx, peer, None);
                    self.hand_out(cx, task_cx, held, peer);
                }
                None if may_skip && !open.heard && open.tries >= if was_silent { 2 } else { SILENT } => {
                    let peer = self.close(task_cx, i).peer;
                    self.give_up(task_cx, peer, None);
                }
                None => self.send(cx, task_cx, &self.open[i]),
            }
        }
    }

    /// It is not wanted any more.
    pub(crate) fn abandon(&mut self, task_cx: &mut TaskContext) {
        task_cx.open -= std::mem::take(&mut self.open).len();
        self.over = true;
    }

    /// Whether all is in.
    pub(crate) fn is_complete(&self) -> bool {
        self.sampled && self.open.is_empty()
    }

    /// When it wants to be looked at again.
    pub(crate) fn next(&self) -> Time {
        let due = if self.sampled { self.until } else { self.due };
        self.open.iter().map(|open| open.next).fold(due, Time::min)
    }
}
