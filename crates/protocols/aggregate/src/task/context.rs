//! What the tasks of a node share: request ids, the unresponsive peers, and the round-trip estimate
//! from which their timeouts are derived.

use crate::aggregate::Cx;
use crate::config::Config;
use crate::message::Message;
use crate::overload::RetryBudget;
use bruit_proto::{Duration, PeerId};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The minimum timeout of a round of a standing query. At 20% loss each way, a node three levels
/// down has been tried eleven times by then, and one in 80,000 has not responded.
pub(crate) const MIN_ROUND_TIMEOUT: Duration = Duration::from_millis(700);
/// The maximum timeout of a round under full membership.
const MAX_TREE_ROUND_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum timeout of a round under partial membership, where paths have many more hops.
const MAX_WAVE_ROUND_TIMEOUT: Duration = Duration::from_secs(20);

/// The state shared by all tasks of a node.
#[derive(Debug)]
pub(crate) struct TaskContext {
    pub(crate) me: PeerId,
    pub(crate) config: Arc<Config>,
    /// The value of `last_id` at the start.
    base_id: u32,
    /// The last id assigned to a query or request.
    pub(crate) last_id: u32,
    /// The number of outstanding requests over all tasks.
    pub(crate) outstanding: usize,
    /// The estimated round-trip time without loss.
    pub(crate) round_trip: Duration,
    /// The peers that failed to respond to an earlier query. They are not delegated a segment, and
    /// are retried less often.
    pub(super) unresponsive: BTreeSet<PeerId>,
    /// Limits the retries of one-off waves.
    pub(super) retries: RetryBudget,
    /// Messages sent.
    pub(crate) sent: u64,
}

impl TaskContext {
    /// Ids start at a number that depends on the process's random `session`. Otherwise a restarted
    /// node would repeat the ids of its predecessor, and peers would answer with the reports that
    /// they cached for it. Twenty bits keep an id within three bytes.
    pub(crate) fn new(me: PeerId, session: u64, config: Arc<Config>) -> TaskContext {
        let base_id = (session >> 44) as u32;
        TaskContext {
            me,
            config,
            base_id,
            last_id: base_id,
            outstanding: 0,
            round_trip: Duration::ZERO,
            unresponsive: BTreeSet::new(),
            retries: RetryBudget::default(),
            sent: 0,
        }
    }

    /// Returns whether this process has assigned `id`.
    pub(crate) fn has_assigned(&self, id: u32) -> bool {
        (1..=self.last_id.wrapping_sub(self.base_id)).contains(&id.wrapping_sub(self.base_id))
    }

    /// Returns the base retry interval: the configured minimum, or two round trips on slow links.
    pub(super) fn base_interval(&self) -> Duration {
        self.config.again.max(self.round_trip * 2)
    }

    /// Returns the time that each hop reserves for the request to travel down and the report to
    /// return.
    pub(super) fn hop_allowance(&self) -> Duration {
        (self.config.again * 2).max(self.round_trip * 3 / 2)
    }

    /// Returns the round timeout of a standing query that travels down a tree. It allows a few
    /// attempts at each level.
    pub(crate) fn tree_round_timeout(&self) -> Duration {
        (self.round_trip * 24).clamp(MIN_ROUND_TIMEOUT, MAX_TREE_ROUND_TIMEOUT)
    }

    /// Returns the round timeout of a wave. Paths are shorter than log2 of the cluster size; twice
    /// that allows for detours.
    pub(crate) fn wave_round_timeout(&self, cluster_size: u32) -> Duration {
        let hops = 2 * cluster_size.max(1).ilog2() + 6;
        (self.hop_allowance() * hops).clamp(MIN_ROUND_TIMEOUT, MAX_WAVE_ROUND_TIMEOUT)
    }

    /// Returns the time after which a requester is presumed gone: four missed retries, which are
    /// three intervals apart.
    pub(crate) fn idle_timeout(&self) -> Duration {
        self.base_interval() * 12
    }

    /// Updates the round-trip estimate with a sample. Loss and retries can only inflate a sample,
    /// so low ones weigh more.
    pub(super) fn sample_round_trip(&mut self, sample: Duration) {
        let sample = sample.min(Duration::from_secs(2));
        self.round_trip = match sample.checked_sub(self.round_trip) {
            Some(excess) => self.round_trip + excess / 32,
            None => (self.round_trip + sample) / 2,
        };
    }

    /// Handles a report whose request has ended. If most of the `peers` have missed a deadline too,
    /// the round trip exceeds it and cannot be measured. The estimate must rise all the same, or
    /// the retries would keep the link congested.
    pub(crate) fn on_late_report(&mut self, peers: u32) {
        if self.unresponsive.len() > (peers as usize / 2).max(self.config.fan_out as usize) {
            self.sample_round_trip(self.tree_round_timeout());
        }
    }

    /// Clears a peer's unresponsive mark, because it has responded or its membership has changed.
    pub(crate) fn mark_responsive(&mut self, peer: PeerId) {
        self.unresponsive.remove(&peer);
    }

    pub(crate) fn send(&mut self, cx: Cx<'_, '_>, to: PeerId, message: Message) {
        self.sent += 1;
        cx.send(to, message);
    }
}
