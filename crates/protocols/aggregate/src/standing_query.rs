//! Standing queries, which a coordinator runs every second for as long as any node is subscribed.

use crate::aggregate::{Aggregate, Cx, Event};
use crate::gauge::Refused;
use crate::message::{Message, Round};
use crate::query::Query;
use crate::task::{Requester, Task};
use crate::totals::Totals;
use bruit_data_structures::SpanningTree;
use bruit_proto::{Context, Duration, PeerId, Time};
use std::sync::Arc;

/// The maximum number of concurrent standing queries: 32.
pub const MAX_STANDING_QUERIES: usize = 32;
/// The interval between rounds.
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// How long a standing query continues after its last renewal.
const LEASE: Duration = Duration::from_secs(10);
/// How long a subscriber waits for a round before it renews its subscription or takes over as
/// coordinator.
pub(crate) const ROUND_SILENCE_TIMEOUT: Duration = Duration::from_millis(2500);

/// The local state of a standing query.
#[derive(Debug)]
pub(crate) struct StandingQuery {
    query: Arc<Query>,
    pub(crate) hash: PeerId,
    /// The number of local subscriptions.
    pub(crate) subscribers: u32,
    /// Under partial membership, the current coordinator and the time until which it is presumed
    /// alive.
    pub(crate) coordinator: Option<(PeerId, Time)>,
    /// The latest result and the time at which it arrived.
    result: Option<(Arc<Totals>, Time)>,
    round: u32,
    /// When the query ends unless it is renewed.
    lease: Time,
    /// When this node next renews its subscription, or takes over as coordinator.
    pub(crate) next_action: Option<Time>,
}

impl StandingQuery {
    pub(crate) fn next(&self) -> Option<Time> {
        self.next_action
    }
}

impl Aggregate {
    /// Subscribes to a standing query until [`unsubscribe`](Aggregate::unsubscribe) is called.
    ///
    /// One node runs the query every second on behalf of all subscribers, and each result is
    /// reported as [`Event::Found`].
    ///
    /// # Errors
    /// Returns [`Refused::Long`] if the result could be too large to send to every node, and
    /// [`Refused::Busy`] if there are already [`MAX_STANDING_QUERIES`] standing queries.
    pub fn subscribe(&mut self, cx: &mut Context<'_, Self>, query: Query) -> Result<(), Refused> {
        if !query.has_small_result() {
            return Err(Refused::Long);
        }
        let i = self.find_or_insert(cx.now, &Arc::new(query)).ok_or(Refused::Busy)?;
        self.standing[i].subscribers += 1;
        self.flush(cx);
        Ok(())
    }

    /// Undoes one call to [`subscribe`](Aggregate::subscribe). The query continues while it has
    /// subscribers on any node.
    pub fn unsubscribe(&mut self, query: &Query) {
        if let Some(standing) = self.standing.iter_mut().find(|standing| *standing.query == *query)
        {
            standing.subscribers = standing.subscribers.saturating_sub(1);
            if standing.subscribers == 0 {
                standing.next_action = None;
            }
        }
    }

    /// Returns the number of local subscriptions to standing queries.
    pub fn watchers(&self) -> u32 {
        self.standing.iter().map(|standing| standing.subscribers).sum()
    }

    /// Returns each standing query that has a result, with its latest result and the time at which
    /// that arrived.
    pub fn standing_results(&self) -> impl Iterator<Item = (&Arc<Query>, &Arc<Totals>, Time)> {
        self.standing.iter().filter_map(|standing| {
            standing.result.as_ref().map(|(totals, at)| (&standing.query, totals, *at))
        })
    }

    /// Returns `true` if this node is the coordinator of any standing query.
    pub fn is_coordinator(&self) -> bool {
        self.tasks.iter().any(|task| matches!(task.requester, Requester::Standing(_)))
    }

    pub(crate) fn find_or_insert(&mut self, now: Time, query: &Arc<Query>) -> Option<usize> {
        self.standing.retain(|standing| standing.subscribers > 0 || standing.lease > now);
        let hash = query.hash();
        if let Some(i) = self.standing.iter().position(|standing| standing.hash == hash) {
            return Some(i);
        }
        if self.standing.len() >= MAX_STANDING_QUERIES {
            self.counters.refused += 1;
            return None;
        }
        let query = Arc::clone(query);
        self.standing.push(StandingQuery {
            query,
            hash,
            subscribers: 0,
            coordinator: None,
            result: None,
            round: 0,
            lease: now,
            next_action: None,
        });
        Some(self.standing.len() - 1)
    }

    /// Starts or renews the lease of a standing query for a remote subscriber.
    pub(crate) fn on_renewal(&mut self, cx: Cx<'_, '_>, query: Arc<Query>) {
        if query.has_small_result()
            && let Some(i) = self.find_or_insert(cx.now, &query)
        {
            self.standing[i].lease = cx.now + LEASE;
        }
    }

