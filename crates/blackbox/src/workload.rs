//! What clients do while the faults happen.

mod aggregates;
pub(crate) mod availability;
mod counters;
mod events;
mod handlers;
mod kv;
mod mirrors;
mod queries;
pub(crate) mod reception;
mod ring;
mod services;
mod state;

pub(crate) use kv::parse_entry;

use crate::client::Client;
use crate::faults::Fault;
use crate::history::Recorder;
use crate::history::reception::Publication;
use crate::node::{Node, NodeSet};
use crate::plan::{Flood, Layout};
use crate::process::{DEADLINE, poll};
use crate::selection::Feature;
use anyhow::Result;
use fastrand::Rng;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

/// The pause between two attempts to observe a settled state.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// How hard a workload drives each node. The rates are low enough for unoptimised agents.
pub(crate) struct Load {
    pub(crate) clients_per_node: usize,
    /// The longest pause between two operations of a client.
    pub(crate) max_think_time_ms: u64,
}

/// The clients of one feature. A workload only records what it sees; the checker judges it.
pub(crate) trait Workload: Sync {
    fn load(&self) -> Load {
        Load { clients_per_node: 1, max_think_time_ms: 1200 }
    }

    /// Loads the initial data into the new cluster.
    fn prepare(&self, _cx: &Context) {}

    /// Performs one operation at a node, which may be down, paused or cut off. Each client is a
    /// thread.
    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng);

    /// Follows a node's streams or serves its requests, on a thread of its own, until
    /// [`Context::is_stopped`].
    fn follow(&self, _cx: &Context, _node: Node) {}

    /// Called just before a fault is injected.
    fn before_fault(&self, _cx: &Context, _fault: Fault) {}

    /// Called as soon as a restarted node passes `/readyz`.
    fn on_ready(&self, _cx: &Context, _node: Node) {}

    /// Sends the requests that a node must not answer from empty data. Called repeatedly from the
    /// node's start until it is ready.
    fn challenge(&self, _cx: &Context, _node: Node) {}

    /// Publishes something that every node should receive, and returns what the node accepted.
    /// Clients do not overwrite it.
    fn publish(&self, _cx: &Context, _node: Node) -> Vec<Publication> {
        Vec::new()
    }

    /// Whether a node has something that [`publish`](Workload::publish) returned.
    fn has_received(&self, _cx: &Context, _node: Node, _publication: Publication) -> bool {
        false
    }

    /// Sends many events from a node.
    fn flood(&self, _cx: &Context, _node: Node, _flood: Flood) {}

    /// Writes and deletes keys at a node, in addition to its clients.
    fn churn(&self, _cx: &Context, _node: Node, _rng: &mut Rng) {}

    /// Waits, up to the deadline, for the nodes to converge, and records their state. The faults
    /// have ended, and no call of [`operate`](Workload::operate) is in progress. `is_last` is set
    /// at the end of the round.
    fn settle(&self, cx: &Context, is_last: bool);
}

pub(crate) fn create(features: &[Feature], layout: &Layout) -> Result<Vec<Box<dyn Workload>>> {
    let sender = Arc::new(events::Sender::default());
    let create = |feature: &Feature| -> Result<Box<dyn Workload>> {
        Ok(match feature {
            Feature::Kv => Box::new(kv::KvWorkload::new(layout)),
            Feature::Events => Box::new(events::EventsWorkload::new(layout, Arc::clone(&sender))),
            Feature::State => Box::new(state::StateWorkload::default()),
            Feature::Ring => Box::new(ring::RingWorkload::new(layout)?),
            Feature::Aggregates => Box::new(aggregates::AggregatesWorkload),
            Feature::Counters => Box::new(counters::CountersWorkload::default()),
            Feature::Queries => Box::new(queries::QueriesWorkload::new()?),
            Feature::Services => Box::new(services::ServicesWorkload::default()),
            Feature::Mirrors => Box::new(mirrors::MirrorsWorkload::new(layout)),
            Feature::Handlers => {
                Box::new(handlers::HandlersWorkload::new(layout, Arc::clone(&sender))?)
            }
        })
    };
    features.iter().map(create).collect()
}

/// Repeats an observation until it `is_settled` or the deadline has passed. Returns the last one
/// and the time of its start.
fn observe_until<T>(
    cx: &Context,
    observe: impl Fn() -> T,
    mut is_settled: impl FnMut(&T) -> bool,
) -> (Duration, T) {
    let attempt = || (cx.history.now(), observe());
    poll(DEADLINE, RETRY_INTERVAL, || {
        Some(attempt()).filter(|(_, observation)| is_settled(observation))
    })
    .unwrap_or_else(attempt)
}

/// What the workloads and the nemesis share.
pub(crate) struct Context {
    pub(crate) layout: Layout,
    pub(crate) client: Client,
    pub(crate) history: Recorder,
    renamed: Mutex<NodeSet>,
    gate: Mutex<Gate>,
    gate_changed: Condvar,
}

/// Admits client operations. It is closed at first.
#[derive(Default)]
struct Gate {
    is_open: bool,
    is_stopped: bool,
    started: u64,
    finished: u64,
}

impl Context {
    pub(crate) fn new(layout: Layout, client: Client, history: Recorder) -> Context {
        Context {
            layout,
            client,
            history,
            renamed: Mutex::default(),
            gate: Mutex::default(),
            gate_changed: Condvar::new(),
        }
    }

    /// The nodes whose agents no longer have their first name.
    pub(crate) fn renamed(&self) -> NodeSet {
        *self.renamed.lock().expect("no thread panics with the lock")
    }

    pub(crate) fn rename(&self, node: Node) {
        let mut renamed = self.renamed.lock().expect("no thread panics with the lock");
        *renamed = renamed.with(node);
    }

    /// The current name of a node's agent.
    pub(crate) fn name(&self, node: Node) -> String {
        node.name(self.renamed())
    }

    /// Runs an operation once the clients are not suspended. Returns false, without running it, if
    /// the round is over.
    pub(crate) fn run_operation(&self, operation: impl FnOnce()) -> bool {
        let mut gate = self.wait_until(|gate| gate.is_open || gate.is_stopped);
        if gate.is_stopped {
            return false;
        }
        gate.started += 1;
        drop(gate);
        operation();
        self.update(|gate| gate.finished += 1);
        true
    }

    /// The number of finished operations.
    pub(crate) fn operations(&self) -> u64 {
        self.gate().finished
    }

    /// Holds back new operations, and waits for those in progress.
    pub(crate) fn suspend_clients(&self) {
        self.update(|gate| gate.is_open = false);
        drop(self.wait_until(|gate| gate.started == gate.finished));
    }

    pub(crate) fn resume_clients(&self) {
        self.update(|gate| gate.is_open = true);
    }

    pub(crate) fn stop(&self) {
        self.update(|gate| gate.is_stopped = true);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.gate().is_stopped
    }

    fn gate(&self) -> MutexGuard<'_, Gate> {
        self.gate.lock().expect("no thread panics with the lock")
    }

    fn update(&self, change: impl FnOnce(&mut Gate)) {
        change(&mut self.gate());
        self.gate_changed.notify_all();
    }

    fn wait_until(&self, condition: impl Fn(&Gate) -> bool) -> MutexGuard<'_, Gate> {
        self.gate_changed
            .wait_while(self.gate(), |gate| !condition(gate))
            .expect("no thread panics with the lock")
    }
}
