//! Runs the cluster until a condition holds.

use crate::{Cluster, MS, SECOND};
use bruit_proto::Duration;
use bruit_sim::Traffic;

impl Cluster {
    /// Runs until `is_done`, which is checked after each `step`. Returns the elapsed time, or `None`
    /// after `timeout`.
    pub fn poll(
        &mut self,
        step: Duration,
        timeout: Duration,
        mut is_done: impl FnMut(&mut Cluster) -> bool,
    ) -> Option<Duration> {
        let start = self.now();
        while !is_done(self) {
            if self.now() - start >= timeout {
                return None;
            }
            self.run(step);
        }
        Some(self.now() - start)
    }

    /// Runs until `holds` is true for all of `nodes` at once, and returns the elapsed time. It is
    /// checked 200 times in `timeout`.
    ///
    /// # Panics
    /// Panics after `timeout`, with the state of a node for which it is false.
    #[track_caller]
    pub fn until(
        &mut self,
        nodes: impl IntoIterator<Item = u32>,
        timeout: Duration,
        holds: impl Fn(&Cluster, u32) -> bool,
    ) -> Duration {
        self.until_every(timeout / 200, nodes, timeout, holds)
    }

    /// Runs until all of `nodes` are ready, and returns the elapsed time, to the millisecond.
    ///
    /// # Panics
    /// Panics after 30 seconds.
    #[track_caller]
    pub fn until_ready(&mut self, nodes: impl IntoIterator<Item = u32>) -> Duration {
        self.until_every(MS, nodes, 30 * SECOND, Cluster::is_ready)
    }

    #[track_caller]
    fn until_every(
        &mut self,
        step: Duration,
        nodes: impl IntoIterator<Item = u32>,
        timeout: Duration,
        holds: impl Fn(&Cluster, u32) -> bool,
    ) -> Duration {
        let nodes = Vec::from_iter(nodes);
        let mut failing = None;
        let took = self.poll(step, timeout, |cluster| {
            failing = nodes.iter().copied().find(|i| !holds(cluster, *i));
            failing.is_none()
        });
        if let Some(i) = failing {
            let stack = self.protocol(i);
            let replica = stack.kv().map(|kv| kv.sync_status(self.monotonic(i)));
            panic!("node {i} after {timeout:?}: {:?}, {replica:?}", stack.lifecycle().status());
        }
        took.unwrap_or(timeout)
    }

    /// Runs for `span`, and returns the traffic of all hosts in that time.
    pub fn traffic_in(&mut self, span: Duration) -> Traffic {
        let before = self.total_traffic();
        self.run(span);
        self.total_traffic() - before
    }
}
