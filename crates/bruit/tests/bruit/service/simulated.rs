//! Helpers for the simulated tests of service discovery.

use super::web;
use bruit::service::Service;
use bruit::testkit::{Cluster, Links, converged};
use std::time::Duration;

pub(super) const STALE_FOR: Duration = Duration::from_secs(120);

pub(super) fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

pub(super) fn lossy(percent: u32) -> Links {
    Links { udp_loss_ppm: percent * 10_000, ..Links::default() }
}

/// A node's answer for the service `web`, with the numbers of the nodes whose instances are
/// healthy.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Answer {
    Unavailable,
    Current(Vec<u32>),
    Stale(Vec<u32>),
}

pub(super) fn current(nodes: impl IntoIterator<Item = u32>) -> Answer {
    Answer::Current(nodes.into_iter().collect())
}

pub(super) fn answer(cluster: &mut Cluster, i: u32) -> Answer {
    let Ok(resolved) = cluster.node(i).services().resolve("web") else {
        return Answer::Unavailable;
    };
    let nodes = resolved
        .instances()
        .iter()
        .map(|instance| instance.node()["node-".len()..].parse().unwrap())
        .collect();
    if resolved.is_stale() { Answer::Stale(nodes) } else { Answer::Current(nodes) }
}

/// Waits until all `nodes` give the `expected` answer, and returns the virtual time that it took.
#[track_caller]
pub(super) fn settle(
    cluster: &mut Cluster,
    nodes: impl IntoIterator<Item = u32> + Clone,
    expected: &Answer,
) -> Duration {
    let elapsed = cluster
        .wait_for(|cluster| nodes.clone().into_iter().all(|i| answer(cluster, i) == *expected));
    let answers: Vec<Answer> = nodes.into_iter().map(|i| answer(cluster, i)).collect();
    elapsed.unwrap_or_else(|| panic!("expected {expected:?}, but the answers are {answers:?}"))
}

/// Runs the cluster for `span`, and calls `check` after each `step_ms` milliseconds.
pub(super) fn observe(
    cluster: &mut Cluster,
    span: Duration,
    step_ms: u64,
    mut check: impl FnMut(&mut Cluster),
) {
    for _ in 0..span.as_millis() as u64 / step_ms {
        cluster.run(Duration::from_millis(step_ms));
        check(cluster);
    }
}

/// Returns a settled cluster in which every node offers `web`.
pub(super) fn web_cluster(n: u32, seed: u64) -> Cluster {
    let mut cluster = Cluster::new(n).seed(seed).services_stale_for(STALE_FOR);
    (0..n).for_each(|i| cluster.set_initial_services(i, [web()]));
    cluster.run_until(converged).expect("the cluster converges");
    settle(&mut cluster, 0..n, &current(0..n));
    cluster.run(secs(10));
    cluster
}

/// Returns `count` services, with tags that make them span many packets. The last one is `web`.
pub(super) fn large_services(count: usize) -> Vec<Service> {
    let others = (1..count).map(|i| Service::new(&format!("s{i}"), 80).unwrap());
    others
        .chain([web()])
        .map(|service| service.with_tag("padding", "x".repeat(300)).unwrap())
        .collect()
}
