//! The invariants of counters, and the mutants that they catch. A failure begins with its name.
//!
//! | name | invariant |
//! |---|---|
//! | `upper` | At no time does a count exceed what was admitted in its window. |
//! | `agreement` | Five seconds after the faults have ended and the members have found each other, all nodes have the same counts, which include everything that a running process has admitted. |
//! | `delay` | Without loss, every admission is known everywhere after 10 ms and the latency for each hop, even if a relay has a wrong clock. |
//! | `restarts` | Restarting all nodes in turn loses nothing, and a node is ready only with all earlier counts. |
//! | `memory` | Memory stays within its limit, in which existing counters keep working, and is empty after three idle windows. |

use super::gateways::{Gateways, NEW_SESSION, UNLIMITED, counter, gateway};
use crate::effort::sample;
use bruit_cluster::{Cluster, Leave, MS, Process, SECOND};
use bruit_proto::{Peers, Rng, Wall};
use bruit_sim::{Direction, Links, PathFault};
use bruit_stacks::counters::{Config, Error, Limit, Problem};
use std::collections::BTreeMap;

const KEYS: u32 = 6;
/// The windows of the random faults, in seconds. The first ends often during a run.
const WINDOWS: [u32; 2] = [4, 3600];

/// A key, the length of a window, and its number.
type Slot = (u32, u32, u64);

/// Clients that count on random nodes while faults occur.
struct Run {
    gateways: Gateways,
    rng: Rng,
    admitted: BTreeMap<Slot, u64>,
    /// What the current process of each host has admitted since its clock was last set.
    own: Vec<BTreeMap<Slot, u64>>,
    clock_errors: Vec<i64>,
}

impl Run {
    fn running(&self) -> Vec<u32> {
        let gateways = &self.gateways;
        (0..gateways.len()).filter(|i| gateways.is_up(*i) && !gateways.is_paused(*i)).collect()
    }

    fn admit(&mut self) {
        let running = self.running();
        let Some(&i) = running.get(self.rng.below(running.len().max(1) as u32) as usize) else {
            return;
        };
        let key = self.rng.below(KEYS);
        let seconds = WINDOWS[self.rng.below(2) as usize];
        let amount = 1 + u64::from(self.rng.below(3));
        let limit = Limit::new(40 * u64::from(seconds), seconds * SECOND);
        let (usage, wall) = self
            .gateways
            .tally(i, |tally, wall| (tally.take(counter(key), amount, limit, wall), wall));
        if usage.is_ok_and(|usage| usage.allowed) {
            let slot = (key, seconds, wall.0 / u64::from(seconds * 1000));
            *self.admitted.entry(slot).or_default() += amount;
            *self.own[i as usize].entry(slot).or_default() += amount;
        }
    }

    /// Returns the counts of the current and the previous windows. A node that copies has none.
    fn counts(&mut self, i: u32) -> BTreeMap<Slot, u64> {
        self.gateways.tally(i, |tally, wall| {
            let mut counts = BTreeMap::new();
            for (seconds, back) in WINDOWS.into_iter().flat_map(|it| [(it, 0), (it, 1)]) {
                let length = u64::from(seconds * 1000);
                let number = wall.0 / length - back;
                for key in 0..KEYS {
                    let limit = Limit::fixed(u64::MAX, seconds * SECOND);
                    if let Ok(usage) = tally.get(counter(key), limit, Wall(number * length)) {
                        counts.insert((key, seconds, number), usage.used);
                    }
                }
            }
            counts
        })
    }

    fn serve(&mut self, tenths_of_a_second: u32) {
        for _ in 0..tenths_of_a_second {
            for _ in 0..10 {
                self.admit();
                self.gateways.run(10 * MS);
            }
            for i in self.running() {
                for (slot, count) in self.counts(i) {
                    let admitted = self.admitted.get(&slot).copied().unwrap_or_default();
                    assert!(count <= admitted, "upper: node {i} has {count} of {admitted}");
                }
            }
        }
    }

    fn set_clock(&mut self, i: u32, error: i64) {
        let before = std::mem::replace(&mut self.clock_errors[i as usize], error);
        if before != error {
            self.gateways.step(i, error - before);
            self.own[i as usize].clear();
        }
    }

