//! History replication and persistence in the simulator.

use bruit::Event;
use bruit::Operation;
use bruit::stacks::Stack;
use bruit::testkit::{Cluster, World, converged};
use std::time::Duration;

/// Returns whether all running nodes have the same history, with `entries` entries.
fn equal(world: &World<Stack>, entries: usize) -> bool {
    let up: Vec<u32> = (0..world.len()).filter(|i| world.is_up(*i)).collect();
    let of = |i: u32| {
        (world.protocol(i).history().log().digest(), world.protocol(i).history().log().len())
    };
    up.iter().all(|i| of(*i) == of(up[0])) && of(up[0]).1 == entries
}

#[test]
fn histories_converge_after_partition_and_restart() {
    for seed in 1..=5 {
        let mut cluster = Cluster::new(7).seed(seed);
        cluster.run_until(converged).expect("the cluster converges");
        cluster.run(Duration::from_secs(6));
        cluster
            .append(1, Operation::Join, "node-001", "alice")
            .expect("the node has fetched the history");
        cluster.run_until(|world| equal(world, 1)).expect("the entries replicate");
        cluster.partition(&[0, 1, 2]);
        cluster
            .append(0, Operation::ForceLeave, "node-006", "bob")
            .expect("the first side appends");
        cluster
            .append(5, Operation::ForceLeave, "node-000", "carol")
            .expect("the second side appends");
        cluster.run(Duration::from_secs(30));
        (0..7).for_each(|i| cluster.restart(i));
        cluster.run(Duration::from_secs(30));
        assert_eq!(
            cluster.history(1).len(),
            2,
            "seed {seed}: only this side's entries are restored during the partition"
        );
        cluster.heal();
        cluster
            .run_until(|world| converged(world) && equal(world, 3))
            .expect("the histories converge again");
        let requesters: Vec<_> =
            cluster.history(3).iter().map(|entry| entry.by.to_string()).collect();
        assert_eq!(requesters.len(), 3, "seed {seed}: {requesters:?}");
    }
}

#[test]
fn wiped_node_fetches_the_history_and_reports_each_entry_once() {
    let mut cluster = Cluster::new(5).seed(9);
    cluster.run_until(converged).expect("the cluster converges");
    cluster.run(Duration::from_secs(6));
    for i in 0..5 {
        cluster.append(i, Operation::Join, "x", "ops").expect("the node has fetched the history");
    }
    cluster.run_until(|world| equal(world, 5)).expect("the entries replicate");
    cluster.events(4);
    cluster.kill(4);
    cluster.wipe(4);
    cluster.restart(4);
    cluster
        .run_until(|world| converged(world) && equal(world, 5))
        .expect("the histories converge again");
    cluster.run(Duration::from_secs(10));
    let recorded =
        cluster.events(4).into_iter().filter(|event| matches!(event, Event::Recorded(_))).count();
    assert_eq!(recorded, 5, "each entry is reported once");
}

#[test]
fn a_crash_right_after_a_delivery_does_not_repeat_it() {
    let mut cluster = Cluster::new(3);
    cluster.run_until(converged).expect("the cluster converges");
    cluster.run(Duration::from_secs(5));
    let deliveries = |cluster: &mut Cluster<Stack>| {
        cluster.events(1).iter().filter(|event| matches!(event, Event::Delivered(_))).count()
    };
    cluster.event(0, "reboot", b"").unwrap();
    cluster.run(Duration::from_millis(50));
    assert_eq!(deliveries(&mut cluster), 1);
    cluster.kill(1);
    cluster.restart(1);
    cluster.run(Duration::from_secs(30));
    assert_eq!((deliveries(&mut cluster), cluster.protocol(1).events().store().len()), (0, 1));
}
