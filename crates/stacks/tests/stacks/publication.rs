//! A node's services count as published only when the other members list them.

use crate::effort;
use crate::fixtures::{offering, servers, services, web};
use bruit_cluster::{Cluster, MS, SECOND, lossy_udp, name};
use bruit_proto::{Duration, plant};
use bruit_stacks::lifecycle::Phase;
use bruit_stacks::service::{Service, Status};

fn is_published(cluster: &mut Cluster, i: u32) -> bool {
    cluster.entry(i, |node, now| node.protocol().are_services_published(now.mono))
}

/// Returns the time until the services of node `i` are published, to the millisecond.
fn until_published(cluster: &mut Cluster, i: u32) -> Duration {
    cluster
        .poll(MS, 20 * SECOND, |cluster| is_published(cluster, i))
        .expect("the services are published")
}

fn restart(cluster: &mut Cluster, i: u32) {
    cluster.command(i, |stack, cx| stack.leave(cx));
    cluster.run(Duration::from_millis(300));
    cluster.restart(i);
}

/// Restarts some nodes in turn. Returns whether all members listed each of them as soon as it was
/// published.
fn is_rolling_restart_safe(n: u32, seed: u64, count: usize, loss: u32) -> bool {
    let mut cluster = servers(n, seed, move |_| Some(services(count)));
    cluster.set_links(lossy_udp(loss));
    (1..n.min(4)).all(|restarted| {
        restart(&mut cluster, restarted);
        let elapsed = until_published(&mut cluster, restarted);
        assert!(loss > 0 || elapsed < SECOND, "seed {seed}: {elapsed:?}");
        let is_listed = (0..n).all(|i| i == restarted || cluster.lists(i, "web", restarted));
        cluster.run(5 * SECOND);
        is_listed
    })
}

#[test]
fn all_members_list_the_services_once_they_are_published() {
    for seed in effort::sample(0..4) {
        for (n, count, loss) in
            effort::sample([(8, 16, 5), (2, 1, 0), (8, 64, 0), (24, 8, 0), (24, 1, 10)])
        {
            assert!(
                is_rolling_restart_safe(n, seed, count, loss),
                "seed {seed}, {n} nodes, {count} services, {loss} % loss"
            );
        }
    }
}

/// The last piece of a state may arrive by gossip while a request for it is open.
#[test]
fn state_of_several_packets_is_listed_once_published_despite_heavy_loss() {
    for seed in effort::sample(0..8) {
        assert!(is_rolling_restart_safe(8, seed, 64, 25), "seed {seed}");
    }
}

#[test]
fn readiness_without_confirmation_is_detected() {
    plant("ready before peers have its services");
    assert!(!is_rolling_restart_safe(8, 0, 64, 0));
}

#[test]
fn silent_members_delay_by_seconds_and_stateless_ones_do_not() {
    let mut cluster = servers(5, 1, |i| (i != 3).then(|| services(1)));
    cluster.cut(4, 1);
    restart(&mut cluster, 1);
    cluster.run(2 * SECOND);
    assert_eq!(
        cluster.entry(1, |node, now| node.protocol().members_awaiting_services(now.mono)),
        [name(4)]
    );
    assert!(until_published(&mut cluster, 1) < 3 * SECOND);
}

#[test]
fn node_that_reaches_no_member_is_not_published() {
    let mut cluster = servers(4, 1, |_| Some(services(1)));
    cluster.partition(&[1]);
    restart(&mut cluster, 1);
    cluster.run(60 * SECOND);
    assert!(!is_published(&mut cluster, 1));
    cluster.heal();
    until_published(&mut cluster, 1);
}

#[test]
fn only_an_explicit_confirmation_waits_again() {
    let mut cluster = servers(5, 1, |_| Some(services(1)));
    cluster.command(1, |stack, cx| stack.confirm_services(cx));
    assert!(is_published(&mut cluster, 1), "nothing has changed");
    let joiner = cluster.add();
    cluster.start(joiner);
    for _ in 0..100 {
        cluster.run(Duration::from_millis(10));
        assert!(is_published(&mut cluster, 1));
    }
    cluster
        .command(1, |stack, cx| stack.register_service(cx, &web().with_status(Status::Failing)))
        .unwrap();
    assert!(is_published(&mut cluster, 1));
    cluster.command(1, |stack, cx| stack.confirm_services(cx));
    assert!(!is_published(&mut cluster, 1));
    until_published(&mut cluster, 1);
    assert!((0..6).all(|i| !cluster.lists(i, "web", 1)));
}

#[test]
fn first_node_and_nodes_without_services_are_published_at_once() {
    let offered = |i| Some(if i == 0 { services(1) } else { Vec::new() });
    let mut cluster = Cluster::builder(2).nodes(offering(offered)).build();
    cluster.start(0);
    cluster.poll(MS, 10 * SECOND, |cluster| cluster.phase(0) == Phase::Member).unwrap();
    assert!(is_published(&mut cluster, 0));
    cluster.start(1);
    assert!(is_published(&mut cluster, 1));
}

#[test]
fn large_cluster_is_sampled() {
    let mut cluster = servers(80, 1, |i| Some(if i == 1 { services(1) } else { Vec::new() }));
    cluster
        .command(1, |stack, cx| stack.register_service(cx, &web().with_status(Status::Failing)))
        .unwrap();
    cluster.command(1, |stack, cx| stack.confirm_services(cx));
    assert_eq!(
        cluster.entry(1, |node, now| node.protocol().members_awaiting_services(now.mono)).len(),
        16
    );
    assert!(until_published(&mut cluster, 1) < SECOND);
}

/// Otherwise the loss would look like a deregistration by the previous process.
#[test]
fn instance_that_a_restart_loses_is_listed_for_as_long_as_its_process() {
    let mut cluster = servers(3, 1, |_| Some(vec![web()]));
    cluster.set_links(lossy_udp(20));
    let unsaved = Service::new("unsaved", 80).unwrap();
    let session = |cluster: &Cluster| cluster.protocol(2).swim().me().record.session();
    for run in 0..40 {
        cluster.command(2, |stack, cx| stack.register_service(cx, &unsaved).unwrap());
        cluster.run(10 * SECOND);
        let previous = session(&cluster);
        cluster.restart(2);
        cluster
            .poll(MS, 30 * SECOND, |cluster| {
                let catalog = cluster.protocol(0).catalog().unwrap();
                let is_listed = !catalog.instances("unsaved").is_empty();
                let has_process = catalog.members().any(|record| record.session() == previous);
                assert!(is_listed || !has_process, "restart {run}");
                !is_listed
            })
            .expect("the instance is removed");
    }
}
