//! What an operator does: starts, joins, stops and removes nodes.

use crate::{Cluster, MS, SECOND, name};
use bruit_proto::{Duration, Peers};
use bruit_stacks::Stack;
use bruit_stacks::history::Operation;
use bruit_stacks::lifecycle::{DEFAULT_HANDOVER_TIMEOUT, Departure, Phase, Seed};

/// The time after which a cluster in one data centre is idle again.
const SETTLE_TIME: Duration = Duration::from_secs(15);

/// Why a node leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    /// `bruit leave`, after which the node stays if it cannot hand its data over.
    Command,
    /// SIGTERM, after which it leaves in any case.
    Signal,
}

impl Cluster {
    /// Starts node `i` with host 0 as its seed. Node 0 has none.
    pub fn start(&mut self, i: u32) {
        self.start_all([i], 0);
    }

    /// Starts `nodes` at once with the host `seed` as their seed. That node itself has none.
    pub fn start_all(&mut self, nodes: impl IntoIterator<Item = u32>, seed: u32) {
        for i in nodes {
            self.start_with(i, (i != seed).then_some(seed));
        }
    }

    /// Starts node `i` with these hosts as its seeds, which may include its own.
    pub fn start_with(&mut self, i: u32, seeds: impl IntoIterator<Item = u32>) {
        let seeds = Vec::from_iter(seeds);
        self.spawn(i, !seeds.is_empty());
        if !seeds.is_empty() {
            self.report_seeds(i, &seeds);
        }
    }

    /// Starts a process on host `i`, but does not look up its seeds yet.
    pub fn spawn(&mut self, i: u32, has_seeds: bool) {
        self.next.borrow_mut().has_seeds = has_seeds;
        self.world.start(i);
    }

    /// [Starts](Cluster::start) `nodes`, and runs until the cluster is idle.
    pub fn settle(&mut self, nodes: impl IntoIterator<Item = u32>) {
        self.start_all(nodes, 0);
        self.run(SETTLE_TIME);
    }

    /// Starts the first `n` nodes without seeds, and joins them all through node 0 at once.
    ///
    /// Returns the time until every node has all members in its view (with partial membership, at
    /// least one neighbour), or `None` if `timeout` expires first.
    pub fn form(&mut self, n: u32, timeout: Duration) -> Option<Duration> {
        for i in 0..n {
            self.spawn(i, false);
        }
        for i in 1..n {
            self.join(i, &[0]);
        }
        let has_joined = |stack: &Stack| {
            let swim = stack.swim();
            if swim.is_partial() { !swim.is_empty() } else { swim.len() == n - 1 }
        };
        self.run_until(timeout, |world| (0..n).all(|i| has_joined(world.protocol(i))))
    }

    /// Kills node `i`, and [starts](Cluster::start) it again.
    pub fn restart(&mut self, i: u32) {
        self.kill(i);
        self.start(i);
    }

    /// Passes node `i` the current addresses of its seeds, which may include its own, as a lookup
    /// would. Returns the time until the next lookup.
    pub fn report_seeds(&mut self, i: u32, seeds: &[u32]) -> Duration {
        let others = seeds.iter().filter(|seed| **seed != i);
        let seeds: Vec<Seed> =
            others.map(|seed| Seed::at(self.contact(i, *seed), self.address(*seed))).collect();
        self.command(i, |stack, cx| stack.report_seeds(cx, &seeds))
    }

    /// Makes the running node `i` join the cluster of these hosts.
    pub fn join(&mut self, i: u32, through: &[u32]) {
        let contacts: Vec<_> = through.iter().map(|host| self.contact(i, *host)).collect();
        self.command(i, |stack, cx| stack.join(cx, &contacts));
    }

    /// Makes node `i` begin to hand its data over and to leave.
    pub fn begin_leave(&mut self, i: u32, cause: Leave) {
        let request = Departure {
            handover: Some(DEFAULT_HANDOVER_TIMEOUT),
            stays_on_failure: cause == Leave::Command,
            requester: if cause == Leave::Command { "operator" } else { "a signal" }.into(),
        };
        self.command(i, |stack, cx| stack.depart(cx, request));
    }

    /// Makes `nodes` leave together, and stops each as soon as it has left. Returns whether all
    /// have.
    ///
    /// # Panics
    /// Panics if a leave does not end.
    #[track_caller]
    pub fn leave(&mut self, nodes: impl IntoIterator<Item = u32>, cause: Leave) -> bool {
        let mut running = Vec::from_iter(nodes);
        for &i in &running {
            self.begin_leave(i, cause);
        }
        let has_ended = |cluster: &mut Cluster| {
            running.retain(|i| cluster.phase(*i) != Phase::Left || cluster.stop(*i).is_none());
            running.iter().all(|i| !cluster.phase(*i).is_departing())
        };
        self.poll(MS, 30 * SECOND, has_ended).expect("a leave ends");
        running.is_empty()
    }

    /// Removes `member` on node `i`, and records that in the history.
    ///
    /// # Panics
    /// Panics if the node refuses.
    #[track_caller]
    pub fn force_leave(&mut self, i: u32, member: u32, prune: bool) {
        let operation = if prune { Operation::Prune } else { Operation::ForceLeave };
        self.command(i, |stack, cx| {
            stack.force_leave(cx, &name(member), prune).expect("the member can be removed");
            stack.record(cx, operation, &name(member), "operator").expect("the history has room");
        });
    }

    /// Returns the phase of the lifecycle of node `i`.
    pub fn phase(&self, i: u32) -> Phase {
        self.protocol(i).lifecycle().status().phase
    }

    /// Returns whether node `i` is ready.
    pub fn is_ready(&self, i: u32) -> bool {
        self.protocol(i).readiness(self.monotonic(i)).is_ok()
    }
}
