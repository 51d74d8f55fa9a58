//! Takes a large simulated cluster of default agents through a cold start, a rolling restart and
//! the loss of a third and of nine tenths of its hosts: `bruit bench scale`.

use super::agents::{Agents, TIMEOUT};
use bruit_sim::{Links, World};
use serde::Serialize;
use std::ops::Range;
use std::time::Duration;

/// The result of one phase. Traffic is counted until the cluster is idle again, less the idle rate.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Phase {
    /// The number of nodes that run at the end of the phase.
    pub running: u32,
    /// The virtual time until all nodes agreed on the members, endpoint state, the key-value store
    /// and the history, in seconds. `None` if they did not.
    pub converged_s: Option<f64>,
    /// The number of times that a node declared a running node dead.
    pub false_deaths: u32,
    /// The bytes that a node sent, on average.
    pub bytes_per_node: f64,
    /// The datagrams that a node sent, on average.
    pub datagrams_per_node: f64,
    /// The TCP connections that a node opened, on average.
    pub connections_per_node: f64,
    /// The bytes that the busiest node sent, including idle traffic.
    pub busiest_node_bytes: u64,
    /// The bytes that a node sends per second in the idle cluster after the phase.
    pub idle_bytes_per_node_s: f64,
}

/// A simulated cluster. Run its phases in the order of their definition.
pub struct Scenario {
    agents: Agents,
    nodes: u32,
}

impl Scenario {
    /// Creates `nodes` hosts, at least 3. `progress` is called with the virtual time as it
    /// advances.
    pub fn new(
        nodes: u32,
        seed: u64,
        links: Links,
        progress: Box<dyn FnMut(Duration)>,
    ) -> Scenario {
        let mut agents = Agents::new(nodes, seed, links);
        agents.on_tick = progress;
        Scenario { agents, nodes }
    }

    /// Starts all agents at the same moment, with one seed.
    pub fn cold_start(&mut self) -> Phase {
        let nodes = self.nodes;
        self.phase(&|agents| {
            agents.start_all(nodes);
            true
        })
    }

    /// Restarts all agents gracefully in `batches` groups, at least 2. A group stops when the
    /// previous one is ready.
    pub fn rolling_restart(&mut self, batches: u32) -> Phase {
        let nodes = self.nodes;
        let size = self.nodes.div_ceil(batches);
        self.phase(&|agents| {
            (0..nodes).step_by(size as usize).all(|first| {
                let end = nodes.min(first + size);
                restart(agents, first..end, end % nodes)
            })
        })
    }

    /// Cuts the power to every third host at the same moment.
    pub fn lose_third(&mut self) -> Phase {
        let nodes = self.nodes;
        self.phase(&|agents| {
            for node in (2..nodes).step_by(3) {
                agents.stop(node, World::unplug);
            }
            true
        })
    }

    /// Starts the lost hosts again, which is not measured, and then cuts the power to nine tenths
    /// of all hosts at the same moment, including the seed. At least two survive.
    pub fn lose_most(&mut self) -> Phase {
        let agents = &mut self.agents;
        let mark = agents.mark();
        for node in 0..self.nodes {
            if !agents.running.contains(&node) {
                agents.start(node, 0);
            }
        }
        let is_complete = agents.converge().all().is_some();
        agents.settle(mark);
        agents.stopped.clear();
        let lost = self.nodes - (self.nodes / 10).max(2);
        self.phase(&|agents| {
            for node in 0..lost {
                agents.stop(node, World::unplug);
            }
            is_complete
        })
    }

    /// Runs `change`, which returns whether it completed, and then waits until the cluster has
    /// converged and is idle.
    fn phase(&mut self, change: &dyn Fn(&mut Agents) -> bool) -> Phase {
        let agents = &mut self.agents;
        let sent = |agents: &Agents| {
            (0..self.nodes).map(|node| agents.cluster.traffic(node).bytes()).collect::<Vec<_>>()
        };
        let mark = agents.mark();
        let sent_before = sent(agents);
        let is_complete = change(agents);
        let changed = agents.since(mark).span;
        let took = agents.converge().all();
        let converged = if is_complete { took } else { None };
        let usage = agents.settle(mark);
        let busiest =
            sent(agents).into_iter().zip(sent_before).map(|(after, before)| after - before).max();
        let idle = agents.idle();
        let cost = usage.above(idle);
        let running = agents.running.len() as f64;
        Phase {
            running: agents.running.len() as u32,
            converged_s: converged.map(|took| (changed + took).as_secs_f64()),
            false_deaths: std::mem::take(&mut agents.false_deaths),
            bytes_per_node: cost.bytes / running,
            datagrams_per_node: cost.datagrams / running,
            connections_per_node: cost.connections / running,
            busiest_node_bytes: busiest.unwrap_or(0),
            idle_bytes_per_node_s: idle.bytes / running,
        }
    }
}

/// Stops the agents of `batch` as a signal does, and starts them again with `seed`. Returns whether
/// they became ready.
fn restart(agents: &mut Agents, batch: Range<u32>, seed: u32) -> bool {
    agents.leave(&batch);
    for node in batch.clone() {
        agents.start(node, seed);
    }
    let is_ready = agents.until_all_of(&batch, TIMEOUT, |agents, node| {
        agents.counts_members(node) && agents.cluster.kv(node).is_ready()
    });
    agents.stopped.clear();
    is_ready
}
