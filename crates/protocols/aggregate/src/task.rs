//! A query in progress on one node: its requests to peers, their retries, and the partial result.

mod context;

pub(crate) use context::{MIN_ROUND_TIMEOUT, TaskContext};

use crate::aggregate::{Cx, sorted_peers};
use crate::message::{Message, Request, Round, Subtree, Wave};
use crate::query::Query;
use crate::totals::Totals;
use bruit_data_structures::{Backoff, Segment, SpanningTree};
use bruit_proto::{Duration, PeerId, Sorted, Time, mix, mutant};
use std::sync::Arc;

/// The maximum number of outstanding requests over all queries. Each can cost a packet per turn,
/// and a turn allows 10,000.
pub(crate) const MAX_OUTSTANDING: usize = 2048;
/// The number of unanswered attempts after which a node is bypassed and its children are queried
/// directly. At 20% loss each way this happens to a live node once in 3,000 times, and costs only
/// extra packets.
const MAX_ATTEMPTS: u32 = 8;
/// The maximum number of times that the delay between attempts doubles.
const MAX_DOUBLINGS: u32 = 10;
/// Retries of an unacknowledged request that need no budget, so that a busy link still recovers
/// from a lost packet.
const FREE_RETRIES: u32 = 2;

/// The recipient of a task's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    /// The local application, with the query id.
    User(u32),
    /// A peer, with its request id.
    Peer(PeerId, u32),
    /// The subscribers of the standing query with this hash.
    Standing(PeerId),
}

/// A query in progress on this node, with its outstanding requests and partial result.
#[derive(Debug)]
pub(crate) struct Task {
    pub(crate) requester: Requester,
    pub(crate) query: Arc<Query>,
    pub(crate) started: Time,
    /// When the gauges are to be read.
    pub(crate) due: Time,
    /// When the task ends, even if reports are missing.
    pub(crate) deadline: Time,
    /// The current round, for a standing query.
    pub(crate) round: Option<Round>,
    /// For a wave, its header and the time at which it ends on all nodes.
    pub(crate) wave: Option<(Wave, Time)>,
    /// The other members that the task covers, as of its start, sorted by id. Under partial
    /// membership, the neighbours.
    pub(crate) members: Vec<PeerId>,
    pub(crate) totals: Totals,
    /// Whether the local gauge value has been added to `totals`.
    pub(crate) sampled: bool,
    /// When the requester last sent or retried its request.
    pub(crate) requested: Time,
    /// Whether the task has completed or been abandoned.
    pub(crate) is_finished: bool,
    /// Neighbours whose copies of the wave were refused before this task began. They report
    /// elsewhere.
    pub(crate) earlier_senders: Vec<PeerId>,
    /// For a wave, the neighbours whose values are included in `totals`.
    counted: Vec<PeerId>,
    root: PeerId,
    outstanding: Vec<Outstanding>,
}

/// A request that has not been answered with a report.
#[derive(Debug)]
struct Outstanding {
    id: u32,
    peer: PeerId,
    /// The ring segment delegated to the peer, or `None` if it reports only on itself.
    subtree: Option<Segment>,
    sent_at: Time,
    /// When the request was first retried.
    retried_at: Option<Time>,
    attempts: u32,
    /// Whether the peer has acknowledged the request.
    acked: bool,
    /// Whether the peer sent the same wave to this node, which means that it reports to another
    /// neighbour.
    has_other_parent: bool,
    next: Time,
}

impl Outstanding {
    /// Returns the delay before the next retry, as a multiple of the base interval.
    fn backoff_factor(&self, was_unresponsive: bool) -> u32 {
        match self.attempts {
            _ if self.acked => 3,
            // Back off quickly from a peer that was already unresponsive.
            attempts if was_unresponsive => {
                Backoff::with_doublings(1, MAX_DOUBLINGS).delay(2 * attempts)
            }
            attempts if attempts < MAX_ATTEMPTS => (1 + attempts / 3).min(3),
            attempts => Backoff::with_doublings(3, MAX_DOUBLINGS).delay(attempts - MAX_ATTEMPTS),
        }
    }
}

/// Returns the number of members and an order-independent hash of their ids.
pub(crate) fn digest(members: impl Iterator<Item = PeerId>) -> (u32, u32) {
    members.fold((0, 0), |(count, sum), peer| {
        (count + 1, sum.wrapping_add((mix(peer.0) >> 32) as u32))
    })
}

impl Task {
    pub(crate) fn new(
        requester: Requester,
        query: Arc<Query>,
        root: PeerId,
        now: Time,
        times: (Time, Time),
    ) -> Task {
        Task {
            requester,
            query,
            started: now,
            due: times.0,
            deadline: times.1,
            round: None,
            wave: None,
            members: Vec::new(),
            totals: Totals::default(),
            sampled: false,
            requested: times.0,
            is_finished: false,
            earlier_senders: Vec::new(),
            counted: Vec::new(),
            root,
            outstanding: Vec::new(),
        }
    }

