//! The workload with which `bruit bench lab` compares the cost of a run with and without a
//! topology.
//!
//! Whole runs are not comparable, because an item takes far longer to cross a ring than a complete
//! graph. In this workload every node pulls from one peer in each of a fixed number of cycles, so
//! all graphs cause nearly the same events. Pulling is the cheapest contact of any protocol, which
//! makes the relative cost of the graph as large as it can be.

use crate::experiment::{Experiment, Runnable, Setup};
use crate::topology::{Model, Topology};

/// Returns the number of cycles. The item reaches only a minority of the nodes in this time even
/// without a topology, so nearly every contact is one timer expiration and one message.
pub fn cycles(nodes: u32) -> u64 {
    u64::from(nodes.max(4).ilog2()) - 1
}

/// Runs the workload as `lab run` does, which includes generating the graph and summarising the
/// traffic per link. Returns the number of events: timer expirations and delivered messages.
///
/// # Panics
/// Panics if there are fewer than two nodes.
pub fn pull(model: Option<Model>, nodes: u32, seed: u64) -> u64 {
    // No node reaches this counter, so the run lasts until the horizon.
    let mut setup: Setup = "pull:k=1000".parse().expect("the setup is valid");
    if let Some(model) = model {
        setup.set_topology(Topology::Model(model));
    }
    let experiment = Experiment { horizon: cycles(nodes), ..Experiment::new(nodes, seed) };
    let runnable = Runnable::new(&setup, &experiment).expect("the setup is valid");
    let mut events = 0;
    let outcome = runnable.watch(&experiment, |round| events += u64::from(nodes) + round.messages);
    std::hint::black_box(outcome);
    events
}