    fn inject_fault(&mut self) {
        let n = self.gateways.len();
        let i = self.rng.below(n);
        let gateways = &mut self.gateways;
        match self.rng.below(9) {
            _ if !gateways.is_up(i) => gateways.rejoin(i),
            0 | 1 => {
                gateways.kill(i);
                self.own[i as usize].clear();
                if self.rng.chance(500_000) {
                    gateways.rejoin(i);
                }
            }
            2 => gateways.partition(&Vec::from_iter((0..n).filter(|_| self.rng.chance(400_000)))),
            3 => gateways.set_links(Links {
                loss_ppm: self.rng.below(200_000),
                duplicate_ppm: 50_000,
                reorder_ppm: 50_000,
                reorder_us: 200_000,
                ..Links::default()
            }),
            4 => {
                let error = [-7_200_000, -9_000, -700, 700, 9_000, 7_200_000];
                let error = error[self.rng.below(6) as usize];
                self.set_clock(i, error);
            }
            5 if !gateways.is_paused(i) => gateways.pause(i, self.rng.below(4000) * MS),
            6 => gateways.break_paths(i, &[(i + 1) % n], PathFault::Udp),
            _ => gateways.heal(),
        }
    }

    fn end_faults(&mut self) {
        self.gateways.heal();
        self.gateways.set_links(Links::default());
        let n = self.gateways.len();
        for i in 0..n {
            self.set_clock(i, 0);
            if !self.gateways.is_up(i) {
                self.gateways.rejoin(i);
            }
        }
        self.gateways.until(0..n, 120 * SECOND, |cluster, i| {
            !cluster.is_paused(i)
                && cluster.protocol(i).swim().len() == n - 1
                && cluster.is_ready(i)
        });
    }

    fn check_agreement(&mut self) {
        let counts = self.counts(0);
        for i in 1..self.gateways.len() {
            assert_eq!(self.counts(i), counts, "agreement: nodes 0 and {i}");
        }
        for (slot, count) in counts {
            let survived: u64 = self.own.iter().filter_map(|own| own.get(&slot)).sum();
            assert!(count >= survived, "agreement: {slot:?} has {count} of {survived}");
        }
    }
}

fn random_faults(seed: u64) {
    let mut rng = Rng::seeded(seed);
    let n = [2, 3, 5, 12, 20][rng.below(5) as usize];
    let mut run = Run {
        gateways: Gateways::settled(n, seed),
        rng,
        admitted: BTreeMap::new(),
        own: vec![BTreeMap::new(); n as usize],
        clock_errors: vec![0; n as usize],
    };
    for _ in 0..15 {
        run.inject_fault();
        let duration = run.rng.below(30);
        run.serve(duration);
    }
    run.end_faults();
    run.gateways.run(5 * SECOND);
    run.check_agreement();
}

fn delay(seed: u64) {
    // Four levels of the tree have at most six hops, of up to 2 ms each.
    for (n, hops) in [(5, 2), (30, 6)] {
        let mut gateways = Gateways::settled(n, seed);
        let root = gateways.root();
        gateways.step(root, 10 * 3600 * 1000);
        gateways.run(NEW_SESSION);
        let others = Vec::from_iter((0..n).filter(|i| *i != root));
        for round in 1..=20 {
            for i in &others {
                gateways.add(*i, 0);
                gateways.run(MS);
            }
            gateways.run(hops * 12 * MS);
            for i in &others {
                assert_eq!(gateways.count(*i, 0), round * u64::from(n - 1), "delay: node {i}");
            }
        }
    }
}

fn rolling_restart(seed: u64) {
    let n = 2 + seed as u32 % 4;
    let mut gateways = Gateways::settled(n, seed);
    let mut admitted = 0;
    for i in (0..n).cycle().take(2 * n as usize) {
        // The last counts of the node do not get out by datagram.
        gateways.block_udp(i, Direction::Both);
        gateways.add(i, 0);
        gateways.run(MS);
        gateways.heal();
        gateways.leave([i], Leave::Signal);
        gateways.rejoin(i);
        gateways.until_ready([i]);
        admitted += 1;
        // A copy has only what the donor has, and the handover may have gone to two others.
        if n > 3 {
            gateways.run(3 * SECOND);
        }
        assert_eq!(gateways.count(i, 0), admitted, "restarts: node {i}");
        for other in 0..n {
            gateways.add(other, 0);
            admitted += 1;
        }
        gateways.run(100 * MS);
    }
    gateways.run(3 * SECOND);
    for i in 0..n {
        assert_eq!(gateways.count(i, 0), admitted, "restarts: node {i} at the end");
    }
}

fn small(max: u64) -> Config {
    let mut config = Config::default();
    config.max = max;
    config
}

