//! The clusters and services that several tests share.

use bruit_cluster::{Cluster, Process};
use bruit_stacks::Stack;
use bruit_stacks::parts::{Parts, ServicesPart};
use bruit_stacks::service::Service;

/// The size of the event window of [`agents`], which a test can overflow quickly.
pub(crate) const WINDOW: usize = 64;

/// Returns an idle cluster of `members` agents, and two more hosts without a process.
pub(crate) fn agents(members: u32, seed: u64) -> Cluster {
    let mut cluster = Cluster::builder(members + 2).seed(seed).nodes(small_window).build();
    cluster.settle(0..members);
    cluster
}

fn small_window(mut process: Process) -> Stack {
    process.config.events.window = WINDOW;
    // A mark must be read at the delivery, so a test could not tell a replay from it.
    process.agent(|parts| parts.marks_events = false)
}

/// Returns a function that builds agents without a store. `offered` gives the services of a host, or
/// `None` if it has no endpoint state.
pub(crate) fn offering(offered: impl Fn(u32) -> Option<Vec<Service>>) -> impl Fn(Process) -> Stack {
    move |process| {
        process.agent(|parts| {
            parts.kv = None;
            match offered(process.host) {
                Some(instances) => parts.services = Some(ServicesPart::new(instances)),
                None => omit_state(parts),
            }
        })
    }
}

/// Returns an idle cluster of `n` agents that are [`offering`] services.
pub(crate) fn servers(
    n: u32,
    seed: u64,
    offered: impl Fn(u32) -> Option<Vec<Service>> + 'static,
) -> Cluster {
    Cluster::builder(n).seed(seed).encrypted(false).nodes(offering(offered)).settled()
}

/// Omits endpoint state, and the parts that need it.
pub(crate) fn omit_state(parts: &mut Parts) {
    parts.state = None;
    parts.services = None;
    parts.aggregate = None;
}

/// Returns `n` hosts whose agents have endpoint state, but neither services nor a store.
pub(crate) fn state_hosts(n: u32, seed: u64) -> Cluster {
    let without_data = |process: Process| {
        process.agent(|parts| {
            parts.services = None;
            parts.kv = None;
        })
    };
    Cluster::builder(n).seed(seed).nodes(without_data).build()
}

pub(crate) fn web() -> Service {
    Service::new("web", 80).unwrap()
}

/// Returns `count` services, each a third of a packet in size except for the last, `web`.
pub(crate) fn services(count: usize) -> Vec<Service> {
    let large = |i| {
        Service::new(&format!("s{i}"), 80).unwrap().with_tag("padding", "x".repeat(370)).unwrap()
    };
    (1..count).map(large).chain([web()]).collect()
}
