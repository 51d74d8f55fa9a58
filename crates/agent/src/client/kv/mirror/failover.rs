//! Decides which agent of a cluster to use, and how long to wait for it.
//!
//! Only the current agent can resume its stream, so a mirror stays with it. But that agent may
//! also be behind a path that lets a connection open, and then breaks every transfer.

use std::time::Duration;
use tokio::time::Instant;

/// An agent is replaced after this many failures.
const MAX_STRIKES: u32 = 2;
/// A failure is forgotten after this time, which is twice the timeout of a request.
const MEMORY: Duration = Duration::from_secs(80);
/// The pause after a failure, and how far it grows while no agent can be used.
pub(super) const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct Failover {
    agents: usize,
    current: usize,
    /// The recent failures of the current agent, and when the last one was.
    strikes: Option<(u32, Instant)>,
    /// How often in a row no agent could be used.
    outages: u32,
}

impl Failover {
    pub(super) fn new(agents: usize, current: usize) -> Failover {
        Failover { agents, current, strikes: None, outages: 0 }
    }

    /// Returns the indexes of all agents, in the order in which to try them.
    pub(super) fn order(&self) -> impl Iterator<Item = usize> + use<> {
        (self.current..self.agents).chain(0..self.current)
    }

    pub(super) fn on_connected(&mut self, agent: usize) {
        self.outages = 0;
        if std::mem::replace(&mut self.current, agent) != agent {
            self.strikes = None;
        }
    }

    /// Records that no agent could be used, and returns the pause before the next attempt.
    pub(super) fn on_outage(&mut self) -> Duration {
        self.outages = self.outages.saturating_add(1);
        RETRY_INTERVAL.saturating_mul(self.outages).min(MAX_RETRY_INTERVAL)
    }

    /// Records a failure of the current agent, and returns whether another takes its place. A path
    /// that falls silent, as behind a wrong MTU, is too slow to try twice.
    pub(super) fn on_failure(&mut self, is_silent: bool, now: Instant) -> bool {
        let earlier = self.strikes.filter(|(_, at)| now < *at + MEMORY).map_or(0, |it| it.0);
        let strikes = if is_silent { MAX_STRIKES } else { earlier + 1 };
        self.strikes = (strikes < MAX_STRIKES).then_some((strikes, now));
        let previous = self.current;
        if self.strikes.is_none() {
            self.current = (self.current + 1) % self.agents;
        }
        self.current != previous
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_is_replaced_after_two_recent_failures_or_one_silence() {
        let start = Instant::now();
        let mut failover = Failover::new(3, 1);
        let mut fail = |is_silent, second| {
            failover.on_failure(is_silent, start + Duration::from_secs(second));
            Vec::from_iter(failover.order())
        };
        assert_eq!([fail(false, 0), fail(false, 100)], [[1, 2, 0]; 2]);
        assert_eq!([fail(false, 110), fail(false, 111)], [[2, 0, 1]; 2]);
        assert_eq!(fail(true, 300), [0, 1, 2]);
        assert!(!Failover::new(1, 0).on_failure(true, start));
    }

    #[test]
    fn the_pause_grows_until_an_agent_answers() {
        let mut failover = Failover::new(1, 0);
        assert_eq!([(); 6].map(|()| failover.on_outage().as_secs()), [1, 2, 3, 4, 5, 5]);
        failover.on_connected(0);
        assert_eq!(failover.on_outage(), RETRY_INTERVAL);
    }
}