    /// Handles a round of a standing query, which carries the result of the previous round.
    pub(crate) fn on_round(&mut self, cx: Cx<'_, '_>, query: &Arc<Query>, round: &Round) {
        if !query.has_small_result() {
            return;
        }
        let Some(i) = self.find_or_insert(cx.now, query) else { return };
        let hash = self.standing[i].hash;
        let is_subscribed = self.standing[i].subscribers > 0;
        let coordinator = self.coordinator(cx, hash);
        if coordinator != self.task_cx.me {
            // If this node was also acting as coordinator, it stops.
            self.abandon(hash);
            if is_subscribed && should_renew(cx, round.lease) {
                self.task_cx.send(cx, coordinator, Message::Subscribe(query.clone()));
            }
        }
        self.apply_round(cx, i, round);
    }

    /// Updates a standing query from a received round, and reports the previous round's result.
    pub(crate) fn apply_round(&mut self, cx: Cx<'_, '_>, i: usize, round: &Round) {
        let standing = &mut self.standing[i];
        standing.round = standing.round.max(round.number);
        standing.lease = cx.now + Duration::from_secs(round.lease.into());
        standing.next_action = (standing.subscribers > 0).then(|| cx.now + ROUND_SILENCE_TIMEOUT);
        if let Some(totals) = &round.found {
            standing.result = Some((totals.clone(), cx.now));
            cx.notify(Event::Found { question: standing.query.clone(), totals: totals.clone() });
        }
    }

    /// Returns the coordinator of a query: the first member after its hash, according to the local
    /// member list.
    fn coordinator(&self, cx: Cx<'_, '_>, hash: PeerId) -> PeerId {
        SpanningTree {
            peers: cx.peers,
            me: self.task_cx.me,
            root: hash,
            fan_out: self.task_cx.config.fan_out,
        }
        .root_node()
    }

    /// Returns `true` if this node is running the standing query with this hash.
    pub(crate) fn coordinates(&self, hash: PeerId) -> bool {
        self.tasks.iter().any(|task| task.requester == Requester::Standing(hash))
    }

    pub(crate) fn abandon(&mut self, hash: PeerId) {
        for task in self.tasks.iter_mut().filter(|task| task.requester == Requester::Standing(hash))
        {
            task.abandon(&mut self.task_cx);
        }
    }

    /// Starts the rounds that this node must coordinate, and renews its own subscriptions.
    pub(crate) fn maintain_standing_queries(&mut self, cx: Cx<'_, '_>) {
        for i in 0..self.standing.len() {
            let StandingQuery { hash, subscribers, lease, next_action, .. } = self.standing[i];
            let is_subscribed = subscribers > 0;
            if !is_subscribed && lease <= cx.now || self.coordinates(hash) {
                continue;
            }
            if self.waves.is_some() {
                if is_subscribed {
                    match next_action {
                        Some(at) if at <= cx.now => self.begin_round(cx, i, cx.now),
                        Some(_) => {}
                        None => self.schedule_takeover(cx, i, Duration::ZERO),
                    }
                }
                continue;
            }
            let coordinator = self.coordinator(cx, hash);
            if coordinator == self.task_cx.me {
                self.begin_round(cx, i, cx.now);
            } else if is_subscribed && next_action.is_none_or(|next_action| next_action <= cx.now) {
                self.standing[i].next_action = Some(cx.now + ROUND_INTERVAL);
                let query = self.standing[i].query.clone();
                self.task_cx.send(cx, coordinator, Message::Subscribe(query));
            }
        }
    }

    fn begin_round(&mut self, cx: Cx<'_, '_>, i: usize, due: Time) {
        let standing = &mut self.standing[i];
        if standing.subscribers > 0 {
            standing.lease = cx.now + LEASE;
        }
        standing.round = standing.round.wrapping_add(1);
        standing.next_action = None;
        let result = standing.result.as_ref().map(|result| result.0.clone());
        let lease = standing.lease.since(cx.now).as_secs() as u8;
        let timeout = match self.waves {
            Some(_) => self.task_cx.wave_round_timeout(cx.peers.cluster_size()),
            None => self.task_cx.tree_round_timeout(),
        };
        let mut task = Task::new(
            Requester::Standing(standing.hash),
            standing.query.clone(),
            self.task_cx.me,
            cx.now,
            (due, due + timeout),
        );
        task.round = Some(Round { number: standing.round, due: 0, lease, found: result });
        self.start_task(cx, task);
    }

    /// Completes a round that this node coordinated. The result is distributed with the next round.
    pub(crate) fn end_round(&mut self, cx: Cx<'_, '_>, hash: PeerId, due: Time, totals: Totals) {
        let Some(i) = self.standing.iter().position(|standing| standing.hash == hash) else {
            return;
        };
        let standing = &mut self.standing[i];
        let totals = Arc::new(totals);
        standing.result = Some((totals.clone(), cx.now));
        cx.notify(Event::Found { question: standing.query.clone(), totals });
        if standing.subscribers > 0 || standing.lease > cx.now {
            self.begin_round(cx, i, (due + ROUND_INTERVAL).max(cx.now));
        }
    }
}

/// Decides whether this subscriber renews a lease with `seconds_left` remaining. Only a few
/// subscribers in the cluster do at first, and more as the lease runs out.
fn should_renew(cx: Cx<'_, '_>, seconds_left: u8) -> bool {
    let renewers_ppm = match seconds_left {
        0..=1 => return true,
        2..=3 => 64_000_000,
        4..=6 => 4_000_000,
        _ => return false,
    };
    cx.rng.chance((renewers_ppm / (cx.peers.cluster_size() + 1)).min(1_000_000))
}
