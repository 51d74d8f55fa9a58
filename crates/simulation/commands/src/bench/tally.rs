//! Counts the events of all nodes in a benchmark. Subscribing instead of polling avoids disturbing
//! the measurement.

use bruit::{Event, Events, PeerId};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

#[derive(Debug, Default)]
pub(super) struct Counts {
    /// The number of ordered pairs of nodes in which the first sees the second as live.
    pub(super) known: usize,
    /// The number of nodes that have received the current state value.
    pub(super) state_updates: usize,
    /// The number of deliveries of the current event.
    pub(super) delivered: usize,
    /// The node that was killed.
    pub(super) victim: Option<PeerId>,
    /// The number of survivors that have declared the victim dead.
    pub(super) detections: usize,
    /// The number of times that a running node was declared dead.
    pub(super) false_deaths: usize,
    /// Whether a partition is in effect, during which deaths do not count as false.
    pub(super) partitioned: bool,
    /// The time of the last counted event.
    last: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct Tally {
    counts: Mutex<Counts>,
    changed: Notify,
}

impl Tally {
    pub(super) fn counts(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a node's events until it stops.
    pub(super) async fn listen(self: Arc<Self>, mut events: Events<Event>) {
        while let Some(event) = events.next().await {
            self.count(&event);
        }
    }

    fn count(&self, event: &Event) {
        let mut counts = self.counts();
        match event {
            Event::Up(_) => counts.known += 1,
            Event::Left(_) => counts.known -= 1,
            Event::Down(member) => {
                counts.known -= 1;
                if counts.victim == Some(member.id()) {
                    counts.detections += 1;
                } else if !counts.partitioned {
                    counts.false_deaths += 1;
                }
            }
            Event::Delivered(_) => counts.delivered += 1,
            Event::State { .. } => counts.state_updates += 1,
            _ => return,
        }
        counts.last = Some(Instant::now());
        self.changed.notify_one();
    }

    /// Waits until `done` holds. Returns the milliseconds from `start` to the last counted event,
    /// or infinity on timeout.
    pub(super) async fn until(
        &self,
        start: Instant,
        timeout: Duration,
        done: impl Fn(&Counts) -> bool,
    ) -> f64 {
        loop {
            {
                let counts = self.counts();
                if done(&counts) {
                    return counts
                        .last
                        .unwrap_or(start)
                        .saturating_duration_since(start)
                        .as_secs_f64()
                        * 1e3;
                }
            }
            if timeout_at(start + timeout, self.changed.notified()).await.is_err() {
                return f64::INFINITY;
            }
        }
    }
}
