//! Phi accrual failure detection. If phi decides liveness, it declares nodes dead. With
//! [`Detector::Both`](crate::Detector::Both), its disagreements with membership are only recorded.

use super::echo;
use crate::{Counters, Cx, Disagreement, MAX_NODES_PER_ROUND, PhiDistribution, Status, Table};
use bruit_data_structures::ArrivalWindow;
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

#[derive(Debug, Default)]
pub(crate) struct Phi {
    /// The time before which phi is not evaluated, after a local pause.
    suspended_until: Time,
    disagreements: VecDeque<Disagreement>,
    /// The latest suspicion record of each recently suspected node.
    suspicions: VecDeque<SuspicionRecord>,
    disagreed: u64,
    convicted: u64,
}

impl Phi {
    /// Evaluates phi for every node, and acts on the nodes for which it has begun to contradict the
    /// recorded liveness.
    pub(super) fn evaluate(&mut self, cx: Cx, table: &mut Table) {
        let now = cx.now;
        if now < self.suspended_until {
            return;
        }
        let me = table.me();
        let form = table.config().form;
        let threshold = table.config().threshold;
        let mut differing = Vec::new();
        for (node, entry) in table.iter_mut().filter(|(node, _)| *node != me) {
            let Some(arrivals) = &entry.arrivals else { continue };
            let phi = suspicion(form, arrivals, now);
            let differs = (phi > threshold) == entry.alive;
            if differs && !entry.phi_disagrees {
                if differing.len() == MAX_NODES_PER_ROUND {
                    continue;
                }
                differing.push(Disagreement { node, at: now, alive: entry.alive, phi });
            }
            entry.phi_disagrees = differs;
        }
        for disagreement in differing {
            if !table.phi_decides() {
                self.record_disagreement(disagreement);
            } else if disagreement.alive {
                self.convicted += 1;
                table.mark_dead(cx, disagreement.node);
            }
        }
    }

    /// Keeps phi from counting a pause of the local node against its peers.
    pub(crate) fn on_pause(&mut self, now: Time, table: &mut Table, lost: Duration) {
        self.suspended_until = now + table.config().guard;
        for arrivals in table.iter_mut().filter_map(|(_, entry)| entry.arrivals.as_mut()) {
            arrivals.pause(lost);
        }
    }

    fn record_disagreement(&mut self, disagreement: Disagreement) {
        self.disagreed += 1;
        if self.disagreements.len() == MAX_DISAGREEMENTS {
            self.disagreements.pop_front();
        }
        self.disagreements.push_back(disagreement);
    }

    /// Records the phi of a node that membership has begun to suspect.
    pub(crate) fn record_suspicion(&mut self, table: &Table, node: PeerId, now: Time) {
        self.suspicions.retain(|record| record.node != node);
        let Some(phi) = level(table, node, now) else { return };
        if self.suspicions.len() == MAX_SUSPICIONS {
            self.suspicions.pop_front();
        }
        self.suspicions.push_back(SuspicionRecord { node, at: now, phi });
    }

    pub(crate) fn disagreements(&self) -> impl Iterator<Item = &Disagreement> {
        self.disagreements.iter()
    }

    pub(crate) fn last_suspicion(&self, node: PeerId) -> Option<SuspicionRecord> {
        self.suspicions.iter().find(|record| record.node == node).copied()
    }

    pub(super) fn count(&self, counters: &mut Counters) {
        counters.disagreements = self.disagreed;
        counters.convicted = self.convicted;
    }
}

/// Handles new state for a node that the sender considers alive, which counts as a heartbeat.
pub(crate) fn on_heartbeat(cx: Cx, table: &mut Table, node: PeerId, is_new_generation: bool) {
    record_arrival(cx.now, table, node);
    if table.phi_decides() {
        echo::request(cx, table, node, is_new_generation);
    }
}

pub(super) fn record_arrival(now: Time, table: &mut Table, node: PeerId) {
    let every = table.config().every;
    let window = table.config().window;
    let phi_decides = table.phi_decides();
    let Some(entry) = table.get_mut(node) else { return };
    if entry.endpoint.status != Status::Running || (entry.left && !phi_decides) {
        return;
    }
    let arrivals = entry.arrivals.get_or_insert_with(|| ArrivalWindow::new(window));
    // As in Cassandra, the first interval counts as two rounds, and any longer interval is
    // treated as an outage.
    arrivals.record(now, every * 2, every * 2);
}

pub(crate) fn level(table: &Table, node: PeerId, now: Time) -> Option<f64> {
    let arrivals = table.get(node)?.arrivals.as_ref()?;
    Some(suspicion(table.config().form, arrivals, now))
}

pub(crate) fn stats(table: &Table, node: PeerId, now: Time) -> Option<HeartbeatStats> {
    let entry = table.get(node)?;
    let arrivals = entry.arrivals.as_ref()?;
    let phi = suspicion(table.config().form, arrivals, now);
    Some(HeartbeatStats {
        phi,
        mean: arrivals.mean(),
        samples: arrivals.len(),
        silence: arrivals.silence(now),
        alive: if table.phi_decides() { entry.alive } else { phi <= table.config().threshold },
    })
}

fn suspicion(form: PhiDistribution, arrivals: &ArrivalWindow, now: Time) -> f64 {
    match form {
        PhiDistribution::Exponential => arrivals.phi_exponential(now),
        PhiDistribution::Normal => arrivals.phi_normal(now),
    }
}