    fn ring<'a>(&self, task_cx: &TaskContext, members: &'a Sorted<'a>) -> SpanningTree<'a> {
        SpanningTree {
            peers: members,
            me: task_cx.me,
            root: self.root,
            fan_out: task_cx.config.fan_out,
        }
    }

    fn is_one_off_wave(&self) -> bool {
        self.wave.is_some() && self.round.is_none()
    }

    /// Returns the shortest interval between retries. It is capped so that a round-trip estimate
    /// from an overload still leaves time for several.
    fn retry_interval(&self, task_cx: &TaskContext) -> Duration {
        let limit =
            if self.is_one_off_wave() { self.deadline.since(self.due) / 8 } else { Duration::MAX };
        task_cx.base_interval().min(limit).max(task_cx.config.again)
    }

    /// Returns how much of the `left` time a peer gets for its report. The rest is reserved for the
    /// round trip.
    ///
    /// The estimate of the round trip may date from an overload, so it never takes more than a
    /// third.
    fn time_for_peer(&self, task_cx: &TaskContext, left: Duration) -> Duration {
        let minimum =
            if self.wave.is_some() { left / 8 } else { (left / 8).max(task_cx.config.again * 2) };
        left.saturating_sub(task_cx.hop_allowance().min(left / 3).max(minimum))
    }

    /// Sends requests to this node's children in its own segment.
    pub(crate) fn begin(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext, segment: Segment) {
        let me = task_cx.me;
        self.delegate(cx, task_cx, segment, me);
    }

    /// For a wave, sends requests to all neighbours except the requester.
    pub(crate) fn flood(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext) {
        if self.wave.is_some() {
            let from =
                if let Requester::Peer(peer, _) = self.requester { Some(peer) } else { None };
            let others = sorted_peers(cx).into_iter().filter(|peer| Some(*peer) != from);
            for peer in others {
                self.start_request(cx, task_cx, peer, None);
            }
        }
    }

    /// Sends requests to the children of `holder` in `segment`, bypassing those known to be
    /// unresponsive.
    pub(crate) fn delegate(
        &mut self,
        cx: Cx<'_, '_>,
        task_cx: &mut TaskContext,
        segment: Segment,
        holder: PeerId,
    ) {
        let members = std::mem::take(&mut self.members);
        let children = self.ring(task_cx, &Sorted(&members)).children(segment, holder);
        self.members = members;
        for (peer, subtree) in children {
            let is_single = self.size(task_cx, peer, Some(subtree)) == 1;
            let unresponsive = task_cx.unresponsive.contains(&peer);
            let delegated = if is_single || unresponsive { None } else { Some(subtree) };
            self.start_request(cx, task_cx, peer, delegated);
            if unresponsive && !is_single {
                self.delegate(cx, task_cx, subtree, peer);
            }
        }
    }

    fn start_request(
        &mut self,
        cx: Cx<'_, '_>,
        task_cx: &mut TaskContext,
        peer: PeerId,
        subtree: Option<Segment>,
    ) {
        if task_cx.outstanding >= MAX_OUTSTANDING {
            return self.give_up(task_cx, peer, subtree);
        }
        task_cx.last_id = task_cx.last_id.wrapping_add(1);
        task_cx.outstanding += 1;
        // A peer that queries a subtree needs time for one more hop.
        let timeout = self.retry_interval(task_cx) * if subtree.is_some() { 2 } else { 1 };
        let sent_at = cx.now.max(self.due);
        let request = Outstanding {
            id: task_cx.last_id,
            peer,
            subtree,
            sent_at,
            retried_at: None,
            attempts: 0,
            acked: false,
            has_other_parent: self.earlier_senders.contains(&peer),
            next: sent_at + timeout,
        };
        self.send_request(cx, task_cx, &request);
        self.outstanding.push(request);
    }

    fn send_request(&self, cx: Cx<'_, '_>, task_cx: &mut TaskContext, request: &Outstanding) {
        let members = Sorted(&self.members);
        let ring = self.ring(task_cx, &members);
        let below = request.subtree.map(|subtree| {
            let (count, digest) = digest(ring.descendants(subtree, request.peer));
            let last = PeerId(self.root.0.wrapping_add(subtree.last()));
            Subtree { root: self.root, last, count, digest }
        });
        // Deduct the request's transit time, so that all nodes read their gauges at about the same
        // moment.
        let wait = self.due.since(cx.now).saturating_sub(task_cx.round_trip / 2);
        let within = self.time_for_peer(task_cx, self.deadline.since(cx.now.max(self.due)));
        let round = self.round.clone().map(|round| Round { due: wait.as_millis() as u32, ..round });
        let sent = Request {
            id: request.id,
            timeout_ms: within.as_millis() as u32,
            query: self.query.clone(),
            subtree: below,
            round,
        };
        let message = match self.wave {
            Some((wave, end)) => Message::Wave {
                wave: Wave { left: end.since(cx.now).as_millis() as u32, ..wave },
                request: sent,
            },
            None => Message::Request(sent),
        };
        task_cx.send(cx, request.peer, message);
    }

