use crate::event::Disagreement;
use crate::state::State;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::VecDeque;

/// Statistics on the heartbeats received for a remote node.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct HeartbeatStats {
    /// The suspicion level. Under the assumed distribution, a live node is silent for this long
    /// with probability 10^-phi.
    pub phi: f64,
    /// The mean interval between heartbeats.
    pub mean: Duration,
    /// The number of intervals in the mean.
    pub samples: usize,
    /// The time since the last heartbeat.
    pub silence: Duration,
    /// Whether phi considers the node alive. If phi decides liveness, the node must also have
    /// answered an echo.
    pub alive: bool,
}

/// The phi of a node at the moment when membership began to suspect it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct SuspicionRecord {
    /// The suspected node.
    pub node: PeerId,
    /// The time at which the suspicion began.
    pub at: Time,
    /// The node's phi at that time.
    pub phi: f64,
}

/// The maximum number of suspicion records, of 24 bytes each. It equals the number of suspicions
/// that membership records.
const MAX_SUSPICIONS: usize = 64;
/// The maximum number of recorded disagreements, of 40 bytes each.
const MAX_DISAGREEMENTS: usize = 256;

/// The recent comparisons of phi with membership.
#[derive(Debug, Default)]
pub(crate) struct PhiLog {
    disagreements: VecDeque<Disagreement>,
    /// The latest suspicion record of each recently suspected node.
    suspicions: VecDeque<SuspicionRecord>,
}

impl State {
    /// Returns the last 256 disagreements between membership and phi, oldest first.
    pub fn disagreements(&self) -> impl Iterator<Item = &Disagreement> {
        self.phi_log.disagreements.iter()
    }

    pub(crate) fn record_disagreement(&mut self, disagreement: Disagreement) {
        self.counters.disagreements += 1;
        if self.phi_log.disagreements.len() == MAX_DISAGREEMENTS {
            self.phi_log.disagreements.pop_front();
        }
        self.phi_log.disagreements.push_back(disagreement);
    }

    /// Returns the heartbeat statistics of `node`, or `None` if it is the local node or none of its
    /// heartbeats has arrived.
    pub fn heartbeat_stats(&self, node: PeerId, now: Time) -> Option<HeartbeatStats> {
        let entry = self.table.get(node)?;
        let arrivals = entry.arrivals.as_ref()?;
        let phi = self.phi(node, now)?;
        let alive = self.liveness().is_alive_by_phi(entry, phi <= self.config.threshold);
        Some(HeartbeatStats {
            phi,
            mean: arrivals.mean(),
            samples: arrivals.len(),
            silence: arrivals.silence(now),
            alive,
        })
    }

    /// Returns the phi of `node` when membership last suspected it, or `None` if no phi was
    /// recorded then.
    pub fn phi_when_suspected(&self, node: PeerId) -> Option<SuspicionRecord> {
        self.phi_log.suspicions.iter().find(|record| record.node == node).copied()
    }

    /// Records the phi of a node that membership has begun to suspect.
    pub(crate) fn record_suspicion(&mut self, node: PeerId, now: Time) {
        self.phi_log.suspicions.retain(|record| record.node != node);
        let Some(phi) = self.phi(node, now) else { return };
        if self.phi_log.suspicions.len() == MAX_SUSPICIONS {
            self.phi_log.suspicions.pop_front();
        }
        self.phi_log.suspicions.push_back(SuspicionRecord { node, at: now, phi });
    }
}
