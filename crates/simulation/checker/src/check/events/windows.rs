//! Decides when a whole window has passed, so that a member may miss an event.
//!
//! A holder may evict an event once a window of others has reached that holder after it, or two
//! windows if a backlog is counted. The sender must also wait until another host has had the event,
//! and must not count what the others had sent by then. Only arrivals are observed, so a wrong
//! eviction cannot excuse itself.

use super::{EventLog, Process, SentEvent};
use crate::case::EVENT_WINDOW;
use bruit_events::{Delivered, EventId};
use std::collections::BTreeSet;
use std::time::Duration;

/// A new event that is this old on arrival is part of a backlog: the protocol's five seconds, and
/// one for the error of an observation.
const BACKLOG_AGE: Duration = Duration::from_secs(6);

/// The arrivals at one process.
#[derive(Debug, Default)]
pub(super) struct Window {
    arrivals: Vec<Arrived>,
    /// The number of arrivals when the node was last alone in its cluster.
    alone_until: usize,
}

#[derive(Debug)]
struct Arrived {
    /// The time of the observation. The order within one is unknown, so each of its arrivals counts
    /// as later than the others.
    at: Duration,
    number: u32,
    is_own: bool,
    is_backlog: bool,
}

impl Window {
    /// Returns when the process became entitled to evict the event at a position.
    fn evictable_at(&self, position: usize, sent: &SentEvent) -> Option<Duration> {
        let event = &self.arrivals[position];
        let is_kept = event.is_own && position >= self.alone_until;
        let first_counted = if is_kept { sent.shared_after? } else { 0 };
        let start = self.arrivals.partition_point(|it| it.at < event.at);
        let mut later = self.arrivals[start..].iter().filter(|it| it.number != event.number);
        let (mut counted, mut total) = (0, 0);
        let last = later.find(|it| {
            counted += usize::from(!it.is_backlog && (it.is_own || it.number >= first_counted));
            total += 1;
            counted >= EVENT_WINDOW || total >= 2 * EVENT_WINDOW
        });
        last.map(|it| it.at)
    }
}

impl EventLog {
    /// Records the events that a process has now, or has had since the last call. If it `is_alone`
    /// in its cluster, it need not keep its own events for anybody.
    pub(in crate::check) fn record_held(
        &mut self,
        holder: Process,
        ids: impl Iterator<Item = EventId>,
        is_alone: bool,
        at: Duration,
    ) {
        let window = self.windows.entry(holder).or_default();
        let total = self.sent.len() as u32;
        for id in ids {
            let Some(sent) = self.sent.get_mut(&id) else { continue };
            if sent.held_by.contains_key(&holder) {
                continue;
            }
            sent.held_by.insert(holder, window.arrivals.len());
            let is_own = sent.origin.0 == holder.0;
            if !is_own {
                sent.shared_after.get_or_insert(total);
            }
            window.arrivals.push(Arrived { at, number: sent.number, is_own, is_backlog: false });
        }
        if is_alone {
            window.alone_until = window.arrivals.len();
        }
    }

    /// Takes the age at which an event arrived from its delivery at the time `at`. The true age
    /// would not do, because a node cannot know how long the event was in transit.
    pub(in crate::check) fn record_age(
        &mut self,
        holder: Process,
        event: &Delivered,
        at: Duration,
    ) {
        if let Some(position) = self.sent.get(&event.id).and_then(|it| it.held_by.get(&holder))
            && let Some(window) = self.windows.get_mut(&holder)
        {
            let arrived = &mut window.arrivals[*position];
            arrived.is_backlog =
                !arrived.is_own && event.age >= at.saturating_sub(arrived.at) + BACKLOG_AGE;
        }
    }

    /// Returns whether a holder was entitled to evict an event by the time `at`.
    pub(super) fn is_evictable(&self, sent: &SentEvent, at: Duration) -> bool {
        sent.at <= at
            && sent.held_by.iter().any(|(holder, position)| {
                self.windows[holder].evictable_at(*position, sent).is_some_and(|since| since <= at)
            })
    }

    /// Returns the events that had reached all of `peers` by the time `at`.
    pub(in crate::check) fn held_by_all(
        &self,
        peers: &BTreeSet<Process>,
        at: Duration,
    ) -> BTreeSet<EventId> {
        let had = |peer: &Process, sent: &SentEvent| {
            sent.held_by.get(peer).is_some_and(|it| self.windows[peer].arrivals[*it].at <= at)
        };
        let is_known = |sent| !peers.is_empty() && peers.iter().all(|peer| had(peer, sent));
        self.sent.iter().filter(|(_, sent)| is_known(sent)).map(|(id, _)| *id).collect()
    }
}