    /// Returns the number of nodes that a report from `peer` should cover.
    fn size(&self, task_cx: &TaskContext, peer: PeerId, subtree: Option<Segment>) -> u64 {
        let members = Sorted(&self.members);
        1 + subtree.map_or(0, |subtree| {
            self.ring(task_cx, &members).descendants(subtree, peer).count() as u64
        })
    }

    fn give_up(&mut self, task_cx: &mut TaskContext, peer: PeerId, subtree: Option<Segment>) {
        if task_cx.unresponsive.len() >= MAX_OUTSTANDING {
            task_cx.unresponsive.pop_first();
        }
        task_cx.unresponsive.insert(peer);
        if mutant("silent node counted as one that answered") {
            return self.totals.answered += self.size(task_cx, peer, subtree) as u32;
        }
        if self.wave.is_none() || !self.totals.missing.contains(&peer) {
            self.totals.add_missing(peer);
        }
        if let Some(subtree) = subtree {
            let members = std::mem::take(&mut self.members);
            for peer in self.ring(task_cx, &Sorted(&members)).descendants(subtree, peer) {
                self.totals.add_missing(peer);
            }
            self.members = members;
        }
    }

    /// Validates and merges a report. Returns `Ok(false)` if it matches no outstanding request, as
    /// a duplicate does.
    pub(crate) fn on_report(
        &mut self,
        cx: Cx<'_, '_>,
        task_cx: &mut TaskContext,
        report: (PeerId, u32),
        totals: &Totals,
    ) -> Result<bool, &'static str> {
        let Some(i) =
            self.outstanding.iter().position(|request| (request.peer, request.id) == report)
        else {
            return Ok(false);
        };
        let Outstanding { peer, subtree, sent_at, .. } = self.outstanding[i];
        let size = self.size(task_cx, peer, subtree);
        // A peer whose member list differs reports only on itself.
        let is_single = size > 1 && totals.nodes() == 1;
        let nodes = if is_single { 1 } else { size };
        totals.check(self.wave.is_none().then_some(nodes), &self.query)?;
        let query = self.query.clone();
        self.totals.add(&totals.clone().with_id_replaced(PeerId::NONE, peer), &query);
        if self.wave.is_some() {
            // Several neighbours may list the same node as missing.
            self.totals.missing.sort_unstable();
            self.totals.missing.dedup();
            if totals.answered + totals.outside > 0 {
                self.counted.push(peer);
            }
        }
        if mutant("report added twice") {
            self.totals.add(totals, &query);
        }
        self.close(task_cx, i);
        if size == 1 && totals.nodes() <= 1 {
            task_cx.sample_round_trip(cx.now.since(sent_at));
        }
        if is_single && let Some(subtree) = subtree {
            self.delegate(cx, task_cx, subtree, peer);
        }
        Ok(true)
    }

    pub(crate) fn on_ack(&mut self, now: Time, task_cx: &mut TaskContext, ack: (PeerId, u32)) {
        let interval = self.retry_interval(task_cx);
        if let Some(request) =
            self.outstanding.iter_mut().find(|request| (request.peer, request.id) == ack)
        {
            // The acknowledgement is sent in response to the first retry, so the round trip is
            // measured from there.
            if let Some(retried_at) = request.retried_at.take() {
                task_cx.sample_round_trip(now.since(retried_at));
            }
            request.acked = true;
            request.attempts = 0;
            request.next = now + interval * 3;
        }
    }

    /// Returns `true` if this task handles the given request of a peer.
    pub(crate) fn serves(&self, peer: PeerId, id: u32) -> bool {
        self.requester == Requester::Peer(peer, id) && !self.is_finished
    }

    pub(crate) fn is_for(&self, wave: &Wave) -> bool {
        !self.is_finished
            && self
                .wave
                .is_some_and(|(own, _)| (own.origin, own.number) == (wave.origin, wave.number))
    }

    /// Takes the result. A node that one neighbour could not reach may be counted through another,
    /// and is then not missing.
    pub(crate) fn take_totals(&mut self, me: PeerId) -> Totals {
        let mut totals = std::mem::take(&mut self.totals);
        if let Some((wave, _)) = self.wave {
            // If this report reaches the origin, the nodes on its way are counted too.
            let parent = if let Requester::Peer(peer, _) = self.requester { peer } else { me };
            self.counted.extend([me, parent, wave.origin].iter().chain(totals.called.keys()));
            totals.missing.retain(|peer| !self.counted.contains(peer));
        }
        totals
    }

    /// Records that a neighbour sent a duplicate of this wave. That neighbour is counted elsewhere,
    /// and cannot be missing here.
    pub(crate) fn on_duplicate(&mut self, peer: PeerId, wave: &Wave) {
        if self.is_for(wave)
            && let Some(request) = self.outstanding.iter_mut().find(|request| request.peer == peer)
        {
            request.has_other_parent = true;
        }
    }

    fn close(&mut self, task_cx: &mut TaskContext, i: usize) -> Outstanding {
        task_cx.outstanding -= 1;
        self.outstanding.swap_remove(i)
    }

    /// Marks a peer that has failed or left as missing, and queries its children directly.
    pub(crate) fn on_peer_down(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext, peer: PeerId) {
        while let Some(i) = self.outstanding.iter().position(|request| request.peer == peer) {
            let Outstanding { subtree, .. } = self.close(task_cx, i);
            self.give_up(task_cx, peer, None);
            if let Some(subtree) = subtree {
                self.delegate(cx, task_cx, subtree, peer);
            }
        }
    }

    /// Retries the overdue requests, and marks all outstanding nodes as missing once the deadline
    /// has passed.
    pub(crate) fn retry_or_expire(&mut self, cx: Cx<'_, '_>, task_cx: &mut TaskContext) {
        let is_settled = |request: &mut Outstanding| {
            request.has_other_parent && cx.now >= request.next.min(self.deadline)
        };
        task_cx.outstanding -= self.outstanding.extract_if(.., is_settled).count();
        if cx.now >= self.deadline {
            for Outstanding { peer, subtree, .. } in std::mem::take(&mut self.outstanding) {
                task_cx.outstanding -= 1;
                self.give_up(task_cx, peer, subtree);
            }
            return;
        }
        let late = |request: &Outstanding| request.next <= cx.now;
        let overdue: Vec<u32> = self
            .outstanding
            .iter()
            .filter(|request| late(request))
            .map(|request| request.id)
            .collect();
        let interval = self.retry_interval(task_cx);
        let is_one_off_wave = self.is_one_off_wave();
        for id in overdue {
            let Some(i) = self.outstanding.iter().position(|request| request.id == id) else {
                continue;
            };
            let request = &mut self.outstanding[i];
            let is_budgeted =
                is_one_off_wave && (request.acked || request.attempts >= FREE_RETRIES);
            if is_budgeted && !task_cx.retries.take(cx.now, request.peer, task_cx.config.again * 2)
            {
                // Older requests back off further, which leaves the budget to new ones.
                request.next = cx.now + interval.max(cx.now.since(request.sent_at) / 4);
                continue;
            }
            let was_unresponsive = !is_one_off_wave && task_cx.unresponsive.contains(&request.peer);
            request.attempts += 1;
            if !request.acked {
                request.retried_at.get_or_insert(cx.now);
            }
            request.next = cx.now + interval * request.backoff_factor(was_unresponsive);
            // A one-off query waits for a neighbour until its deadline, as for a member. A standing
            // query keeps its pace instead.
            let may_skip =
                self.wave.is_some() && (self.round.is_some() || !cx.peers.contains(request.peer));
            let skip_after = if was_unresponsive { 2 } else { MAX_ATTEMPTS };
            match request.subtree {
                Some(subtree) if request.attempts >= MAX_ATTEMPTS => {
                    let peer = self.close(task_cx, i).peer;
                    self.start_request(cx, task_cx, peer, None);
                    self.delegate(cx, task_cx, subtree, peer);
                }
                _ if may_skip && !request.acked && request.attempts >= skip_after => {
                    let peer = self.close(task_cx, i).peer;
                    self.give_up(task_cx, peer, None);
                }
                _ => self.send_request(cx, task_cx, &self.outstanding[i]),
            }
        }
    }

    /// Ends the task without a result.
    pub(crate) fn abandon(&mut self, task_cx: &mut TaskContext) {
        task_cx.outstanding -= std::mem::take(&mut self.outstanding).len();
        self.is_finished = true;
    }

    /// Returns `true` if the local value has been read and no request is outstanding.
    pub(crate) fn is_complete(&self) -> bool {
        self.sampled && self.outstanding.is_empty()
    }

    /// Returns the task's next deadline.
    pub(crate) fn next(&self) -> Time {
        let due = if self.sampled { self.deadline } else { self.due };
        self.outstanding.iter().map(|request| request.next).fold(due, Time::min)
    }
}
