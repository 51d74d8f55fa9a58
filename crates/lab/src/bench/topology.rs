//! The workload with which `bruit bench lab` compares the cost of a run with and without a topology.
//!
//! Complete runs are not comparable, because an item takes far longer to cross a ring than a complete graph. In this workload
//! every node pulls from one peer in each of a fixed number of cycles, on any graph, and the unit is the event.

use crate::experiment::{Experiment, Runnable, Setup};
use crate::topology::{Model, Topology};

/// The number of cycles, which is about the length of a run without a topology.
pub const CYCLES: u64 = 30;

/// Runs the workload as `lab run` does, which includes generating the graph and summarising the traffic per link. Returns the
/// number of events: timer expirations and delivered messages.
///
/// # Panics
/// Panics if there are fewer than two nodes.
pub fn pull(model: Option<Model>, nodes: u32, seed: u64) -> u64 {
    // No node reaches this counter, so the run lasts until the horizon.
    let mut setup: Setup = "pull:k=1000".parse().expect("the setup is valid");
    if let Some(model) = model {
        setup.set_topology(Topology::Model(model));
    }
    let experiment =
        Experiment { nodes, seed, loss_ppm: 0, crash: None, churn_ppm: 0, cut: None, latency: None, horizon: CYCLES };
    let (runnable, mut events) = (Runnable::new(&setup, &experiment).expect("the setup is valid"), 0);
    let outcome = runnable.watch(&experiment, |round| events += u64::from(nodes) + round.messages);
    std::hint::black_box(outcome);
    events
}
