//! Tests of partial membership, and of migrating between it and full membership.

use crate::harness::{Network, bare, live_members, lossy, web_every};
use bruit_cluster::{Process, SECOND};
use bruit_proto::{Duration, Peers};
use bruit_stacks::events::Filter;
use bruit_stacks::{Event, Membership, Stack};

fn core(process: Process, membership: Membership) -> Stack {
    let mut process = web_every(3, process);
    process.membership = membership;
    bare(process)
}

/// Returns a settled cluster. `loss` is the packet loss in percent.
fn joined(n: u32, seed: u64, loss: u32, membership: Membership) -> Network {
    let mut net = Network::new(n, seed, lossy(loss), |process| core(process, membership));
    net.join_in_turn(seeds);
    net.discard_events();
    net
}

fn seeds(i: u32) -> Vec<u32> {
    (1..=3).filter(|seed| *seed != i).collect()
}

#[test]
fn event_reaches_all_nodes_with_partial_views() {
    for loss in [0, 5] {
        let n = 60;
        let mut net = joined(n, 3, loss, Membership::Partial);
        for i in 1..=n {
            let swim = net.site(i).swim();
            let live = live_members(net.site(i));
            assert!((2..=6).contains(&live), "node {i} has {live} live members, including itself");
            assert!((30..=120).contains(&swim.cluster_size()), "{}", swim.cluster_size());
        }
        net.turn(7, |core, cx| core.event(cx, "deploy", b"v1", Filter::all())).unwrap();
        let web = Filter::tags([("role", "web")]).unwrap();
        net.turn(8, |core, cx| core.event(cx, "reload", b"", web)).unwrap();
        net.run(5 * SECOND);
        for i in 1..=n {
            let mut received = net.delivered(i);
            received.sort();
            let expected: &[&str] =
                if i.is_multiple_of(3) { &["deploy", "reload"] } else { &["deploy"] };
            assert_eq!(received, expected, "node {i}, {loss} % lost");
        }
    }
}

#[test]
fn neighbour_that_never_connects_is_no_sign_of_nat() {
    let mut net = joined(20, 3, 0, Membership::Partial);
    net.run(90 * SECOND);
    for i in 1..=20 {
        assert_eq!(net.site(i).swim().diagnostics().failed_visitor(), None, "node {i}");
    }
}

#[test]
fn departed_neighbours_are_replaced() {
    let n = 30;
    let mut net = joined(n, 5, 0, Membership::Partial);
    (11..=15).for_each(|i| net.turn(i, Stack::leave));
    net.run(Duration::from_millis(200));
    assert!((11..=15).all(|i| net.events(i).contains(&Event::Gone)));
    (11..=20).for_each(|i| net.kill(i));
    net.run(20 * SECOND);
    net.broadcast(2, "after");
    net.run(3 * SECOND);
    for i in (1..=10).chain(21..=n) {
        assert_eq!(net.delivered(i), ["after"], "node {i}");
        assert!(net.site(i).swim().len() >= 3, "node {i}");
    }
}

/// Rolling restarts migrate the cluster to partial membership and back. Every node must deliver
/// every event exactly once.
#[test]
fn a_running_cluster_changes_its_membership_and_misses_no_event() {
    let n = 12;
    let mut net = joined(n, 8, 0, Membership::Full);
    let (mut sent, mut session) = (Vec::new(), 100);
    let mut received: Vec<Vec<String>> = vec![Vec::new(); n as usize + 1];
    for mode in [Membership::Both, Membership::Partial, Membership::Both, Membership::Full] {
        for i in 1..=n {
            let last = format!("{mode:?}-{i}-last");
            net.broadcast(i, &last);
            sent.push(last);
            net.turn(i, Stack::leave);
            net.run(Duration::from_millis(500));
            received[i as usize].extend(net.delivered(i));
            net.kill(i);
            let (from, name) = (1 + i % n, format!("{mode:?}-{i}"));
            net.broadcast(from, &name);
            sent.push(name);
            net.run(SECOND);
            session += 1;
            net.restore(i, session, |process| core(process, mode));
            net.join(i, &seeds(i));
            net.run(4 * SECOND);
        }
        assert!((1..=n).all(|i| net.site(i).membership() == mode));
    }
    net.run(20 * SECOND);
    sent.sort();
    for i in 1..=n {
        let mut all = std::mem::take(&mut received[i as usize]);
        all.extend(net.delivered(i));
        let missed: Vec<&String> = sent.iter().filter(|name| !all.contains(name)).collect();
        assert!(
            missed.is_empty() && all.len() == sent.len(),
            "node {i} delivered {} of {} events, and missed {missed:?}",
            all.len(),
            sent.len()
        );
        assert_eq!(net.site(i).swim().len(), n - 1);
    }
}
