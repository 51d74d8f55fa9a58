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
    assert_eq!(cluster.history(4).len(), 5);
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
