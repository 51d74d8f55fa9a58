//! The guarantee under random crashes, partitions and jumps of the wall clock.

use crate::common::Cluster;
use crate::effort;
use bruit_events::{EventId, Filter};
use bruit_proto::{Duration, PeerId, Rng};
use std::collections::BTreeSet;

const NODES: u32 = 5;

#[derive(Default)]
struct Tally {
    delivered: BTreeSet<EventId>,
    missed: u64,
}

/// Runs one history in which at most `limit` events are sent. Returns the accepted events, and what
/// each node has made of all.
fn run(seed: u64, limit: usize) -> (BTreeSet<EventId>, Vec<Tally>) {
    let mut rng = Rng::named(seed, PeerId(1), "faults");
    let mut cluster = Cluster::with_disks(NODES, seed);
    let mut tallies: Vec<Tally> = (0..=NODES).map(|_| Tally::default()).collect();
    let (mut accepted, mut sent) = (BTreeSet::new(), 0);
    // The harness keeps no keys that were only written ahead, so a node stops after its flush.
    let mut stop = |cluster: &mut Cluster, i: u32| {
        if cluster.net.is_up(i) {
            cluster.net.turn(i, |node, cx| node.in_events(cx, |events, cx| events.leave(cx)));
            (1..=NODES).filter(|other| *other != i).for_each(|other| cluster.net.cut(other, i));
            cluster.run(4);
            let tally = &mut tallies[i as usize];
            for event in cluster.deliveries(i) {
                assert!(tally.delivered.insert(event.id), "seed {seed}: {i} repeats {event:?}");
            }
            tally.missed += cluster.events(i).missed();
            cluster.net.kill(i);
        }
    };
    for step in 0..60 {
        let i = 1 + rng.below(NODES);
        match rng.below(10) {
            _ if !cluster.net.is_up(i) => {
                cluster.net.set_clock(i, Duration::from_secs(rng.below(2).into()) * 86_400);
                cluster.restart_from_disk(i, 100 + step);
            }
            0 | 1 => stop(&mut cluster, i),
            2 if rng.below(3) == 0 => (1..=NODES).for_each(|i| stop(&mut cluster, i)),
            2 | 3 => cluster.isolate(i),
            4 => cluster.net.heal(),
            _ => {
                let count = (rng.below(limit as u32 / 8) as usize).min(limit - sent);
                let ids: Vec<EventId> = (0..count)
                    .filter_map(|_| cluster.try_publish(i, "x", Filter::all()).ok())
                    .collect();
                sent += ids.len();
                cluster.net.run(Duration::from_millis(100));
                accepted.extend(ids.into_iter().filter(|id| cluster.events(i).is_accepted(*id)));
            }
        }
        cluster.net.run(Duration::from_millis(rng.below(4_000).into()));
    }
    cluster.net.heal();
    (1..=NODES).for_each(|i| {
        if !cluster.net.is_up(i) {
            cluster.restart_from_disk(i, 1_000 + u64::from(i));
        }
    });
    cluster.run(120);
    assert!(cluster.all_equal(), "seed {seed}");
    assert_eq!(accepted.len(), sent, "seed {seed}");
    (1..=NODES).for_each(|i| stop(&mut cluster, i));
    (accepted, tallies.split_off(1))
}

#[test]
fn accepted_events_within_one_window_are_all_delivered_once() {
    for seed in effort::sample(0..200) {
        let (accepted, tallies) = run(seed, 64);
        assert!(tallies.iter().all(|tally| tally.delivered == accepted), "seed {seed}");
    }
}

#[test]
fn accepted_events_are_delivered_once_or_counted() {
    for seed in effort::sample(0..200) {
        let (accepted, tallies) = run(seed, 600);
        for Tally { delivered, missed } in tallies {
            let lost = accepted.difference(&delivered).count() as u64;
            assert!(lost <= missed, "seed {seed}: {lost} lost, {missed} counted");
        }
    }
}
