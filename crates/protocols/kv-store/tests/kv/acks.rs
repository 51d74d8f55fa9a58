//! Writes that wait for other replicas.

use crate::common::{Cluster, millis, put};
use bruit_kv::{Ack, Event, Kv, MAX_CHANGES, MAX_KEY, MAX_VALUE, Mutation};
use bruit_proto::{Duration, PeerId, Restored};

/// Returns how long a write takes to be acknowledged by `nodes` nodes, and checks that it is on
/// that many disks.
fn acknowledge(cluster: &mut Cluster, sites: u32, mutations: &[Mutation], nodes: u32) -> Duration {
    let (start, ack) = (cluster.h.now(), Some(Ack { nodes, within: millis(10_000) }));
    let accepted = cluster.h.turn(1, |kv, cx| kv.write(cx, mutations, ack)).unwrap();
    loop {
        cluster.h.run(millis(1));
        for event in cluster.h.events(1) {
            if let Event::Written { id, done, .. } = event
                && id == accepted.id
            {
                let on_disk = |i: &u32| {
                    let kv = Kv::new(
                        PeerId(0),
                        Default::default(),
                        Restored::new(cluster.h.disk(*i).clone()),
                    )
                    .unwrap();
                    mutations.iter().all(|mutation| {
                        kv.table()
                            .row(&mutation.key)
                            .is_some_and(|row| row.version() == accepted.stamp)
                    })
                };
                assert!(done && (1..=sites).filter(on_disk).count() >= nodes as usize);
                return cluster.h.now().since(start);
            }
        }
    }
}

fn batch(count: usize, key: usize, value: usize) -> Vec<Mutation> {
    (0..count).map(|i| put(&format!("{i:0key$}"), &"x".repeat(value))).collect()
}

#[test]
fn an_acknowledgement_takes_a_round_trip_and_no_retry() {
    let mut cluster = Cluster::new(5, 40, 0);
    let sizes = [0, 1, 2000, 40_000].into_iter().chain(1100..1160);
    let singles = sizes.map(|size| batch(1, 1, size));
    for mutations in
        singles.chain([33, 34, 35, 36, 100, MAX_CHANGES].map(|count| batch(count, 4, 10)))
    {
        let took = acknowledge(&mut cluster, 5, &mutations, 3);
        assert!(
            took < millis(40),
            "{took:?} for {} values of {:?} bytes",
            mutations.len(),
            mutations[0].value.as_ref().map(Vec::len)
        );
    }
}

#[test]
fn the_largest_writes_are_acknowledged_under_loss() {
    let mut cluster = Cluster::new(8, 41, 100_000);
    acknowledge(&mut cluster, 8, &batch(1, MAX_KEY, MAX_VALUE), 3);
    acknowledge(&mut cluster, 8, &batch(MAX_CHANGES, MAX_KEY, 1000), 3);
}