fn flood(seed: u64) {
    const MAX: u64 = 2 << 20;
    let limit = Limit::new(1_000_000, 3 * SECOND);
    let nodes = |process| gateway(&process, small(MAX));
    let mut gateways = Gateways::of(Cluster::builder(5).seed(seed).nodes(nodes).settled());
    assert!(gateways.take(0, 0, limit).is_ok());
    gateways.run(100 * MS);
    gateways.take_events();
    let mut new_keys = 1..;
    for i in (0..5).cycle().take(100) {
        // Each node admits its half before it learns of the keys of the others.
        for flooded in 0..5 {
            gateways.tally(flooded, |tally, wall| {
                for key in new_keys.by_ref().take(500) {
                    _ = tally.take(counter(key), 1, limit, wall);
                }
            });
        }
        assert_ne!(gateways.take(i, 0, limit), Err(Error::Full), "memory: a counter has stopped");
        assert!(gateways.stats(i).bytes <= MAX, "memory: above the limit");
        gateways.run(100 * MS);
    }
    let counts = [0, 1, 2, 3, 4]
        .map(|i| gateways.tally(i, |tally, wall| tally.get(counter(0), limit, wall)).unwrap().used);
    assert!(counts[0] > 20 && counts == [counts[0]; 5], "memory: {counts:?}");
    assert_eq!(gateways.problem(0), Some(Problem::Full));
    let is_suspicion = |event| matches!(event, bruit_stacks::Event::Suspected { .. });
    assert!(!gateways.take_events().into_iter().any(|emitted| is_suspicion(emitted.event)));
    gateways.run(9 * SECOND);
    assert_eq!([0, 1, 2, 3, 4].map(|i| gateways.stats(i).bytes), [0; 5], "memory: not empty");
}

/// Node 2 can repair from node 1, which is full, long before it reaches the writer.
fn full_donor(seed: u64) {
    let nodes = |process: Process| {
        gateway(&process, if process.host == 1 { small(1 << 20) } else { Config::default() })
    };
    let mut gateways = Gateways::of(Cluster::builder(3).seed(seed).nodes(nodes).settled());
    gateways.partition(&[2]);
    gateways.tally(0, |tally, wall| {
        for key in 0..5000 {
            tally.add(counter(key), 1, UNLIMITED, wall).unwrap();
        }
    });
    gateways.run(2 * SECOND);
    gateways.heal();
    gateways.cut(0, 2);
    gateways.run(5 * SECOND);
    assert_eq!([0, 4999].map(|key| gateways.count(2, key)), [1, 0]);
    gateways.heal();
    gateways.run(10 * SECOND);
    assert_eq!(gateways.count(2, 4999), 1, "agreement: after a repair from a full node");
}

#[test]
fn counts_are_never_too_high_and_agree_after_random_faults() {
    for seed in sample(1..=40) {
        assert!(std::panic::catch_unwind(|| random_faults(seed)).is_ok(), "seed {seed}");
    }
}

#[test]
fn admissions_are_known_everywhere_within_the_delay() {
    sample(1..=5).for_each(delay);
}

#[test]
fn rolling_restart_loses_nothing() {
    sample(1..=20).for_each(rolling_restart);
}

#[test]
fn flood_of_new_keys_stops_no_counter_and_stays_within_the_memory_limit() {
    sample(1..=3).for_each(flood);
}

#[test]
fn full_node_harms_no_other() {
    sample(1..=5).for_each(full_donor);
}

#[test]
fn invariants_catch_their_mutants() {
    type Scenario = fn(u64);
    let mutants: [(&str, Scenario, &str); 9] = [
        ("counts merge by sum", random_faults, "upper"),
        ("lost counts are not repaired", random_faults, "agreement"),
        ("full node vouches for cells that it has dropped", full_donor, "agreement"),
        ("only stored counts are relayed", delay, "delay"),
        ("writer is reused after a restart", rolling_restart, "restarts"),
        ("ready before the counts are copied", rolling_restart, "restarts"),
        ("leave drops the counts", rolling_restart, "restarts"),
        ("new keys may fill all memory", flood, "memory"),
        ("windows never expire", flood, "memory"),
    ];
    for (mutant, scenario, invariant) in mutants {
        bruit_proto::plant(mutant);
        let failure = (1..=5).find_map(|seed| std::panic::catch_unwind(|| scenario(seed)).err());
        bruit_proto::plant("");
        let failure = failure.unwrap_or_else(|| panic!("`{mutant}` survives"));
        let text = failure.downcast_ref::<String>().expect("a formatted message");
        assert!(text.contains(&format!("{invariant}: ")), "`{mutant}` fails with: {text}");
    }
}
