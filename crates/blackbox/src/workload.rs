//! What clients do while the faults happen.

mod kv;

use crate::client::Client;
use crate::history::Recorder;
use crate::node::Node;
use crate::plan::Layout;
use fastrand::Rng;
use std::sync::{Condvar, Mutex, MutexGuard};

/// The clients of one feature. A workload only records what it sees; the checker judges it.
pub(crate) trait Workload: Sync {
    /// Loads the initial data into the new cluster.
    fn prepare(&self, _cx: &Context) {}

    /// Performs one operation at a node, which may be down, paused or cut off. Several threads call this for each node.
    fn operate(&self, cx: &Context, node: Node, rng: &mut Rng);

    /// Follows a node's streams, on a thread of its own, until [`Context::is_stopped`].
    fn follow(&self, _cx: &Context, _node: Node) {}

    /// Called as soon as a restarted node passes `/readyz`.
    fn on_ready(&self, _cx: &Context, _node: Node) {}

    /// Waits, up to the deadline, for the nodes to converge, and records their state. The faults have ended, and no call of
    /// [`operate`](Workload::operate) is in progress. `is_last` is set at the end of the round.
    fn settle(&self, cx: &Context, is_last: bool);
}

/// The workloads that run in every round.
pub(crate) fn all(layout: &Layout) -> Vec<Box<dyn Workload>> {
    vec![Box::new(kv::KvWorkload::new(layout))]
}

/// What the workloads and the nemesis share.
pub(crate) struct Context {
    pub(crate) layout: Layout,
    pub(crate) client: Client,
    pub(crate) history: Recorder,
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
        Context { layout, client, history, gate: Mutex::default(), gate_changed: Condvar::new() }
    }

    /// Runs an operation once the clients are not suspended. Returns false, without running it, if the round is over.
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
        self.gate_changed.wait_while(self.gate(), |gate| !condition(gate)).expect("no thread panics with the lock")
    }
}
